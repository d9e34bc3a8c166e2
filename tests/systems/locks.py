"""Tests that the code of the client guide never lets two workers hold a lock at once, and that work resumes after every fault.

A worker program has the arguments `EVENTS WORKER...`, where a worker is `LOCK NAME HOSTS OPTION...`. It prints `ready`, and waits for a
line of input. Each worker then takes its lock again and again, for a random term of up to 30 s or an `endless` one, in steps of up to
0.5 s; with `slow`, they end 0.5 s before their limit. It appends `enter LOCK NAME TOKEN` and `leave LOCK NAME TOKEN` to the file EVENTS
around each step, and `done LOCK NAME TOKEN` if it completes its term. When the input ends, each worker holds its lock once more.
"""

import collections
import contextlib
import dataclasses
import itertools
import os
import random
import sys
import time
from collections.abc import Callable, Iterator
from pathlib import Path

import lock_losses
from lock_faults import SITES, Cluster
from lock_workers import begin_work, start_workers
from system import Ensemble, Program, wait_until

NAME = "Locks of kazoo, Go and Curator"
VERSIONS = ["5.9.0"]
SCENARIO = "partitions, outages and restarts"
SETTINGS = "[client guide](../guides/configure-your-clients.md)"

HANDOVERS, FORCED_HANDOVERS = 1000, 200
MAX_FAULTS = 60
LONGEST_SESSION_SECONDS = 15
# Longer than every session timeout, and shorter than Curator's retries.
LONG_FAULT_SECONDS = 22


@dataclasses.dataclass(frozen=True)
class Group:
    """Locks whose workers run the same code."""

    library: str
    options: str = ""
    omitted: str | None = None

    @property
    def name(self) -> str:
        return "-".join([self.library, *self.options.split(), *([f"without-{self.omitted}"] if self.omitted else [])])

    @property
    def is_control(self) -> bool:
        """Controls must overlap, which shows that the faults can defeat a weaker rule."""
        return bool(self.omitted)


GROUPS = [
    *(Group("curator", f"{recipe} {watcher} {address}")
      for recipe in ("mutex", "latch", "selector") for watcher in ("", "watcher") for address in ("", "one-address")),
    Group("curator", "mutex namespace"),
    Group("curator", "guide"),
    *(Group("curator", f"{recipe} slow") for recipe in ("mutex", "latch", "selector")),
    Group("curator", "latch grace"),
    Group("curator", "latch grace slow"),
    Group("curator", "latch grace watcher"),
    *(Group("kazoo", f"{watcher} {address}") for watcher in ("", "watcher") for address in ("", "one-address")),
    Group("kazoo", "slow"),
    Group("go"),
    Group("go", "slow"),
    Group("go", "one-address"),
    Group("curator", "mutex", "owner-check"),
    Group("curator", "mutex", "deadline"),
    Group("kazoo", "", "deadline"),
    Group("go", "", "deadline"),
]


class History:
    """Follows the file of events. Appends are atomic, so their order shows an overlap without any clock."""

    def __init__(self, path: Path, locks: dict[str, Group]) -> None:
        path.touch()
        self.path, self.offset, self.locks = path, 0, locks
        self.inside: dict[str, set[str]] = {lock: set() for lock in locks}
        self.last: dict[str, tuple[str, str]] = {}
        self.handovers, self.forced, self.overlapping_steps = (collections.Counter[Group]() for _ in range(3))

    def read(self) -> set[str]:
        """Returns the locks under which a step has begun since the last call."""
        with self.path.open() as file:
            file.seek(self.offset)
            lines, newline, _ = file.read().rpartition("\n")
        self.offset += len(lines + newline)
        entered = set()
        for event, lock, worker, _ in map(str.split, lines.splitlines()):
            group, (last_event, last_worker) = self.locks[lock], self.last.get(lock, (event, worker))
            self.last[lock] = event, worker
            self.inside[lock].discard(worker)
            if event == "enter":
                entered.add(lock)
                self.overlapping_steps[group] += bool(self.inside[lock])
                self.inside[lock].add(worker)
                if worker != last_worker and not group.is_control:
                    self.handovers[group] += 1
                    self.forced[group] += last_event != "done"
        return entered

    def wait_for_work(self) -> None:
        self.read()
        idle = {lock for lock, group in self.locks.items() if not group.is_control}
        try:
            wait_until("work under every lock", lambda: idle.difference_update(self.read()) or not idle)
        except TimeoutError as error:
            raise AssertionError(f"no work under {', '.join(sorted(idle))}") from error

    def controls_without_overlap(self) -> set[Group]:
        return {group for group in self.locks.values() if group.is_control and not self.overlapping_steps[group]}

    def unmet_goals(self) -> list[str]:
        goals = sorted(f"an overlap in {group.name}" for group in self.controls_without_overlap())
        goals += [f"{HANDOVERS} handovers"] * (self.handovers.total() < HANDOVERS)
        return goals + [f"{FORCED_HANDOVERS} forced handovers"] * (self.forced.total() < FORCED_HANDOVERS)

    def assert_no_overlap(self) -> None:
        unsafe = [group.name for group, count in self.overlapping_steps.items() if count and not group.is_control]
        assert not unsafe, f"two holders at once in {', '.join(unsafe)}"


