"""The workloads of `costs`, and how one run measures them."""

import collections
import contextlib
import dataclasses
import json
import pathlib
import re
import shutil
import signal
import struct
import subprocess
import sys
import time
from collections.abc import Iterator

from cost_probes import Callgrind, Counts, Probe, Strace, run, scheduler_counters, thread_name
from servers import Servers, Session, buffer

LEADER, FORWARDER, FOLLOWER, STANDALONE = "leader", "forwarding follower", "other follower", "standalone"
ROLES = [STANDALONE, LEADER, FORWARDER, FOLLOWER]
# The thread name of metrics that belong to the whole process.
PROCESS = "(process)"
CREATE, GET_DATA, SET_DATA, SYNC = 1, 4, 5, 9
PAIRS = 200
START_TIMEOUT_S = 120

# A server under a tool is slow, and must not be declared failed. Heartbeats and snapshots are not costs of an operation.
SETTINGS = {
    "log.durability": "always",
    "maxSessionTimeout": "600000",
    "ensemble.heartbeat.ms": "1000",
    "ensemble.silence.min.ms": "60000",
    "ensemble.silence.max.ms": "120000",
    "slow.request.threshold.ms": "0",
    "snapCount": "1000000000",
    "snapSizeLimitInKb": "0",
}
TIMEOUTS = ["--session-timeout", "600s", "--connect-timeout", "120s"]

# Results by role, thread name and metric.
Sample = dict[tuple[str, str, str], float]


@dataclasses.dataclass(frozen=True)
class Workload:
    description: str
    target: str
    operations: int
    connections: int = 64
    depth: int = 64
    value_bytes: int = 100
    keys: int = 10_000
    mix: str = "set=1"
    prefix: str = "/loadgen"

    def roles(self) -> list[str]:
        """Returns the role of each server."""
        return {STANDALONE: [STANDALONE], LEADER: [LEADER, FOLLOWER, FOLLOWER], FORWARDER: [LEADER, FORWARDER, FOLLOWER]}[self.target]


WORKLOADS = {
    "standalone-100": Workload("setData of 100 B, 64 x 64, on a standalone server", STANDALONE, 200_000),
    "set-100": Workload("setData of 100 B, 64 x 64, to the leader", LEADER, 200_000),
    "set-1k": Workload("setData of 1 KiB, 64 x 64, to the leader", LEADER, 200_000, value_bytes=1024),
    "forwarded-100": Workload("setData of 100 B, 64 x 64, through a follower", FORWARDER, 200_000),
    "forwarded-1k": Workload("setData of 1 KiB, 64 x 64, through a follower", FORWARDER, 200_000, value_bytes=1024),
    "create-delete": Workload("create of 100 B and delete, 64 x 64, to the leader, below a path like ClickHouse's", LEADER, 200_000,
                              mix="create=1,delete=1", prefix="/clickhouse/tables/01/events_local/replicas"),
    "writes": Workload("setData of 100 B, 64 x 1, to the leader", LEADER, 20_000, depth=1, keys=1000),
    "reads": Workload("getData of 100 B, 64 x 1, from the leader", LEADER, 50_000, depth=1, keys=1000, mix="get=1"),
    "single": Workload("setData of 100 B, 1 x 1, to the leader", LEADER, 2000, connections=1, depth=1, keys=100),
    "pairs": Workload(f"one operation is {PAIRS} pipelined pairs of setData and getData, 1 connection to the leader", LEADER, 20,
                      connections=1, depth=2 * PAIRS, keys=1, mix="pairs"),
}
# Workloads that differ only in the size of the value.
SIZE_PAIRS = [("set-100", "set-1k"), ("forwarded-100", "forwarded-1k")]


@dataclasses.dataclass(frozen=True)
class Setup:
    """What a run needs besides its workload."""

    binary: pathlib.Path
    loadgen: pathlib.Path
    scratch: pathlib.Path
    settings: dict[str, str]


