"""The published tables, as Markdown, made from the committed results."""

import dataclasses
import json
import re
import statistics
import textwrap
from collections.abc import Callable
from typing import Any

from servers import ROOT

RESULTS = ROOT / "bench-results/results"
OURS, THEIRS = "Ringkeeper", "ZooKeeper tuned"
PIPELINED, UNPIPELINED, SINGLE = "writes, 64 clients x 64 in flight", "writes, 64 clients", "writes, 1 client"
WATCH = "one change, 300 watchers"
FAULTS = ["leader killed", "leader paused"]
TIMES_BETTER = "Times better"

# The metrics that the tables show, and their labels.
LATENCIES = {"p50_us": "median latency", "p99_us": "p99 latency"}
DOWNTIMES = {"write_gap_p50_ms": "write downtime, median", "write_gap_max_ms": "write downtime, longest"}
CURATOR_WAITS = {"wait_p50_us": "median", "wait_max_us": "worst"}
LARGE_TREE = {
    "bytes_each": "Memory per znode",
    "start_s": "Restart",
    "start_cpu_s": "Restart, CPU time",
    "catch_up_s": "An empty follower serves, under 5,000 writes/s",
    "catch_up_cpu_s": "An empty follower's CPU time until it serves",
}

TAIL_LATENCIES = {"p50_us": "p50", "p99_us": "p99", "p99_9_us": "p99.9"}
TAIL_SCENARIOS = {
    "steady": "200 writes/s",
    "snapshots": "2,000 writes/s, with snapshots and log rollovers",
    "backup": "200 writes/s, during a first backup",
    "restart": "200 writes/s, while a follower restarts",
}
TAIL_SYSTEMS = {"ringkeeper": OURS, "zookeeper": "ZooKeeper", "periodic": "Ringkeeper, periodic fsync"}

CURATOR_SYSTEMS = {"ringkeeper": OURS, "zookeeper": "ZooKeeper", "zookeeper-short-tick": "ZooKeeper, `tickTime=200`"}


def load(name: str) -> Any:
    return json.loads((RESULTS / f"{name}.json").read_text())


def rounded(value: float) -> float:
    """Three significant digits: the noise is far larger than the fourth."""
    return float(f"{value:.3g}")


def digits(value: float) -> str:
    value = rounded(value)
    return f"{value:,.0f}" if value >= 100 else f"{value:#.3g}"


def ratio_text(ratio: float) -> str:
    if ratio >= 10:
        return digits(ratio)
    return f"{ratio:.1f}" if ratio >= 2 else f"{ratio:.2f}" if ratio >= 0.1 else f"{ratio:#.2g}"


def duration(us: float) -> str:
    return next(f"{digits(us / scale)} {unit}" for scale, unit in [(1e6, "s"), (1e3, "ms"), (1, "µs")] if us >= 0.9995 * scale or scale == 1)


def is_rate(key: str) -> bool:
    return key == "rate" or key.endswith("per_second")


def shown(key: str, value: float) -> str:
    """Formats a metric in the unit that its name ends with."""
    if key.endswith(("_us", "_us_per_op")):
        return duration(value)
    if key.endswith("_ms"):
        return duration(value * 1e3)
    if key.endswith("_s"):
        return duration(value * 1e6)
    if key == "bytes_each":
        return f"{digits(value)} bytes"
    if key.endswith("_bytes"):
        return f"{digits(value / 2**20)} MiB"
    if is_rate(key):
        return f"{digits(value)}/s"
    return f"{value:,.0f}" if value == int(value) and "_per_" not in key else digits(value)


def table(head: list[str], rows: list[list[str]], labels: int = 1) -> str:
    """The first `labels` columns are text, the others numbers."""
    rule = "|" + "---|" * labels + "--:|" * (len(head) - labels)
    return "\n".join([f"| {' | '.join(head)} |", rule, *(f"| {' | '.join(row)} |" for row in rows)])


def paired_table(head: list[str], rows: list[list[str]], labels: int = 1) -> str:
    """A table with the ratios of `loadgen compare`, and a note for the reader who divides its values."""
    note = "Ratios are [averages over pairs of runs](method.md#ratios), so they can differ from the quotient of the values shown."
    return f"{table(head, rows, labels)}\n\n{note}"


