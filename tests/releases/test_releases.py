"""Scripts that worked with a release work with today's build."""

from concurrent.futures import Future
from pathlib import Path

import pytest
import table
from builds import Build
from outcomes import Outcome, problems

TABLES = sorted(Path(__file__).with_name("tables").glob("*.txt"))


@pytest.mark.parametrize("path", TABLES, ids=lambda path: path.stem)
def test_same_outcomes(path: Path, old: Build, new: Build, runs: dict[Path, list[Future[dict[int, Outcome]]]]) -> None:
    before, after = (run.result() for run in runs[path])
    report = []
    for row in table.read(path):
        if row.line in before and (found := list(problems(row, before[row.line], after[row.line], old.commit))):
            report += [f"{path.name}:{row.line}: {row.command}", *(f"    {problem}" for problem in found)]
    if report:
        pytest.fail("\n".join([f"from {old.commit} to {new.commit}:", *report]), pytrace=False)


def test_every_example_has_a_row(old: Build) -> None:
    commands = {row.command for path in TABLES for row in table.read(path) if not row.is_setup}
    examples = old.examples()
    assert all(examples.values()), "the layout of the examples has changed"
    missing = sorted(set().union(*examples.values()) - commands)
    assert not missing, "\n".join([f"examples of {old.commit} without a row:", *missing])
