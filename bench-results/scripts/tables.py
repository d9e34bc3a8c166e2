"""The published tables, as Markdown, made from the committed results."""

import datetime
import json
import re
import statistics
from collections.abc import Callable
from typing import Any

from servers import ROOT

RESULTS = ROOT / "bench-results/results"
OURS = "Ringkeeper"
ZOOKEEPERS = ["ZooKeeper", "ZooKeeper tuned"]
PIPELINED, UNPIPELINED, SINGLE = "writes, 64 clients x 64 in flight", "writes, 64 clients", "writes, 1 client"


def load(name: str) -> Any:
    return json.loads((RESULTS / f"{name}.json").read_text())


def digits(value: float) -> str:
    """Three significant digits: the noise is far larger than the fourth."""
    rounded = float(f"{value:.3g}")
    return f"{rounded:,.0f}" if rounded >= 100 else f"{rounded:#.3g}"


def duration(us: float) -> str:
    return next(f"{digits(us / scale)} {unit}" for scale, unit in [(1e6, "s"), (1e3, "ms"), (1, "µs")] if us >= 0.9995 * scale or scale == 1)


def shown(key: str, value: float) -> str:
    """Formats a metric in the unit that its name ends with."""
    if key.endswith(("_us", "_us_per_op")):
        return duration(value)
    if key.endswith("_ms"):
        return duration(value * 1e3)
    if key.endswith("_bytes"):
        return f"{digits(value / 2**20)} MiB"
    if key == "rate" or key.endswith("per_second"):
        return f"{digits(value)}/s"
    return f"{value:,.0f}" if value == int(value) else digits(value)


def table(head: list[str], rows: list[list[str]], labels: int = 1) -> str:
    """The first `labels` columns are text, the others numbers."""
    rule = "|" + "---|" * labels + "--:|" * (len(head) - labels)
    return "\n".join([f"| {' | '.join(head)} |", rule, *(f"| {' | '.join(row)} |" for row in rows)])


class Comparison:
    """A result of `loadgen compare`."""

    def __init__(self, name: str) -> None:
        document = load(name)
        self.result = document["result"]
        self.variants = [variant["name"] for variant in document["settings"]["variants"]]
        self.workloads = [workload["name"] for workload in document["settings"]["workloads"]]
        self.cells = {(cell["workload"], cell["label"]): cell for cell in self.result["cells"]}

    def value(self, workload: str, variant: str, key: str) -> float:
        return self.cells[workload, variant]["overall"][key]

    def plain(self, workload: str, variant: str, key: str) -> str:
        overall = self.cells[workload, variant]["overall"]
        return shown(key, overall[key]) if key in overall else "-"

    def ranged(self, workload: str, variant: str, key: str) -> str:
        spread = self.cells[workload, variant]["spread"][key]
        return f"{self.plain(workload, variant, key)} ({digits(spread['min'])} to {digits(spread['max'])})"

    def ratio(self, workload: str, variants: list[str], key: str) -> str:
        """The first variant's value over the second's, with a mark unless the variants are different."""
        found = (one for one in self.result["comparisons"] if (one["workload"], one["figure"]) == (workload, key))
        verdict = next(one["verdict"] for one in found if set(one["variants"]) == set(variants))
        first, second = (self.value(workload, variant, key) for variant in variants)
        ratio = first / second
        text = f"{ratio:.1f}" if ratio >= 2 else f"{ratio:.2f}" if ratio >= 0.1 else f"{ratio:#.2g}"
        return text + ("" if verdict in ("better", "worse") else " †")

    def fell_behind(self, workload: str, variant: str) -> bool:
        behind = [run["kept_up"] is False for run in self.cells[workload, variant]["repetitions"]]
        return 2 * sum(behind) >= len(behind)

    def better_zookeeper(self, workload: str, key: str) -> str:
        best = max if key == "rate" or key.endswith("per_second") else min
        return best(ZOOKEEPERS, key=lambda variant: self.value(workload, variant, key))

    def against_zookeeper(self, workload: str, key: str) -> str:
        return self.ratio(workload, [OURS, self.better_zookeeper(workload, key)], key)

    def zookeeper_version(self) -> str:
        return self.result["versions"][ZOOKEEPERS[0]].split("-")[0]