@dataclasses.dataclass(frozen=True)
class Pair:
    """A metric of Ringkeeper and of another system. The key gives its unit, as for `shown`."""

    label: str
    key: str
    ours: float
    theirs: float
    paired: float | None = None

    def times_better(self) -> float:
        """The ratio that `loadgen compare` reported. For results of other programs, divides the printed values."""
        if self.paired is not None:
            return self.paired
        unit = 2**20 if self.key.endswith("_bytes") else 1
        ours, theirs = rounded(self.ours / unit), rounded(self.theirs / unit)
        return ours / theirs if is_rate(self.key) else theirs / ours

    def row(self) -> list[str]:
        return [self.label, shown(self.key, self.ours), shown(self.key, self.theirs), ratio_text(self.times_better())]


@dataclasses.dataclass(frozen=True)
class Ratio:
    """A ratio with its confidence interval."""

    estimate: float
    low: float
    high: float

    def __str__(self) -> str:
        estimate, low, high = map(ratio_text, (self.estimate, self.low, self.high))
        return f"{estimate} ({low} to {high})" + (" †" if self.low <= 1 <= self.high else "")


class Comparison:
    """A result of `loadgen compare`."""

    def __init__(self, name: str) -> None:
        document = load(name)
        self.result = document["result"]
        self.variants = [variant["name"] for variant in document["settings"]["variants"]]
        self.workloads = [workload["name"] for workload in document["settings"]["workloads"]]
        self.cells = {(cell["workload"], cell["label"]): cell for cell in self.result["cells"]}

    def value(self, workload: str, variant: str, key: str) -> float:
        cell = self.cells[workload, variant]
        if key == "write_gap_p50_ms":
            # In the results of loadgen 0.6.0, this field has the lower of two middle values.
            return statistics.median(fault["write_gap_ms"] for run in cell["repetitions"] for fault in run["rounds"])
        return cell["overall"][key]

    def plain(self, workload: str, variant: str, key: str) -> str:
        overall = self.cells[workload, variant]["overall"]
        return shown(key, overall[key]) if key in overall else "-"

    def paired(self, workload: str, variants: list[str], key: str) -> Ratio:
        """The first variant's value over the second's, from the pairs of each repetition."""
        found = (one for one in self.result["comparisons"] if (one["workload"], one["figure"]) == (workload, key))
        comparison = next(one for one in found if set(one["variants"]) == set(variants))
        estimate, low, high = (comparison["paired_ratio"][name] for name in ("estimate", "low", "high"))
        if comparison["variants"] != variants:
            estimate, low, high = 1 / estimate, 1 / high, 1 / low
        return Ratio(estimate, low, high)

    def ratio(self, workload: str, variants: list[str], key: str) -> str:
        return str(self.paired(workload, variants, key))

    def fell_behind(self, workload: str, variant: str) -> bool:
        # In a short window, `kept_up` tolerates a backlog that holds up nearly every request.
        runs = self.cells[workload, variant]["repetitions"]
        behind = [run["kept_up"] is False or 2 * run["held_back"] > run["operations"] for run in runs]
        return 2 * sum(behind) >= len(behind)

    def pair(self, label: str, workload: str, key: str) -> Pair:
        ours, theirs = (self.value(workload, variant, key) for variant in (OURS, THEIRS))
        return Pair(label, key, ours, theirs, paired=self.times_better(workload, key).estimate)

    def times_better(self, workload: str, key: str) -> Ratio:
        return self.paired(workload, [OURS, THEIRS] if is_rate(key) else [THEIRS, OURS], key)

    def row(self, label: str, workload: str, key: str) -> list[str]:
        """The label, both systems' values, and how many times better ours is, with the interval of the paired runs."""
        return [*self.pair(label, workload, key).row()[:-1], str(self.times_better(workload, key))]

    def closed_loops(self) -> list[str]:
        return [name for name in self.workloads if "rate" in self.cells[name, OURS]["overall"] and "offered" not in name]


def other_recordings() -> list[str]:
    """A line for each build other than that of the main comparison, with the results that are of it."""
    origins = load("recording")
    builds: dict[str, list[str]] = {}
    for name, origin in origins.items():
        if origin["commit"] != origins["zookeeper"]["commit"]:
            build = "commit `{commit}`, with ZooKeeper {zookeeper} on Java {java}".format_map(origin)
            builds.setdefault(build, []).append(f"`{name}`")
    return [textwrap.fill(f"- **Recorded separately,** of {build}: {', '.join(names)}.", 120, subsequent_indent="  ", break_on_hyphens=False)
            for build, names in builds.items()]


