"""Does the guides' routine tasks as printed, on an open and on a fully secured ensemble."""

import re
from pathlib import Path

import pytest
from checks import check_certificates, check_secured, prometheus
from hosts import OPERATOR, SERVERS, Host, wait_until
from page import DEPLOY, SEPARATE_TLS_PORT, SHORT_CHECK, blocks, confirmed, follow, tool

BACKUP = "backup-and-recovery"
RESTORED = ["new1", "new2", "new3"]
PROMETHEUS_LOG = "journalctl _PID=$(systemctl show --value --property MainPID prometheus)"


class Operator:
    """Follows the guides. On a secured ensemble, each step ends with a check of all servers' ports."""

    def __init__(self, cluster: dict[str, Host], is_secured: bool) -> None:
        self.cluster, self.admin, self.is_secured = cluster, cluster["admin"], is_secured

    def step(self, *commands: str, on: str = "admin") -> None:
        follow(self.cluster[on], *commands)
        if self.is_secured:
            check_secured(self.cluster)

    def security(self, first: str, last: str = "") -> list[str]:
        return blocks("security", first, last) if self.is_secured else []

    def configure(self) -> None:
        follow(self.admin, *blocks(DEPLOY, "1. Prepare the hosts", "2. Install"), *blocks(DEPLOY, "4. Configure", "The super user"))
        follow(self.admin, *self.security("Create certificates", "A new ensemble"), *blocks(DEPLOY, "Copy it to the hosts"))
        # As in a new shell: the export lines must be enough.
        exports = self.security("Connect the tools") or blocks("operations", "Connect")[:1]
        follow(self.admin, "unset RINGKEEPER_SERVERS RINGKEEPER_AUTH", *exports)

    def look(self) -> None:
        self.step(blocks("operations", "Connect")[1], blocks(DEPLOY, "6. Start")[1], *blocks("operations", "Move the leadership"))
        assert self.members() == ["1", "2", "3"]
        files = tool(self.admin, "tar -tf report.tar.gz; rm report.tar.gz")
        assert files.count("/log.txt") == files.count("/metrics.txt") == 3, files
        self.cluster["zk1"].run("ringkeeper status /etc/ringkeeper/zoo.cfg")

    def members(self) -> list[str]:
        return re.findall(r"^(\d) +(?:leader|follower) .* serving", tool(self.admin, "ringkeeper members"), re.MULTILINE)

    def roll_out(self, package: Path) -> None:
        tool(self.admin, "rm dist/*.deb")
        self.admin.write(f"dist/{package.name}", package.read_bytes(), OPERATOR)
        program = tool(self.admin, "dpkg-deb --fsys-tarfile dist/*.deb | tar -xO ./usr/bin/ringkeeper | sha256sum")
        for name in SERVERS:
            self.step(f"host={name}", *blocks("operations", "Upgrade"))
            assert self.cluster[name].run(f"sha256sum </proc/{self.cluster[name].unit('MainPID')}/exe") == program

    def erase(self, *names: str) -> None:
        for name in names:
            self.cluster[name].run("systemctl stop ringkeeper; dpkg --purge ringkeeper; rm -rf /etc/ringkeeper")
            self.cluster[name].run("find /var/lib/ringkeeper -mindepth 1 -delete")

    def install(self, name: str) -> None:
        tool(self.admin, f"scp dist/*.deb {name}:/tmp/ringkeeper.deb")
        self.cluster[name].run("dpkg --install /tmp/ringkeeper.deb; chown -R ringkeeper: /var/lib/ringkeeper")
        follow(self.admin, f"hosts={name}", *self.security("Server certificates"), *self.security("Copy the files"))

    def start_empty(self, number: int) -> None:
        self.install(f"zk{number}")
        self.step(f"id={number} host=zk{number}", *blocks("operations", "Start an empty server"))

    def replace_under_the_same_name(self) -> None:
        self.erase("zk3")
        self.start_empty(3)
        self.step(blocks("operations", "Replace a dead server")[0])

    def change_members(self) -> None:
        self.start_empty(4)
        self.start_empty(5)
        self.step(*blocks("operations", "Add or remove servers"))
        self.erase("zk3", "zk4", "zk5")
        self.start_empty(4)
        self.step(blocks("operations", "Replace a dead server")[1], "RINGKEEPER_SERVERS=${RINGKEEPER_SERVERS/zk3/zk4}")
        self.step("ssh zk4 sudo systemctl restart ringkeeper", blocks("operations", "Replace a dead server")[0])
        assert self.members() == ["1", "2", "4"]

    def renew(self) -> None:
        processes = [self.cluster[name].unit("MainPID") for name in SERVERS]
        self.cluster["zk1"].run("chmod 600 /etc/ringkeeper/server.pem")
        assert not self.cluster["zk1"].succeeds("systemctl reload ringkeeper")
        follow(self.admin, f"hosts='{' '.join(SERVERS)}'", *self.security("Server certificates"), *self.security("Copy the files"))
        self.step(*self.security("Renew certificates"))
        check_certificates(self.admin, SERVERS)
        assert [self.cluster[name].unit("MainPID") for name in SERVERS] == processes

    def change_super_password(self) -> None:
        previous = tool(self.admin, "cat super.password").strip()
        processes = [self.cluster[name].unit("MainPID") for name in SERVERS]
        self.step(*blocks("security", "Change a password"))
        assert [self.cluster[name].unit("MainPID") for name in SERVERS] == processes
        # `app` is no super user, so the digest decides.
        lead = "RINGKEEPER_LOGIN=${RINGKEEPER_LOGIN:+app.conf} ringkeeper members lead"
        self.step(f"{lead} 1", f"! RINGKEEPER_AUTH=digest:super:{previous} {lead} 2")
        if self.is_secured:
            follow(self.admin, "unset RINGKEEPER_AUTH")

    def scrape(self) -> None:
        self.step(*blocks(DEPLOY, "7. Scrape and alert"), *self.security("Scrape over HTTPS"))
        wait_until("Prometheus", lambda: "Server is ready" in self.admin.run(PROMETHEUS_LOG))
        wait_until("a scrape of each server", lambda: len(prometheus(self.admin, "query", query="ringkeeper_serving == 1")["result"]) == 3)

    def back_up_and_undo(self) -> None:
        local, remote, timer = blocks(BACKUP, "Back up and verify")
        self.step(local, timer, on="zk1")
        self.step(f"sudo install -d -o {OPERATOR} /backup", "ringkeeper cli create /kept", remote)
        follow(self.admin, "time=$(date -u +%FT%T.%3NZ)", "ringkeeper cli delete /kept")
        self.step(*map(confirmed, blocks(BACKUP, "Undo a mistake")), "ringkeeper cli <<<$'sync /\\nget /kept'")
        self.step(remote.splitlines()[0])

    def restore_on_new_hosts(self) -> None:
        configure, restore, start, check = blocks(BACKUP, "All servers are lost")
        for name in RESTORED:
            self.install(name)
        follow(self.admin, configure, "tar -c -C / backup | ssh new1 sudo tar -x -C /")
        follow(self.cluster["new1"], restore)
        for name in RESTORED:
            follow(self.cluster[name], f"id={name[-1]}", start)
        self.step(check, "ringkeeper cli -s new3:$port get /kept")


