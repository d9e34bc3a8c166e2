"""Follows "A running ensemble" of docs/guides/security.md, while a Curator and a kazoo client hold locks and write."""

import contextlib
import json
import re
import select
import subprocess
import sys
import time
from collections.abc import Iterator
from pathlib import Path

import pytest
from checks import check_secured, prometheus
from downloads import class_path
from hosts import ADDRESSES, DIE_WITH_PARENT, HERE, OPERATOR, SERVERS, TIMEOUT, Host, wait_until
from page import DEPLOY, GUIDES, blocks, confirmed, follow, tool

GUIDE = (GUIDES / "security.md").read_text()
CURATOR = ["org.apache.curator:curator-recipes:5.9.0", "org.apache.zookeeper:zookeeper:3.9.4"]
PLAINTEXT_CLIENTS = """python3 - <<'END'
import json, ssl, urllib.request
tls = ssl.create_default_context(cafile="ca.pem")
tls.load_cert_chain("admin.pem", "admin.key")
responses = [json.load(urllib.request.urlopen(f"https://zk{id}:8080/commands/connections", context=tls)) for id in (1, 2, 3)]
print(json.dumps([connection for response in responses for connection in response["connections"]]))
END"""


def client_setup(language: str) -> str:
    """A block of "Configure the clients"."""
    return re.findall(rf"(?ms)^```{language}\n(.*?)^```", GUIDE.partition("## Configure the clients")[2])[0]


def settings(configuration: str) -> set[str]:
    """Without the `server.N` entries, in which the role leaves out a TLS port."""
    return set(re.findall(r"(?m)^(?!server\.)[\w.]+=.*", configuration))


