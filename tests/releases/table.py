"""Reads the tables of invocations. tests/README.md describes their format."""

import re
import shlex
from dataclasses import dataclass, field
from pathlib import Path

from builds import join_continued_lines


@dataclass(frozen=True)
class Allowance:
    """A difference between this release and today's build."""

    release: str
    pattern: str
    reason: str


@dataclass
class Row:
    line: int
    command: str
    is_setup: bool = False
    status: int = 0
    options: str = ""
    until: str = ""
    compares_text: bool = False
    omitted: str = ""
    varies: list[str] = field(default_factory=list)
    optional: list[str] = field(default_factory=list)
    allowances: list[Allowance] = field(default_factory=list)

    def annotate(self, annotation: str) -> None:
        keyword, _, value = annotation.partition(" ")
        match keyword:
            case "status":
                self.status = int(value)
            case "with":
                self.options = value
            case "until":
                self.until = value
            case "text":
                self.compares_text = True
            case "omitted:" if value:
                self.omitted = value
            case "varies":
                self.varies += value.split()
            case "optional":
                self.optional += value.split()
            case "allowed" if found := re.fullmatch(r"(.+?) from ([0-9a-f]+): (.+)", value):
                self.allowances += [Allowance(found[2], pattern, found[3]) for pattern in found[1].split()]
            case _:
                raise ValueError(f"invalid annotation after line {self.line}: {annotation}")

    def effective_command(self) -> str:
        """Returns the command with the options of `with`, which replace those of the same name."""
        first, separator, rest = self.command.partition(" && ")
        for option in shlex.split(self.options):
            if re.fullmatch(r"-[a-z-]+", option):
                first = re.sub(rf" {option} ('[^']*'|\S+)", "", first)
        return f"{first} {self.options}".strip() + separator + rest


def read(path: Path) -> list[Row]:
    # Annotations before the first row apply to all rows.
    common = Row(0, "")
    rows: list[Row] = []
    text = path.read_text()
    for found in re.finditer(r"^(?! *#)(?:.*\\\n)*.+", text, re.MULTILINE):
        line = join_continued_lines(found[0])
        if line.startswith(" "):
            (rows[-1] if rows else common).annotate(line.strip())
        else:
            number = text.count("\n", 0, found.start()) + 1
            rows.append(Row(number, line.removeprefix("+ "), line.startswith("+ "), varies=[*common.varies], optional=[*common.optional]))
    return rows
