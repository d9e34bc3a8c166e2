"""Selects the results for the README's table, and writes the answers of bench-results/README.md."""

import dataclasses
from collections.abc import Callable, Iterator

import scaling_report
import task_tables
from tables import (
    CURATOR_SYSTEMS,
    FAULTS,
    LARGE_TREE,
    LATENCIES,
    OURS,
    PIPELINED,
    SINGLE,
    TAIL_LATENCIES,
    TAIL_SCENARIOS,
    THEIRS,
    UNPIPELINED,
    Comparison,
    Pair,
    application_metrics,
    cost_loads,
    latency_loads,
    light_client,
    load,
    ratio_text,
    shown,
    table,
    tail_median,
)

# Names in the results.
PIPELINED_READS = "reads, 64 clients x 64 in flight"
PERIODIC, FSYNC_LOCAL, FSYNC_SLOW = "periodic fsync", "1 client, fsync +0 ms", "1 client, fsync +2 ms"
SCALED_LOADS = ["reads", "pipelined writes"]


def large_tree_pair(label: str, key: str) -> Pair:
    found = load("large-tree")
    return Pair(f"{label}, with {found['nodes']:,} znodes", key, found["ringkeeper"][key], found["zookeeper"][key])


def basic_pairs() -> Iterator[Pair]:
    found = Comparison("zookeeper")
    for workloads, metrics in [
        (found.closed_loops(), {"rate": "throughput"}),
        (cost_loads(found), {"cpu_us_per_op": "CPU per operation"}),
        ([PIPELINED], {"rss_bytes": "resident memory"}),
        ([name for name in latency_loads(found) if not found.fell_behind(name, THEIRS)], LATENCIES),
        (FAULTS, {"write_gap_p50_ms": "write downtime"}),
    ]:
        yield from (found.pair(f"{label} of {name}", name, key) for name in workloads for key, label in metrics.items())


def application_pairs() -> Iterator[Pair]:
    for result, disk in [("applications", ""), ("tls", ""), ("slow-disk", ", 2 ms disk")]:
        found = Comparison(result)
        for name in found.workloads:
            yield from (found.pair(f"{label} of {name}{disk}", name, key) for key, label in application_metrics(name).items())


def neighbour_pairs() -> Iterator[Pair]:
    found = Comparison("neighbours")
    for name in found.workloads:
        ours, theirs = (light_client(found, name, variant) for variant in (OURS, "ZooKeeper"))
        for label in ("read p99", "write p50"):
            yield Pair(f"{label} of a lightly loaded client ({name})", "latency_us", ours[label], theirs[label])


def curator_pairs() -> Iterator[Pair]:
    rows = {(row["fault"], row["settings"], row["label"]): row for row in load("curator")["rows"]}
    for (fault, settings, system), theirs in rows.items():
        if system != "ringkeeper" and theirs["rounds"] > 1:
            label = f"a typical Curator client's wait in a {fault} ({settings} settings; {CURATOR_SYSTEMS[system]})"
            yield Pair(label, "wait_p50_us", rows[fault, settings, "ringkeeper"]["wait_p50_us"], theirs["wait_p50_us"])


def tail_pair(scenario: str, key: str) -> Pair:
    metric = "IOPS used" if key == "iops" else f"{TAIL_LATENCIES[key]} latency"
    label = f"{metric} on a cloud volume at {TAIL_SCENARIOS[scenario]}"
    return Pair(label, key, *(tail_median(scenario, system, key) for system in ("ringkeeper", "zookeeper")))


def task_pairs(disk: str) -> list[Pair]:
    found = load("tasks")
    return [Pair(task, "time_ms", *task_tables.headline(found, task, disk)) for task in task_tables.tasks(found)]


def published_pairs() -> list[Pair]:
    """Every median of repeated runs that a table shows for both systems, whether or not it prints their ratio."""
    return [
        *basic_pairs(),
        *application_pairs(),
        *neighbour_pairs(),
        *curator_pairs(),
        *(tail_pair(scenario, key) for scenario in TAIL_SCENARIOS for key in [*TAIL_LATENCIES, "iops"]),
        *(dataclasses.replace(pair, label=f"{pair.label}, {disk}") for disk in task_tables.DISKS for pair in task_pairs(disk)),
        *(large_tree_pair(label, key) for key, label in LARGE_TREE.items()),
    ]


def best_write_load(found: Comparison, variant: str) -> str:
    """The closed or open loop of 100-byte writes in which a system reached its highest throughput."""
    loads = [name for name in found.workloads if name in (PIPELINED, UNPIPELINED, SINGLE) or "offered" in name]
    return max(loads, key=lambda name: found.value(name, variant, "rate"))


def best_writes() -> Pair:
    found = Comparison("zookeeper")
    ours, theirs = (found.value(best_write_load(found, variant), variant, "rate") for variant in (OURS, THEIRS))
    return Pair("writes", "rate", ours, theirs)


def throughputs() -> list[Pair]:
    return [best_writes(), Comparison("zookeeper").pair("reads", PIPELINED_READS, "rate")]


def commit_latencies() -> list[Pair]:
    return [Comparison(result).pair(disk, SINGLE, "p50_us") for result, disk in [("zookeeper", "local disk"), ("slow-disk", "2 ms disk")]]