class Holders:
    """The two clients. They run in the network of the host `admin`, but with this machine's Java and Python."""

    def __init__(self, admin: Host, directory: Path) -> None:
        self.admin, self.directory = admin, directory
        self.processes: list[subprocess.Popen[str]] = []
        (directory / "hosts").write_text("127.0.0.1 localhost\n" + "".join(f"{address} {name}\n" for name, address in ADDRESSES.items()))

    def start(self, java_flags: list[str], kazoo_code: str) -> None:
        with_names = ["unshare", "--mount", "sh", "-c", 'mount --bind hosts /etc/hosts && exec "$@"', "sh"]
        enter = [*DIE_WITH_PARENT, "nsenter", f"--target={self.admin.pid}", "--net", *with_names]
        java = ["java", "-Xmx256m", "-XX:TieredStopAtLevel=1", "-cp", class_path(*CURATOR), *java_flags]
        for command in [*java, HERE.parent / "java/lock_holder/LockHolder.java"], [sys.executable, HERE / "lock_holder.py", kazoo_code]:
            process = subprocess.Popen([*enter, *command], cwd=self.directory, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
            self.processes.append(process)
        self.check()

    def check(self) -> None:
        for process in self.processes:
            assert process.stdin and process.stdout and process.poll() is None, f"a client has failed: {process.args}"
            print(file=process.stdin, flush=True)
            assert select.select([process.stdout], [], [], TIMEOUT)[0], f"a client cannot write: {process.args}"
            assert process.stdout.readline().startswith("holding"), f"a client has failed: {process.args}"

    def stop(self) -> None:
        self.check()
        while self.processes:
            self.processes[-1].communicate(timeout=TIMEOUT)
            assert self.processes.pop().returncode == 0

    def switch_to_tls_and_a_password(self) -> None:
        self.stop()
        tool(self.admin, "cat app.key app.pem >app-store.pem")
        for name in ("ca.pem", "app.pem", "app.key", "app-store.pem", "app.conf"):
            (self.directory / name).write_text(tool(self.admin, f"cat {name}"))
        (password,) = re.findall(r'password="\w+"', (self.directory / "app.conf").read_text())
        self.start(client_setup("text").split(), f"{password}\n{client_setup('python')}")


@pytest.fixture
def holders(cluster: dict[str, Host], tmp_path: Path) -> Iterator[Holders]:
    holders = Holders(cluster["admin"], tmp_path)
    yield holders
    for process in holders.processes:
        with contextlib.suppress(BrokenPipeError), process:
            process.kill()


class Operator:
    def __init__(self, cluster: dict[str, Host], holders: Holders) -> None:
        self.cluster, self.admin, self.holders = cluster, cluster["admin"], holders

    def starts(self) -> list[int]:
        return [int(self.cluster[name].run("journalctl --unit ringkeeper --output cat | grep -c '^Started '")) for name in SERVERS]

    def step(self, *commands: str, restarts: int = 0) -> None:
        """Afterwards the clients have their locks, and the tools, the backups and Prometheus work."""
        before = self.starts()
        follow(self.admin, *commands)
        ended = time.time()
        assert self.starts() == [count + restarts for count in before]
        self.holders.check()
        follow(self.admin, "ringkeeper status", "ringkeeper members lead 2", "each ringkeeper status /etc/ringkeeper/zoo.cfg")
        follow(self.admin, *blocks(DEPLOY, "8. Turn on backups"))
        scraped = f'up{{job="ringkeeper"}} == 1 and timestamp(up) > {ended}'
        wait_until("a new scrape of each server", lambda: len(prometheus(self.admin, "query", query=scraped)["result"]) == 3)

    def configurations(self) -> list[set[str]]:
        return [settings(self.cluster[name].run("cat /etc/ringkeeper/zoo.cfg")) for name in SERVERS]

    def admits_anonymous_plaintext(self) -> list[bool]:
        return [self.admin.succeeds(f"/home/{OPERATOR}/release/bin/ringkeeper cli -s {name} ls /") for name in SERVERS]

    def switch_the_clients(self) -> None:
        self.step(*blocks("security", "Connect the tools", "Scrape over HTTPS"))
        assert len(json.loads(tool(self.admin, PLAINTEXT_CLIENTS))) == 2
        assert ADDRESSES["admin"] in tool(self.admin, *blocks("security", "2. Switch the clients"))
        self.holders.switch_to_tls_and_a_password()
        assert json.loads(tool(self.admin, PLAINTEXT_CLIENTS)) == []

    def check_protections(self) -> None:
        check_secured(self.cluster)
        # Without the digest super user, the login decides.
        as_app = "RINGKEEPER_AUTH= RINGKEEPER_LOGIN=app.conf ringkeeper"
        follow(self.admin, f"! {as_app} members lead 1", "RINGKEEPER_AUTH= ringkeeper members lead 1")
        follow(self.admin, "RINGKEEPER_LOGIN=app.conf ringkeeper members lead 3")
        assert "Insufficient permission" in tool(self.admin, f"! {as_app} cli create /other")
        assert "world" not in tool(self.admin, "ringkeeper cli getAcl /app/kazoo/lock")
        for name in SERVERS:
            follow(self.admin, f"{as_app} cli -s {name} create /app/audited-{name}")
            record = f"journalctl --unit ringkeeper --output cat | grep -E 'user=.*app.*znode=/app/audited-{name}.*result=success'"
            wait_until("the audit record", lambda name=name, record=record: self.cluster[name].succeeds(record))
            assert self.cluster[name].run("journalctl --unit ringkeeper | grep 'link is up' | tail -n 2").count("tls=true") == 2

    def undo_a_deletion(self) -> None:
        find, restore = blocks("backup-and-recovery", "Restore one application")
        create = "ringkeeper cli <<<$'create /orders\\ncreate /orders/first kept'"
        follow(self.admin, "unset RINGKEEPER_AUTH", create, "ringkeeper cli deleteall /orders", "path=/orders")
        # zk1 may not have applied the deletion yet.
        follow(self.admin, "ringkeeper cli -s zk1 sync /")
        (zxid,) = re.findall(r" deleted /orders .*to_zxid=(\w+)", tool(self.admin, find))
        self.step(f"zxid={zxid}", confirmed(restore))
        assert "kept" in tool(self.admin, "ringkeeper cli <<<$'sync /\\nget /orders/first'")


def deploy_by_hand(admin: Host) -> None:
    follow(admin, *blocks(DEPLOY, "1. Prepare the hosts", "2. Install"), *blocks(DEPLOY, "4. Configure", "Copy it to the hosts"))
    follow(admin, blocks(DEPLOY, "6. Start")[0], *blocks("security", "Create certificates", "Copy the files"))
    follow(admin, *blocks("security", "A running ensemble"))


def deploy_with_ansible(admin: Host) -> None:
    follow(admin, *blocks(DEPLOY, "1. Prepare the hosts"), *blocks(DEPLOY, "With Ansible"))
    follow(admin, *blocks("security", "Create certificates", "Create passwords"), *blocks("security", "With Ansible"))
    follow(admin, *blocks("security", "The same steps with Ansible"))


@pytest.mark.parametrize("uses_ansible", [False, True], ids=["shell", "ansible"])
def test_three_restarts_secure_a_running_ensemble(cluster: dict[str, Host], holders: Holders, uses_ansible: bool) -> None:
    operator, admin = Operator(cluster, holders), cluster["admin"]
    (deploy_with_ansible if uses_ansible else deploy_by_hand)(admin)
    holders.start([], "client = KazooClient(hosts)")
    operator.step(*blocks(DEPLOY, "7. Scrape and alert"))
    secured = operator.configurations()[0] | settings(*blocks("security", "A new ensemble"))

    operator.step(*blocks("security", "1. Accept TLS and passwords"), restarts=1)
    accepting = operator.configurations()
    operator.switch_the_clients()
    assert all(operator.admits_anonymous_plaintext())
    operator.step(*blocks("security", "3. Require passwords"))
    assert not any(operator.admits_anonymous_plaintext())
    operator.step(*blocks("security", "4. Use TLS between servers"), restarts=1)
    operator.step(*blocks("security", "5. Reject plaintext"), restarts=1)
    operator.step(*blocks("security", "6. Protect the znodes"))

    assert operator.starts() == [1 + 3] * len(SERVERS)
    assert operator.configurations() == [secured] * len(SERVERS)
    # A restore on new hosts starts from the operator's copy.
    assert uses_ansible or settings(tool(admin, "cat zoo.cfg")) == secured
    operator.check_protections()
    operator.undo_a_deletion()

    (undo,) = blocks("security", "Undo the steps")
    for command, restarts in zip(undo.split("&&\n"), (1, 1, 0), strict=True):
        operator.step(command, restarts=restarts)
    assert operator.configurations() == accepting
    assert all(operator.admits_anonymous_plaintext())
    holders.stop()
