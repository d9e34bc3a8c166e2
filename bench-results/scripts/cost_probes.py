"""The probes of `costs`. Each starts a server under its tool, and reads counters per thread."""

import collections
import functools
import pathlib
import re
import struct
import subprocess
import sys

from servers import cpu_seconds

# Counts by thread name and metric.
Counts = collections.Counter[tuple[str, str]]
EXITED = "(exited)"
SYSCALL = "syscall:"


def run(*argv: object, timeout: float = 600) -> str:
    """Runs a program and returns its output. Exits if it fails."""
    words = [str(word) for word in argv]
    try:
        done = subprocess.run(words, check=False, capture_output=True, text=True, timeout=timeout)
    except (OSError, subprocess.TimeoutExpired) as error:
        sys.exit(f"costs: {error}")
    if done.returncode != 0:
        sys.exit(f"costs: `{' '.join(words)}` failed with status {done.returncode}:\n{done.stdout}{done.stderr}")
    return done.stdout


def thread_name(pid: int, tid: int) -> str:
    if tid == pid:
        return "main"
    try:
        name = pathlib.Path(f"/proc/{pid}/task/{tid}/comm").read_text().strip()
    except OSError:
        return EXITED
    # The kernel's io_uring workers have a thread ID in their name.
    return re.sub(r"^(iou-\w+)-\d+$", r"\1", name)


def scheduler_counters(pid: int) -> dict[int, dict[str, float]]:
    """Returns the CPU time and the voluntary context switches of each thread."""
    counters = {}
    for task in pathlib.Path(f"/proc/{pid}/task").iterdir():
        try:
            schedstat, status = (task / "schedstat").read_text(), (task / "status").read_text()
        except OSError:
            continue
        wakeups = int(status.split("\nvoluntary_ctxt_switches:")[1].split()[0])
        counters[int(task.name)] = {"cpu_us": int(schedstat.split()[0]) / 1e3, "wakeups": wakeups}
    return counters


class Probe:
    """Observes one server process. This base class counts nothing."""

    # The programs that it needs, each with its Debian package.
    tools: tuple[tuple[str, str], ...] = ()
    settings: tuple[tuple[str, str], ...] = ()

    def __init__(self, directory: pathlib.Path) -> None:
        self.directory = directory
        directory.mkdir()

    def wrapper(self) -> list[str]:
        """Returns the words before the server's command line. The server must keep the process ID."""
        return []

    def begin(self, pid: int) -> None:
        """Opens a measurement window."""

    def end(self, pid: int) -> Counts:
        """Returns the counts since `begin`."""
        return Counts()


class CumulativeProbe(Probe):
    """A probe whose counters only grow."""

    def read(self, pid: int) -> dict[tuple[int, str], float]:
        """Returns the counters by thread ID and metric."""
        raise NotImplementedError

    def begin(self, pid: int) -> None:
        self.before = self.read(pid)

    def end(self, pid: int) -> Counts:
        counts = Counts()
        for (tid, metric), value in self.read(pid).items():
            counts[thread_name(pid, tid), metric] += value - self.before.get((tid, metric), 0)
        return counts


class Scheduler(CumulativeProbe):
    """CPU time and wake-ups, from /proc. It does not slow the server down."""

    def read(self, pid: int) -> dict[tuple[int, str], float]:
        counters = {(tid, metric): value for tid, metrics in scheduler_counters(pid).items() for metric, value in metrics.items()}
        if not counters:
            sys.exit(f"costs: cannot read /proc/{pid}/task/*/schedstat; the kernel needs CONFIG_SCHED_INFO")
        return counters

    def begin(self, pid: int) -> None:
        super().begin(pid)
        self.cpu_before = cpu_seconds(pid)

    def end(self, pid: int) -> Counts:
        total_us = (cpu_seconds(pid) - self.cpu_before) * 1e6
        counts = super().end(pid)
        counts[EXITED, "cpu_us"] += max(0, total_us - sum(value for (_, metric), value in counts.items() if metric == "cpu_us"))
        return counts


@functools.cache
def interposer_library(directory: pathlib.Path) -> pathlib.Path:
    library = directory / "cost_interposer.so"
    source = pathlib.Path(__file__).with_name("cost_interposer.c")
    run("cc", "-O2", "-Wall", "-shared", "-fPIC", "-fno-builtin", "-o", library, source, "-ldl")
    return library