def setup() -> str:
    document, recording = load("zookeeper"), load("recording")["zookeeper"]
    machine = document["environment"]
    way = next(way for way in document["result"]["floor"]["disk"]["ways"] if way["way"] == "uring-dsync")
    warm_ups = [one["seconds"] for one in document["result"]["warm_ups"] if one["variant"] == THEIRS]
    warm_up = f"{min(warm_ups):.0f} to {max(warm_ups):.0f} s" if warm_ups else "at least 30 s"
    kind = "virtual machine" if machine["virtual_machine"] else "machine"
    memory = f"{machine['memory_bytes'] / 2**30:.0f} GiB"
    return "\n".join([
        f"- **Machine:** one {kind} with {machine['cores']} cores ({machine['cpu'].replace(' Processor', '')}), {memory}, Linux {machine['kernel'].split('-')[0]}.",
        f"- **Disk:** {machine['file_system'].split()[0]}; a synchronous write of 4 KiB through io_uring takes {duration(way['latency_us']['p50'])}.",
        f"- **Ringkeeper:** profile-guided build of commit `{recording['commit']}`, default settings; recorded on {recording['day']}.",
        f"- **ZooKeeper:** {recording['zookeeper']} on Java {recording['java']}; the initial warm-up took {warm_up}.",
        f"- **etcd:** {load('etcd')['etcd_version']}, default settings.",
        *other_recordings(),
    ])


def throughput() -> str:
    found = Comparison("zookeeper")
    return paired_table(["Throughput", *found.variants, TIMES_BETTER], [found.row(name, name, "rate") for name in found.closed_loops()])


def cost_loads(found: Comparison) -> list[str]:
    equal_load = [name for name in found.workloads if "offered" in name and not any(found.fell_behind(name, v) for v in found.variants)]
    return found.closed_loops() + equal_load


def cost() -> str:
    found = Comparison("zookeeper")
    rows = [found.row(name, name, "cpu_us_per_op") for name in cost_loads(found)]
    rows.append(found.row("resident memory under pipelined writes", PIPELINED, "rss_bytes"))
    return paired_table(["CPU per operation and memory, all servers", *found.variants, TIMES_BETTER], rows)


def application_metrics(workload: str) -> dict[str, str]:
    if workload == WATCH:
        return {"event_p50_us": "event delay, p50", "last_event_p99_us": "last event, p99"}
    median = {"p50_us": "latency, p50"} if workload == SINGLE else {}
    return {"rate": "throughput", **median, "p99_us": "latency, p99", "cpu_us_per_op": "CPU per operation"}


def application_table(results: list[str]) -> str:
    rows = [
        ["" if at else name, *found.row(label, name, key)]
        for found in map(Comparison, results)
        for name in found.workloads
        for at, (key, label) in enumerate(application_metrics(name).items())
    ]
    return paired_table(["Workload", "", OURS, THEIRS, TIMES_BETTER], rows, labels=2)


def applications() -> str:
    return application_table(["applications", "tls"])


def slow_disk() -> str:
    return application_table(["slow-disk"])


def tail_runs(scenario: str, system: str) -> list[dict[str, Any]]:
    return [row for row in load("tail-latency")["rows"] if (row["scenario"], row["label"]) == (scenario, system)]


def tail_median(scenario: str, system: str, key: str) -> float:
    return statistics.median(run[key] for run in tail_runs(scenario, system))


def tail_latency() -> str:
    found, rows = load("tail-latency"), []
    for scenario, title in TAIL_SCENARIOS.items():
        for system, name in TAIL_SYSTEMS.items():
            if runs := tail_runs(scenario, system):
                latencies = [*(tail_median(scenario, system, key) for key in TAIL_LATENCIES), max(run["max_us"] for run in runs)]
                iops = digits(tail_median(scenario, system, "iops"))
                rows.append([title if name == OURS else "", name, *map(duration, latencies), iops])
    head = ["Load", "Servers", *TAIL_LATENCIES.values(), "Longest", "IOPS"]
    return (
        f"{table(head, rows, labels=2)}\n\nZooKeeper {found['zookeeper_version']}, and Ringkeeper's {found['build']} build of commit "
        f"`{found['commit'][:8]}`; {found['nodes']:,} znodes; recorded on {found['day']}, on {found['cpu']}."
    )


def fsync_delay() -> str:
    plain, preloaded = Comparison("fsync-delay"), Comparison("fsync-delay-preloaded")
    setting, thread = "log.sync.delay.us=2000", "log.driver=thread"

    def row(label: str, baseline: str, delayed: Comparison, variant: str) -> list[str]:
        before, after = plain.value(SINGLE, baseline, "p50_us"), delayed.value(SINGLE, variant, "p50_us")
        return [label, *map(duration, (before, after, rounded(after) - rounded(before)))]

    rows = [
        row("the library, thread driver", thread, preloaded, thread),
        row("the setting, default driver", "default", plain, setting),
        row("both, default driver", "default", preloaded, setting),
    ]
    return table(["Write p50 of a single client, delayed by", "No delay", "Delayed", "Added"], rows)


