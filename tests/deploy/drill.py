"""The harness of the drills: a used ensemble in containers, its applications, and what no step may do to them."""

import json
import re
import subprocess
import time
import traceback
from collections import Counter
from collections.abc import Callable
from pathlib import Path
from typing import Any

from containers import Container
from hosts import HERE, OPERATOR, SERVERS, Host, wait_until
from page import DEPLOY, blocks, confirmed, follow, tool

MIB = 1 << 20
THROTTLED = -127
# The leak counts as contained after so many rejections in a row. Those of a znode leak come from all servers.
REJECTIONS = 24
APP_ZNODES = 1000
# Seconds. A busy machine takes many minutes to create or delete ten million znodes.
WHOLE_TREE_TIMEOUT = 1800

FIND_MISTAKE, RESTORE_SUBTREE = map(confirmed, blocks("backup-and-recovery", "Restore one application"))

Outcome = subprocess.CompletedProcess[str]


def succeeded(outcome: Outcome) -> str:
    assert outcome.returncode == 0, f"exit status {outcome.returncode}:\n{outcome.stdout[-3000:]}"
    return outcome.stdout


def is_refused(outcome: Outcome, reason: str) -> bool:
    """A command may only succeed, or fail for this reason."""
    if outcome.returncode == 1 and reason in outcome.stdout:
        return True
    succeeded(outcome)
    return False


def last_zxid(search: Outcome) -> str:
    """The zxid to restore, according to the last line that FIND_MISTAKE has printed."""
    zxids = re.findall(r" to_zxid=(0x\w+)$", succeeded(search), re.MULTILINE)
    assert zxids, f"the search found no mistake:\n{search.stdout}"
    return zxids[-1]


