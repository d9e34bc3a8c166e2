"""Runs the guides' commands on a used ensemble that a leak holds at its memory threshold.

Each must work, or refuse beforehand with a remedy that works. `Drill.run` checks that none kills a server, fails a lock,
gets a watch rejected, or leaves an election without a leader. A shorter test adds a leak of watches.
"""

import re
from pathlib import Path

import pytest
from drill import APP_ZNODES, FIND_MISTAKE, MIB, RESTORE_SUBTREE, THROTTLED, Drill, Outcome, is_refused, last_zxid, succeeded
from hosts import OPERATOR, SERVERS, Host, wait_until
from page import blocks, confirmed

BACKUP = "backup-and-recovery"
QUOTA_EXCEEDED = -125
IMPAIRED = 4
HISTORY_MIB = 16
SEGMENT_MIB = 64
# Per server. Each causes only a short peak, which the other application's watches must meet.
LISTINGS = 8
# The server of both the watch leak and the cache.
WATCHED = "zk1"
CACHE_ROUNDS = 5
WATCH_WARNING = "memory is low: the clients with the most watches get no new ones"
FIND_NAMESPACE, FIND_PARENT, SUMMARIZE, CAP, DELETE, ALL_ARE_SERVING = blocks("troubleshooting", "An application leaks znodes")


def despite_pressure(block: str) -> str:
    """Replaces the health check of a procedure as the troubleshooting guide says."""
    return block.replace("ringkeeper status", f"(set +o pipefail; {ALL_ARE_SERVING.strip()})")


def reported(outcome: Outcome) -> str:
    """The output of a command that may report an impaired ensemble."""
    return outcome.stdout if outcome.returncode == IMPAIRED else succeeded(outcome)


def check_leak_is_named(status: str) -> None:
    assert set(re.findall(r"growth is below (/\w*)", status)) == {"/leaky"}, status


def check_app_is_complete(drill: Drill) -> None:
    assert str(APP_ZNODES) in succeeded(drill.outside("ringkeeper cli <<<$'sync /\\ngetAllChildrenNumber /app/config'")).split()


def age(drill: Drill) -> None:
    first_segments = {name: drill.segments(name)[0] for name in SERVERS}
    drill.rewrite(SEGMENT_MIB + 1)
    for _ in range(4):
        drill.wait_for_locks()
        drill.take_snapshots()
    # A purged segment keeps its name until the log reuses it.
    drill.rewrite(SEGMENT_MIB + 1)
    wait_until("the purge of the oldest log", lambda: all(first not in drill.segments(name) for name, first in first_segments.items()))


def fill(drill: Drill) -> None:
    drill.wait_for_containment()
    assert drill.under_pressure()


def diagnose(drill: Drill) -> None:
    for command in blocks("troubleshooting", "")[0].splitlines():
        reported(drill.inside("zk1", command) if "# on a server" in command else drill.outside(command))
    status, top = (reported(drill.inside("zk1", command)) for command in FIND_NAMESPACE.splitlines())
    check_leak_is_named(status)
    assert "/leaky" in top
    assert int(succeeded(drill.inside("zk1", FIND_PARENT)).split()[-1]) > 100_000
    assert re.search(r"widest.*\n.*/leaky/jobs", succeeded(drill.outside(SUMMARIZE)))


def list_the_leak(drill: Drill) -> None:
    """As the consumer of a leaking queue does. The response may be too large."""
    for name in SERVERS:
        is_too_large = "grep -i 'system *error' errors"
        listing = f"ringkeeper cli -s {name} ls /leaky/jobs 2>errors | wc -c || {is_too_large}"
        succeeded(drill.outside(f"for _ in $(seq {LISTINGS}); do {listing}; done"))


def restart_one_by_one(drill: Drill) -> None:
    (upgrade,) = blocks("operations", "Upgrade")
    restart = despite_pressure(upgrade[upgrade.index("ringkeeper status") :])
    for name in drill.leader_last():
        succeeded(drill.outside(f"host={name}\n{restart}"))
    # The leak gets its chance while the histories are empty.
    drill.wait_for_containment()
    drill.rewrite(HISTORY_MIB)


