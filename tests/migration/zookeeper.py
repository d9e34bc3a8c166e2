"""A standalone server of a ZooKeeper release, and what the test needs to know about its files."""

import collections
import fcntl
import pathlib
import time

from downloads import class_path
from jute import Reader, encode
from servers import TIMEOUT, Server

# ZooKeeper begins a new log file and a snapshot after a random number of transactions, between half of this and all of it.
SNAP_COUNT = 1000
OPEN_ACL_NUMBER = -1


def jars(version: str) -> str:
    # Parallel seeds must not run Maven in the same directory.
    with open(__file__) as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        needed = ["io.dropwizard.metrics:metrics-core:4.2.26", "org.xerial.snappy:snappy-java:1.1.10.5"]
        if version.startswith("3.10."):
            # This release needs it only for TLS, and does not depend on it.
            needed.append("io.netty:netty-handler:4.1.138.Final")
        release = class_path(f"org.apache.zookeeper:zookeeper:{version}", *needed)
        # The first logger wins, so all releases log alike.
        return f"{class_path('org.slf4j:slf4j-simple:1.7.36')}:{release}"


class ZooKeeper(Server):
    def __init__(self, directory: pathlib.Path, version: str, lines: list[str]) -> None:
        self.jars = jars(version)
        # A killed process loses nothing that is in the page cache, so fsync would only take time.
        super().__init__(directory, lines=[*lines, f"snapCount={SNAP_COUNT}\n", "preAllocSize=256\n", "forceSync=no\n"])

    def command(self) -> list[str]:
        quick_start = ["-Xmx256m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-XX:-UsePerfData", "-Dzookeeper.jmx.log4j.disable=true"]
        # ZooKeeper takes these only as system properties.
        properties = [f"-D{line}" for line in self.config.read_text().splitlines() if line.startswith("znode.")]
        properties.append("-Dorg.slf4j.simpleLogger.defaultLogLevel=warn")
        main = "org.apache.zookeeper.server.ZooKeeperServerMain"
        return ["java", *quick_start, *properties, "-cp", self.jars, main, str(self.config)]

    def files(self, kind: str) -> dict[int, pathlib.Path]:
        """Returns the files of the kind `log` or `snapshot`, by the zxid in their name."""
        return {int(path.suffix[1:], 16): path for path in self.directory.glob(f"*/version-2/{kind}.*")}

    def move_files_away(self) -> None:
        for path in list(self.directory.glob("*/version-2")):
            path.rename(self.directory / f"imported-{path.parent.name}")


def shares_new_acl(snapshot: pathlib.Path) -> bool:
    """Waits until the snapshot is complete. True if several znodes have an ACL that is newer than the ACL table, which is written first."""
    deadline = time.monotonic() + TIMEOUT
    while not (content := snapshot.read_bytes()).endswith(encode("/")):
        assert time.monotonic() < deadline, f"{snapshot} is still incomplete"
        time.sleep(0.01)
    reader = Reader(content)
    *_, sessions = reader.unpack(">iiqi")
    reader.unpack(">" + "qi" * sessions)
    table = {reader.long(): reader.acl() for _ in range(reader.integer())}
    uses: collections.Counter[int] = collections.Counter()
    while reader.string() != "/":
        reader.buffer()
        uses[reader.long()] += 1
        reader.unpack(">4q3i2q")  # the stored Stat
    return any(count > 1 and number not in table and number != OPEN_ACL_NUMBER for number, count in uses.items())
