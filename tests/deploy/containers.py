"""Confines the server of a test host as a container would: with a memory cgroup, and a read-only root."""

import contextlib
import os
import re
import shlex
import subprocess
from collections.abc import Iterator
from pathlib import Path

from hosts import OPERATOR, Host, Unavailable, own_cgroup

V1_MOUNT = Path("/sys/fs/cgroup/memory")
# systemd does not manage version 1 on the hosts, so the server joins its group by itself.
V1_DROP_IN = f"""[Service]
ProtectControlGroups=no
ExecStart=
ExecStart=/bin/sh -c 'echo 0 >{V1_MOUNT}/cgroup.procs && exec /usr/bin/ringkeeper serve /etc/ringkeeper/zoo.cfg'
"""


@contextlib.contextmanager
def v1_groups(own_path: str) -> Iterator[Path]:
    parent = V1_MOUNT / own_path.lstrip("/")
    # A container has only its own group mounted.
    groups = (parent if parent.is_dir() else V1_MOUNT) / f"ringkeeper-test-{os.getpid()}"
    groups.mkdir()
    try:
        yield groups
    finally:
        for directory, _, _ in os.walk(groups, topdown=False):
            os.rmdir(directory)


def move_processes(source: Path, target: Path) -> None:
    for process in (source / "cgroup.procs").read_text().split():
        with contextlib.suppress(ProcessLookupError):
            (target / "cgroup.procs").write_text(process)


@contextlib.contextmanager
def v2_delegation() -> Iterator[None]:
    """Version 2 passes a controller on only from a group without processes, so they move into a child meanwhile."""
    own = own_cgroup()
    control, leaf = own / "cgroup.subtree_control", own / f"ringkeeper-test-{os.getpid()}"
    with contextlib.ExitStack() as cleanup:
        if "memory" not in control.read_text().split():
            leaf.mkdir()
            cleanup.callback(leaf.rmdir)
            cleanup.callback(move_processes, leaf, own)
            move_processes(own, leaf)
            control.write_text("+memory")
            cleanup.callback(control.write_text, "-memory")
        yield


def memory_controller() -> contextlib.AbstractContextManager[Path | None]:
    """Must last from before the hosts boot until they have ended. With cgroup v1, it yields the parent of their groups."""
    v1 = re.search(r"^\d+:memory:(.*)", Path("/proc/self/cgroup").read_text(), re.MULTILINE)
    if v1 and os.access(V1_MOUNT, os.W_OK):
        return v1_groups(v1[1])
    if "memory" in (own_cgroup() / "cgroup.controllers").read_text().split():
        return v2_delegation()
    raise Unavailable("no writable cgroup hierarchy has the memory controller")


class Container:
    """The installed, but not yet started server of a host. The package's unit already makes its root read-only."""

    def __init__(self, host: Host, v1_parent: Path | None, limit: int) -> None:
        self.host = host
        self.v1_group = v1_parent / host.name if v1_parent else None
        if self.v1_group:
            self.v1_group.mkdir()
            (self.v1_group / "memory.swappiness").write_text("0")
            host.write("/etc/systemd/system/ringkeeper.service.d/cgroup.conf", V1_DROP_IN)
            host.run(f"""mount -t cgroup -o memory cgroup /mnt
                mount --mkdir --bind /mnt/{self.v1_group.parent.name}/{host.name} {V1_MOUNT}
                umount /mnt
                chown ringkeeper {V1_MOUNT}/cgroup.procs
                systemctl daemon-reload""")
        self.set_limit(limit)

    def set_limit(self, limit: int) -> None:
        self.limit = limit
        if self.v1_group:
            (self.v1_group / "memory.limit_in_bytes").write_text(str(limit))
        else:
            self.host.run(f"systemctl set-property ringkeeper MemoryMax={limit}")

    def oom_kills(self) -> int:
        events = self.v1_group / "memory.oom_control" if self.v1_group else self.host.cgroup / "memory.events"
        return int(dict(line.split() for line in events.read_text().splitlines())["oom_kill"])

    def attempt(self, script: str) -> subprocess.CompletedProcess[str]:
        """Runs the operator's script as `kubectl exec` would: it shares the server's limit, and can write only to volumes."""
        group = V1_MOUNT if self.v1_group else "/sys/fs/cgroup/system.slice/ringkeeper.service"
        become = f"setpriv --reuid={OPERATOR} --regid={OPERATOR} --init-groups env --chdir=/ HOME=/home/{OPERATOR}"
        confined = f"""mount -o remount,bind,ro / && echo 0 >{group}/cgroup.procs &&
            exec {become} bash -e -o pipefail -c {shlex.quote(script)}"""
        return self.host.attempt(f"exec unshare --mount sh -c {shlex.quote(confined)}")

    def attempt_without_limit(self, script: str) -> subprocess.CompletedProcess[str]:
        """Runs a script as in another container with the same volumes. It must not take the server's cgroup for its own."""
        hide_group = f"umount {V1_MOUNT} && " if self.v1_group else ""
        return self.host.attempt(f"exec unshare --mount sh -c {shlex.quote(hide_group + script)}")
