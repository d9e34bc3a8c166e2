"""Selects the results for the README's table, and for the summary of bench-results/README.md."""

import dataclasses
from collections.abc import Callable, Iterator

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
    TIMES_BETTER,
    Comparison,
    Pair,
    application_metrics,
    cost_loads,
    latency_loads,
    light_client,
    load,
    ratio_text,
    table,
    tail_median,
)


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


def weakest_pairs() -> tuple[Pair, Pair]:
    """The weakest throughput, and the weakest result of any kind."""
    pairs = sorted(published_pairs(), key=Pair.times_better)
    rate = next(pair for pair in pairs if pair.key == "rate")
    return dataclasses.replace(rate, label=rate.label.removeprefix("throughput of ")), pairs[0]


def headline_applications() -> list[Pair]:
    """The tasks with the highest and the lowest ratio, on the disk that is most like a cloud volume."""
    pairs = sorted(task_pairs(task_tables.SLOW_DISK), key=Pair.times_better)
    chosen = {"Best": pairs[-1], "Weakest": pairs[0]}
    among = f"{len(pairs)} application tasks on a {task_tables.SLOW_DISK}"
    return [dataclasses.replace(pair, label=f"{rank} of {among} ({pair.label})") for rank, pair in chosen.items()]


def headline() -> str:
    found = Comparison("zookeeper")
    _, weakest = weakest_pairs()
    pairs = [
        found.pair("Write throughput at saturation, 4,096 in flight", PIPELINED, "rate"),
        found.pair("Commit latency, 1 client, p50", SINGLE, "p50_us"),
        dataclasses.replace(tail_pair("snapshots", "p99_9_us"), label="Commit latency on a cloud volume, through snapshots, p99.9"),
        *headline_applications(),
        found.pair("Failover: write downtime after a leader crash", "leader killed", "write_gap_p50_ms"),
        large_tree_pair("Memory per znode", "bytes_each"),
        dataclasses.replace(weakest, label=f"Weakest result: {weakest.label}"),
    ]
    return table(["", OURS, f"ZooKeeper {found.zookeeper_version()}", TIMES_BETTER], [pair.row() for pair in pairs])


def versus(*pairs: Pair) -> str:
    return "; ".join(f"{ours} vs. {theirs} for {label}" for label, ours, theirs, _ in map(Pair.row, pairs))


def task_range(disk: str) -> str:
    ratios = [pair.times_better() for pair in task_pairs(disk)]
    return f"{min(ratios):.2f} to {max(ratios):.2f}"


def summary() -> str:
    found = Comparison("zookeeper")
    weakest_rate, weakest = weakest_pairs()
    lines = {
        "[Throughput](#zookeeper)": versus(
            found.pair("writes at saturation", PIPELINED, "rate"),
            dataclasses.replace(weakest_rate, label=f"the weakest case ({weakest_rate.label})"),
        ),
        "[Latency](#latency)": versus(found.pair("a single client's median write", SINGLE, "p50_us")),
        "[Applications](#real-applications)": (
            f"tasks of Curator, Kafka, ClickHouse and Solr are {task_range(task_tables.THIS_DISK)} times as fast; "
            f"{task_range(task_tables.SLOW_DISK)} on a {task_tables.SLOW_DISK}"
        ),
        "[Failover](#failover) and [memory](#memory-and-restart)": versus(
            found.pair("writes to resume after a leader crash", "leader killed", "write_gap_p50_ms"),
            dataclasses.replace(large_tree_pair("Memory", "bytes_each"), label="a znode"),
        ),
        "Weakest result": versus(dataclasses.replace(weakest, label=f"the {weakest.label}")),
    }
    return "\n".join(f"- **{title}:** {text}." for title, text in lines.items())


def peak_caveat() -> str:
    found = Comparison("zookeeper")
    writes = [name for name in found.workloads if name == PIPELINED or "offered" in name]
    best = max(writes, key=lambda name: found.value(name, THEIRS, "rate"))
    pair = Pair(best, "rate", found.value(PIPELINED, OURS, "rate"), found.value(best, THEIRS, "rate"))
    return (
        f"ZooKeeper's highest median write throughput, in a closed or an open loop, was {found.plain(best, THEIRS, 'rate')} ({best}).\n"
        f"Ringkeeper's throughput at saturation is {ratio_text(pair.times_better())} times that."
    )


HEADLINES: dict[str, Callable[[], str]] = {make.__name__: make for make in [headline, summary, peak_caveat]}
