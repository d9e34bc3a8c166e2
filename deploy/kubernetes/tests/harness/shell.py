"""Runs shell commands in a test's own namespace and working directory."""

import contextlib
import os
import re
import signal
import subprocess
import tempfile
import time
from pathlib import Path
from typing import Self

from launcher.system import TESTS, Failure


class Output(str):
    """A command's standard output, followed by its standard error."""

    status: int
    stdout: str

    def __new__(cls, status: int, stdout: str, stderr: str) -> Self:
        output = super().__new__(cls, stdout + stderr)
        output.status, output.stdout = status, stdout
        return output


def assert_failed(output: Output, reason: str) -> None:
    assert output.status != 0 and reason in output, f"expected a failure with {reason!r}, got status {output.status}:\n{output}"


def log(text: str) -> None:
    """Adds a line to the output that pytest shows if the test fails. The time is in UTC, as in the servers' logs."""
    print(time.strftime("%H:%M:%S", time.gmtime()), text, flush=True)


class Shell:
    def __init__(self, namespace: str, directory: Path, kubeconfig: Path) -> None:
        self.namespace, self.directory = namespace, directory
        self.env = os.environ | {"KUBECONFIG": str(kubeconfig), "PATH": f"{TESTS}/harness/bin:{os.environ['PATH']}"}

    def localize(self, text: str) -> str:
        """Replaces the manual's namespace with the test's."""
        return re.sub(r"\bcoordination\b(?!\.k8s\.io)", self.namespace, text)

    def run(
        self,
        script: str,
        *,
        env: dict[str, str] | None = None,
        stdin: str = "",
        check: bool = True,
        timeout: float = 420,
        quiet: bool = False,
    ) -> Output:
        script = self.localize(script)
        if not quiet:
            log(f"$ {script.strip()}")
        # Files instead of pipes, which a background process of the script would keep open.
        with tempfile.TemporaryFile("w+", errors="replace") as stdout, tempfile.TemporaryFile("w+", errors="replace") as stderr:
            process = subprocess.Popen(
                ["bash", "-e", "-o", "pipefail", "-c", script],
                cwd=self.directory,
                env=self.env | (env or {}),
                stdin=subprocess.PIPE,
                stdout=stdout,
                stderr=stderr,
                start_new_session=True,
            )
            with contextlib.suppress(subprocess.TimeoutExpired):
                process.communicate(self.localize(stdin).encode(), timeout)
            timed_out = process.poll() is None
            if timed_out:
                os.killpg(process.pid, signal.SIGKILL)
            status = process.wait()
            stdout.seek(0)
            stderr.seek(0)
            output = Output(status, stdout.read(), stderr.read())
        if timed_out:
            raise Failure(f"{script.strip()}\ndid not finish within {timeout} s:\n{output}")
        if check and status != 0:
            raise Failure(f"{script.strip()}\nexited with status {status}:\n{output}")
        if output and not quiet:
            log(output.rstrip())
        return output
