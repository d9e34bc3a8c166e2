"""Servers under measurement, and loadgen, for the programs of this folder."""

import atexit
import contextlib
import itertools
import json
import os
import pathlib
import re
import shlex
import shutil
import signal
import socket
import struct
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Sequence

ROOT = pathlib.Path(__file__).resolve().parents[2]
BIN = ROOT / os.environ.get("CARGO_TARGET_DIR", "target") / "release"
CLASS_PATH = os.environ.get(
    "ZOOKEEPER_CLASS_PATH", "/usr/share/java/slf4j-simple.jar:/usr/share/java/zookeeper.jar:/usr/share/java/*"
)


class Servers:
    """A standalone server or an ensemble, in directories on the disk (not in /tmp, which may be memory)."""

    def __init__(self, kind, out, count=1, settings=None, class_path: str = CLASS_PATH, program: Sequence[str | pathlib.Path] = (),
                 prepare: Callable[[pathlib.Path], None] = lambda _: None):
        """`program` replaces the start of the command: the `ringkeeper` binary, or `java`. `prepare` gets each new data directory."""
        self.program = [*map(str, program or [BIN / "ringkeeper" if kind == "ringkeeper" else "java"])]
        self.kind, self.out, self.count, self.class_path = kind, out, count, class_path
        base = ROOT / "target/bench"
        base.mkdir(parents=True, exist_ok=True)
        self.dir = pathlib.Path(tempfile.mkdtemp(prefix=kind, dir=base))
        self.ports = [free_port() for _ in range(count)]
        lines = [f"server.{n + 1}=127.0.0.1:{free_port()}:{free_port()}" for n in range(count)] if count > 1 else []
        common = {"tickTime": 2000, "initLimit": 10, "syncLimit": 5, "maxClientCnxns": 0, "4lw.commands.whitelist": "*",
                  "admin.enableServer": "false"} | (settings or {})
        for n, port in enumerate(self.ports):
            (self.dir / f"data{n}").mkdir()
            prepare(self.dir / f"data{n}")
            (self.dir / f"data{n}/myid").write_text(f"{n + 1}\n")
            own = {"dataDir": f"{self.dir}/data{n}", "clientPort": port, "clientPortAddress": "127.0.0.1"}
            (self.dir / f"{n}.cfg").write_text("".join(f"{k}={v}\n" for k, v in (own | common).items()) + "\n".join(lines) + "\n")
        atexit.register(self.end_all)
        self.start()

    def end_all(self):
        """Ends what still runs when the program ends, perhaps because of an error."""
        for pid in self.running():
            os.kill(pid, signal.SIGKILL)

    def command(self, n):
        config = str(self.dir / f"{n}.cfg")
        if self.kind == "ringkeeper":
            return [*self.program, "serve", config]
        return [*self.program, "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn", "-Dzookeeper.admin.enableServer=false", "-cp",
                self.class_path, "org.apache.zookeeper.server.quorum.QuorumPeerMain", config]

    def start(self):
        began = time.monotonic()
        self.processes = [self.launch(n) for n in range(self.count)]
        for n in range(self.count):
            while "Mode:" not in self.query("srvr", n):
                if self.processes[n].poll() is not None:
                    sys.exit(f"{self.kind} did not start: see {self.out / self.kind}.log")
                time.sleep(0.002)
        return time.monotonic() - began

    def launch(self, n):
        with open(self.out / f"{self.kind}.log", "a") as log:
            return subprocess.Popen(self.command(n), stdout=log, stderr=log)

    def query(self, command, n=0):
        try:
            with socket.create_connection(("127.0.0.1", self.ports[n]), timeout=5) as s:
                s.sendall(command.encode())
                return b"".join(iter(lambda: s.recv(65536), b"")).decode()
        except OSError:
            return ""

    def stop(self, how=signal.SIGTERM):
        for pid in self.running():
            os.kill(pid, how)
        while self.running():
            time.sleep(0.01)
        # What a killed process had open is closed a moment after its command line is gone.
        for process in self.processes:
            process.wait()

    def end(self, pid, how=signal.SIGTERM):
        """One of them."""
        os.kill(pid, how)
        while pid in self.running():
            time.sleep(0.01)

    def running(self):
        """Processes with our configurations, whoever started them: `loadgen failover` starts servers again."""
        for process in self.processes:
            if process:
                process.poll()
        return [int(entry.name) for entry in pathlib.Path("/proc").glob("[0-9]*") if self.is_ours(entry)]

    def is_ours(self, entry):
        try:
            return str(self.dir).encode() + b"/" in (entry / "cmdline").read_bytes()
        except OSError:
            return False

    def addresses(self):
        return ",".join(f"127.0.0.1:{port}" for port in self.ports)

    def pids(self):
        return ",".join(str(process.pid) for process in self.processes)

    def memory(self, field="VmRSS"):
        status = pathlib.Path(f"/proc/{self.processes[0].pid}/status").read_text()
        return int(re.search(rf"{field}:\s+(\d+) kB", status)[1]) * 1024

    def cpu_seconds(self):
        """What they have taken until now, to the nanosecond."""
        return sum(cpu_seconds(process.pid) for process in self.processes)

    def remove(self):
        shutil.rmtree(self.dir)


