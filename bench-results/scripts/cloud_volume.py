"""Mounts ext4 on an emulated cloud volume. Needs root, FUSE, loop devices and a C compiler."""

import ctypes
import fcntl
import functools
import os
import pathlib
import subprocess
import tempfile
from typing import NamedTuple

from servers import ROOT

# The depth of the token buckets of cloud volumes is not documented.
GIB, BURST_MS = 8, 10
SECTOR_BYTES = 512
QUEUE_SETTINGS = {"scheduler": "none", "rotational": 0, "max_sectors_kb": 256, "nr_requests": 64}
LOOP_CTL_ADD, LOOP_CTL_REMOVE, MNT_DETACH = 0x4C80, 0x4C81, 2
LIBC = ctypes.CDLL(None, use_errno=True)


class Limits(NamedTuple):
    iops: int = 3000
    mib_per_second: int = 125
    latency_ms: float = 1
    flush_ms: float = 0  # 0 for a volume without a write cache


# The baseline of AWS's gp3.
GP3 = Limits()


@functools.cache
def device_program() -> pathlib.Path:
    program = ROOT / "target/bench/cloud_volume"
    program.parent.mkdir(parents=True, exist_ok=True)
    subprocess.run(["cc", "-O2", "-Wall", "-Wextra", "-o", program, pathlib.Path(__file__).with_suffix(".c"), "-lm"], check=True)
    return program


class Volume:
    """A new volume, which is mounted until `close`."""

    def __init__(self, directory: pathlib.Path, limits: Limits = GP3) -> None:
        self.directory = directory
        seconds = [ms / 1e3 for ms in (limits.latency_ms, BURST_MS, limits.flush_ms)]
        command = ["nice", "-n", "-15", device_program(), *map(str, [GIB << 30, limits.iops, limits.mib_per_second << 20, *seconds])]
        with tempfile.NamedTemporaryFile() as file, open("/dev/fuse", "r+b", 0) as fuse, open("/dev/loop-control") as control:
            if LIBC.mount(b"volume", file.name.encode(), b"fuse", 0, b"fd=%d,rootmode=100000,user_id=0,group_id=0" % fuse.fileno()):
                raise OSError(ctypes.get_errno(), "cannot mount a FUSE file")
            try:
                # In a session of its own it survives Ctrl-C, and can still serve the unmount.
                self.process = subprocess.Popen(command, stdin=fuse, start_new_session=True)
                # A new device, because the queue's settings would outlast this use of an existing one.
                self.number = fcntl.ioctl(control, LOOP_CTL_ADD, -1)
                device = f"/dev/loop{self.number}"
                subprocess.run(["losetup", "--direct-io=on", "--sector-size=4096", device, file.name], check=True)
            finally:
                LIBC.umount2(file.name.encode(), MNT_DETACH)
        self.sysfs = pathlib.Path(f"/sys/block/loop{self.number}")
        try:
            for name, value in (QUEUE_SETTINGS | {"write_cache": "write back" if limits.flush_ms else "write through"}).items():
                (self.sysfs / "queue" / name).write_text(str(value))
            subprocess.run(["mkfs.ext4", "-q", "-E", "lazy_itable_init=0,lazy_journal_init=1", device], check=True)
            subprocess.run(["mount", device, directory], check=True)
        finally:
            # This takes effect at the unmount.
            subprocess.run(["losetup", "--detach", device], check=True)

    def requests(self) -> int:
        """Returns the number of reads and writes that the volume has completed."""
        fields = (self.sysfs / "stat").read_text().split()
        return int(fields[0]) + int(fields[4])

    def bytes(self) -> int:
        """Returns the bytes of those requests."""
        fields = (self.sysfs / "stat").read_text().split()
        return (int(fields[2]) + int(fields[6])) * SECTOR_BYTES

    def trim(self) -> None:
        """Writes back what is cached, and frees the memory of deleted files."""
        subprocess.run(["sync", "--file-system", self.directory], check=True)
        subprocess.run(["fstrim", self.directory], check=True)

    def close(self) -> None:
        subprocess.run(["umount", self.directory], check=True)
        self.process.wait()
        control = os.open("/dev/loop-control", os.O_RDWR)
        # If the device is still busy, it stays behind unused.
        LIBC.ioctl(control, LOOP_CTL_REMOVE, self.number)
        os.close(control)
