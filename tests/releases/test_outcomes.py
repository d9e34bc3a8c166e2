"""The comparison reports each kind of break, and nothing else."""

import pytest
from outcomes import Outcome, problems
from table import Row

ONE = Outcome(0, '{"a": 1}')


@pytest.mark.parametrize(
    ("annotation", "before", "after", "expected"),
    [
        ("status 0", ONE, Outcome(0, '{"a": 1, "b": 2}'), None),
        ("status 0", Outcome(2), ONE, None),
        ("status 0", ONE, Outcome(2), "status was 0, is 2"),
        ("status 0", Outcome(1), Outcome(1), "neither build"),
        ("status 0", ONE, Outcome(0, '{"a": 2}'), ".a was"),
        ("status 0", ONE, Outcome(0, '{"a": 1}\nnote: text'), ".a is missing"),
        ("text", Outcome(0, "a"), Outcome(0, "b"), "text was"),
        ("varies .a", ONE, Outcome(0, '{"a": 2.5}'), None),
        ("varies .a", ONE, Outcome(0, '{"a": "1"}'), ".a was"),
        ("varies .a", ONE, Outcome(0, '{"a": [1]}'), ".a was"),
        ("varies .a", ONE, Outcome(0, "{}"), ".a is missing"),
        ("varies .* !.a", ONE, Outcome(0, '{"a": 2}'), ".a was"),
        ("varies .a", Outcome(0, '{"a": null}'), Outcome(0, '{"a": {"b": 1}}'), None),
        ("optional .a", ONE, Outcome(0, "{}"), None),
        ("allowed status from aaaa: a reason", Outcome(1), ONE, None),
        ("allowed status from bbbb: a reason", ONE, Outcome(1), "status was"),
        ("allowed .a from aaaa: a reason", ONE, ONE, "the allowance for .a is not needed"),
    ],
)
def test_problems(annotation: str, before: Outcome, after: Outcome, expected: str | None) -> None:
    row = Row(1, "ringkeeper")
    row.annotate(annotation)
    found = list(problems(row, before, after, "aaaa"))
    assert [problem[: len(expected or "")] for problem in found] == ([expected] if expected else [])
