"""What an invocation gives a script, and how that differs between two builds."""

import json
from collections.abc import Iterator
from dataclasses import dataclass
from fnmatch import fnmatchcase

from table import Row

INVALID_COMMAND_LINE = 2


@dataclass
class Outcome:
    status: int
    stdout: str = ""
    stderr: str = ""
    json_file: str = ""

    def fields(self) -> dict[str, list[object]]:
        """Returns the values at each path, such as `.servers.id`. Arrays and several documents give several values."""
        found: dict[str, list[object]] = {}
        for document in documents(self.json_file or self.stdout):
            for path, value in flatten("", document):
                found.setdefault(path, []).append(value)
        return found


def documents(text: str) -> list[object]:
    """Parses a sequence of JSON documents. Returns none if there is any other text, on which a script would fail too."""
    found = []
    while text := text.lstrip():
        try:
            document, end = json.JSONDecoder().raw_decode(text)
        except json.JSONDecodeError:
            return []
        found.append(document)
        text = text[end:]
    return found


def flatten(path: str, value: object) -> Iterator[tuple[str, object]]:
    if isinstance(value, dict):
        for key, member in value.items():
            yield from flatten(f"{path}.{key}", member)
    elif isinstance(value, list):
        yield path or ".", []
        for element in value:
            yield from flatten(path, element)
    else:
        yield path or ".", value


def matches(path: str, patterns: list[str]) -> bool:
    """The last pattern that matches decides. One with a leading `!` is an exception."""
    return next((not each.startswith("!") for each in reversed(patterns) if fnmatchcase(path, each.removeprefix("!"))), False)


def types(values: list[object]) -> set[type]:
    """A value that varies may also be null, and JSON has one type of number."""
    return {float if type(value) is int else type(value) for value in values if value is not None}


def differences(row: Row, old: Outcome, new: Outcome) -> Iterator[tuple[str, str]]:
    """Yields the name and description of each difference. New options and new fields are none."""
    if old.status != new.status:
        if old.status != INVALID_COMMAND_LINE or new.status != row.status:
            yield "status", f"was {old.status}, is {new.status}: {(new.stderr or old.stderr).strip()[-400:]}"
        return
    if row.compares_text and old.stdout != new.stdout:
        yield "text", f"was {old.stdout!r}, is {new.stdout!r}"
    fields = new.fields()
    for path, before in old.fields().items():
        after = fields.get(path)
        if after is None:
            was_null_object = not types(before) and any(each.startswith(f"{path}.") for each in fields)
            if not matches(path, row.optional + (row.varies if was_null_object else [])):
                yield path, "is missing"
            continue
        if matches(path, row.varies + row.optional):
            # An array that varies may be empty.
            same = not types(before) or not types(after) or (list in types(before) & types(after)) or types(before) == types(after)
        else:
            same = before == after
        if not same:
            yield path, f"was {before!s:.200}, is {after!s:.200}"


def problems(row: Row, old: Outcome, new: Outcome, old_commit: str) -> Iterator[str]:
    # Two builds that fail alike on a mistake in the table would compare as equal.
    if row.status not in (old.status, new.status):
        yield f"neither build exits with {row.status}, but {old.status} and {new.status}: {(new.stderr or new.stdout).strip()[-400:]}"
        return
    found = dict(differences(row, old, new))
    allowed = [each.pattern for each in row.allowances if each.release == old_commit]
    yield from (f"{name} {description}" for name, description in found.items() if not matches(name, allowed))
    for pattern in allowed:
        if not any(fnmatchcase(name, pattern) for name in found):
            yield f"the allowance for {pattern} is not needed"
