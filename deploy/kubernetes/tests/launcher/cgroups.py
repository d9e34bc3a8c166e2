"""A cluster's cgroups (version 1). They are children of the caller's, so the caller's limits still apply."""

import contextlib
import os
import signal
from pathlib import Path

from .system import Unavailable, wait_until

REQUIRED = {"cpu", "cpuacct", "cpuset", "memory", "devices", "freezer", "pids"}


def memberships() -> dict[str, str]:
    """This process's cgroup in each hierarchy, by the hierarchy's controllers, such as `cpu,cpuacct`."""
    rows = [line.split(":", 2) for line in Path("/proc/self/cgroup").read_text().splitlines()]
    return {controllers: path for _, controllers, path in rows if controllers}


def own_directories() -> list[Path]:
    mounts = [line.split() for line in Path("/proc/self/mountinfo").read_text().splitlines() if " - cgroup " in line]
    found: dict[str, Path] = {}
    for controllers, path in memberships().items():
        for mount in mounts:
            root, mount_point, options = mount[3], mount[4], mount[-1].split(",")
            if controllers.split(",")[0] in options and Path(path).is_relative_to(root):
                found[controllers] = mount_point / Path(path).relative_to(root)
    if missing := REQUIRED - set(",".join(found).split(",")):
        raise Unavailable(f"the cluster needs cgroup v1, and these controllers are not mounted: {', '.join(sorted(missing))}")
    return list(found.values())


def create(group: Path) -> None:
    group.mkdir()
    # A new cpuset is empty, and accepts no process.
    for name in ("cpuset.cpus", "cpuset.mems"):
        if (group / name).exists():
            (group / name).write_text((group.parent / name).read_text())
    # The cluster has many processes. With the weight of one, it would starve on a busy machine.
    if (group / "cpu.shares").exists():
        (group / "cpu.shares").write_text("4096")


def joining(groups: list[Path]) -> list[str]:
    """A command prefix that runs the command in `groups`."""
    script = 'while [ "$1" != -- ]; do echo $$ >"$1/cgroup.procs" || exit; shift; done; shift; exec "$@"'
    return ["sh", "-c", script, "sh", *map(str, groups), "--"]


def remove(group: Path) -> None:
    """Kills the processes in `group`, and removes it with its descendants."""

    def attempt() -> bool:
        if not group.exists():
            return True
        # The node's first process is among them, and the kernel kills the pods when it exits.
        for pid in (group / "cgroup.procs").read_text().split():
            with contextlib.suppress(ProcessLookupError):
                os.kill(int(pid), signal.SIGKILL)
        for directory, _, _ in os.walk(group, topdown=False):
            os.rmdir(directory)
        return True

    wait_until(f"the removal of {group}", attempt, timeout=60, interval=0.1)