def replace_a_member(drill: Drill) -> None:
    drill.servers["zk3"].host.run("systemctl stop ringkeeper; rm -r /var/lib/ringkeeper/*")
    succeeded(drill.outside("id=3 host=zk3\n" + "".join(blocks("operations", "Start an empty server"))))
    succeeded(drill.outside(despite_pressure(blocks("operations", "Replace a dead server")[0])))
    drill.wait_for_containment()
    drill.rewrite(HISTORY_MIB)
    check_leak_is_named(reported(drill.outside("ringkeeper status")))


def move_the_leadership(drill: Drill) -> None:
    """To the server in whose container the later commands run."""
    succeeded(drill.outside("ringkeeper members lead 1"))
    drill.wait_for_containment()


def back_up_on_a_server(drill: Drill) -> None:
    back_up, verify = blocks(BACKUP, "Back up and verify")[0].splitlines()
    succeeded(drill.inside("zk1", back_up))
    if is_refused(drill.inside("zk1", verify), "memory"):
        succeeded(drill.outside("ssh zk1 sudo tar -c -C /backup ringkeeper | tar -x -C /backup --transform s/ringkeeper/copy/"))
        succeeded(drill.outside(verify.removeprefix("sudo ").replace("/backup/ringkeeper", "/backup/copy")))


def check_the_snapshots(drill: Drill) -> None:
    check = "sudo ringkeeper snapshot check /var/lib/ringkeeper"
    if is_refused(drill.inside("zk1", check), "memory"):
        succeeded(drill.servers["zk1"].attempt_without_limit(check))


def back_up_from_outside(drill: Drill) -> None:
    succeeded(drill.outside(blocks(BACKUP, "Back up and verify")[1]))


def restore_one_application(drill: Drill) -> None:
    variables = "cd /backup; path=/app\n"
    succeeded(drill.outside("ringkeeper cli -s zk1 deleteall /app/config"))
    zxid = last_zxid(drill.outside(variables + FIND_MISTAKE))
    succeeded(drill.outside(f"{variables}zxid={zxid}\n{RESTORE_SUBTREE}"))
    check_app_is_complete(drill)