def start_programs(directory: Path, version: str, cluster: Cluster, history: History, cleanup: contextlib.ExitStack) -> list[Program]:
    """Starts all workers. Returns the programs of those that are not controls."""
    workers = collections.defaultdict(list)
    for (lock, group), site in itertools.product(history.locks.items(), SITES):
        hosts = cluster.hosts(site, "one-address" in group.options)
        workers[group.library, group.omitted].append(f"{lock} {site} {hosts} {' '.join(group.options.split())}")
    programs = []
    for (library, omitted), arguments in workers.items():
        name = f"{library}-without-{omitted}" if omitted else library
        program = start_workers(directory / name, library, omitted, version, [str(history.path), *arguments])
        cleanup.callback(program.kill)
        begin_work([program])
        programs += [program] * (not omitted)
    return programs


def plan(cluster: Cluster, history: History, rng: random.Random) -> Iterator[tuple[Callable[[float], None], float]]:
    """Yields faults with their lengths, and pauses between them, until every kind has run and all goals are met."""
    # Each control needs one of these, and a holder whose term happens to outlast it.
    needed = {
        (cluster.partition_clients, LONG_FAULT_SECONDS): lambda group: group.omitted == "deadline",
        (cluster.crash_all_servers, 18): lambda group: group.omitted == "owner-check",
    }
    for fault, is_for in needed.items():
        while True:
            yield fault
            time.sleep(LONGEST_SESSION_SECONDS)  # an abandoned session outlives the fault
            history.read()
            if not any(map(is_for, history.controls_without_overlap())):
                break
    faults = rng.sample(cluster.faults(), len(cluster.faults()))
    for count, fault in enumerate(itertools.cycle(faults)):
        if count >= len(faults) and not history.unmet_goals():
            return
        yield fault, rng.uniform(1, LONG_FAULT_SECONDS)
        time.sleep(rng.uniform(0, LONGEST_SESSION_SECONDS))


def run(directory: Path, version: str) -> str:
    if not Ensemble.quick:
        lock_losses.run(directory, version)
    seed = int(os.environ.get("FIRST_SEED", "1"))
    rng = random.Random(seed)
    # In CI, other tests load the machine, and would delay slow steps beyond their limit.
    groups = [group for group in GROUPS if not (Ensemble.quick and (group.is_control or "slow" in group.options))]
    locks = {f"/{group.name}-{n}": group for group in groups for n in range(1 if Ensemble.quick else 4 if group.is_control else 3)}
    history = History(directory / "events.txt", locks)
    with contextlib.ExitStack() as cleanup:
        cluster = Cluster(directory / "ensemble", rng, cleanup)
        programs = start_programs(directory, version, cluster, history, cleanup)
        history.wait_for_work()

        for count, (fault, seconds) in enumerate(itertools.islice(plan(cluster, history, rng), 1 if Ensemble.quick else MAX_FAULTS), 1):
            print(f"seed {seed}, fault {count}: {fault.__name__} for {seconds:.1f} s", file=sys.stderr)
            fault(seconds)
            history.wait_for_work()
            history.assert_no_overlap()

        for program in programs:
            program.finish()
        history.read()
    for group in groups:
        handovers = "control" if group.is_control else f"{history.handovers[group]} handovers, {history.forced[group]} forced"
        print(f"{group.name}: {handovers}, {history.overlapping_steps[group]} overlapping steps", file=sys.stderr)
    history.assert_no_overlap()
    assert Ensemble.quick or not history.unmet_goals(), f"not reached: {', '.join(history.unmet_goals())}"
    return f"{history.handovers.total():,} handovers, {history.forced.total()} forced by faults, never two holders at once"
