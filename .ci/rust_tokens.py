"""Splits Rust source into tokens, for the checks in this directory."""

import re
from typing import NamedTuple

COMMENT_OR_LITERAL = re.compile(
    r"""//[^\n]* | /\*.*?\*/ | \bb?r(\#*)".*?"\1 | "(?:\\.|[^"\\])*" | '(?:\\.[^']*|[^'\\])'""", re.DOTALL | re.VERBOSE
)
TEST_ATTRIBUTE = re.compile(r"#\[cfg\(all\(test,[^\]]*\]")
TOKEN = re.compile(r"#\[cfg\(test\)\]|::|\w+|\S")


class Token(NamedTuple):
    text: str
    line: int


def tokenize(source: str) -> list[Token]:
    """Returns the tokens of Rust source, without comments and literals."""
    code = COMMENT_OR_LITERAL.sub(lambda match: " " + "\n" * match.group().count("\n"), source)
    code = TEST_ATTRIBUTE.sub(lambda match: "#[cfg(test)]" + "\n" * match.group().count("\n"), code)
    return [Token(text, number) for number, line in enumerate(code.split("\n"), 1) for text in TOKEN.findall(line)]