def setup() -> str:
    document, recording, zookeeper = load("zookeeper"), load("recording"), Comparison("zookeeper")
    machine = document["environment"]
    day = datetime.datetime.fromtimestamp(document["started_ms"] / 1e3, datetime.UTC).date()
    way = next(way for way in document["result"]["floor"]["disk"]["ways"] if way["way"] == "uring-dsync")
    warm_ups = [one["seconds"] for one in document["result"]["warm_ups"] if one["variant"] in ZOOKEEPERS]
    warm_up = f"{min(warm_ups):.0f} to {max(warm_ups):.0f} s"
    kind = "virtual machine" if machine["virtual_machine"] else "machine"
    memory = f"{machine['memory_bytes'] / 2**30:.0f} GiB"
    commit = recording["commit"][:8]
    versions = [("fsync", "default"), ("tuning", "default"), ("neighbours", OURS)]
    builds = {name: Comparison(name).result["versions"][variant].split(",")[0].split("-")[3][:8] for name, variant in versions}
    others = "".join(f"\n  `{name}.toml` ran on commit `{build}`." for name, build in builds.items() if build != commit)
    return "\n".join([
        f"- **Machine:** one {kind} with {machine['cores']} cores ({machine['cpu']}), {memory}, Linux {machine['kernel'].split('-')[0]}.",
        f"- **Disk:** {machine['file_system'].split()[0]}; a synchronous write of 4 KiB through io_uring takes {duration(way['latency_us']['p50'])}.",
        f"- **Ringkeeper:** commit `{commit}`, release build, default settings; recorded on {day}.{others}",
        f"- **ZooKeeper:** {zookeeper.zookeeper_version()} on Java {recording['java']}; the initial warm-up took {warm_up}.",
        f"- **etcd:** {load('etcd')['etcd_version']}, default settings.",
    ])


def headline() -> str:
    found = Comparison("zookeeper")
    rows = [
        [label, *(found.plain(workload, variant, key) for variant in (OURS, found.better_zookeeper(workload, key))),
         found.against_zookeeper(workload, key)]
        for label, workload, key in [
            ("Write throughput, 64 clients with 64 writes in flight each", PIPELINED, "rate"),
            ("CPU per write under that load, all servers", PIPELINED, "cpu_us_per_op"),
            ("Write throughput, 64 clients, unpipelined", UNPIPELINED, "rate"),
            ("Write latency under that load, p99", UNPIPELINED, "p99_us"),
            ("Write latency of a single client, p50", SINGLE, "p50_us"),
            ("Read throughput, 64 clients, unpipelined", "reads, 64 clients", "rate"),
            ("Failover after SIGKILL of the leader, median of 12", "leader killed", "write_gap_p50_ms"),
            ("Failover after SIGKILL of the leader, longest of 12", "leader killed", "write_gap_max_ms"),
        ]
    ]
    text = table(["", OURS, f"ZooKeeper {found.zookeeper_version()}", "Ratio"], rows)
    writes = [name for name in found.workloads if name == PIPELINED or "offered" in name]
    highest = max(found.value(name, variant, "rate") for name in writes for variant in ZOOKEEPERS)
    if highest > found.value(PIPELINED, found.better_zookeeper(PIPELINED, "rate"), "rate"):
        ratio = found.value(PIPELINED, OURS, "rate") / highest
        text += f"\n\nZooKeeper's best write throughput in any workload was {shown('rate', highest)}; against that, the first row is {ratio:.1f}."
    return text + ("\n\n† marks a difference that three runs could not establish." if "†" in text else "")


def closed_loops(found: Comparison) -> list[str]:
    return [name for name in found.workloads if "rate" in found.cells[name, OURS]["overall"] and "offered" not in name]


def throughput() -> str:
    found = Comparison("zookeeper")
    rows = [[name, *(found.ranged(name, variant, "rate") for variant in found.variants), found.against_zookeeper(name, "rate")]
            for name in closed_loops(found)]
    return table(["Throughput", *found.variants, "Ratio"], rows)


