"""The lock test's scenarios in which a holder loses its lock although no server has failed. locks.py describes the workers."""

import contextlib
import http.cookiejar
import json
import re
import shutil
import subprocess
import sys
import time
import urllib.request
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from clients import PROGRAMS
from lock_workers import EXAMPLES, GRANTED_TIMEOUT, begin_work, start_workers
from proxy import Proxy
from system import BINARY, REPOSITORY, Server, free_port, wait_until

# The session timeouts of the guide, in seconds.
TIMEOUTS = {"curator": 15, "kazoo": 10, "go": 10}
Recipes = dict[str, list[str]]
RECIPES = {"curator": ["mutex", "latch", "selector"], "kazoo": [""], "go": [""]}
MAX_TIMEOUT_MS, LOWERED_TIMEOUT_MS = 40000, 5000


class Scene:
    """A server, and locks with two workers each, of which the holder never stops by itself."""

    def __init__(
        self, directory: Path, version: str, recipes: Recipes, omitted: str | None, max_timeout_ms: int, cleanup: contextlib.ExitStack
    ) -> None:
        directory.mkdir()
        self.events, self.snapshot, self.admin = directory / "events.txt", directory / "before.snap", f"127.0.0.1:{free_port()}"
        self.events.touch()
        settings = ["admin.enableServer=true", "admin.serverAddress=127.0.0.1", f"admin.serverPort={self.admin.split(':')[1]}"]
        settings += ["admin.console.write=true", "tickTime=200", f"maxSessionTimeout={max_timeout_ms}"]
        self.server = Server(directory, lines=[f"{line}\n" for line in settings])
        cleanup.callback(self.server.kill)
        self.server.wait()
        self.locks = {f"/{library}-{recipe}": library for library in recipes for recipe in recipes[library]}
        self.proxies = {(lock, name): Proxy(self.server.port) for lock in self.locks for name in "ab"}
        workers = {library: list[str]() for library in recipes}
        for (lock, name), proxy in self.proxies.items():
            cleanup.callback(proxy.close)
            workers[self.locks[lock]].append(f"{lock} {name} 127.0.0.1:{proxy.port} {lock.split('-')[1]} endless".replace("  ", " "))
        programs = []
        for library, arguments in workers.items():
            programs.append(start_workers(directory / library, library, omitted, version, [str(self.events), *arguments]))
            cleanup.callback(programs[-1].kill)
            programs[-1].wait_for("ready")
        # A restore of this snapshot keeps the sessions of Curator and kazoo.
        self.run("backup", "--server", self.admin, "--to", str(self.snapshot))
        begin_work(programs)
        wait_until("work under every lock", lambda: self.holders().keys() == self.locks.keys())
        wait_until("a waiter for every lock", lambda: all(len(self.znodes(lock)) == 2 for lock in self.locks))

    def run(self, *arguments: str) -> str:
        env = {"RINGKEEPER_AUTH": "digest:super:admin", "RINGKEEPER_SERVERS": f"127.0.0.1:{self.server.port}"}
        return subprocess.run([BINARY, *arguments], env=env, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=True).stdout

    def znodes(self, lock: str) -> list[str]:
        """The holder's is the first."""
        names = self.run("cli", "ls", lock).strip("[]\n").split(", ")
        return [f"{lock}/{name}" for name in sorted(names, key=lambda name: name[-10:])]

    def steps(self) -> list[tuple[str, str, str]]:
        """The lock, the worker and the token of each step so far."""
        return re.findall(r"(?m)^enter (\S+) (\S+) (\d+)\n", self.events.read_text())

    def holders(self) -> dict[str, tuple[str, str]]:
        return {lock: (name, token) for lock, name, token in self.steps()}

    def locks_held_for_too_long(self, take_away: Callable[[Scene], object]) -> set[str]:
        """Returns the locks whose holder begins a step later than one timeout after it has lost the lock."""
        old = self.holders()
        take_away(self)
        began, counts = time.monotonic(), {}
        for timeout in sorted(set(TIMEOUTS.values())):
            time.sleep(max(0, began + timeout - time.monotonic()))
            counts[timeout] = len(self.steps())
        time.sleep(2)
        wait_until("a new holder of every lock", lambda: {step[0] for step in self.steps() if step[1:] != old[step[0]]} == old.keys())
        return {lock for lock, library in self.locks.items() if (lock, *old[lock]) in self.steps()[counts[TIMEOUTS[library]] :]}


def delete_znodes(scene: Scene) -> None:
    for lock in scene.locks:
        scene.run("cli", "delete", scene.znodes(lock)[0])


