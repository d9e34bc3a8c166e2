"""Two ClickHouse servers that replicate a table: no row that was acknowledged is lost, and none is there twice.

Debian's packages are unpacked, not installed. A row is inserted again until that is acknowledged: ClickHouse leaves out a block that it
has already.
"""

import os
import pathlib
import threading
import urllib.error
import urllib.request

from system import Ensemble, Program, fetched, free_port, wait_until

NAME = "ClickHouse"
VERSIONS = ["18.16.1"]
SCENARIO = "two replicas, mutations; replica crash, ensemble outage"
SETTINGS = "`<zookeeper>`"
PACKAGES = r"""apt-get install -s --no-install-recommends clickhouse-server | awk '/^Inst/ {print $2}' | xargs apt-get download
for package in *.deb; do dpkg -x "$package" . ; rm "$package"; done"""

CONFIGURATION = """<yandex>
<logger><level>information</level><console>1</console></logger>
<http_port>{http}</http_port><tcp_port>{tcp}</tcp_port><interserver_http_port>{interserver}</interserver_http_port>
<interserver_http_host>127.0.0.1</interserver_http_host><listen_host>127.0.0.1</listen_host>
<path>{home}/</path><tmp_path>{home}/tmp/</tmp_path><mark_cache_size>16777216</mark_cache_size>
<users_config>users.xml</users_config><default_profile>default</default_profile><default_database>default</default_database>
<zookeeper>{nodes}<session_timeout_ms>10000</session_timeout_ms></zookeeper>
</yandex>"""
USERS = """<yandex><profiles><default/></profiles><quotas><default/></quotas><users><default>
<password></password><networks><ip>127.0.0.1</ip></networks><profile>default</profile><quota>default</quota>
</default></users></yandex>"""


class Replica:
    """A ClickHouse server with its own directory."""

    def __init__(self, directory: pathlib.Path, name: str, hosts: str) -> None:
        self.name, home = name, directory / name
        home.mkdir()
        root = fetched("clickhouse-debian", "sh", "-ec", PACKAGES)
        self.http = free_port()
        nodes = "".join("<node><host>{}</host><port>{}</port></node>".format(*host.split(":")) for host in hosts.split(","))
        text = CONFIGURATION.format(http=self.http, tcp=free_port(), interserver=free_port(), home=home, nodes=nodes)
        (home / "config.xml").write_text(text)
        (home / "users.xml").write_text(USERS)
        libraries = ":".join(str(root / folder / "x86_64-linux-gnu") for folder in ["usr/lib", "lib"])
        command = ["env", f"LD_LIBRARY_PATH={libraries}:{os.environ.get('LD_LIBRARY_PATH', '')}", root / "usr/sbin/clickhouse-server"]
        self.server = Program(directory / f"{name}.txt", *command, f"--config-file={home}/config.xml")
        self.wait()

    def wait(self) -> None:
        wait_until(f"{self.name} to respond", lambda: self.answers("SELECT 1"))

    def query(self, query: str) -> str:
        request = urllib.request.Request(f"http://127.0.0.1:{self.http}/", query.encode())
        with urllib.request.urlopen(request, timeout=20) as answer:
            return answer.read().decode()

    def answers(self, query: str) -> str:
        try:
            return self.query(query) or "done"
        except (OSError, urllib.error.HTTPError):
            return ""


class Writer(threading.Thread):
    """Inserts numbers, one after the other, at both replicas in turn."""

    def __init__(self, replicas: list[Replica]) -> None:
        super().__init__(daemon=True)
        self.replicas, self.acknowledged, self.ends = replicas, 0, False
        self.start()

    def run(self) -> None:
        attempts = 0
        while not self.ends:
            attempts += 1
            if self.replicas[attempts % 2].answers(f"INSERT INTO events VALUES ({self.acknowledged}, 'new')"):
                self.acknowledged += 1

    def progress(self) -> None:
        before = self.acknowledged
        wait_until("rows to be acknowledged", lambda: self.acknowledged >= before + 20)


def run(directory: pathlib.Path, _version: str) -> str:
    ensemble = Ensemble(directory / "ensemble")
    replicas = [Replica(directory, name, ensemble.hosts()) for name in ["first", "second"]]
    for replica in replicas:
        engine = f"ReplicatedMergeTree('/clickhouse/events', '{replica.name}')"
        replica.query(f"CREATE TABLE events (number UInt64, state String) ENGINE = {engine} ORDER BY number")
    writer = Writer(replicas)
    writer.progress()
    ensemble.kill_leader()
    writer.progress()
    ensemble.rolling_restart()
    writer.progress()
    replicas[0].server.kill()
    writer.progress()
    replicas[0].server.start()
    replicas[0].wait()
    ensemble.outage(15)
    writer.progress()
    changed = writer.acknowledged
    wait_until("an accepted mutation", lambda: replicas[1].answers(f"ALTER TABLE events UPDATE state = 'old' WHERE number < {changed}"))
    writer.progress()
    writer.ends = True
    writer.join()
    # If the connection breaks during an insert, the replica keeps the new part, although the ensemble may not have registered it. The retry
    # is then a duplicate on that replica, which drops the part at its next start.
    for replica in replicas:
        replica.server.kill()
        replica.server.start()
        replica.wait()

    expected = f"{writer.acknowledged}\t{writer.acknowledged}\t{changed}\n"
    question = "SELECT count(), uniqExact(number), countIf(state = 'old') FROM events"
    for replica in replicas:
        wait_until(f"{replica.name} to have all rows", lambda replica=replica: replica.answers(question) == expected)
    return f"{writer.acknowledged:,} rows acknowledged, none lost or duplicated"
