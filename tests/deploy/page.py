"""The commands of docs/guides/deploy-a-tuned-cluster.md, which the tests run as printed."""

import re

from hosts import HERE, OPERATOR, Host

PAGE = HERE.parents[1] / "docs/guides/deploy-a-tuned-cluster.md"
# A fenced block is matched as a whole, so that a comment in it is not mistaken for a heading.
HEADING_OR_BLOCK = re.compile(r"^## (?P<heading>[^\n]+)|^```(?P<language>\w*)\n(?P<text>.*?)^```$", re.MULTILINE | re.DOTALL)


def sections() -> dict[str, str]:
    """The commands under each heading, in the page's order."""
    found: dict[str, str] = {}
    heading = ""
    for match in HEADING_OR_BLOCK.finditer(PAGE.read_text()):
        heading = match["heading"] or heading
        if match["text"]:
            assert match["language"] == "sh", f"no test runs this block of {heading!r}:\n{match['text']}"
            found[heading] = found.get(heading, "") + match["text"]
    return found


def steps() -> list[str]:
    return [commands for heading, commands in sections().items() if heading[0].isdigit()]


def follow(admin: Host, *commands: str) -> str:
    """Runs the commands in one shell of the operator, up to the first that fails."""
    output = admin.run("set -x\n" + "".join(commands), OPERATOR)
    print(output)
    return output


def tool(admin: Host, command: str) -> str:
    """Runs a command with the tools and the super user's credentials, after the page has been followed."""
    return admin.run(f'export PATH="$PWD/release/bin:$PATH" RINGKEEPER_AUTH="digest:super:$(cat super.password)"; {command}', OPERATOR)