def downtimes() -> list[Pair]:
    found = Comparison("zookeeper")
    return [found.pair(label, name, "write_gap_p50_ms") for label, name in zip(["leader crash", "leader freeze"], FAULTS, strict=True)]


def application_sentence() -> str:
    ratios = [pair.times_better() for disk in task_tables.DISKS for pair in task_pairs(disk)]
    return (
        f"[Tasks of real applications](bench-results/applications.md), which wait for each reply, run {ratio_text(min(ratios))} to "
        f"{ratio_text(max(ratios))} times as fast."
    )


def most_cores() -> str:
    return max((column for column in load("scaling")["rates"][SCALED_LOADS[0]] if column != scaling_report.ZOOKEEPER), key=int)


def many_cores_row() -> list[str]:
    """The emulation has no meaningful absolute rates."""
    ratios = (scaling_report.ratios(load("scaling")["rates"][name]) for name in ("reads", "writes"))
    ours = " / ".join(scaling_report.format_ratio(ratio[most_cores()] / ratio[scaling_report.ZOOKEEPER]) for ratio in ratios)
    return [f"Reads / writes of 64 clients on {most_cores()} emulated cores, relative throughput", ours, "1 / 1"]


def weakest_sentence(weakest: Pair) -> str:
    if weakest.times_better() >= 1:
        return "The last row is its smallest lead."
    if weakest.key == "iops":
        return f"It loses most in the last row, where it uses {ratio_text(1 / weakest.times_better())} times ZooKeeper's IOPS."
    return "In the last row, ZooKeeper is better."


def headline() -> str:
    """Has no column of ratios: those of paired runs differ from the quotient of the two values, which needs an explanation."""
    writes, weakest = best_writes(), min(published_pairs(), key=Pair.times_better)
    crash, freeze = downtimes()
    memory = large_tree_pair("Memory per znode", "bytes_each")
    labelled = {
        "Highest write throughput": writes,
        "Commit latency of one client, median": commit_latencies()[0],
        "Write downtime after a leader crash, median": crash,
        "Write downtime after a leader freeze, with default timeouts": freeze,
        "p99 write latency on a cloud volume, while a follower restarts": tail_pair("restart", "p99_us"),
        memory.label: memory,
    }
    rows = [[label, *values(pair)] for label, pair in labelled.items()]
    rows += [many_cores_row(), [f"Weakest result: {weakest.label}", *values(weakest)]]
    head = ["", OURS, f"ZooKeeper {load('recording')['zookeeper']['zookeeper']}"]
    return (
        f"{table(head, rows)}\n\n"
        f"Ringkeeper's write throughput is {ratio_text(writes.times_better())} times the best that ZooKeeper reached in any closed or "
        f"open loop.\n{weakest_sentence(weakest)}\n{application_sentence()}"
    )


def values(pair: Pair) -> tuple[str, str]:
    return shown(pair.key, pair.ours), shown(pair.key, pair.theirs)


def versus(pair: Pair) -> str:
    ours, theirs = values(pair)
    return f"**{ours}** (ZooKeeper: {theirs})"


def latency_answer() -> str:
    local, slow = map(versus, commit_latencies())
    return f"A single client waits {local} for a durable write.\nIf every fsync takes 2 ms longer, it waits {slow}."


def throughput_answer() -> str:
    writes, reads = throughputs()
    return (
        f"Three servers commit **{shown('rate', writes.ours).removesuffix('/s')} writes/s**, which is "
        f"{ratio_text(writes.times_better())} times ZooKeeper's best result.\nPipelined reads reach {versus(reads)}."
    )


def failover_answer() -> str:
    crash, freeze = map(versus, downtimes())
    return f"After a crash of the leader, writes resume in {crash}.\nAfter a freeze, they resume in {freeze}."


def fsync_answer() -> str:
    found = Comparison("fsync")

    def change(workload: str) -> str:
        return f"from {found.plain(workload, 'default', 'p50_us')} to **{found.plain(workload, PERIODIC, 'p50_us')}**"

    return (
        f"Periodic fsync takes a single client's latency {change(FSYNC_LOCAL)} on the local disk, and\n"
        f"{change(FSYNC_SLOW)} on the 2 ms disk."
    )


def cores_answer() -> str:
    rates, most = load("scaling")["rates"], most_cores()
    reads, writes = (scaling_report.format_ratio(scaling_report.ratios(rates[name])[most]) for name in SCALED_LOADS)
    return f"On {most} cores, the leader serves **{reads} times** the reads and **{writes} times** the pipelined writes of one thread."


def best_throughput() -> str:
    found, writes = Comparison("zookeeper"), best_writes()
    return (
        f"The headline compares each system's best median for writes of 100 bytes, in any closed or [open loop](#latency).\n"
        f"Ringkeeper's is {shown('rate', writes.ours)} ({best_write_load(found, OURS)}), and\n"
        f"ZooKeeper's is {shown('rate', writes.theirs)} ({best_write_load(found, THEIRS)}). "
        f"The quotient is **{ratio_text(writes.times_better())}**."
    )


HEADLINES: dict[str, Callable[[], str]] = {
    make.__name__: make
    for make in [headline, latency_answer, throughput_answer, failover_answer, fsync_answer, cores_answer, best_throughput]
}