def cost() -> str:
    found = Comparison("zookeeper")

    def row(label: str, name: str, key: str) -> list[str]:
        return [label, *(found.plain(name, variant, key) for variant in found.variants), found.against_zookeeper(name, key)]

    equal_load = [name for name in found.workloads if "offered" in name and not any(found.fell_behind(name, v) for v in found.variants)]
    rows = [row(name, name, "cpu_us_per_op") for name in closed_loops(found) + equal_load]
    rows.append(row("resident memory under pipelined writes", PIPELINED, "rss_bytes"))
    return table(["CPU per operation and memory, all servers", *found.variants, "Ratio"], rows)


def latency() -> str:
    found = Comparison("zookeeper")

    def cell(name: str, variant: str) -> str:
        if found.fell_behind(name, variant):
            return f"overloaded at {found.plain(name, variant, 'rate')}"
        return " / ".join(found.plain(name, variant, key) for key in ("p50_us", "p99_us"))

    names = [SINGLE, UNPIPELINED, "reads, 64 clients", *(name for name in found.workloads if "offered" in name)]
    return table(["Latency, p50 / p99", *found.variants], [[name, *(cell(name, variant) for variant in found.variants)] for name in names])


def failover() -> str:
    found, rows = Comparison("zookeeper"), []
    for name in ("leader killed", "leader paused"):
        runs = {variant: found.cells[name, variant]["repetitions"] for variant in found.variants}
        rounds = sum(len(run["rounds"]) for run in runs[OURS])
        for label, key in [("median", "write_gap_p50_ms"), ("longest", "write_gap_max_ms")]:
            values = (found.plain(name, variant, key) for variant in found.variants)
            ratio = found.against_zookeeper(name, key) if name == "leader killed" else ""
            rows.append([f"{name}: write downtime, {label} of {rounds}", *values, ratio])
        for label, group, count in [("connections to surviving servers lost", "survivors", "connections_lost"),
                                    ("acknowledged writes lost", "verification", "lost")]:
            rows.append([f"{name}: {label}", *(str(sum(run[group][count] for run in all_)) for all_ in runs.values()), ""])
    return table(["", *found.variants, "Ratio"], rows)


def fsync() -> str:
    found = Comparison("fsync")

    def cells(cell: Any) -> list[str]:
        value, ratio = found.plain(cell["workload"], cell["label"], cell["primary_metric"]), cell["baseline_ratio"]
        if not ratio:
            return [value, ""]
        mark = found.ratio(cell["workload"], [cell["label"], "default"], cell["primary_metric"]).endswith("†")
        return [value, f"{ratio['estimate']:.2f} ({ratio['low']:.2f} to {ratio['high']:.2f})" + " †" * mark]

    rows = [
        [single.split("fsync ")[-1], variant, *cells(found.cells[single, variant]), *cells(found.cells[saturated, variant]),
         found.plain(saturated, variant, "writes_per_fsync")]
        for single, saturated in zip(found.workloads[::2], found.workloads[1::2], strict=True) for variant in found.variants
    ]
    head = ["fsync", "Setting", "1 client: p50", "Ratio", "4,096 in flight: throughput", "Ratio", "Writes per fsync"]
    machine = load("fsync")["environment"]
    return table(head, rows, labels=2) + f"\n\nMeasured on {machine['cores']} cores ({machine['cpu'].replace(' Processor', '')})."


def tuning() -> str:
    found = Comparison("tuning")
    columns = [(SINGLE, "p50_us"), (SINGLE, "cpu_us_per_op"), (UNPIPELINED, "rate"), (UNPIPELINED, "cpu_us_per_op"),
               (PIPELINED, "rate"), (PIPELINED, "cpu_us_per_op")]
    rows = [["default", *(found.plain(name, "default", key) for name, key in columns)]]
    rows += [[f"`{variant}`", *(found.ratio(name, [variant, "default"], key) for name, key in columns)] for variant in found.variants[1:]]
    return table(["", "1 client: p50", "CPU", "64 clients: throughput", "CPU", "64 x 64: throughput", "CPU"], rows)


