"""What every client library is put through, whatever its language: its operations once, then a lock and a counter while servers fail.

A program is called in two ways. `operations HOSTS` does everything once with two clients, says `ok WHAT` for each of OPERATIONS, and
ends. `work HOSTS NAME TIMEOUT LOG` holds a session of TIMEOUT milliseconds, and goes on until its input ends: it takes the lock
`/work/lock`, appends `enter NAME` to the file LOG, adds one to the number in `/work/count`, appends `leave NAME`, and lets the lock go.
It says `session ID` whenever it is connected, `counted N` for each number that the server has confirmed, `stored N` at the end, and
`expired`, which ends it too, when its session is.
"""

import os
import pathlib
import signal

from system import Ensemble, Program, wait_until

PROGRAMS = pathlib.Path(__file__).resolve().parent / "programs"
OPERATIONS = {"nodes", "versions", "watches", "multi", "acl", "sessions"}
WORKERS = ["anna", "bert", "cleo"]
# The shortest that the servers grant is two ticks.
SHORT, LONG = 6_000, 30_000


def drive(directory: pathlib.Path, *command: object, cannot: tuple[str, ...] = ()) -> str:
    """`cannot`: operations that the library does not have."""
    ensemble = Ensemble(directory / "ensemble")
    operations = Program(directory / "operations.txt", *command, "operations", ensemble.hosts())
    operations.finish()
    done = set(operations.matches(r"(?m)^ok (\w+)$"))
    assert done == OPERATIONS - set(cannot), f"only these operations passed: {done}"

    log = directory / "log.txt"

    def worker(name: str, timeout: int) -> Program:
        return Program(directory / f"{name}.txt", *command, "work", ensemble.hosts(), name, timeout, log)

    def progress() -> None:
        """Every one of them has counted again, as often as two turns of all."""
        for each in workers.values():
            each.wait_for(r"(?m)^counted \d+$", len(each.matches(r"(?m)^counted \d+$")) + 2)

    workers = {name: worker(name, LONG) for name in WORKERS}
    progress()
    ensemble.kill_leader()
    progress()
    ensemble.rolling_restart()
    progress()
    for name, each in workers.items():
        sessions = each.matches(r"(?m)^session (\w+)$")
        assert len(sessions) > 1, f"{name} never reconnected"
        assert len(set(sessions)) == 1, f"{name} has lost its session: {sessions}"

    # Whoever is silent for longer than its session lasts hears of it, and does not keep the others from the lock.
    silent = worker("dora", SHORT)
    silent.wait_for(r"(?m)^counted \d+$")
    # It repeats the line if a slow server has made it reconnect.
    [session] = set(silent.matches(r"(?m)^session (\w+)$"))
    assert session in dump(ensemble), "the session is missing from the output of dump"
    silent.process.send_signal(signal.SIGSTOP)
    os.waitpid(silent.process.pid, os.WUNTRACED)
    before = log.read_text().splitlines()
    silence = len(before)
    if before[-1] == "enter dora":
        before.append("leave dora")
    progress()
    wait_until("the paused client's session to expire", lambda: session not in dump(ensemble))
    silent.process.send_signal(signal.SIGCONT)
    silent.wait_for("(?m)^expired$")
    silent.finish()

    for each in workers.values():
        each.finish()
        assert not each.matches("(?m)^expired$"), f"{each.output.name}: expired"
    lines = log.read_text().splitlines()
    assert_mutual_exclusion(before + [line for line in lines[silence:] if line != "enter dora" and line != "leave dora"])
    counted = [int(n) for each in [*workers.values(), silent] for n in each.matches(r"(?m)^counted (\d+)$")]
    stored = max(int(n) for each in workers.values() for n in each.matches(r"(?m)^stored (\d+)$"))
    assert len(set(counted)) == len(counted), "a number was counted twice"
    # The silent one may have added one without hearing of it.
    assert stored - len(counted) in (0, 1), f"{len(counted)} counted, {stored} stored"
    return f"{len(lines) // 2:,} lock acquisitions, never two holders at once"


def dump(ensemble: Ensemble) -> str:
    """Returns the leader's sessions. A query that has timed out is empty, which must not pass for a list without sessions."""
    return wait_until("a response to dump", lambda: ensemble.leader().query("dump"))


def assert_mutual_exclusion(lines: list[str]) -> None:
    """Checks that no client entered before the previous one had left."""
    inside = None
    for line in lines:
        word, name = line.split()
        assert inside == (None if word == "enter" else name), f"{line}, but the lock holder is {inside}"
        inside = name if word == "enter" else None
