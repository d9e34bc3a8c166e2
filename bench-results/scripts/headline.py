"""Selects the results for the README's table, and for the summary of bench-results/README.md."""

import dataclasses
from collections.abc import Callable, Iterator

from tables import (
    CURATOR_SYSTEMS,
    CURATOR_WAITS,
    DOWNTIMES,
    FAULTS,
    LARGE_TREE,
    LATENCIES,
    OURS,
    PIPELINED,
    SINGLE,
    THEIRS,
    TIMES_BETTER,
    UNPIPELINED,
    Comparison,
    Pair,
    application_metrics,
    cost_loads,
    latency_loads,
    light_client,
    load,
    ratio_text,
    table,
)

LOCKS = "locks, 60 clients"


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
        (FAULTS, DOWNTIMES),
    ]:
        yield from (found.pair(f"{name} ({label})", name, key) for name in workloads for key, label in metrics.items())


def application_pairs() -> Iterator[Pair]:
    for result, disk in [("applications", ""), ("tls", ""), ("slow-disk", ", 2 ms disk")]:
        found = Comparison(result)
        for name in found.workloads:
            yield from (found.pair(f"{name}{disk} ({label})", name, key) for key, label in application_metrics(name).items())


def neighbour_pairs() -> Iterator[Pair]:
    found = Comparison("neighbours")
    for name in found.workloads:
        ours, theirs = (light_client(found, name, variant) for variant in (OURS, "ZooKeeper"))
        yield from (Pair(f"a light client's {label}, under load ({name})", "latency_us", ours[label], theirs[label]) for label in ours)


def curator_pairs() -> Iterator[Pair]:
    rows = {(row["fault"], row["settings"], row["label"]): row for row in load("curator")["rows"]}
    for (fault, settings, system), theirs in rows.items():
        if system != "ringkeeper":
            ours = rows[fault, settings, "ringkeeper"]
            for key, client in CURATOR_WAITS.items():
                label = f"the {client} Curator client's wait in a {fault} ({settings} settings; {CURATOR_SYSTEMS[system]})"
                yield Pair(label, key, ours[key], theirs[key])


def published_pairs() -> list[Pair]:
    """Every rate, time and size that a table shows for both systems, whether or not it prints their ratio."""
    return [
        *basic_pairs(),
        *application_pairs(),
        *neighbour_pairs(),
        *curator_pairs(),
        *(large_tree_pair(label, key) for key, label in LARGE_TREE.items()),
    ]


def weakest_pairs() -> tuple[Pair, Pair]:
    """The weakest throughput, and the weakest result of any kind."""
    pairs = sorted(published_pairs(), key=Pair.times_better)
    rate = next(pair for pair in pairs if pair.key == "rate")
    return dataclasses.replace(rate, label=rate.label.removesuffix(" (throughput)")), pairs[0]


def headline_applications() -> list[Pair]:
    return [Comparison("applications").pair("Lock requests, 60 clients", LOCKS, "rate")]


def headline() -> str:
    found = Comparison("zookeeper")
    weakest_rate, weakest = weakest_pairs()
    pairs = [
        found.pair("Write throughput at saturation, 4,096 in flight", PIPELINED, "rate"),
        found.pair("Commit latency, 1 client, p50", SINGLE, "p50_us"),
        found.pair("Commit latency, 64 clients, p99", UNPIPELINED, "p99_us"),
        *headline_applications(),
        found.pair("Failover: write downtime after a leader crash", "leader killed", "write_gap_p50_ms"),
        large_tree_pair("Memory per znode", "bytes_each"),
    ]
    if weakest.key != "rate":
        pairs.append(dataclasses.replace(weakest_rate, label=f"Weakest throughput: {weakest_rate.label}"))
    pairs.append(dataclasses.replace(weakest, label=f"Weakest of all results: {weakest.label}"))
    return table(["", OURS, f"ZooKeeper {found.zookeeper_version()}", TIMES_BETTER], [pair.row() for pair in pairs])


def versus(pair: Pair) -> str:
    _, ours, theirs, _ = pair.row()
    return f"{ours} vs. {theirs}"


def summary() -> str:
    found = Comparison("zookeeper")
    weakest_rate, weakest = weakest_pairs()
    saturated = found.pair("writes at saturation", PIPELINED, "rate")
    lines = {
        "[Throughput](#zookeeper)": [saturated, dataclasses.replace(weakest_rate, label=f"the weakest case ({weakest_rate.label})")],
        "[Latency](#latency)": [found.pair("a single client's median write", SINGLE, "p50_us")],
        "[Failover](#failover)": [found.pair("writes to resume after a leader crash", "leader killed", "write_gap_p50_ms")],
        "[Memory](#memory-and-restart)": [large_tree_pair("each znode", "bytes_each")],
        "Weakest result": [weakest],
    }
    return "\n".join(f"- **{title}:** {'; '.join(f'{versus(pair)} for {pair.label}' for pair in pairs)}." for title, pairs in lines.items())


def peak_caveat() -> str:
    found = Comparison("zookeeper")
    writes = [name for name in found.workloads if name == PIPELINED or "offered" in name]
    best = max(writes, key=lambda name: found.value(name, THEIRS, "rate"))
    pair = Pair(best, "rate", found.value(PIPELINED, OURS, "rate"), found.value(best, THEIRS, "rate"))
    return (
        f"ZooKeeper's highest write throughput, in a closed or an open loop, was {found.plain(best, THEIRS, 'rate')} ({best}).\n"
        f"Ringkeeper's throughput at saturation is {ratio_text(pair.times_better())} times that."
    )


HEADLINES: dict[str, Callable[[], str]] = {make.__name__: make for make in [headline, summary, peak_caveat]}
