"""A build of `ringkeeper` and `loadgen`, and the examples that it gives its users."""

import re
import subprocess
from collections.abc import Iterator
from functools import cached_property
from pathlib import Path

from servers import REPOSITORY

# A command line, perhaps after a prompt, a variable or a pipe, and before a comment.
EXAMPLE = re.compile(r"^(?: +|\$ )?((?:\w+=\S+ |\S.* \| )?(?:ringkeeper|loadgen) .*?)(?: +# .*)?$", re.MULTILINE)
# A line break in the description of an option.
WRAPPED = re.compile(r"(?<=\S)\n(?! {6}loadgen ) {6,}(?=\S)")


def output(*command: str | Path) -> str:
    return subprocess.run(command, stdout=subprocess.PIPE, text=True, check=True).stdout


def join_continued_lines(text: str) -> str:
    return re.sub(r"\\\n *", "", text)


def help_pages(*command: str | Path) -> Iterator[str]:
    """Yields the help of a command and of all commands below it."""
    page = output("env", "COLUMNS=1000", *command, "--help")
    yield page
    listed = page.partition("\nCommands:\n")[2].partition("\n\n")[0]
    for name in re.findall(r"^  ([a-z-]+)  ", listed, re.MULTILINE):
        if name != "help":
            yield from help_pages(*command, name)


class Build:
    def __init__(self, ringkeeper: str | Path) -> None:
        self.programs = {"ringkeeper": Path(ringkeeper).absolute(), "loadgen": Path(ringkeeper).absolute().with_name("loadgen")}

    @cached_property
    def commit(self) -> str:
        """A build without git has no commit in its version, and counts as today's."""
        version = output(self.programs["ringkeeper"], "--version")
        found = re.search(r"\b[0-9a-f]{8}", version)
        return found[0] if found else "HEAD"

    def examples(self) -> dict[str, set[str]]:
        """Returns the command lines in the README and in each program's help."""
        readme = output("git", "-C", REPOSITORY, "show", f"{self.commit}:README.md")
        texts = {"README": "\n".join(readme.split("```")[1::2])}
        for name, program in self.programs.items():
            lines = WRAPPED.sub(" ", join_continued_lines("\n".join(help_pages(program)))).splitlines()
            # Prose that begins with a program's name is not indented.
            texts[name] = "\n".join(line for line in lines if line.startswith(" "))
        return {source: set(EXAMPLE.findall(text)) for source, text in texts.items()}