def restore(scene: Scene) -> None:
    scene.run("restore", "--server", scene.admin, "--from", str(scene.snapshot), "--yes")


def close_sessions(scene: Scene) -> None:
    browser = urllib.request.build_opener(urllib.request.ProxyHandler({}), urllib.request.HTTPCookieProcessor(http.cookiejar.CookieJar()))

    def post(name: str, token: str, **body: str) -> dict[str, str]:
        headers = {"X-Console-Token": token, "Content-Type": "application/json"}
        with browser.open(urllib.request.Request(f"http://{scene.admin}/console/api/{name}", json.dumps(body).encode(), headers)) as reply:
            return json.load(reply)

    token = post("login", post("visit", "none")["token"], scheme="digest", user="super", password="admin")["token"]
    for lock in scene.locks:
        (owner,) = re.findall(r"ephemeralOwner = (\w+)", scene.run("cli", "stat", scene.znodes(lock)[0]))
        post("end-session", token, id=owner)


def overlaps_after_a_lowered_timeout(scene: Scene) -> set[str]:
    scene.server.stop()
    scene.server.config.write_text(scene.server.config.read_text().replace(f"Timeout={MAX_TIMEOUT_MS}", f"Timeout={LOWERED_TIMEOUT_MS}"))
    scene.server.launch()
    scene.server.wait()
    # The latch and the selector elect a new leader meanwhile.
    time.sleep(LOWERED_TIMEOUT_MS / 1000)
    count = len(scene.steps())
    wait_until("work after the restart", lambda: {step[0] for step in scene.steps()[count:]} == scene.locks.keys())
    return overlaps_in_a_partition(scene)


def overlaps_in_a_partition(scene: Scene) -> set[str]:
    """Returns the locks whose partitioned holder begins a step after its successor's first."""
    old, count = scene.holders(), len(scene.steps())
    for lock, (name, _) in old.items():
        scene.proxies[lock, name].partition()
    time.sleep(TIMEOUTS["curator"])
    orders = {lock: [step[1] != old[lock][0] for step in scene.steps()[count:] if step[0] == lock] for lock in old}
    assert all(any(order) for order in orders.values()), "a lock has no new holder"
    return {lock for lock, order in orders.items() if order != sorted(order)}


def check_unknown_timeout(directory: Path) -> None:
    """The examples must not lock with a client whose granted timeout they have not seen."""
    directory.mkdir()
    for source in ("locks/unknown_timeout.py", "locks/unknown_timeout.go", "go/go.mod", "go/go.sum"):
        shutil.copy(PROGRAMS / source, directory)
    for library in ("kazoo", "go"):
        shutil.copy(REPOSITORY / "docs/examples" / EXAMPLES[library], directory)
    with contextlib.ExitStack() as cleanup:
        server = Server(directory)
        cleanup.callback(server.kill)
        server.wait()
        for command in ([REPOSITORY / ".venv/bin/python", "unknown_timeout.py"], ["go", "run", "-buildvcs=false", "."]):
            subprocess.run([*command, f"127.0.0.1:{server.port}"], cwd=directory, check=True)


SHORT_TIMEOUTS = [overlaps_in_a_partition, overlaps_after_a_lowered_timeout]


def run(directory: Path, version: str) -> None:
    def play(action: Callable[[Scene], object], recipes: Recipes, omitted: str | None = None) -> None:
        name = action.__name__ + f"-without-{omitted}" * bool(omitted)
        # In this scenario, the server grants less than the clients request from the start.
        max_timeout_ms = LOWERED_TIMEOUT_MS if action is overlaps_in_a_partition else MAX_TIMEOUT_MS
        with contextlib.ExitStack() as cleanup:
            scene = Scene(directory / name, version, recipes, omitted, max_timeout_ms, cleanup)
            unsafe = action(scene) if action in SHORT_TIMEOUTS else scene.locks_held_for_too_long(action)
        print(f"{name}: two holders of {sorted(unsafe) or 'no lock'}", file=sys.stderr)
        assert unsafe == (set(scene.locks) if omitted else set()), name

    with ThreadPoolExecutor(3) as pool:
        tasks = [pool.submit(play, action, RECIPES) for action in (delete_znodes, restore, close_sessions, *SHORT_TIMEOUTS)]
        tasks += [pool.submit(play, action, {"kazoo": [""], "go": [""]}, GRANTED_TIMEOUT) for action in SHORT_TIMEOUTS]
        tasks += [pool.submit(check_unknown_timeout, directory / "unknown_timeout")]
        for task in tasks:
            task.result()
