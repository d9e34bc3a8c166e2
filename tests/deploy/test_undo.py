"""Undoes mistakes with the commands of the guide, long after they were made, on a used ensemble with the default retention."""

import re
from collections.abc import Callable
from pathlib import Path

import pytest
from drill import FIND_MISTAKE, MIB, RESTORE_SUBTREE, Drill, last_zxid, succeeded
from hosts import SERVERS, Host
from page import blocks

VOLUME_GIB = 10
# The command shares the server's cgroup, and holds two copies of a million znodes.
MEMORY_LIMIT = 2048 * MIB
LATER_WRITES = 500_000
BALLAST_MIB = 100
# The history may take an eighth of the volume, in addition to the newest three snapshots.
BALLAST_SNAPSHOTS = VOLUME_GIB * 1024 // 8 // BALLAST_MIB + 5
SEGMENT_MIB = 64


@pytest.fixture
def disk_size() -> str:
    return f"{VOLUME_GIB}G"


def fill_the_history(drill: Drill) -> None:
    """A log that still begins with the empty tree can restore any state, whatever the server does with its snapshots."""

    def oldest_state(name: str) -> int:
        listing = drill.servers[name].host.run("ringkeeper restore /etc/ringkeeper/zoo.cfg --list")
        return int(re.findall(r"from zxid +(\w+)", listing)[0], 16)

    # Large snapshots fill it, because a log of that size takes long to write.
    drill.application(f"ballast {BALLAST_MIB}")
    (first_state,) = re.findall(r"Zxid: (\w+)", drill.four_letter_word("zk1", "srvr"))
    for _ in range(BALLAST_SNAPSHOTS):
        drill.wait_for_locks()
        drill.take_snapshots()
    drill.application("delete-at-once /ballast")
    # A purged segment stays readable until the log reuses it.
    for _ in range(4):
        drill.rewrite(SEGMENT_MIB)
        if all(oldest_state(name) > int(first_state, 16) for name in SERVERS):
            return
    raise AssertionError(f"the servers still have the first states: {[drill.segments(name) for name in SERVERS]}")


def read(drill: Drill, path: str, server: str = "zk1") -> set[str]:
    """Each znode of a subtree, with its data."""
    return set(drill.application(f"list {server} {path}").splitlines())


def fill(drill: Drill, path: str, values: int) -> set[str]:
    drill.application(f"fill {path} {values}")
    znodes = read(drill, path)
    assert len(znodes) > values
    return znodes


def notice_it_late(drill: Drill) -> None:
    """Another application keeps writing, and all servers restart, before the operator takes the guide's first step."""
    drill.application(f"flood {LATER_WRITES}")
    (upgrade,) = blocks("operations", "Upgrade")
    for name in drill.leader_last():
        succeeded(drill.outside(f"host={name}\n{upgrade[upgrade.index('ringkeeper status') :]}"))


def purge_what_was_copied(drill: Drill) -> None:
    """Stopping the application has taken longer than the history reaches."""
    secured = drill.segments("zk1")[-1]
    fill_the_history(drill)
    while drill.segments("zk1")[0] <= secured:
        drill.rewrite(SEGMENT_MIB)
        drill.take_snapshots()


def undo(drill: Drill, path: str, expected: set[str], has_gap: bool = False) -> None:
    variables = f"cd /backup; path={path}\n"
    zxid = last_zxid(drill.outside(variables + FIND_MISTAKE))
    plan = succeeded(drill.outside(f"{variables}zxid={zxid}\n{RESTORE_SUBTREE}"))
    for name in SERVERS:
        differences = sorted(read(drill, path, name) ^ expected)
        assert not differences, f"{path} on {name} has {len(differences)} differences, such as {differences[:5]}"
    warnings = [line for line in plan.splitlines() if "warning" in line]
    assert bool(warnings) == has_gap and all(re.search("has a gap|source's later log", line) for line in warnings), plan


def job_number(output: str) -> int:
    (number,) = re.findall(r"/job-(\d+)", output)
    return int(number)


def undo_three_mistakes(drill: Drill) -> None:
    """They are in separate subtrees, so that the same later writes follow all of them."""
    before = {path: fill(drill, path, 420) for path in ("/at-once", "/one-by-one", "/overwritten")}
    value = "/overwritten/group-1/key-123"
    # The mistake is not the only change of this znode.
    succeeded(drill.outside(f"ringkeeper cli -s zk1 set {value} good"))
    before["/overwritten"] = read(drill, "/overwritten")

    drill.application("delete-at-once /at-once")
    last_job = job_number(drill.application("delete-one-by-one /one-by-one"))
    succeeded(drill.outside(f"ringkeeper cli set {value} bad"))
    notice_it_late(drill)
    undo(drill, "/at-once", before.pop("/at-once"))
    purge_what_was_copied(drill)

    others = read(drill, "/app"), drill.outside("ringkeeper cli get /orders/state").stdout
    for path, znodes in before.items():
        undo(drill, path, znodes, has_gap=True)
    assert (read(drill, "/app"), drill.outside("ringkeeper cli get /orders/state").stdout) == others
    assert job_number(succeeded(drill.outside("ringkeeper cli create -s /one-by-one/queue/job-"))) > last_job


def undo_the_delete_of_a_million_znodes(drill: Drill) -> None:
    """The delete alone causes several snapshots."""
    before = fill(drill, "/large", 1_000_000)
    succeeded(drill.outside("ringkeeper cli deleteall /large"))
    notice_it_late(drill)
    undo(drill, "/large", before)


@pytest.mark.parametrize("step", [undo_three_mistakes, undo_the_delete_of_a_million_znodes])
def test_the_guide_works_after_later_writes(v1_parent: Path | None, cluster: dict[str, Host], step: Callable[[Drill], None]) -> None:
    drill = Drill(cluster, v1_parent, MEMORY_LIMIT)
    drill.run(fill_the_history)
    drill.run(step)
