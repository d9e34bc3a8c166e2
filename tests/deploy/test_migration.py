"""Follows "Offline import" and "Back to ZooKeeper" of docs/guides/migration.md, with a dataLogDir on both sides."""

import json
import os
import re
import signal
import subprocess

import pytest
from hosts import HERE, SERVERS, Host, wait_until
from page import DEPLOY, blocks, follow, tool

ZOOKEEPER_CONFIGURATION = """\
tickTime=2000
initLimit=10
syncLimit=5
dataDir=/var/lib/zookeeper
dataLogDir=/srv/zookeeper-log
clientPort=2181
quorumListenOnAllIPs=true
admin.enableServer=false
server.1=zk1:2888:3888
server.2=zk2:2888:3888
server.3=zk3:2888:3888
"""
# Without a restart, killed servers stay down as after a power failure, and cannot commit the end of their logs again.
DROP_IN = """\
[Unit]
RequiresMountsFor=/srv/ringkeeper-log
[Service]
ReadWritePaths=/srv/ringkeeper-log
Restart=no
"""

pytestmark = pytest.mark.parametrize("root", [["zookeeperd"]], indirect=True, ids=["zookeeper"])


class Migration:
    """Before each move, zk1 misses some writes, so that the choice of the newest server matters."""

    def __init__(self, cluster: dict[str, Host]) -> None:
        self.cluster, self.admin = cluster, cluster["admin"]
        self.acknowledged: dict[str, list[object]] = {}
        self.admin.write("znodes.py", (HERE / "znodes.py").read_text())

    def set_up(self) -> None:
        for host in self.cluster.values():
            host.run("systemctl stop zookeeper")
        follow(self.admin, *blocks(DEPLOY, "1. Prepare the hosts", "The super user"))
        follow(self.admin, "echo dataLogDir=/srv/ringkeeper-log >>zoo.cfg", *blocks(DEPLOY, "Copy it to the hosts"))
        for name in SERVERS:
            host = self.cluster[name]
            host.write("/etc/zookeeper/conf/zoo.cfg", ZOOKEEPER_CONFIGURATION)
            host.write("/etc/zookeeper/conf/myid", name[-1])
            host.write("/etc/systemd/system/ringkeeper.service.d/override.conf", DROP_IN)
            host.run("for user in zookeeper ringkeeper; do install -d -m 750 -o $user -g $user /srv/$user-log; done")
            host.run("systemctl daemon-reload; systemctl start zookeeper")
        follow(self.admin, "until ringkeeper status; do sleep 1; done")
        self.write("first")

    def write(self, prefix: str, then_kill: tuple[str, ...] = ()) -> None:
        # A command on each host would take long enough for the servers to record the commit.
        processes = [int((self.cluster[name].cgroup / "system.slice/ringkeeper.service/cgroup.procs").read_text()) for name in then_kill]
        with subprocess.Popen(self.admin.command(f"python3 znodes.py zk2 {prefix}"), stdout=subprocess.PIPE) as client:
            assert client.stdout
            written = client.stdout.readline()
            for process in processes:
                os.kill(process, signal.SIGKILL)
        self.acknowledged |= json.loads(written)

    def choose_newest(self, commands: str) -> None:
        """Reads the output of the commands as the guide tells the operator to."""
        output = follow(self.admin, commands)
        last = {name: int(zxid, 16) for name, zxid in re.findall(r"^(zk\d)$.*?^zxid +(0x\w+)$", output, re.MULTILINE | re.DOTALL)}
        assert list(last) == SERVERS and last["zk1"] < max(last.values()), output
        follow(self.admin, f"newest={max(last, key=last.__getitem__)}")

    def import_data(self) -> None:
        rehearse, stop, convert, _, _ = blocks("migration", "Offline import")
        follow(self.admin, rehearse)
        self.cluster["zk1"].run("systemctl stop zookeeper")
        wait_until("a leader", lambda: self.cluster["zk2"].succeeds("ringkeeper cli set /app probe"))
        self.write("without-zk1")
        self.choose_newest(stop)
        follow(self.admin, convert)

    def check(self, serving: str, *stopped: str) -> None:
        for name in SERVERS:
            host = self.cluster[name]
            znodes = json.loads(self.admin.run(f"python3 znodes.py {name} 2>/dev/null"))
            assert znodes == self.acknowledged, f"{name} has {len(znodes)} of {len(self.acknowledged)} znodes"
            host.run(f"systemctl is-enabled {serving}; systemctl is-active {serving}")
            for unit in stopped:
                assert not host.succeeds(f"systemctl is-enabled {unit} || systemctl is-active {unit}"), unit
            assert host.run(f"find /var/lib/{serving} /srv/{serving}-log ! -type l ! -user {serving}") == ""
            assert host.run(f"find /srv/{serving}-log -name 'log.*' -o -name 'segment.*'")
            assert "BOOTSTRAP" not in host.run("cat /etc/default/ringkeeper")


def test_import_and_back_after_all_servers_crash(cluster: dict[str, Host]) -> None:
    migration, admin = Migration(cluster), cluster["admin"]
    migration.set_up()
    migration.import_data()
    follow(admin, blocks("migration", "Offline import")[3])
    migration.check("ringkeeper", "zookeeper")
    follow(admin, blocks(DEPLOY, "8. Turn on backups")[0], "ringkeeper members lead 3")

    migration.write("on-all", then_kill=("zk1",))
    migration.write("last", then_kill=("zk2", "zk3"))
    stop, *others = blocks("migration", "Back to ZooKeeper")
    migration.choose_newest(stop)
    follow(admin, *others)
    migration.write("back")
    migration.check("zookeeper", "ringkeeper", "ringkeeper-backup.timer")
    for name in SERVERS:
        assert tool(admin, f"ssh {name} sudo find $old -name version-2").count("version-2") == 2


def test_import_bootstraps_without_one_server(cluster: dict[str, Host]) -> None:
    migration, admin = Migration(cluster), cluster["admin"]
    migration.set_up()
    migration.import_data()
    *_, start, bootstrap = blocks("migration", "Offline import")
    for name in ["zk2", "zk3"]:
        cluster[name].run("systemctl enable --now ringkeeper")
    follow(admin, bootstrap)
    migration.write("on-a-majority")
    follow(admin, start)
    migration.check("ringkeeper", "zookeeper")