def test_short_routines_keep_an_ensemble_secured(cluster: dict[str, Host]) -> None:
    operator = Operator(cluster, is_secured=True)
    operator.configure()
    operator.step(blocks(DEPLOY, "6. Start")[0], *operator.security("Set ACLs"))
    operator.look()
    operator.replace_under_the_same_name()
    operator.renew()
    operator.back_up_and_undo()


@pytest.mark.parametrize("spare_hosts", [["zk4", "zk5", *RESTORED]], ids=["spares"])
@pytest.mark.parametrize("is_secured", [False, True], ids=["open", "secured"])
def test_all_routines(cluster: dict[str, Host], is_secured: bool, package: Path, old_package: Path) -> None:
    operator = Operator(cluster, is_secured)
    operator.configure()
    operator.step(*blocks(DEPLOY, "5. Check the hosts"))
    # One member of the last release keeps the new ensemble at a format level that permits the downgrade below.
    cluster["zk3"].write("old.deb", old_package.read_bytes())
    cluster["zk3"].run("dpkg --force-confold --install old.deb")
    operator.step(blocks(DEPLOY, "6. Start")[0], *operator.security("Set ACLs"))
    operator.look()

    operator.roll_out(old_package)
    operator.roll_out(package)

    operator.scrape()
    operator.step(*blocks(DEPLOY, "8. Turn on backups"))
    operator.step(SHORT_CHECK, *blocks(DEPLOY, "9. Run an acceptance test"))
    operator.step(*blocks(DEPLOY, "Measure a failover"))
    operator.step(*blocks("operations", "Change a setting"), on="zk1")
    operator.replace_under_the_same_name()
    if is_secured:
        operator.renew()
    operator.change_super_password()
    # Resets the limit of one snapshot in five minutes, which the first backup has used up.
    operator.step("ssh zk1 sudo systemctl restart ringkeeper", "until ringkeeper status; do sleep 1; done")
    operator.back_up_and_undo()
    operator.change_members()
    operator.restore_on_new_hosts()


@pytest.mark.parametrize("spare_hosts", [["zk4", "zk5"]], ids=["spares"])
def test_members_change_after_a_deployment_by_the_role(cluster: dict[str, Host]) -> None:
    """Unlike the guide's entries, those of the role do not name the TLS port, which here is not the default port either."""
    operator = Operator(cluster, is_secured=True)
    inventory, run_playbook = blocks(DEPLOY, "With Ansible")
    follow(operator.admin, *blocks(DEPLOY, "1. Prepare the hosts"), *operator.security("Create certificates", "Create passwords"))
    operator.step(inventory, *operator.security("With Ansible", "Connect the tools"), SEPARATE_TLS_PORT, run_playbook)
    operator.look()
    operator.replace_under_the_same_name()
    operator.change_members()