class Cluster(Servers):
    """Servers of one binary, each under a probe."""

    def __init__(self, setup: Setup, probes: list[Probe], settings: dict[str, str]) -> None:
        self.setup, self.probes = setup, probes
        self.processes: list[subprocess.Popen[bytes]] = []
        # The indexes of the servers that should be running.
        self.members = list(range(len(probes)))
        super().__init__("costs", setup.scratch, len(probes), settings | setup.settings)

    def command(self, n: int) -> list[str]:
        return [*self.probes[n].wrapper(), str(self.setup.binary), "serve", str(self.dir / f"{n}.cfg")]

    def start(self) -> None:
        """Does nothing: `started` starts the servers, so that it can clean up after a failure."""

    def running(self) -> list[int]:
        return [process.pid for process in self.processes if process.poll() is None]

    def check_alive(self) -> None:
        if len(self.running()) < len(self.members):
            sys.exit("costs: a server exited")

    def leader(self) -> int:
        """Waits until all servers serve clients, and returns the index of the leader or of the standalone server."""
        deadline = time.monotonic() + START_TIMEOUT_S
        while time.monotonic() < deadline:
            self.check_alive()
            modes = [re.search(r"Mode: (leader|follower|standalone)", self.query("srvr", n)) for n in range(self.count)]
            leaders = [n for n, mode in enumerate(modes) if mode and mode[1] != "follower"]
            if all(modes) and len(leaders) == 1:
                return leaders[0]
            time.sleep(0.05)
        sys.exit(f"costs: the servers did not start within {START_TIMEOUT_S} s")

    def elect(self, candidates: list[int]) -> int:
        """Restarts the leader until one of the candidates leads."""
        for _ in range(10):
            if (leader := self.leader()) in candidates:
                return leader
            self.end(self.processes[leader].pid)
            deadline = time.monotonic() + START_TIMEOUT_S
            while time.monotonic() < deadline and not any("Mode: leader" in self.query("srvr", n) for n in range(self.count) if n != leader):
                time.sleep(0.05)
            self.processes[leader] = self.launch(leader)
        sys.exit("costs: the measured server did not get its role in 10 elections")

    def retire(self, n: int) -> None:
        self.end(self.processes[n].pid)
        self.members.remove(n)

    def epoch(self, n: int) -> int:
        return int(self.field("srvr", n, r"Zxid: 0x(\w+)"), 16) >> 32

    def log_writes(self, n: int) -> int:
        return int(self.field("mntr", n, r"zk_cnt_fsynctime\s+(\d+)"))

    def field(self, command: str, n: int, pattern: str) -> str:
        found = re.search(pattern, self.query(command, n))
        if not found:
            sys.exit(f"costs: the response of server {n + 1} to {command} does not match `{pattern}`")
        return found[1]

    def catch_up(self) -> None:
        """Returns when every server has applied all committed writes."""
        for n in self.members:
            session = Session(self.ports[n])
            session.request(SYNC, buffer(b"/"))
            session.close()

    def wait_for_log_segments(self) -> None:
        """Waits until the servers have preallocated their log segments, which they do in the background after the start."""
        def cpu_time() -> float:
            return sum(counters["cpu_us"] for pid in self.running() for tid, counters in scheduler_counters(pid).items()
                       if thread_name(pid, tid) == "log-prepare")

        before, deadline = -1.0, time.monotonic() + START_TIMEOUT_S
        while (now := cpu_time()) != before and time.monotonic() < deadline:
            before = now
            time.sleep(0.3)

    def loadgen(self, n: int, command: str, *args: object) -> int:
        """Runs loadgen against one server, and returns the number of operations."""
        file = self.dir / "loadgen.json"
        run(self.setup.loadgen, command, "-s", f"127.0.0.1:{self.ports[n]}", "--quiet", "--json", file, *TIMEOUTS, *args, timeout=3600)
        return json.loads(file.read_text())["result"]["operations"]


@contextlib.contextmanager
def started(setup: Setup, kinds: list[type[Probe]], settings: dict[str, str]) -> Iterator[Cluster]:
    """Starts a server with fresh data for each kind of probe."""
    cluster = Cluster(setup, [kind(setup.scratch / f"probe{n}") for n, kind in enumerate(kinds)], settings)
    log = setup.scratch / "costs.log"
    log.write_text("")
    try:
        for n in range(cluster.count):
            cluster.processes.append(cluster.launch(n))
        yield cluster
    except (Exception, SystemExit):
        print("The last lines of the server logs:", *log.read_text(errors="replace").splitlines()[-15:], sep="\n  ", file=sys.stderr)
        raise
    finally:
        cluster.stop(signal.SIGKILL)
        cluster.remove()
        for probe in cluster.probes:
            shutil.rmtree(probe.directory)


def send_pairs(port: int, workload: Workload, pipelines: int) -> None:
    session, path, value = Session(port), buffer(b"/pairs"), buffer(bytes(workload.value_bytes))
    acl = struct.pack(">ii", 1, 31) + buffer(b"world") + buffer(b"anyone")
    session.request(CREATE, path + value + acl + struct.pack(">i", 1))  # ephemeral
    pair = [(SET_DATA, path + value + struct.pack(">i", -1)), (GET_DATA, path + b"\0")]
    requests = b"".join(buffer(struct.pack(">ii", xid, opcode) + body) for xid, (opcode, body) in enumerate(pair * PAIRS, 1))
    for _ in range(pipelines):
        session.socket.sendall(requests)
        for _ in range(2 * PAIRS):
            if error := struct.unpack_from(">i", session.reply(), 12)[0]:
                sys.exit(f"costs: a pipelined request failed with error {error}")
    session.close()