def latency_loads(found: Comparison) -> list[str]:
    return [SINGLE, UNPIPELINED, "reads, 64 clients", *(name for name in found.workloads if "offered" in name)]


def latency() -> str:
    found = Comparison("zookeeper")

    def cell(name: str, variant: str) -> str:
        if found.fell_behind(name, variant):
            return f"overloaded at {found.plain(name, variant, 'rate')}"
        return " / ".join(found.plain(name, variant, key) for key in LATENCIES)

    def ratios(name: str) -> list[str]:
        is_overloaded = any(found.fell_behind(name, variant) for variant in found.variants)
        return ["" if is_overloaded else found.row(name, name, key)[-1] for key in LATENCIES]

    rows = [[name, *(cell(name, variant) for variant in found.variants), *ratios(name)] for name in latency_loads(found)]
    return paired_table(["Latency, p50 / p99", *found.variants, f"{TIMES_BETTER}: p50", "p99"], rows)


def failover() -> str:
    found, rows = Comparison("zookeeper"), []
    for name in FAULTS:
        runs = {variant: found.cells[name, variant]["repetitions"] for variant in found.variants}
        rounds = sum(len(run["rounds"]) for run in runs[OURS])
        for key, label in DOWNTIMES.items():
            *cells, ratio = found.row(f"{name}: {label} of {rounds}", name, key)
            rows.append([*cells, ratio if name == "leader killed" else ""])
        for label, group, count in [("connections to surviving servers lost", "survivors", "connections_lost"),
                                    ("acknowledged writes lost", "verification", "lost")]:
            rows.append([f"{name}: {label}", *(str(sum(run[group][count] for run in all_)) for all_ in runs.values()), ""])
    return paired_table(["", *found.variants, TIMES_BETTER], rows)


def curator() -> str:
    found, rows = load("curator"), []
    for row in sorted(found["rows"], key=lambda row: (row["fault"], row["settings"])):
        waits = " / ".join(duration(row[key]) for key in CURATOR_WAITS)
        losses = (str(row[key]) for key in ("connections_lost", "leaderships_lost", "sessions_lost"))
        rows.append([f"{row['fault']} x {row['rounds']}", row["settings"], CURATOR_SYSTEMS[row["label"]], waits, *losses])
    head = ["Fault", "Client settings", "Servers", "Wait: median / worst client", "Connections lost", "Leaderships lost", "Sessions lost"]
    return (
        f"{table(head, rows, labels=3)}\n\nCurator {found['curator_version']}, ZooKeeper {found['zookeeper_version']}, "
        f"and Ringkeeper's {found['build']} build of commit `{found['commit'][:8]}`."
    )


def fsync() -> str:
    found = Comparison("fsync")
    workloads = {(name.split(", fsync ")[1], cell["load"]): name for (name, _), cell in found.cells.items()}
    disks = dict.fromkeys(disk for disk, _ in workloads)
    loads = dict.fromkeys(name for _, name in workloads)
    saturated = "4,096 in flight"

    def cells(disk: str, name: str, variant: str) -> list[str]:
        workload, key = workloads[disk, name], "rate" if name == saturated else "p50_us"
        ratio = "" if variant == "default" else found.ratio(workload, [variant, "default"], key)
        return [found.plain(workload, variant, key), ratio]

    rows = [
        [disk, variant, *(cell for name in loads for cell in cells(disk, name, variant)),
         found.plain(workloads[disk, saturated], variant, "writes_per_fsync")]
        for disk in disks for variant in found.variants
    ]
    titles = (f"{name}: {'throughput' if name == saturated else 'p50'}" for name in loads)
    head = ["fsync", "Setting", *(cell for title in titles for cell in (title, "Ratio")), "Writes per fsync"]
    return paired_table(head, rows, labels=2)


def tuning() -> str:
    found = Comparison("tuning")
    columns = [(SINGLE, "p50_us"), (SINGLE, "cpu_us_per_op"), (UNPIPELINED, "rate"), (UNPIPELINED, "cpu_us_per_op"),
               (PIPELINED, "rate"), (PIPELINED, "cpu_us_per_op")]
    rows = [["default", *(found.plain(name, "default", key) for name, key in columns)]]
    rows += [[f"`{variant}`", *(found.ratio(name, [variant, "default"], key) for name, key in columns)] for variant in found.variants[1:]]
    return table(["", "1 client: p50", "CPU", "64 clients: throughput", "CPU", "64 x 64: throughput", "CPU"], rows)


