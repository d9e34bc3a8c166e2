"""Decides which next steps of `ringkeeper status` stop a rollout.

Memory pressure does not: the server keeps serving, and the rollout may be the fix.
"""

from __future__ import annotations

import re

# A step joins all warnings of a server with "; ", so the others must not be dropped with this one.
SEPARATOR = "; "
PRESSURE = re.compile(r"memory pressure(:| on server \d)")
# The optional second clause of that warning.
CAUSE = "the growth is below "


def blocking_warnings(server: str, steps: list[str]) -> list[str]:
    """The steps that name the server at this address, without memory pressure."""
    named = re.compile(rf"(?<![\w.-]){re.escape(server)}\b")
    remaining = (without_pressure(server, step) for step in steps if named.search(step))
    return [step for step in remaining if step]


def without_pressure(server: str, step: str) -> str:
    # This form comes from the metrics of a server that has no warning.
    if step.startswith(f"{server} is under memory pressure:"):
        return ""
    prefix = f"{server}: "
    if not step.startswith(prefix):
        return step
    clauses = step[len(prefix) :].split(SEPARATOR)
    others = [
        clause
        for previous, clause in zip(["", *clauses], clauses)
        if not PRESSURE.match(previous if clause.startswith(CAUSE) else clause)
    ]
    return prefix + SEPARATOR.join(others) if others else ""
