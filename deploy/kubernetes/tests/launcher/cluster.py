"""The life cycle of a cluster, seen from the host: start it, run commands on its node, and remove it."""

import fcntl
import json
import os
import shutil
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from . import cgroups, configuration, downloads, images
from .system import CACHE, SYSTEM_PATH, TESTS, Failure, Unavailable, locked, run, wait_until

CLUSTERS = CACHE / "clusters"
KUBERNETES_VERSIONS = ["1.31", "1.34"]
HELM_VERSIONS = ["3", "4"]
NAMESPACES = ["--net", "--mount", "--uts", "--ipc", "--cgroup"]
HOST_PROGRAMS = "apt-get conntrack debootstrap dpkg-deb ip iptables micromamba nsenter openssl setpriv strip unshare".split()


def check_machine() -> None:
    if os.geteuid() != 0:
        raise Unavailable("the cluster needs root")
    os.environ["PATH"] += f":{SYSTEM_PATH}"
    if missing := [program for program in HOST_PROGRAMS if not shutil.which(program)]:
        raise Unavailable(f"these programs are not installed: {', '.join(missing)}")
    cgroups.own_directories()
    run("unshare", *NAMESPACES, "--pid", "--fork", "--mount-proc", "true")


class Cluster:
    """A cluster's state directory. Its launcher and its node hold a lock on it, so an unlocked one is abandoned."""

    def __init__(self, name: str) -> None:
        self.state = CLUSTERS / name
        self.node: subprocess.Popen[bytes] | None = None

    def is_running(self) -> bool:
        if not self.state.exists():
            return False
        with (self.state / "lock").open("a") as lock:
            try:
                fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
            except BlockingIOError:
                return True
        return False

    def up(self, kubernetes: str, helm: str, *, attached: bool) -> None:
        """Starts the cluster and runs a trivial pod. An attached cluster stops when this process exits, for any reason."""
        try:
            check_machine()
        except (Failure, OSError) as error:
            raise Unavailable(str(error)) from error
        with ThreadPoolExecutor() as pool:
            base = pool.submit(images.download_base)
            path = downloads.search_path(kubernetes, helm)
            base.result()
        lock = self.claim()
        try:
            self.start_node(path, lock, attached)
            self.prepare()
        except BaseException as error:
            logs = self.log_tails()
            self.down()
            if isinstance(error, Failure | OSError):
                raise Failure(f"the cluster did not start: {error}\n{logs}") from error
            raise

    def claim(self) -> int:
        """Removes abandoned clusters, creates the state directory, and returns the descriptor of its lock."""
        with locked(CACHE / "clusters.lock"):
            CLUSTERS.mkdir(mode=0o700, exist_ok=True)
            for other in [Cluster(directory.name) for directory in CLUSTERS.iterdir()]:
                if not other.is_running():
                    other.remove()
            self.state.mkdir()
            lock = os.open(self.state / "lock", os.O_CREAT | os.O_WRONLY)
            fcntl.flock(lock, fcntl.LOCK_EX)
        return lock

    def start_node(self, path: str, lock: int, attached: bool) -> None:
        configuration.write(self.state, downloads.container_runtime())
        (self.state / "path").write_text(path)
        name = f"ringkeeper-{self.state.name}-{os.urandom(4).hex()}"
        # Recorded first, so that they are found even if this process is killed while it creates them.
        (self.state / "cgroups").write_text("\n".join(str(parent / name) for parent in cgroups.own_directories()))
        for group in self.groups():
            cgroups.create(group)
        unshare = ["unshare", *NAMESPACES, "--pid", "--fork", "--kill-child", "--mount-proc"]
        program = [sys.executable, "-m", "launcher.node", str(self.state), "attached" if attached else "detached"]
        with (self.state / "log/node.log").open("w") as log:
            node = self.node = subprocess.Popen(
                [*cgroups.joining(self.groups()), *unshare, *self.environment(), *program],
                cwd=TESTS,
                stdin=subprocess.PIPE,
                stdout=log,
                stderr=log,
                pass_fds=[lock],
                start_new_session=True,
            )
        (self.state / "pid").write_text(str(node.pid))
        wait_until("the control plane", lambda: node.poll() is not None or (self.state / "started").exists(), timeout=240, interval=0.2)
        if node.poll() is not None:
            raise Failure(f"the node exited with status {node.returncode}")

    def prepare(self) -> None:
        self.image_program("pause", downloads.container_runtime())
        volumes = [self.state / "volumes" / f"volume-{number}" for number in range(configuration.VOLUMES)]
        for volume in volumes:
            volume.mkdir()
        create = ["kubectl", "create", "--validate=false", "--filename=-"]
        self.run(*create, stdin=json.dumps(configuration.storage(volumes)))
        connect = "exec 3<>/dev/tcp/kubernetes.default.svc.cluster.local./443 && echo connected"
        wait_until("the cluster DNS and kube-proxy", lambda: self.run("timeout", 2, "bash", "-c", connect), timeout=90)
        wait_until("the default service account", lambda: self.run("kubectl", "get", "serviceaccount", "default"), timeout=90)
        self.run(*create, stdin=json.dumps(configuration.trivial_pod()))
        self.run("kubectl", "wait", "--for=condition=Ready", "pod/trivial", "--timeout=120s")
        self.run("kubectl", "delete", "pod/trivial", "--wait=false")

    def load_image(self, binary: Path, names: list[str], stage: str = "") -> None:
        # A copy, because the node has its own /run and /var/lib.
        copy = shutil.copy(binary, self.state / "tmp" / f"binary-{os.getpid()}")
        self.image_program("server", images.download_base(), copy, stage, *names)
        os.unlink(copy)

    def image_program(self, *arguments: object) -> None:
        self.run("unshare", "--mount", sys.executable, "-m", "launcher.images", *arguments)

    def groups(self) -> list[Path]:
        record = self.state / "cgroups"
        return [Path(line) for line in record.read_text().splitlines()] if record.exists() else []

    def environment(self) -> list[str]:
        """A command prefix that replaces the environment, so that the caller's kubeconfig and proxies are never used."""
        variables = {
            "PATH": (self.state / "path").read_text(),
            "HOME": self.state / "home",
            "TMPDIR": self.state / "tmp",
            "KUBECONFIG": self.state / "kubeconfig",
            "CONTAINERD_NAMESPACE": "k8s.io",
            "LANG": "C.UTF-8",
            "TERM": os.environ.get("TERM", "dumb"),
        }
        return ["env", "-i", *(f"{name}={value}" for name, value in variables.items())]

    def on_node(self, directory: Path) -> list[str]:
        """A command prefix that runs the command on the node, in `directory`."""
        pid = (self.state / "pid").read_text()
        # The recorded process is unshare, which is in all of the node's namespaces except the PID namespace.
        enter = ["nsenter", "--target", pid, *NAMESPACES, f"--pid=/proc/{pid}/ns/pid_for_children", f"--wdns={directory}"]
        return [*cgroups.joining(self.groups()), *enter, *self.environment()]

    def run(self, *words: object, stdin: str = "") -> str:
        try:
            return run(*self.on_node(TESTS), *words, stdin=stdin)
        except Failure as failure:
            # The prefix is long, and the same for every command.
            raise Failure(str(failure).split(" TERM=", 1)[-1].split(" ", 1)[-1]) from None

    def log_tails(self) -> str:
        logs = sorted(self.state.glob("log/*.log"))
        return "\n".join(f"{log.name}: {line[:300]}" for log in logs for line in log.read_text(errors="replace").splitlines()[-5:])

    def down(self) -> None:
        with locked(CACHE / "clusters.lock"):
            self.remove()
        if self.node:
            self.node.wait()

    def remove(self) -> None:
        for group in self.groups():
            cgroups.remove(group)
        run("rm", "-rf", "--one-file-system", self.state)
