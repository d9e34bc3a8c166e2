"""Debian hosts with a real systemd, each in its own namespaces, on a network that has no route to anywhere else."""

import contextlib
import functools
import os
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterator
from pathlib import Path

HERE = Path(__file__).resolve().parent
SERVERS = ["zk1", "zk2", "zk3"]
NAMES = [*SERVERS, "zk4", "zk5", "new1", "new2", "new3", "admin"]
ADDRESSES = {name: f"192.0.2.{number}" for number, name in enumerate(NAMES, 1)}
# The user who types the commands. It has sudo on all hosts, and an SSH key for them on the host `admin`.
OPERATOR = "alice"
DROPPED_CAPABILITIES = "-sys_module,-sys_rawio,-sys_time,-sys_boot,-syslog,-wake_alarm,-audit_control,-mac_admin"
ENVIRONMENT = {"PATH": "/usr/sbin:/usr/bin:/sbin:/bin", "LC_ALL": "C.UTF-8", "DEBIAN_FRONTEND": "noninteractive"}
DIE_WITH_PARENT = ["setpriv", "--pdeathsig", "KILL"]
NAMESPACES = ["--mount", "--pid", "--net", "--uts", "--ipc", "--cgroup"]
# Only ends a test that hangs. No test asserts how long something takes.
TIMEOUT = 600


class Unavailable(Exception):
    """This machine cannot run hosts."""


def run(*words: object, stdin: bytes = b"", check: bool = True, timeout: float = TIMEOUT) -> subprocess.CompletedProcess[str]:
    """Runs a command, with its standard error merged into its output."""
    command = [str(word) for word in words]
    done = subprocess.run(command, input=stdin, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, timeout=timeout, check=False)
    output = done.stdout.decode(errors="replace")
    assert not check or done.returncode == 0, f"exit status {done.returncode} of:\n{command[-1][:300]}\n{output[-8000:]}"
    return subprocess.CompletedProcess(command, done.returncode, output)


def wait_until[T](what: str, probe: Callable[[], T | None], seconds: float = TIMEOUT / 5) -> T:
    deadline = time.monotonic() + seconds
    while not (result := probe()):
        assert time.monotonic() < deadline, f"gave up waiting for {what}"
        time.sleep(0.2)
    return result


@functools.cache
def own_cgroup() -> Path:
    """The directory in the cgroup v2 hierarchy in which this process began."""
    memberships = [line[3:] for line in Path("/proc/self/cgroup").read_text().splitlines() if line.startswith("0::")]
    mounts = [line.split() for line in Path("/proc/self/mountinfo").read_text().splitlines() if " - cgroup2 " in line]
    for path in map(Path, memberships):
        for mount in mounts:
            if path.is_relative_to(mount[3]) and os.access(mount[4], os.W_OK):
                return mount[4] / path.relative_to(mount[3])
    raise Unavailable("no writable cgroup v2 hierarchy is mounted")


def make_root(*extra_packages: str) -> Path:
    """Checks that this machine can run hosts, and returns the Debian system that they boot."""
    if os.geteuid() != 0:
        raise Unavailable("only root can create hosts")
    own_cgroup()
    with tempfile.TemporaryDirectory() as scratch:
        probe = f"""mount -t tmpfs tmpfs {scratch} && cd {scratch} && mkdir lower upper work root &&
            mount -t overlay overlay -o lowerdir=lower,upperdir=upper,workdir=work root &&
            ip link add switch type bridge && ip link add type veth"""
        tried = run("unshare", *NAMESPACES, "--fork", "sh", "-c", probe, check=False)
    if tried.returncode != 0:
        raise Unavailable(f"cannot create namespaces, an overlay or a network: {tried.stdout.strip()}")
    environment = os.environ | {"EXTRA_PACKAGES": " ".join(extra_packages)}
    made = subprocess.run([HERE / "make-root"], env=environment, capture_output=True, text=True, check=False)
    if made.returncode == 77:
        raise Unavailable(made.stderr.strip())
    assert made.returncode == 0, made.stderr
    return Path(made.stdout.strip())