def send(cluster: Cluster, target: int, workload: Workload, operations: int) -> int:
    """Runs the workload until all servers have applied it, and returns the number of operations."""
    if workload.mix == "pairs":
        send_pairs(cluster.ports[target], workload, operations)
    else:
        operations = cluster.loadgen(target, "run", "-c", workload.connections, "-d", workload.depth, "-v", workload.value_bytes,
                                     "-k", workload.keys, "--mix", workload.mix, "--prefix", workload.prefix, "-n", operations,
                                     "--warmup", "0s", "--seed", 1)
    cluster.catch_up()
    return operations


@dataclasses.dataclass
class Window:
    operations: int
    seconds: float
    counts: list[Counts]


def observe(cluster: Cluster, target: int, workload: Workload, operations: int) -> Window:
    """Counts the costs of that many operations, with their setup. With 0 the servers are idle for a second."""
    # mntr is expensive, so it stays outside of the probes' window.
    log_writes = {n: cluster.log_writes(n) for n in cluster.members}
    for probe, process in zip(cluster.probes, cluster.processes):
        probe.begin(process.pid)
    began = time.monotonic()
    if operations:
        operations = send(cluster, target, workload, operations)
    else:
        time.sleep(1)
    seconds = time.monotonic() - began
    cluster.check_alive()
    counts = [probe.end(process.pid) for probe, process in zip(cluster.probes, cluster.processes)]
    for n, before in log_writes.items():
        counts[n][PROCESS, "log_writes"] = cluster.log_writes(n) - before
    return Window(operations, seconds, counts)


def measure(setup: Setup, kind: type[Probe], workload: Workload, operations: int, only: str | None, keep: pathlib.Path | None) -> Sample:
    """Returns the costs per operation. With `only`, just one server is under the probe, and it has that role.

    The costs are the difference between a run of `operations` + 1 and a run of one operation. That removes what both have in
    common: opening and closing sessions, and loadgen's check of its keys.
    """
    roles = workload.roles()
    # Among servers with the same data, the highest ID usually wins the election.
    probed = list(range(len(roles))) if only is None else [len(roles) - 1 if only == roles[0] else 0]
    kinds = [kind if n in probed else Probe for n in range(len(roles))]
    with started(setup, kinds, SETTINGS | dict(kind.settings)) as cluster:
        leader = cluster.elect(probed if only in (None, roles[0]) else [1, 2])
        followers = sorted((n for n in range(cluster.count) if n != leader), reverse=only == FOLLOWER)
        role_of = dict(zip([leader, *followers], roles))
        target = next(n for n, role in role_of.items() if role == workload.target)
        if only == FOLLOWER and workload.target == LEADER:
            # A slow follower that the quorum does not need falls behind, and then handles many writes in one batch.
            cluster.retire(followers[0])

        send(cluster, target, workload, max(1, operations // 4))
        cluster.wait_for_log_segments()
        epoch = cluster.epoch(leader)
        idle = observe(cluster, target, workload, 0) if kind is Strace else None
        short, long = (observe(cluster, target, workload, count) for count in (1, operations + 1))
        if cluster.epoch(leader) != epoch:
            sys.exit("costs: there was an election during the measurement")

        sample: Sample = collections.defaultdict(float)
        for n in probed:
            # Two servers with the same role are averaged.
            divisor = (long.operations - short.operations) * sum(role_of[other] == role_of[n] for other in probed)
            for key in long.counts[n].keys() | short.counts[n].keys():
                sample[role_of[n], *key] += (long.counts[n][key] - short.counts[n][key]) / divisor
            if idle:
                rate = sum(count for (_, metric), count in idle.counts[n].items() if metric == "syscalls") / idle.seconds
                sample[role_of[n], PROCESS, "idle_syscalls"] += rate * (long.seconds - short.seconds) / divisor
            if keep and isinstance(probe := cluster.probes[n], Callgrind):
                probe.keep(keep)
        return sample


def measure_memory(setup: Setup, znodes: int) -> Sample:
    """Returns the resident memory of a standalone server with default settings and that many znodes of 1 KiB."""
    with started(setup, [Probe], {}) as cluster:
        cluster.leader()
        empty = cluster.memory()
        cluster.loadgen(0, "fill", "-n", znodes, "-v", 1024)
        # A snapshot may still be in progress.
        before, deadline = -1.0, time.monotonic() + 120
        while (now := cluster.cpu_seconds()) > before + 0.02 and time.monotonic() < deadline:
            before = now
            time.sleep(0.5)
        resident = cluster.memory()
        metrics = {"resident_mib": resident / 2**20, "peak_mib": cluster.memory("VmHWM") / 2**20,
                   "bytes_per_znode": (resident - empty) / znodes}
        return {(STANDALONE, PROCESS, metric): value for metric, value in metrics.items()}