class Interposer(CumulativeProbe):
    """Allocations and copied bytes, from cost_interposer.c."""

    tools = (("cc", "gcc"),)
    SLOT = struct.Struct("=3Q40x")
    SLOTS = 4096

    def wrapper(self) -> list[str]:
        (self.directory / "counters").write_bytes(bytes(self.SLOT.size * self.SLOTS))
        return ["env", f"LD_PRELOAD={interposer_library(self.directory.parent)}", f"COSTS_COUNTERS={self.directory / 'counters'}"]

    def read(self, pid: int) -> dict[tuple[int, str], float]:
        slots = [slot for slot in self.SLOT.iter_unpack((self.directory / "counters").read_bytes()) if slot[0]]
        if not slots:
            sys.exit("costs: the interposer counted nothing; the server must be linked dynamically with glibc")
        if len(slots) == self.SLOTS:
            sys.exit(f"costs: the server started more threads than the interposer can count ({self.SLOTS})")
        return {(tid, metric): value for tid, *values in slots for metric, value in zip(("allocations", "copied_bytes"), values)}


class Strace(Probe):
    """System calls by name. A call counts when it is entered."""

    tools = (("strace", "strace"),)

    def wrapper(self) -> list[str]:
        # With -D the server stays our child, and strace exits with it.
        return ["strace", "-D", "-f", "-qq", "-e", "raw=all", "-e", "signal=none", "-o", str(self.directory / "trace")]

    def begin(self, pid: int) -> None:
        self.offset = (self.directory / "trace").stat().st_size

    def end(self, pid: int) -> Counts:
        with open(self.directory / "trace", "rb") as trace:
            trace.seek(self.offset)
            calls = collections.Counter(re.findall(rb"^(\d+) +(\w+)\(", trace.read(), re.MULTILINE))
        counts = Counts()
        for (tid, call), count in calls.items():
            thread = thread_name(pid, int(tid))
            counts[thread, "syscalls"] += count
            counts[thread, SYSCALL + call.decode()] += count
        return counts


class Callgrind(Probe):
    """User-space instructions. It is controlled through vgdb, as callgrind_control does it."""

    tools = (("valgrind", "valgrind"), ("vgdb", "valgrind"))
    # Valgrind's support for io_uring is incomplete.
    settings = (("log.driver", "thread"), ("runtime", "epoll"))

    def __init__(self, directory: pathlib.Path) -> None:
        super().__init__(directory)
        self.dumps = 0
        self.profiles: dict[pathlib.Path, str] = {}

    def wrapper(self) -> list[str]:
        return ["valgrind", "--quiet", "--tool=callgrind", "--separate-threads=yes", "--fair-sched=yes",
                f"--vgdb-prefix={self.directory}/vgdb", f"--callgrind-out-file={self.directory}/out"]

    def monitor(self, pid: int, command: str) -> str:
        return run("vgdb", f"--vgdb-prefix={self.directory}/vgdb", f"--pid={pid}", *command.split(), timeout=120)

    def begin(self, pid: int) -> None:
        self.monitor(pid, "zero")

    def end(self, pid: int) -> Counts:
        self.monitor(pid, "dump")
        self.dumps += 1
        # The files have valgrind's thread numbers, and its scheduler knows the kernel's.
        threads = re.findall(r"^Thread (\d+):.*\(lwpid (\d+)\)", self.monitor(pid, "v.info scheduler"), re.MULTILINE)
        names = {int(number): thread_name(pid, int(tid)) for number, tid in threads}
        self.profiles = {file: names.get(int(file.name.split("-")[1]), EXITED) for file in self.directory.glob(f"out.{self.dumps}-*")}
        counts = Counts()
        for file, thread in self.profiles.items():
            if totals := re.search(rb"^totals: (\d+)", file.read_bytes(), re.MULTILINE):
                counts[thread, "instructions"] += int(totals[1])
        if not names or not counts:
            sys.exit("costs: callgrind reported no threads or no instructions")
        return counts

    def keep(self, directory: pathlib.Path) -> None:
        """Copies the profiles of the last window, named after their threads."""
        directory.mkdir(parents=True, exist_ok=True)
        for file, thread in self.profiles.items():
            if thread != EXITED:
                shared = list(self.profiles.values()).count(thread) > 1
                # Calls that began before the window have the count 0, and callgrind_annotate would take their cost as the caller's own.
                profile = file.read_bytes().replace(b"\ncalls=0 ", b"\ncalls=1 ")
                (directory / f"callgrind.{thread}{file.suffix if shared else ''}").write_bytes(profile)
