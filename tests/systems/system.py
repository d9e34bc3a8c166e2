"""What the scenarios of this folder have in common: programs for the JVM, from Maven's artifacts, and the ensemble that they run on.

The ensemble is that of the tests with kazoo: Ringkeeper, or Debian's ZooKeeper with RINGKEEPER_TARGET=zookeeper.
"""

import pathlib
import re
import subprocess
import sys
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parent.parent / "harness/python"))
from downloads import class_path, download, fetched  # noqa: F401
from executors import assert_client_executors_served  # noqa: F401
from secured import Secured, inline_command  # noqa: F401
from servers import (  # noqa: F401
    BINARY,
    DIGEST_LOGIN,
    PLAINTEXT,
    REPOSITORY,
    SUPER_SETTING,
    TARGET,
    TIMEOUT,
    Server,
    Servers,
    die_with_parent,
    free_port,
    is_leader,
    query,
    server_lines,
    write_config,
)

LOGGING = pathlib.Path(__file__).resolve().parent / "log4j.properties"
# The line in which a test program, Go, Java or Node.js reports a fatal error.
CAUSE = r'(?m)^(?:FAILED |panic: |Exception in thread "main" |Exception: |\w*Error\b).*'


def compiled(directory, folder, jars):
    """Where the classes of a folder's programs are."""
    sources = (pathlib.Path(__file__).resolve().parent.parent / "java" / folder).glob("*.java")
    subprocess.run(["javac", "-nowarn", "-cp", jars, "-d", directory / "classes", *sources], check=True)
    return directory / "classes"


def hadoop_configuration(folder, settings, *names):
    """The folder, with files of these names that all have these settings."""
    properties = "".join(f"<property><name>{name}</name><value>{value}</value></property>\n" for name, value in settings.items())
    folder.mkdir(exist_ok=True)
    for name in names:
        (folder / f"{name}.xml").write_text(f"<configuration>\n{properties}</configuration>\n")
    return folder


def wait_until(what, condition):
    """The first result that is true."""
    deadline = time.monotonic() + TIMEOUT
    while not (result := condition()):
        if time.monotonic() > deadline:
            raise TimeoutError(f"waited {TIMEOUT} s for {what}")
        time.sleep(0.1)
    return result


class Program:
    """A process that runs until it is stopped. Its output goes to a file."""

    def __init__(self, output, *command):
        self.output = pathlib.Path(output)
        self.command = [*map(str, command)]
        self.start()

    def start(self):
        with open(self.output, "ab") as output:
            # It makes one system call, which threads cannot come in the way of.
            self.process = subprocess.Popen(
                self.command, cwd=self.output.parent, stdin=subprocess.PIPE, stdout=output, stderr=output,
                preexec_fn=die_with_parent,  # noqa: PLW1509
            )

    def matches(self, pattern):
        """Returns all matches of the pattern in the output so far."""
        return re.findall(pattern, self.output.read_text(errors="replace"))

    def wait_for(self, pattern, times=1):
        def found():
            # In this order, because the awaited line may be its last.
            has_exited = self.process.poll() is not None
            if len(self.matches(pattern)) >= times:
                return True
            if has_exited:
                raise self.error("exited unexpectedly")
            return False

        wait_until(f"{pattern!r} in {self.output.name}", found)

    def finish(self):
        """Waits until it ends by itself, or because its input does."""
        self.process.stdin.close()
        if self.process.wait(5 * TIMEOUT) != 0:
            raise self.error("failed")

    def error(self, what: str) -> RuntimeError:
        """The message's first line has the likely cause, because a summary shows only that line."""
        text = self.output.read_text(errors="replace")
        causes = re.findall(CAUSE, text)[:1] or text.strip().splitlines()[-1:]
        name = f"{self.output.parent.name}/{self.output.name}"
        return RuntimeError(f"{name} {what} (status {self.process.returncode}): {''.join(causes)}\n{text[-4000:]}")

    def stop(self):
        self.process.terminate()
        self.process.wait(TIMEOUT)

    def kill(self):
        self.process.kill()
        self.process.wait()


class Java(Program):
    """One for the JVM."""

    def __init__(self, output, jars, *arguments):
        command = ["java", "-Xmx384m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-cp", jars]
        # Older systems look into classes that newer JVMs keep closed.
        command += ["--add-opens=java.base/java.lang=ALL-UNNAMED", "--add-opens=java.base/java.util=ALL-UNNAMED"]
        super().__init__(output, *command, f"-Dlog4j.configuration=file:{LOGGING}", *arguments)


def run_shell(directory: pathlib.Path, jars: str, ensemble: Servers, *commands: str, user: str | None = None) -> Java:
    """Runs these commands in ZooKeeper's shell. Returns the finished program."""
    flags = ensemble.security.java_flags(directory, user)
    output = directory / f"shell-{user or 'default'}.txt"
    shell = Java(output, jars, *flags, "org.apache.zookeeper.ZooKeeperMain", "-server", ensemble.hosts())
    shell.process.stdin.write("\n".join([*commands, "whoami", ""]).encode())
    shell.finish()
    return shell


class Ensemble(Servers):
    """Three servers, with the faults that every scenario injects."""

    # If true, the only fault is the rolling restart, in which every client loses its server once.
    quick = False
    # If true, the servers are secured by the guide, and clients need `security.java_flags`.
    secured = False

    def __init__(self, directory, lines=()):
        """`lines`: further ones of configuration."""
        directory.mkdir()
        super().__init__(directory, 3, [[*lines]] * 3, Secured(directory) if self.secured else PLAINTEXT)

    def leader(self):
        return wait_until("a leader", lambda: next((s for s in self.servers if is_leader(s.port, self.security)), None))

    def kill_leader(self):
        """It is started again when another one leads."""
        if self.quick:
            return
        killed = self.leader()
        killed.kill()
        self.leader()
        killed.launch()
        killed.wait()

    def rolling_restart(self):
        for server in self.servers:
            server.stop()
            server.launch()
            server.wait()
        self.leader()

    def outage(self, seconds):
        """All servers are gone at once, and back after a while."""
        if self.quick:
            return
        self.kill()
        time.sleep(seconds)
        for server in self.servers:
            server.launch()
        self.leader()