def light_client(found: Comparison, workload: str, variant: str) -> dict[str, float]:
    """The latencies of the light client of `loadgen neighbours`, in microseconds."""
    return {
        "read p99": found.value(workload, variant, "read_p99_us"),
        "write p50": found.value(workload, variant, "write_p50_us"),
        "longest request": max(found.value(workload, variant, key) for key in ("read_max_us", "write_max_us")),
    }


def neighbours() -> str:
    found = Comparison("neighbours")

    def cell(name: str, variant: str) -> str:
        return " / ".join(map(duration, light_client(found, name, variant).values()))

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
        cpu = Pair(f"{operation}s, {connections} x {depth}", "cpu_us_per_op", ours["cpu_us_per_op"], theirs["cpu_us_per_op"])
        rows.append([cpu.label, *values, ratio_text(cpu.times_better())])
    return table(["Clients x in flight", "Ringkeeper: throughput", "p50", "CPU", "etcd: throughput", "p50", "CPU", "CPU: times better"], rows)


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
    rows = [Pair(label, key, ours[key], theirs[key]).row() for key, label in LARGE_TREE.items()]
    return table([f"{found['nodes']:,} znodes", "Ringkeeper", "ZooKeeper", TIMES_BETTER], rows)


def largest_tree() -> str:
    found = load("largest-tree")
    sizes = {"Memory after the fill": "filled_bytes", "Peak during the snapshot": "snapshot_peak_bytes",
             "Memory after the restart": "loaded_bytes", "Peak during the restart": "start_peak_bytes"}
    times = {"Snapshot, with its verification": "snapshot_s", "Longest write meanwhile": "longest_write_s", "Restart": "start_s"}
    rows = [[label, f"{digits(found[key] / 1e9)} GB"] for label, key in sizes.items()]
    return table([f"{found['nodes']:,} znodes", "Ringkeeper"], rows + [[label, shown(key, found[key])] for label, key in times.items()])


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


COST_LOADS = {"set-100": "writes, 64 x 64", "writes": "writes, 64 x 1", "single": "writes, 1 client", "reads": "reads, 64 x 1"}
LEADER, FOLLOWER, ALL_THREADS = "leader", "other follower", "all threads"


def medians(part: str) -> dict[tuple[Any, ...], float]:
    """Results of `costs` by workload, client executors, role, thread and metric."""
    return {tuple(record[name] for name in ("workload", "client_cores", "role", "thread", "metric")): record["median"]
            for record in load("costs")[part]}


def counts() -> str:
    found = medians("counts")

    def cell(workload: str, role: str, metric: str) -> str:
        value = max(found[workload, 0, role, ALL_THREADS, metric], 0)
        return digits(value) if value >= 1 else f"{value:.2f}"

    rows = [[label, name, *(cell(workload, role, metric) for metric in ("instructions", "syscalls", "allocations"))]
            for workload, label in COST_LOADS.items() for role, name in [(LEADER, "leader"), (FOLLOWER, "follower")]
            if (workload, role) != ("reads", FOLLOWER)]
    return table(["Load", "Server", "Instructions", "System calls", "Allocations"], rows, labels=2)


def times() -> str:
    found = medians("times")
    columns = [(0, LEADER, ALL_THREADS), (0, "all servers", ALL_THREADS), (2, LEADER, "replica"), (2, "all servers", ALL_THREADS)]
    rows = [[label, *(duration(found[workload, *column, "cpu_us"]) for column in columns)] for workload, label in COST_LOADS.items()]
    return table(["Load", "Default: leader", "All servers", "`client.cores=2`: leader's `replica` thread", "All servers"], rows)


def copies() -> str:
    found = medians("copies")
    servers = {"the leader, for its own client": ("set-100", LEADER), "the leader, for a forwarded write": ("forwarded-100", LEADER),
               "the follower that forwards": ("forwarded-100", "forwarding follower"), "another follower": ("set-100", FOLLOWER)}
    rows = [[label, *(f"{found[workload, cores, role, ALL_THREADS, 'value_copies']:.1f}" for cores in (0, 2))]
            for label, (workload, role) in servers.items()]
    return table(["Server", "Default", "`client.cores=2`"], rows)


TABLES: dict[str, Callable[[], str]] = {
    make.__name__: make
    for make in [setup, throughput, cost, latency, failover, applications, fsync, tuning, neighbours, etcd, growth, large_tree,
                 largest_tree, curator, tail_latency, slow_disk, fsync_delay, regions, counts, times, copies]
}
