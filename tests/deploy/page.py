"""The commands of the guides, which the tests run as printed."""

import re
import textwrap

from hosts import HERE, OPERATOR, Host

GUIDES = HERE.parents[1] / "docs/guides"
DEPLOY = "deploy-a-tuned-cluster"
# A fenced block is matched as a whole, so that a comment in it is not mistaken for a heading.
HEADING_OR_BLOCK = re.compile(r"^##+ (?P<heading>[^\n]+)|^ *```(?P<language>\w*)\n(?P<text>.*?)^ *```$", re.MULTILINE | re.DOTALL)
# Shortens `loadgen check`. Its status 4 says only that this machine is slow: rejected requests and lost writes still fail.
SHORT_CHECK = 'loadgen() { if [ "$1" = check ]; then command loadgen "$@" --duration 6s || [ $? = 4 ]; else command loadgen "$@"; fi; }'
# Moves a secured inventory and the tools to the separate TLS port of docs/reference/certificates.md.
SEPARATE_TLS_PORT = """sed -i 's/secureClientPort: 2181/secureClientPort: 2281/; 1i ringkeeper_client_port: 2281' group_vars/ringkeeper.yml
RINGKEEPER_SERVERS=${RINGKEEPER_SERVERS//2181/2281}"""


def sections(guide: str) -> dict[str, list[str]]:
    """The blocks of commands under each heading, in the guide's order."""
    found: dict[str, list[str]] = {}
    heading = ""
    for match in HEADING_OR_BLOCK.finditer((GUIDES / f"{guide}.md").read_text()):
        heading = match["heading"] or heading
        if match["language"] == "sh":
            found.setdefault(heading, []).append(textwrap.dedent(match["text"]))
        else:
            assert guide != DEPLOY or not match["text"], f"no test runs this block of {heading!r}:\n{match['text']}"
    return found


def blocks(guide: str, first: str, last: str = "") -> list[str]:
    """The blocks under one heading, or under all from `first` to `last`."""
    found = sections(guide)
    headings = list(found)
    return [block for heading in headings[headings.index(first) : headings.index(last or first) + 1] for block in found[heading]]


def confirmed(commands: str) -> str:
    """Adds the consent that a restore into a running ensemble asks for at a terminal."""
    return commands.replace("ringkeeper restore --server", "ringkeeper restore --yes --server")


def follow(host: Host, *commands: str) -> str:
    """Runs the commands as the operator, up to the first that fails. Variables and functions last, as in one shell."""
    # `set -e` alone overlooks a failure within `a && b`.
    checked = "".join(f"{command}\n[ $? = 0 ]\n" for command in commands)
    output = host.run(f"touch .shell; . ./.shell; set -ax\n{checked}set +x; (export -p; declare -f) >.shell", OPERATOR)
    print(output)
    return output


def tool(admin: Host, command: str) -> str:
    """Returns the output of a command in the shell of `follow`."""
    return admin.run(f". ./.shell; {command}", OPERATOR)