class Drill:
    def __init__(self, cluster: dict[str, Host], v1_parent: Path | None, limit: int, *settings: str) -> None:
        """Deploys the ensemble as the guide does, with additional `settings`, and starts the application with locks and elections."""
        self.admin = cluster["admin"]
        self.failures: list[str] = []
        # What a rejected command has printed, for the step that follows its advice.
        self.remedies: dict[str, str] = {}
        follow(self.admin, *blocks(DEPLOY, "1. Prepare the hosts", "2. Install"), *blocks(DEPLOY, "4. Configure", "The super user"))
        additions = [f"echo {setting} >>zoo.cfg" for setting in settings]
        follow(self.admin, "sed -i '/^4lw/s/$/,csnp/' zoo.cfg", *additions, *blocks(DEPLOY, "Copy it to the hosts"))
        self.exports = tool(self.admin, "declare -p RINGKEEPER_SERVERS RINGKEEPER_AUTH")
        self.servers = {name: Container(cluster[name], v1_parent, limit) for name in SERVERS}
        for host in cluster.values():
            host.attempt_timeout = WHOLE_TREE_TIMEOUT
            # Anywhere else, a backup would be in memory.
            host.run(f"chown {OPERATOR} /srv; mount --mkdir --bind /srv /backup")
        follow(self.admin, blocks(DEPLOY, "6. Start")[0])
        for name, server in self.servers.items():
            assert self.metrics(name)["memory_limit"] == str(limit)
            assert not server.host.succeeds(f"nsenter --mount --target {server.host.unit('MainPID')} touch /etc/probe")

        paths = ["/leaky", "/leaky/jobs", "/orders", *(f"/orders/{name}" for name in SERVERS), "/app", "/app/config"]
        values = {"/orders/state": "x" * 4096} | {f"/app/config/key-{number}": "x" * 50 for number in range(APP_ZNODES)}
        self.admin.write("znodes", "".join(f"create {path} {values.get(path, '')}\n" for path in [*paths, *values]), OPERATOR)
        tool(self.admin, "ringkeeper cli --stop -f znodes")
        self.admin.write("/opt/applications.py", (HERE / "applications.py").read_bytes())
        self.start_application("locks")

    def start_application(self, name: str, *arguments: str) -> None:
        self.admin.run(f"systemd-run --unit {name} python3 /opt/applications.py {name} {' '.join(arguments)}")
        wait_until(f"the application {name}", lambda: self.admin.succeeds(f"test -e /run/{name}.json"))

    def counters(self, application: str) -> Any:
        return json.loads(Path(f"/proc/{self.admin.pid}/root/run/{application}.json").read_text())

    def rewrite(self, mebibytes: int) -> None:
        """Ordinary traffic: it adds no data, but fills the log and each server's history of recent transactions."""
        self.application(f"rewrite {mebibytes}")

    def application(self, arguments: str) -> str:
        """Runs an application to its end, and returns its output."""
        return succeeded(self.admin.attempt(f"python3 /opt/applications.py {arguments}"))

    def outside(self, script: str) -> Outcome:
        """Runs commands on the operator's machine, up to the first that fails."""
        return self.logged("admin", script, lambda checked: self.admin.attempt(f". ./.shell\n{checked}", OPERATOR))

    def inside(self, name: str, script: str) -> Outcome:
        """Runs commands in a server's container, up to the first that fails."""
        return self.logged(name, script, lambda checked: self.servers[name].attempt(self.exports + checked))

    def logged(self, where: str, script: str, attempt: Callable[[str], Outcome]) -> Outcome:
        started = time.monotonic()
        # `set -e` alone overlooks a failure within `a && b`.
        outcome = attempt(f"{script}\nexit $?")
        print(f"{where}$ {script.strip()}\n{outcome.stdout[-2500:]}[exit status {outcome.returncode}, {time.monotonic() - started:.1f} s]")
        return outcome

    def four_letter_word(self, name: str, word: str) -> str:
        return self.admin.attempt(f"exec 3<>/dev/tcp/{name}/2181; printf {word} >&3; cat <&3").stdout

    def metrics(self, name: str) -> dict[str, str]:
        """Empty unless the server is serving."""
        found = dict(re.findall(r"^zk_(\w+)\t(.*)", self.four_letter_word(name, "mntr"), re.MULTILINE))
        return found if found.get("server_state") in ("leader", "follower") else {}

    def leader_last(self) -> list[str]:
        wait_until("all servers to serve", lambda: all(map(self.metrics, SERVERS)))
        return sorted(SERVERS, key=lambda name: self.metrics(name).get("server_state") == "leader")

    def under_pressure(self) -> list[str]:
        return [name for name in SERVERS if self.metrics(name).get("memory_short") == "1"]

    def segments(self, name: str) -> list[str]:
        return self.servers[name].host.run("find /var/lib/ringkeeper -name 'segment.*' | sort").split()

    def take_snapshots(self) -> None:
        def newest(name: str) -> str:
            return self.servers[name].host.run("find /var/lib/ringkeeper -regex '.*/snap\\.[0-9a-f]*' | sort | tail -1")

        before = {name: newest(name) for name in SERVERS}
        for name in SERVERS:
            self.four_letter_word(name, "csnp")
        wait_until("a snapshot on each server", lambda: all(newest(name) != before[name] for name in SERVERS))

    def set_memory(self, name: str, limit: int) -> None:
        """Also sets `memory.limit.bytes`, because a server reads its cgroup's limit only every 30 s."""
        server = self.servers[name]
        server.set_limit(limit)
        server.host.run(f"sed -i -e '$a memory.limit.bytes={limit}' -e '/^memory.limit.bytes=/d' /etc/ringkeeper/zoo.cfg")
        server.host.run("".join(blocks("operations", "Change a setting")), OPERATOR)
        wait_until(f"the new limit of {name}", lambda: self.metrics(name).get("memory_limit") == str(limit))

    def wait_for_containment(self, error: int = THROTTLED, application: str = "leak") -> None:
        """Waits until the leak has taken all that it can get, or a server is killed."""
        rejections, kills = self.counters(application)["rejections"], self.oom_kills()

        def is_contained() -> bool:
            assert self.oom_kills() == kills, "the leak was not contained"
            leak = self.counters(application)
            return leak["error"] == error and min(leak["rejections"] - rejections, leak["rejections_in_a_row"]) >= REJECTIONS

        wait_until(f"the leak to get error {error}", is_contained, seconds=WHOLE_TREE_TIMEOUT)

    def oom_kills(self) -> int:
        return sum(server.oom_kills() for server in self.servers.values())

    def harm(self) -> Counter[str]:
        """Counts what must never happen."""
        counts: Counter[str] = Counter()
        for name, locker in self.counters("locks").items():
            server = self.servers[name]
            counts[f"OOM kills on {name}"] = server.oom_kills()
            counts[f"crashes of {name}"] = server.host.run("journalctl --unit ringkeeper _PID=1").count("Failed with result")
            counts.update({f"{what} on {name}": locker[what] for what in locker if what != "rounds"})
        return counts

    def wait_for_locks(self) -> None:
        """Waits until the application has finished a round of locks and an election on each server, or has counted harm."""
        before = self.counters("locks")
        wait_until("locks through all servers", lambda: all(now != before[name] for name, now in self.counters("locks").items()))

    def wait_for_cache(self, counter: str, target: int) -> None:
        """Waits until a counter of the cache has reached the target. The cache exits at the first harm."""

        def is_reached() -> bool:
            assert self.admin.succeeds("systemctl is-active cache"), self.admin.run("journalctl --unit cache --output cat --lines 20")
            return self.counters("cache")[counter] >= target

        wait_until(f"{target} {counter} of the cache", is_reached)

    def usage(self, name: str) -> str:
        metrics = self.metrics(name)
        if not metrics:
            return f"{name} is not serving"
        return f"{name} {int(metrics['memory_used']) / int(metrics['memory_limit']):.1%} with {metrics['znode_count']} znodes"

    def run(self, *steps: Callable[[Drill], None]) -> None:
        """Runs the steps for as long as the ensemble recovers, and then fails with all that went wrong."""
        before = self.harm()
        for step in steps:
            print(f"=== {step.__name__}")
            started = time.monotonic()
            self.try_to(step.__name__, lambda step=step: step(self))
            has_recovered = self.try_to(step.__name__, self.wait_for_locks)
            after = self.harm()
            if harm := after - before:
                self.failures.append(f"{step.__name__}: " + ", ".join(f"{count} {what}" for what, count in harm.items()))
                print(f"=== {self.failures[-1]}")
            before = after
            print(f"=== {step.__name__} took {time.monotonic() - started:.0f} s: {', '.join(map(self.usage, SERVERS))}")
            if not has_recovered:
                break
        assert not self.failures, "\n".join(["these steps failed:", *self.failures])

    def try_to(self, name: str, action: Callable[[], None]) -> bool:
        try:
            action()
        except (AssertionError, ValueError, subprocess.TimeoutExpired) as error:
            print(traceback.format_exc())
            self.failures.append(f"{name}: {error}")
            return False
        return True
