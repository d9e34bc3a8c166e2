"""Tests that a partitioned holder of a Curator LeaderLatch loses it before a rival gains it. LockTest.java defines the groups of holders."""

import contextlib
import dataclasses
import itertools
import os
import sys
import time
from pathlib import Path

from proxy import Proxy
from system import Java, Server, class_path, compiled, free_port, is_leader, wait_until

NAME = "Curator's locks"
VERSIONS = ["5.9.0"]
SCENARIO = "network partitions only"
SETTINGS = "[client settings](../guides/configure-your-clients.md)"

IDS = (1, 2, 3)
# Session deadlines are rounded up to a tick, which can hide an overlap. So can a still shorter tick: a leader that is not
# scheduled for one extends the deadlines.
SHORT_TICK = ["tickTime=200\n", "initLimit=100\n", "syncLimit=50\n", "maxSessionTimeout=40000\n"]


@dataclasses.dataclass(frozen=True)
class Partition:
    name: str
    on_leader: bool = False
    isolates_server: bool = True
    # Seconds after which the holders lose contact with their server, if they do.
    isolates_holders_after: float | None = None
    safe: tuple[str, ...] = ("recommended", "idle", "default")
    # The controls, which show that the test can detect an overlap.
    unsafe: tuple[str, ...] = ("policy-only",)


PARTITIONS = [
    Partition("alone", isolates_server=False, isolates_holders_after=0, unsafe=("policy-only", "watching")),
    Partition("with-follower"),
    Partition("with-leader", on_leader=True),
    # The follower responds to pings that the leader never learns of, and then cannot disconnect its clients.
    Partition("in-two-steps", isolates_holders_after=3, safe=("recommended",), unsafe=("policy-only", "idle")),
]


def start_ensemble(directory: Path, cleanup: contextlib.ExitStack) -> tuple[dict[int, Server], dict[tuple[int, int], list[Proxy]]]:
    """Returns servers with default failure detection, and the proxies through which each one reaches each other one."""
    ports = {n: [free_port(), free_port()] for n in IDS}
    links = {(source, to): [Proxy(port) for port in ports[to]] for source, to in itertools.permutations(IDS, 2)}
    for proxy in itertools.chain(*links.values()):
        cleanup.callback(proxy.close)
    servers = {}
    for n in IDS:
        routes = {to: ports[n] if to == n else [proxy.port for proxy in links[n, to]] for to in IDS}
        lines = [f"server.{to}=127.0.0.1:{quorum}:{election}\n" for to, (quorum, election) in routes.items()]
        (directory / str(n)).mkdir(parents=True)
        servers[n] = Server(directory / str(n), n, lines + SHORT_TICK)
        cleanup.callback(servers[n].kill)
    for server in servers.values():
        server.wait()
    return servers, links


def measure(directory: Path, classes: str, partition: Partition) -> dict[str, list[int]]:
    """Returns each group's times from a holder's loss to its rival's gain, in milliseconds."""
    with contextlib.ExitStack() as cleanup:
        servers, links = start_ensemble(directory, cleanup)
        leader = wait_until("a leader", lambda: next((n for n in IDS if is_leader(servers[n].port)), None))
        home = leader if partition.on_leader else next(n for n in IDS if n != leader)
        access = Proxy(servers[home].port)
        cleanup.callback(access.close)
        majority = ",".join(f"127.0.0.1:{servers[n].port}" for n in IDS if n != home)
        clients = Java(directory / "clients.txt", classes, "LockTest", f"127.0.0.1:{access.port}", majority)
        cleanup.callback(clients.kill)
        clients.wait_for("(?m)^ready$")
        assert is_leader(servers[home].port) == partition.on_leader, "the leader changed before the partition"

        os.write(clients.process.stdin.fileno(), b"\n")
        if partition.isolates_server:
            for proxy in itertools.chain(*(proxies for ends, proxies in links.items() if home in ends)):
                proxy.partition()
        if partition.isolates_holders_after is not None:
            time.sleep(partition.isolates_holders_after)
            access.partition()
        clients.finish()
    margins: dict[str, list[int]] = {}
    for group, margin in clients.matches(r"(?m)^margin (\S+) (\S+)$"):
        margins.setdefault(group, []).append(int(margin))
    return margins


def run(directory: Path, version: str) -> str:
    jars = class_path(f"org.apache.curator:curator-recipes:{version}", "org.apache.zookeeper:zookeeper:3.9.4")
    classes = f"{compiled(directory, 'curator_locks', jars)}:{jars}"
    failures, handovers = [], 0
    for partition in PARTITIONS:
        margins = measure(directory / partition.name, classes, partition)
        for group, each in margins.items():
            overlaps = sum(margin < 0 for margin in each)
            print(f"{partition.name}, {group}: margin {min(each)} to {max(each)} ms, {overlaps} of {len(each)} overlap", file=sys.stderr)
        failures += [f"{partition.name}, {group}: two holders at once" for group in partition.safe if min(margins[group]) < 0]
        failures += [f"{partition.name}, {group}: the control has no overlap" for group in partition.unsafe if min(margins[group]) >= 0]
        handovers += sum(len(margins[group]) for group in partition.safe)
    assert not failures, "; ".join(failures)
    return f"{handovers} handovers, never two holders at once"
