"""Tables of a tasks.json, as Markdown. Times are geometric means, so the ratio of two times is also the mean of the paired ratios."""

import math
import statistics
from typing import Any

import tables

Document = dict[str, Any]

OWN_TIME, OURS, PERIODIC, THEIRS, BASELINE = "Own time", "Ringkeeper", "Periodic fsync", "ZooKeeper", "Baseline"
THIS_DISK, SLOW_DISK = "this disk", "2 ms disk"
DISKS = [THIS_DISK, SLOW_DISK]
# Student's t for a two-sided 95 % interval, by degrees of freedom. Between two entries, the wider interval applies.
STUDENT_T = {1: 12.706, 2: 4.303, 3: 3.182, 4: 2.776, 5: 2.571, 6: 2.447, 7: 2.365, 8: 2.306, 9: 2.262, 10: 2.228, 11: 2.201,
             13: 2.160, 15: 2.131, 19: 2.093, 29: 2.045, 59: 2.001}


def tasks(document: Document) -> list[str]:
    return [*dict.fromkeys(row["task"] for row in document["rows"])]


def samples(document: Document, task: str, disk: str, system: str) -> list[float]:
    [row] = (row for row in document["rows"] if (row["task"], row["system"]) == (task, system) and row["disk"] in (disk, None))
    return row["samples_ms"]


def milliseconds(document: Document, task: str, disk: str, system: str) -> float:
    """Rounded as it is printed."""
    return float(f"{statistics.geometric_mean(samples(document, task, disk, system)):.3g}")


def headline(document: Document, task: str, disk: str) -> tuple[float, float]:
    """Ringkeeper's and ZooKeeper's time, in milliseconds."""
    return milliseconds(document, task, disk, OURS), milliseconds(document, task, disk, THEIRS)


def times_as_fast(document: Document, task: str, disk: str, other: str) -> str:
    """The other system's time over Ringkeeper's, with the 95 % interval from the pairs of each round. † if that includes 1."""
    pairs = zip(samples(document, task, disk, OURS), samples(document, task, disk, other), strict=True)
    logs = [math.log(theirs / ours) for ours, theirs in pairs]
    student_t = min(t for degrees, t in STUDENT_T.items() if degrees < len(logs))
    margin = student_t * statistics.stdev(logs) / math.sqrt(len(logs))
    low, high = (math.exp(statistics.fmean(logs) + offset) for offset in (-margin, margin))
    ratio = milliseconds(document, task, disk, other) / milliseconds(document, task, disk, OURS)
    return f"{ratio:.2f} ({low:.2f} to {high:.2f})" + (" †" if low <= 1 <= high else "")


def disk_table(document: Document, disk: str, other: str = THEIRS) -> str:
    systems = [OWN_TIME, OURS, PERIODIC, other]
    rows = [
        [task, *(tables.digits(milliseconds(document, task, disk, system)) for system in systems),
         times_as_fast(document, task, disk, other)]
        for task in tasks(document)
    ]
    return tables.table([f"{disk.capitalize()}, times in ms", *systems, "Times as fast"], rows)


def setup(document: Document) -> str:
    versions = ", ".join(f"{name} {version}" for name, version in document["versions"].items() if name not in (OURS, BASELINE, "Java"))
    return f"Commit `{document['commit'][:8]}`, {document['build']} build; {versions}; {document['options']['rounds']} rounds."


def report(document: Document) -> str:
    others = [system for system in (THEIRS, BASELINE) if system in document["versions"]]
    return "\n\n".join([*(disk_table(document, disk, other) for other in others for disk in DISKS), setup(document)])