def add_memory(drill: Drill, order: list[str], fraction: float) -> None:
    for name in order:
        drill.set_memory(name, int(drill.servers[name].limit * (1 + fraction)) // MIB * MIB)
        drill.wait_for_containment()
        leader = drill.leader_last()[-1]
        status = reported(drill.outside(f"ringkeeper status --only {leader}"))
        assert re.search(r"memory pressure(:| on server \d)", status), f"the leader does not name a full server:\n{status}"


def add_memory_to_the_leader_first(drill: Drill) -> None:
    """With a fifth more, the leader's threshold is above the followers' limit."""
    add_memory(drill, drill.leader_last()[::-1], 1 / 5)


def add_memory_to_the_leader_last(drill: Drill) -> None:
    add_memory(drill, drill.leader_last(), 1 / 16)


def set_a_quota(drill: Drill) -> None:
    set_quota, enforce = CAP.splitlines()
    succeeded(drill.inside("zk1", set_quota))
    for server in drill.servers.values():
        server.host.run(enforce, OPERATOR)
    drill.wait_for_containment(QUOTA_EXCEEDED)


def undo_a_mistake(drill: Drill) -> None:
    """The state to restore is as large as the present one, so it cannot fit."""
    succeeded(drill.outside("""echo "time=$(date -u +%FT%T.%3NZ)" >>.shell; ringkeeper cli deleteall /app/config"""))
    outcome = drill.outside(*map(confirmed, blocks(BACKUP, "Undo a mistake")))
    assert is_refused(outcome, "memory")
    drill.remedies["undo"] = outcome.stdout


def clean_up(drill: Drill) -> None:
    """Below its quota the leak resumes. As the guide says, that may keep the parent from being deleted, but not the memory."""
    outcome = drill.inside("zk1", DELETE)
    assert outcome.returncode == 0 or "Node not empty" in outcome.stdout, outcome.stdout
    wait_until("a healthy ensemble", lambda: drill.outside("ringkeeper status").returncode == 0)
    drill.admin.run("systemctl stop leak")
    if outcome.returncode != 0:
        succeeded(drill.inside("zk1", DELETE))
    assert "jobs" not in succeeded(drill.outside("ringkeeper cli -s zk1 ls /leaky"))


def undo_it_with_more_memory(drill: Drill) -> None:
    """This follows the clean-up only because that needs full servers."""
    advice = re.search(r"give every server (\d+) MiB", drill.remedies.get("undo", ""))
    assert advice, "the rejected restore did not say how much memory it needs"
    for name in SERVERS:
        drill.set_memory(name, int(advice[1]) * MIB)
    (undo,) = map(confirmed, blocks(BACKUP, "Undo a mistake"))
    succeeded(drill.outside(undo))
    check_app_is_complete(drill)


def leak_watches(drill: Drill) -> None:
    drill.start_application("watch-leak", WATCHED)
    drill.wait_for_containment(application="watch-leak")


def name_the_watch_leak(drill: Drill) -> None:
    status = drill.outside("ringkeeper status")
    assert status.returncode == IMPAIRED and WATCH_WARNING in status.stdout, status.stdout
    log = drill.servers[WATCHED].host.run("journalctl --unit ringkeeper")
    named = re.findall(r"rejecting new watches of the clients with the most.* session=(\w+)", log)
    assert set(named) == {hex(drill.counters("watch-leak")["session"])}, named


def use_the_cache(drill: Drill) -> None:
    drill.wait_for_cache("rounds", drill.counters("cache")["rounds"] + CACHE_ROUNDS)


def reconnect_the_cache(drill: Drill) -> None:
    drill.admin.run("systemctl kill --signal SIGUSR1 cache")
    drill.wait_for_cache("reconnects", 1)
    use_the_cache(drill)


def add_other_data(drill: Drill) -> None:
    """More than a namespace's allowance under memory pressure, which watches alone must not cause."""
    drill.application("fill /other 20000")


def stop_the_watch_leak(drill: Drill) -> None:
    assert drill.counters("watch-leak")["error"] == THROTTLED
    drill.admin.run("systemctl is-active watch-leak; systemctl stop watch-leak")
    wait_until("the end of the warning", lambda: WATCH_WARNING not in reported(drill.outside("ringkeeper status")))


@pytest.mark.parametrize("leaks_znodes", [False, True], ids=["alone", "with-znodes"])
def test_a_watch_leak_stops_only_its_owner(v1_parent: Path | None, cluster: dict[str, Host], leaks_znodes: bool) -> None:
    drill = Drill(cluster, v1_parent, 256 * MIB)
    drill.start_application("cache", WATCHED, "/app/config")
    if leaks_znodes:
        drill.start_application("leak", "flat")
        drill.run(fill)
    growth = [] if leaks_znodes else [add_other_data]
    drill.run(leak_watches, use_the_cache, reconnect_the_cache, name_the_watch_leak, *growth, stop_the_watch_leak)


@pytest.mark.parametrize("shape", ["flat", "nested"])
@pytest.mark.parametrize("limit", [256 * MIB, 1024 * MIB], ids=["256MiB", "1GiB"])
def test_the_guides_do_no_harm_to_a_full_ensemble(v1_parent: Path | None, cluster: dict[str, Host], limit: int, shape: str) -> None:
    # By default, a server would keep its first log for a day.
    drill = Drill(cluster, v1_parent, limit, "autopurge.purgeInterval=1ms")
    drill.run(age)
    drill.start_application("leak", shape)
    # A server sends one snapshot in five minutes, or after a restart: the order of the steps allows for that.
    drill.run(
        fill,
        diagnose,
        list_the_leak,
        Drill.take_snapshots,
        restart_one_by_one,
        replace_a_member,
        move_the_leadership,
        back_up_on_a_server,
        check_the_snapshots,
        back_up_from_outside,
        restore_one_application,
        add_memory_to_the_leader_first,
        add_memory_to_the_leader_last,
        set_a_quota,
        undo_a_mistake,
        clean_up,
        undo_it_with_more_memory,
    )