class Host:
    def __init__(self, name: str, root: Path, directory: Path, disk_size: str) -> None:
        self.name = name
        self.cgroup = own_cgroup() / f"ringkeeper-test-{os.getpid()}-{name}"
        self.cgroup.mkdir()
        join = ["sh", "-c", 'echo $$ >"$0/cgroup.procs" && exec "$@"', self.cgroup]
        self.process = subprocess.Popen(
            [*DIE_WITH_PARENT, *join, "unshare", *NAMESPACES, "--fork", "--kill-child", HERE / "boot", name, root, directory / name],
            env=ENVIRONMENT | {"DROPPED_CAPABILITIES": DROPPED_CAPABILITIES, "DISK_SIZE": disk_size},
            stdin=subprocess.DEVNULL,
        )
        self.pid = 0
        self.attempt_timeout = TIMEOUT

    def wait_for_boot(self) -> None:
        def systemd() -> int | None:
            assert self.process.poll() is None, f"{self.name} did not boot"
            children = run("pgrep", "--parent", self.process.pid, "--exact", "systemd", check=False).stdout
            return int(children) if children else None

        self.pid = wait_until(f"systemd on {self.name}", systemd)
        self.run("! test -w /proc/sys/vm/swappiness && ! test -w /sys/kernel && ! test -e /dev/cpu_dma_latency")
        wait_until(f"the boot of {self.name}", lambda: self.succeeds("systemctl is-system-running | grep -qE 'running|degraded'"))

    def command(self, script: str, user: str = "root") -> list[str]:
        enter = ["nsenter", f"--target={self.pid}", *NAMESPACES]
        become = ["setpriv", f"--bounding-set={DROPPED_CAPABILITIES}", f"--reuid={user}", f"--regid={user}", "--init-groups"]
        home = "/root" if user == "root" else f"/home/{user}"
        variables = [f"{name}={value}" for name, value in (ENVIRONMENT | {"HOME": home}).items()]
        return [*enter, "env", "-i", f"--chdir={home}", *variables, *become, "bash", "-e", "-o", "pipefail", "-c", script]

    def run(self, script: str, user: str = "root", stdin: bytes = b"") -> str:
        """Runs a shell script, which must succeed, and returns its output."""
        return run(*self.command(script, user), stdin=stdin).stdout

    def attempt(self, script: str, user: str = "root") -> subprocess.CompletedProcess[str]:
        return run(*self.command(script, user), check=False, timeout=self.attempt_timeout)

    def succeeds(self, script: str) -> bool:
        return self.attempt(script).returncode == 0

    def write(self, path: str, content: bytes | str, user: str = "root") -> None:
        self.run(f"mkdir -p $(dirname {path}); cat >{path}", user, content.encode() if isinstance(content, str) else content)

    def unit(self, name: str) -> str:
        """A property of ringkeeper.service."""
        return self.run(f"systemctl show --value --property {name} ringkeeper").strip()

    def stop(self) -> None:
        # The kernel kills all processes of the host with its first, and that removes its mounts.
        self.process.kill()
        self.process.wait()
        wait_until(f"the end of {self.name}", lambda: "populated 0" in (self.cgroup / "cgroup.events").read_text())
        for directory, _, _ in os.walk(self.cgroup, topdown=False):
            os.rmdir(directory)


def set_up_operator(hosts: dict[str, Host]) -> None:
    for host in hosts.values():
        host.run(f"useradd --create-home --shell /bin/bash {OPERATOR}; echo '{OPERATOR} ALL=(ALL) NOPASSWD: ALL' >/etc/sudoers.d/{OPERATOR}")
    key = hosts["admin"].run("mkdir .ssh; ssh-keygen -q -t ed25519 -N '' -f .ssh/id_ed25519; cat .ssh/id_ed25519.pub", OPERATOR)
    for host in hosts.values():
        host.write(".ssh/authorized_keys", key, OPERATOR)
    hosts["admin"].run('echo "* $(cat /etc/ssh/ssh_host_ed25519_key.pub)" >.ssh/known_hosts', OPERATOR)


@contextlib.contextmanager
def booted(names: list[str], root: Path, disk_size: str = "") -> Iterator[dict[str, Host]]:
    with contextlib.ExitStack() as cleanup:
        # Not /tmp, which may be in memory.
        directory = Path(cleanup.enter_context(tempfile.TemporaryDirectory(prefix="run.", dir=root.parent)))
        (directory / "hosts").write_text("127.0.0.1 localhost\n" + "".join(f"{address} {name}\n" for name, address in ADDRESSES.items()))
        bridge = "ip link add switch up type bridge && echo ready && exec sleep infinity"
        switch = cleanup.enter_context(subprocess.Popen([*DIE_WITH_PARENT, "unshare", "--net", "sh", "-c", bridge], stdout=subprocess.PIPE))
        cleanup.callback(switch.kill)
        assert switch.stdout and switch.stdout.readline() == b"ready\n"

        hosts = {}
        for name in names:
            hosts[name] = Host(name, root, directory, "" if name == "admin" else disk_size)
            cleanup.callback(hosts[name].stop)
        for name, host in hosts.items():
            host.wait_for_boot()
            cable = f"ip link add {name} up master switch type veth peer name eth0 netns {host.pid}"
            run("nsenter", f"--target={switch.pid}", "--net", "sh", "-c", cable)
            host.run(f"ip address add {ADDRESSES[name]}/24 dev eth0; ip link set eth0 up")
        if "admin" in hosts:
            set_up_operator(hosts)
        yield hosts
