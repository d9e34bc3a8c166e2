"""Runs the Ansible role as docs/guides/deploy-a-tuned-cluster.md prints it, over SSH."""

import contextlib
import json
import re
import subprocess
from collections.abc import Iterator
from pathlib import Path

from hosts import HERE, OPERATOR, SERVERS, TIMEOUT, Host, wait_until
from page import follow, sections, steps, tool

PLAYBOOK = "ansible-playbook -i inventory.yml release/deploy/ansible/site.yml"


def play(cluster: dict[str, Host], **variables: object) -> subprocess.CompletedProcess[str]:
    played = cluster["admin"].attempt(f"{PLAYBOOK} --extra-vars '{json.dumps(variables)}'", OPERATOR)
    print(played.stdout)
    return played


def starts(cluster: dict[str, Host]) -> dict[str, int]:
    """When each server was last started. The hosts share the monotonic clock."""
    return {name: int(cluster[name].unit("ExecMainStartTimestampMonotonic")) for name in SERVERS}


def configurations(cluster: dict[str, Host]) -> dict[str, str]:
    return {name: cluster[name].run("cat /etc/ringkeeper/zoo.cfg") for name in SERVERS}


def settings(configuration: str) -> set[str]:
    return set(re.findall(r"^(?!Digest)[\w.]+=.*", configuration, re.MULTILINE))


def check_rolling_restart(cluster: dict[str, Host], **variables: object) -> None:
    # Neither the first nor the last of the inventory.
    tool(cluster["admin"], "ringkeeper members -s zk1 lead 2")
    before = starts(cluster)
    assert play(cluster, **variables).returncode == 0
    after = starts(cluster)
    assert all(after[name] > before[name] for name in SERVERS)
    assert sorted(SERVERS, key=after.__getitem__) == ["zk1", "zk3", "zk2"]


def check_nothing_changes(cluster: dict[str, Host], **variables: object) -> None:
    before = starts(cluster)
    played = play(cluster, **variables)
    assert played.returncode == 0 and re.findall(r"changed=(\d+)", played.stdout) == ["0"] * 3
    assert starts(cluster) == before
    assert all(cluster[name].run("systemctl is-active ringkeeper-backup.timer") == "active\n" for name in SERVERS)


@contextlib.contextmanager
def write_load(admin: Host) -> Iterator[None]:
    admin.write("writer.py", (HERE / "writer.py").read_text())
    with subprocess.Popen(admin.command("python3 writer.py"), stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as writer:
        try:
            assert writer.stdout and writer.stdout.readline() == "writing\n"
            yield
            print(writer.communicate(timeout=TIMEOUT)[0])
            assert writer.returncode == 0
        finally:
            writer.kill()


def test_role_deploys_and_rolls_out_changes(cluster: dict[str, Host]) -> None:
    admin = cluster["admin"]
    follow(admin, steps()[0], sections()["With Ansible"])
    printed = re.search(r"cat >zoo.cfg <<'END'\n(.*?)^END", "".join(steps()), re.MULTILINE | re.DOTALL)
    for name, configuration in configurations(cluster).items():
        assert printed and settings(configuration) == settings(printed[1])
        assert cluster[name].run("cat /etc/tuned/active_profile") == "ringkeeper\n"
        assert cluster[name].unit("UnitFileState") == "enabled"
    check_nothing_changes(cluster)
    assert cluster["admin"].attempt(f"{PLAYBOOK} --check", OPERATOR).returncode == 0

    with write_load(admin):
        check_rolling_restart(cluster, ringkeeper_settings={"snapCount": 5000})
    assert all("snapCount=5000\n" in configuration for configuration in configurations(cluster).values())


def test_role_stops_at_the_first_failure(cluster: dict[str, Host]) -> None:
    admin = cluster["admin"]
    follow(admin, steps()[0], sections()["With Ansible"])
    tool(admin, "ringkeeper members -s zk1 lead 2")
    started, configured = starts(cluster), configurations(cluster)

    # An invalid setting reaches no server.
    assert play(cluster, ringkeeper_settings={"tickTime": "never"}).returncode != 0
    assert (starts(cluster), configurations(cluster)) == (started, configured)

    # With SSH's port a server does not start. With TLS it runs, but cannot join the others.
    for name in SERVERS:
        cluster[name].run(f"openssl req -x509 -nodes -newkey rsa:2048 -subj /CN={name} -keyout - >/etc/ringkeeper/own.pem")
    tls = {"sslQuorum": True} | {f"ssl.quorum.{store}.location": "/etc/ringkeeper/own.pem" for store in ("keyStore", "trustStore")}
    for mistake, state in [({"admin.serverPort": 22}, "activating|deactivating|failed"), (tls, "active")]:
        assert play(cluster, ringkeeper_settings=mistake, ringkeeper_health_retries=2).returncode != 0
        assert re.fullmatch(state, cluster["zk1"].unit("ActiveState"))
        assert [name for name, text in configurations(cluster).items() if text != configured[name]] == ["zk1"]

        # The next run repairs that server, and the others were never restarted.
        assert play(cluster).returncode == 0
        assert [name for name, time in starts(cluster).items() if time != started[name]] == ["zk1"]
        assert configurations(cluster) == configured


def test_role_upgrades_from_the_last_release_under_load(cluster: dict[str, Host], old_package: Path) -> None:
    admin = cluster["admin"]
    # The first package of 0.2.0 starts a standalone server, whose data must go before the first start as an ensemble.
    for name in SERVERS:
        cluster[name].write("old.deb", old_package.read_bytes())
        cluster[name].run("dpkg --install old.deb; systemctl stop ringkeeper; rm -rf /var/lib/ringkeeper/*")
    inventory = sections()["With Ansible"].split(PLAYBOOK)[0]
    follow(admin, steps()[0], sections()["4. Configure"], "each systemctl start ringkeeper\n", inventory)
    wait_until("the old ensemble", lambda: admin.attempt("release/bin/ringkeeper status zk1", OPERATOR).returncode == 0)

    def programs() -> set[str]:
        return {cluster[name].run(f"sha256sum </proc/{cluster[name].unit('MainPID')}/exe") for name in SERVERS}

    new = admin.run("dpkg-deb --fsys-tarfile dist/*.deb | tar -xO ./usr/bin/ringkeeper | sha256sum", OPERATOR)
    assert new not in programs()
    with write_load(admin):
        check_rolling_restart(cluster)
    assert programs() == {new}
    check_nothing_changes(cluster)
    tool(admin, "ringkeeper members -s zk1 finalize")
