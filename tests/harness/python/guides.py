"""Reads the guides, so that tests use their commands and settings as printed."""

import re
import textwrap

from servers import REPOSITORY

# A fenced block is matched as a whole, so that a comment in it is not mistaken for a heading.
HEADING_OR_BLOCK = re.compile(r"^##+ (?P<heading>[^\n]+)|^ *```(?P<language>\w*)\n(?P<text>.*?)^ *```$", re.MULTILINE | re.DOTALL)


def section(guide: str, heading: str) -> str:
    """Returns the text between this heading and the next one of any level."""
    text = (REPOSITORY / f"docs/guides/{guide}.md").read_text()
    headings = [match for match in HEADING_OR_BLOCK.finditer(text) if match["heading"]]
    ends = [match.start() for match in headings[1:]] + [len(text)]
    return {match["heading"]: text[match.end() : end] for match, end in zip(headings, ends, strict=True)}[heading]


def blocks(text: str, language: str) -> list[str]:
    """Returns the fenced blocks in this language. There must be one."""
    found = [textwrap.dedent(match["text"]) for match in HEADING_OR_BLOCK.finditer(text) if match["language"] == language]
    assert found, f"no {language} block in:\n{text}"
    return found
