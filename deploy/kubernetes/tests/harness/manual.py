"""The code blocks of the manual's pages on Kubernetes, which the tests run as printed."""

import re
import textwrap
from collections import Counter
from dataclasses import dataclass
from pathlib import Path

from launcher.system import ROOT

from .shell import Output, Shell

PAGES = [ROOT / "docs/guides/kubernetes.md", ROOT / "docs/reference/helm-chart.md"]
# A fenced block is matched as a whole, so that a comment in it is not mistaken for a heading.
HEADING_OR_BLOCK = re.compile(
    r"^#+ (?P<heading>[^\n]+)|^(?P<indent> *)```(?P<language>\w*)\n(?P<text>.*?)^(?P=indent)```$", re.MULTILINE | re.DOTALL
)


@dataclass(frozen=True)
class Block:
    # The nearest heading above the block, of any level.
    heading: str
    language: str
    # Counts from 0 among the blocks with the same heading and language.
    index: int
    text: str

    @property
    def name(self) -> str:
        return f'{self.language} block {self.index} of "{self.heading}"'


def blocks() -> list[Block]:
    found: list[Block] = []
    counts: Counter[tuple[str, str]] = Counter()
    heading = ""
    for match in HEADING_OR_BLOCK.finditer("".join(page.read_text() for page in PAGES)):
        if match["heading"]:
            heading = match["heading"]
        else:
            key = heading, match["language"]
            found.append(Block(*key, counts[key], textwrap.dedent(match["text"])))
            counts[key] += 1
    return found


class Manual:
    def __init__(self, shell: Shell) -> None:
        self.shell = shell
        self.used: set[str] = set()

    def text(self, heading: str, index: int = 0, *, language: str = "sh", replace: dict[str, str] | None = None) -> str:
        """Returns a block and records it as used. Each key of `replace` must occur in it."""
        matching = [block for block in blocks() if (block.heading, block.language, block.index) == (heading, language, index)]
        assert matching, f'the manual has no {language} block {index} under "{heading}"'
        block = matching[0]
        text = block.text
        for old, new in (replace or {}).items():
            assert old in text, f"{block.name} does not contain {old!r}"
            text = text.replace(old, new)
        self.used.add(block.name)
        return self.shell.localize(text)

    def run(
        self,
        heading: str,
        index: int = 0,
        *,
        env: dict[str, str] | None = None,
        replace: dict[str, str] | None = None,
        check: bool = True,
        timeout: float = 420,
    ) -> Output:
        """Runs a sh block."""
        return self.shell.run(self.text(heading, index, replace=replace), env=env, check=check, timeout=timeout)

    def save(self, heading: str, name: str, index: int = 0, *, replace: dict[str, str] | None = None) -> Path:
        """Saves a yaml block as the file `name` in the working directory."""
        path = self.shell.directory / name
        path.write_text(self.text(heading, index, language="yaml", replace=replace))
        return path