def neighbours() -> str:
    found = Comparison("neighbours")

    def cell(name: str, variant: str) -> str:
        longest = max(found.value(name, variant, key) for key in ("read_max_us", "write_max_us"))
        return f"{found.plain(name, variant, 'read_p99_us')} / {found.plain(name, variant, 'write_p50_us')} / {duration(longest)}"

    def total(variant: str, key: str) -> str:
        return str(sum(run["rows"][0][key] for name in found.workloads for run in found.cells[name, variant]["repetitions"]))

    rows = [[name, *(cell(name, variant) for variant in found.variants)] for name in found.workloads]
    rows += [[f"{label}, in all runs", *(total(variant, key) for variant in found.variants)]
             for label, key in [("elections", "elections"), ("lost connections", "connections_lost")]]
    return table(["Heavy load", *found.variants], rows)


def etcd() -> str:
    found, rows = load("etcd"), []
    for at, (operation, connections, depth) in enumerate(found["loads"]):
        ours, theirs = ({key: statistics.median(run[at][key] for run in found[system]) for key in ("rate", "p50_us", "cpu_us_per_op")}
                        for system in ("ringkeeper", "etcd"))
        values = (shown(key, value) for system in (ours, theirs) for key, value in system.items())
        rows.append([f"{operation}s, {connections} x {depth}", *values, f"{ours['cpu_us_per_op'] / theirs['cpu_us_per_op']:.2f}"])
    return table(["Clients x in flight", "Ringkeeper: throughput", "p50", "CPU", "etcd: throughput", "p50", "CPU", "CPU ratio"], rows)


def growth() -> str:
    rows = []
    for name, found in load("growth").items():
        count = int(re.sub(r"\D", "", name))
        start_us = found["start_us_each"] * count if "start_us_each" in found else found["start_s"] * 1e6
        rows.append([name.replace("nodes", "znodes"), f"{digits(found['bytes_each'])} bytes", duration(start_us)])
    return table(["", "Resident memory for each", "Restart"], rows)


def large_tree() -> str:
    found = load("large-tree")
    ours, theirs = found["ringkeeper"], found["zookeeper"]
    labels = {
        "bytes_each": "Memory per znode",
        "start_s": "Restart",
        "start_cpu_s": "Restart, CPU time",
        "catch_up_s": "An empty follower serves, under 5,000 writes/s",
        "catch_up_cpu_s": "The same, the follower's CPU time",
    }

    def cell(key: str, value: float) -> str:
        return f"{digits(value)} bytes" if key == "bytes_each" else duration(value * 1e6)

    rows = [[label, cell(key, ours[key]), cell(key, theirs[key]), f"{ours[key] / theirs[key]:.2f}"] for key, label in labels.items()]
    return table([f"{found['nodes']:,} znodes", "Ringkeeper", "ZooKeeper", "Ratio"], rows)


def regions() -> str:
    runs = load("distance")["result"]["systems"][0]["runs"]
    places = [(place, place["place"] == run["leader"]) for run in runs for place in run["places"]]
    cuts = [cut for run in runs for cut in run["cuts"]]
    measured = {
        "write p50 in the leader's region": [place["writes_us"]["p50"] for place, led in places if led],
        "write p50 in another region": [place["writes_us"]["p50"] for place, led in places if not led],
        "read p50": [place["reads_us"]["p50"] for place, _ in places],
        "write downtime when the leader's region is partitioned": [cut["others_without_write_ms"] * 1e3 for cut in cuts if cut["led"]],
        "from the end of a partition until that region's clients write": [cut["back_ms"] * 1e3 for cut in cuts],
    }
    return table(["", "Median", "Maximum"], [[name, duration(statistics.median(us)), duration(max(us))] for name, us in measured.items()])


TABLES: dict[str, Callable[[], str]] = {
    make.__name__: make
    for make in [setup, headline, throughput, cost, latency, failover, fsync, tuning, neighbours, etcd, growth, large_tree, regions]
}
