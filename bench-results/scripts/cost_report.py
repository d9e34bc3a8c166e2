"""The results of `costs`: medians, totals and Markdown tables."""

import collections
import re
import statistics
from typing import Any, NamedTuple

from cost_probes import SYSCALL
from cost_runs import PROCESS, ROLES, SIZE_PAIRS, WORKLOADS, Sample
from tables import digits, table

ALL_SERVERS, ALL_THREADS = "all servers", "all threads"
# Unless all rows are wanted, a table leaves out threads and system calls below this share of their server's total.
MIN_SHARE = 0.01

TITLES = {
    ("instructions", "instructions"): "Instructions per operation",
    ("instructions", "log_writes"): "Log writes per operation under callgrind",
    ("allocations", "allocations"): "Allocations per operation",
    ("allocations", "copied_bytes"): "Copied bytes per operation",
    ("allocations", "value_copies"): "Copies of the value",
    ("syscalls", "syscalls"): "System calls per operation",
    ("syscalls", SYSCALL): "System calls per operation, by name",
    ("syscalls", "idle_syscalls"): "System calls that idle servers make in the time of one operation (not subtracted above)",
    ("cpu", "cpu_us"): "CPU time per operation, in µs",
    ("cpu", "wakeups"): "Wake-ups per operation",
    ("cpu", "log_writes"): "Log writes per operation",
    ("memory", "resident_mib"): "Resident memory, in MiB",
    ("memory", "peak_mib"): "Peak resident memory, in MiB",
    ("memory", "bytes_per_znode"): "Resident memory per znode, in bytes",
}


class Cell(NamedTuple):
    measurement: str
    workload: str
    client_cores: int
    binary: str


# One sample for each repetition.
Results = dict[Cell, list[Sample]]


def with_value_copies(results: Results) -> Results:
    """Adds the copies of the value: the difference in copied bytes between two value sizes, per byte of difference."""
    derived = dict(results)
    for cell, samples in results.items():
        for small, large in SIZE_PAIRS:
            others = results.get(cell._replace(workload=large), [])
            if cell[:2] == ("allocations", small) and len(others) == len(samples):
                size = WORKLOADS[large].value_bytes - WORKLOADS[small].value_bytes
                derived[cell] = [
                    sample | {(role, thread, "value_copies"): (other.get((role, thread, metric), 0) - value) / size
                              for (role, thread, metric), value in sample.items() if metric == "copied_bytes"}
                    for sample, other in zip(samples, others, strict=True)
                ]
    return derived


def with_totals(cell: Cell, sample: Sample, fold_clients: bool) -> Sample:
    """Adds the sum over each server's threads, and over all servers if all roles were measured."""
    roles = WORKLOADS[cell.workload].roles() if cell.workload in WORKLOADS else []
    complete = len(roles) > 1 and {role for role, _, _ in sample} == set(roles)
    totals: Sample = collections.defaultdict(float)
    for (role, thread, metric), value in sample.items():
        if thread != PROCESS:
            totals[role, re.sub(r"^client-\d+$", "client-*", thread) if fold_clients else thread, metric] += value
        totals[role, ALL_THREADS, metric] += value
        if complete:
            totals[ALL_SERVERS, ALL_THREADS, metric] += value * roles.count(role)
    return totals


def records(results: Results, fold_clients: bool = False) -> list[dict[str, Any]]:
    """Returns one record for each cell, role, thread and metric."""
    found = []
    for cell, samples in with_value_copies(results).items():
        totals = [with_totals(cell, sample, fold_clients) for sample in samples]
        for role, thread, metric in sorted(set().union(*totals)):
            values = [round(sample.get((role, thread, metric), 0), 6) for sample in totals]
            found.append(cell._asdict() | {"role": role, "thread": thread, "metric": metric,
                                           "median": statistics.median(values), "values": values})
    return found


def number(value: float) -> str:
    if abs(value) < 0.0005:
        return "0"
    return f"{value:,.0f}" if abs(value) >= 100 else digits(value) if abs(value) >= 1 else f"{value:.3f}"


def metric_table(found: list[dict[str, Any]], metric: str, binaries: list[str], all_rows: bool) -> str | None:
    """Returns a table with a column for each executor count and binary, or None if the metric was not measured."""
    by_name = metric == SYSCALL
    rows: dict[tuple[str, str, str], dict[tuple[int, str], float]] = collections.defaultdict(dict)
    for record in found:
        if by_name and record["thread"] == ALL_THREADS and record["metric"].startswith((SYSCALL, "syscalls")):
            label = record["metric"].removeprefix(SYSCALL).replace("syscalls", "all calls")
        elif record["metric"] == metric:
            label = record["thread"]
        else:
            continue
        rows[record["workload"], record["role"], label][record["client_cores"], record["binary"]] = record["median"]
    if not rows:
        return None
    total = "all calls" if by_name else ALL_THREADS
    workloads = list(dict.fromkeys(workload for workload, _, _ in rows))
    columns = [(cores, binary) for cores in sorted({cores for row in rows.values() for cores, _ in row}) for binary in binaries]

    def order(key: tuple[str, str, str]) -> tuple[int, int, bool, str]:
        return workloads.index(key[0]), [*ROLES, ALL_SERVERS].index(key[1]), key[2] != total, key[2]

    def is_shown(key: tuple[str, str, str]) -> bool:
        sums = rows[*key[:2], total]
        return all_rows or key[2] == total or any(value >= max(MIN_SHARE * sums[column], 0.0005) for column, value in rows[key].items())

    def text(row: dict[tuple[int, str], float], cores: int, binary: str) -> str:
        if (value := row.get((cores, binary))) is None:
            return "-"
        first = row.get((cores, binaries[0]), 0)
        return number(value) + (f" ({max(value, 0) / first:.2f}x)" if binary != binaries[0] and first >= 0.0005 else "")

    head = [f"client.cores={cores}" + (f", {binary}" if len(binaries) > 1 else "") for cores, binary in columns]
    body = [[*key, *(text(rows[key], *column) for column in columns)] for key in sorted(rows, key=order) if is_shown(key)]
    return table(["Workload", "Role", "System call" if by_name else "Thread", *head], body, labels=3)


def markdown(results: Results, binaries: list[str], all_rows: bool) -> str:
    found, sections = records(results, fold_clients=not all_rows), []
    for (measurement, metric), title in TITLES.items():
        if text := metric_table([record for record in found if record["measurement"] == measurement], metric, binaries, all_rows):
            sections.append(f"## {title}\n\n{text}")
    return "\n\n".join(sections)