def cpu_seconds(pid):
    # clock_getcpuclockid(3), which Python lacks: unlike those of /proc this clock keeps what ended threads have taken.
    return time.clock_gettime((~pid << 3) | 2)


class Session:
    """A session over a bare socket: neither loadgen's code nor a library's, and so what a client without a cost of its own sees."""

    def __init__(self, port):
        self.socket = socket.create_connection(("127.0.0.1", port))
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.replies = self.socket.makefile("rb")
        self.call(struct.pack(">iqiqi", 0, 0, 30_000, 0, 16) + bytes(16) + b"\0")

    def call(self, body):
        """Sends a request; its reply, without the length."""
        self.socket.sendall(buffer(body))
        return self.reply()

    def reply(self):
        return self.replies.read(struct.unpack(">i", self.replies.read(4))[0])

    def request(self, opcode, body):
        """The reply without its header."""
        return self.request_all(opcode, [body])[0]

    def request_all(self, opcode, bodies):
        """Sends the requests at once, which must be few enough for the socket to take them."""
        self.socket.sendall(b"".join(buffer(struct.pack(">ii", 1, opcode) + body) for body in bodies))
        replies = [self.reply() for _ in bodies]
        for reply in replies:
            if error := struct.unpack_from(">i", reply, 12)[0]:
                sys.exit(f"opcode {opcode} was refused: {error}")
        return [reply[16:] for reply in replies]

    def close(self):
        self.call(struct.pack(">ii", 2, -11))
        self.socket.close()


def buffer(content):
    """As the protocol has paths and values."""
    return struct.pack(">i", len(content)) + content


# Below the ports that the kernel gives to outgoing connections, of which hundreds are made while the servers start.
PORT_RANGE = range(20_000, 32_000)
PORTS = itertools.cycle(PORT_RANGE)


def free_port():
    for port in itertools.islice(PORTS, len(PORT_RANGE)):
        with socket.socket() as free, contextlib.suppress(OSError):
            free.bind(("127.0.0.1", port))
            return port
    sys.exit("no port is free")


def fetch_jars(name: str) -> pathlib.Path:
    jars = ROOT / "target" / name
    # Maven would leave the jars of other versions on the class path.
    shutil.rmtree(jars, ignore_errors=True)
    subprocess.run(["mvn", "-q", "-B", "-f", ROOT / "bench-results" / name, "dependency:copy-dependencies", f"-DoutputDirectory={jars}"],
                   check=True)
    return jars


def jar_version(jars: pathlib.Path, artifact: str) -> str:
    [jar] = jars.glob(f"{artifact}-[0-9]*.jar")
    return jar.stem.removeprefix(f"{artifact}-")


def build_identity() -> dict[str, str]:
    """The server's commit and build profile, as a result names them."""
    commit = re.search(r"commit (\w+)", subprocess.check_output([BIN / "ringkeeper", "--version"], text=True))
    return {
        "commit": commit[1] if commit else "unknown",
        "build": "profile-guided" if (BIN / "ringkeeper.profdata").exists() else f"`{BIN.resolve().name}` profile",
    }


def loadgen(out, name, server, command, *args):
    """Runs loadgen and returns its result. Exits if it fails."""
    file = out / f"{name}.json"
    argv = [str(BIN / "loadgen"), command, "--json", str(file), "--quiet"]
    argv += ["-s", server.addresses(), "--server-pid", server.pids(), *args]
    done = subprocess.run(argv, check=False, capture_output=True, text=True)
    with open(out / "commands.txt", "a") as log:
        log.write("$ " + shlex.join(argv).replace(str(ROOT), ".") + "\n" + done.stdout + done.stderr + "\n")
    if done.returncode != 0 or not file.exists():
        sys.exit(f"loadgen failed: {done.stdout}{done.stderr}")
    return json.loads(file.read_text())["result"]
