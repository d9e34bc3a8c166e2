"""HBase: rows that were acknowledged are there after a region server and the active master have died.

Two masters and two region servers, with their files in a directory.
"""

import pathlib

from system import Ensemble, Java, class_path, compiled, free_port, hadoop_configuration, wait_until

NAME = "HBase"
VERSIONS = ["2.6.4-hadoop3"]
SCENARIO = "crash of the active master and a region server"
SETTINGS = "`hbase.zookeeper.quorum`"

ACTIVE = "Registered as active master"


def run(directory: pathlib.Path, version: str) -> str:
    jars = class_path(f"org.apache.hbase:hbase-server:{version}")
    classes = compiled(directory, "hbase", jars)
    ensemble = Ensemble(directory / "ensemble")
    settings = {
        "hbase.rootdir": f"file://{directory}/root",
        "hbase.tmp.dir": directory / "tmp",
        "hbase.cluster.distributed": "true",
        "hbase.zookeeper.quorum": ensemble.hosts(),
        "zookeeper.session.timeout": 15_000,
        # The one with checksums keeps in memory what the log wants to be sure of.
        "fs.file.impl": "org.apache.hadoop.fs.RawLocalFileSystem",
        "hbase.wal.provider": "filesystem",
        "hbase.unsafe.regionserver.hostname.disable.master.reversedns": "false",
        "hbase.master.hostname": "127.0.0.1",
        "hbase.regionserver.hostname": "127.0.0.1",
        "hbase.master.ipc.address": "127.0.0.1",
        "hbase.regionserver.ipc.address": "127.0.0.1",
        "hbase.master.info.port": -1,
        "hbase.regionserver.info.port": -1,
    }

    def program(name: str, *arguments: object) -> Java:
        own = {"hbase.master.port": free_port(), "hbase.regionserver.port": free_port()}
        configuration = hadoop_configuration(directory / name, settings | own, "hbase-site")
        return Java(directory / f"{name}.txt", f"{configuration}:{classes}:{jars}", *arguments)

    masters = [program(f"master-{n}", "org.apache.hadoop.hbase.master.HMaster", "start") for n in "ab"]
    regions = [program(f"regions-{n}", "org.apache.hadoop.hbase.regionserver.HRegionServer", "start") for n in "ab"]
    active = wait_until("an active master", lambda: next((each for each in masters if each.matches(ACTIVE)), None))
    rows = program("rows", "Rows")

    def progress() -> None:
        rows.wait_for("(?m)^wrote", len(rows.matches("(?m)^wrote")) + 200)

    progress()
    ensemble.kill_leader()
    progress()
    ensemble.rolling_restart()
    progress()
    for each in [*masters, *regions]:
        assert not each.matches("(?i)session expired"), f"{each.output.name}: a session is lost"
    [other] = [each for each in masters if each is not active]
    active.kill()
    other.wait_for(ACTIVE)
    regions[0].kill()
    progress()
    rows.finish()
    [count] = rows.matches(r"all (\d+) are there")
    return f"{int(count):,} rows written, none lost; both failed over"
