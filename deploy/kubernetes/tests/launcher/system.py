"""Paths, commands, locks and polling that the launcher's modules share."""

import contextlib
import fcntl
import os
import shlex
import subprocess
import time
from collections.abc import Callable, Iterator
from pathlib import Path

TESTS = Path(__file__).resolve().parents[1]
ROOT = TESTS.parents[2]
CACHE = (Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache") / "ringkeeper-kubernetes").resolve()
SYSTEM_PATH = "/usr/sbin:/usr/bin:/sbin:/bin"


class Failure(Exception):
    """A command failed, or a condition was not met in time."""


class Unavailable(Exception):
    """This machine cannot run a cluster."""


def run(*words: object, stdin: str = "", cwd: Path | None = None, timeout: float = 600) -> str:
    """Runs a command and returns its standard output."""
    command = [str(word) for word in words]
    try:
        done = subprocess.run(command, input=stdin, cwd=cwd, timeout=timeout, capture_output=True, text=True, check=False)
    except subprocess.TimeoutExpired:
        raise Failure(f"{shlex.join(command)} did not finish within {timeout} s") from None
    if done.returncode != 0:
        raise Failure(f"{shlex.join(command)} exited with status {done.returncode}:\n{(done.stdout + done.stderr)[-2000:]}")
    return done.stdout


def wait_until[T](what: str, probe: Callable[[], T | None], timeout: float = 180, interval: float = 0.5) -> T:
    """Returns the first true result of `probe`. A Failure or OSError counts as "not yet"."""
    deadline = time.monotonic() + timeout
    while True:
        reason = ""
        try:
            if result := probe():
                return result
        except (Failure, OSError) as error:
            reason = f": {error}"
        if time.monotonic() > deadline:
            raise Failure(f"timed out after {timeout} s waiting for {what}{reason}")
        time.sleep(interval)


@contextlib.contextmanager
def locked(path: Path) -> Iterator[None]:
    path.parent.mkdir(parents=True, exist_ok=True)
    with path.open("a") as file:
        fcntl.flock(file, fcntl.LOCK_EX)
        yield
