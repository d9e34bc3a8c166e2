"""Secures the servers and clients of a test as docs/guides/security.md says: mutual TLS on every port, and passwords.

The certificates, passwords, settings and client options come from the guide's own text. Only host names, ports and paths are replaced, and
the tests' users are added.
"""

import re
import socket
import ssl
import subprocess
from pathlib import Path
from typing import override

from guides import blocks, section
from servers import USERS, Security, free_port

GUIDE = "security"
CREDENTIALS = ["Create certificates", "Server certificates", "Client certificates", "Create passwords"]
# The part of the deployment guide's zoo.cfg that "A new ensemble" may edit.
ENTRY = "server.1=zk1:2888:3888;2181\n"


def replaced(pattern: str, replacement: str, text: str) -> str:
    text, count = re.subn(pattern, replacement, text, flags=re.MULTILINE)
    assert count, f"the guide no longer has {pattern!r}"
    return text


def inline_command(heading: str, start: str) -> str:
    """Returns the command with this beginning that the section prints within a sentence."""
    [command] = re.findall(f"`({re.escape(start)}[^`]*)`", section(GUIDE, heading).replace("\n", " "))
    return command


class Secured(Security):
    """Clients that name no user are the guide's `app`."""

    host = "localhost"
    identities = ("sasl:app", "x509:CN=app,O=Example")
    # An idle client pings after a third of this, long after any wait has failed. So a response that the client notices only with its
    # next ping, such as the second message in a TLS record, fails the test instead of delaying it.
    session_seconds = 3600

    def __init__(self, directory: Path) -> None:
        self.directory = directory / "credentials"
        self.directory.mkdir()
        script = "".join(block for heading in CREDENTIALS for block in blocks(section(GUIDE, heading), "sh"))
        script = replaced(r"^hosts=.*", f"hosts={self.host}", script)
        self.run(replaced(r"(for name in .*)\bapp\b", rf"\1{' '.join(USERS)}", script))
        # Stands for "Copy the files": this directory is every server's /etc/ringkeeper.
        (self.directory / self.host / "server.pem").copy_into(self.directory)
        for user in ["admin", *USERS]:
            self.run(inline_command("Configure the clients", "cat app").replace("app", user))

        config = self.directory / "zoo.cfg"
        config.write_text(ENTRY)
        self.run(*blocks(section(GUIDE, "A new ensemble"), "sh"))
        lines = config.read_text().replace("/etc/ringkeeper", str(self.directory)).splitlines()
        self.guide_settings = dict(line.split("=", 1) for line in lines if line and not line.startswith("#"))
        self.guide_port = self.guide_settings.pop("server.1").rpartition(";")[2]

        self.context = ssl.create_default_context(cafile=self.directory / "ca.pem")
        self.context.load_cert_chain(self.directory / "admin.pem", self.directory / "admin.key")

    def run(self, *commands: str) -> None:
        done = subprocess.run(["bash", "-ec", "\n".join(commands)], cwd=self.directory, check=False, capture_output=True, text=True)
        assert done.returncode == 0, f"the guide's commands failed:\n{done.stderr}"

    @override
    def server_lines(self, client_ports: list[int]) -> list[str]:
        return [f"server.{n}={self.host}:{free_port()}:{free_port()};{port}\n" for n, port in enumerate(client_ports, 1)]

    @override
    def settings(self, directory: Path, port: int) -> dict[str, object]:
        settings = {key: port if value == self.guide_port else value for key, value in self.guide_settings.items()}
        return settings | {"secureClientPortAddress": "127.0.0.1", "maxSessionTimeout": self.session_seconds * 1000}

    @override
    def wrap(self, connection: socket.socket) -> socket.socket:
        return self.context.wrap_socket(connection, server_hostname=self.host)

    @override
    def password(self, user: str) -> str:
        [password] = re.findall(r'password="(.*?)"', (self.directory / f"{user}.conf").read_text())
        return password

    @override
    def kazoo_arguments(self, user: str | None = None) -> dict[str, object]:
        user = user or "app"
        call = self.client_setup("python", user)
        scope = {"KazooClient": lambda hosts, **arguments: arguments, "hosts": None, "password": self.password(user)}
        exec(call, scope)  # noqa: S102 (the guide's own example)
        return scope["client"] | {"timeout": self.session_seconds}

    @override
    def java_flags(self, directory: Path, user: str | None = None) -> list[str]:
        return self.client_setup("text", user or "app").split()

    def client_setup(self, language: str, user: str) -> str:
        """Returns a block of "Configure the clients" for this user, with absolute paths."""
        block = replaced(r"\bapp\b", user, blocks(section(GUIDE, "Configure the clients"), language)[0])
        return replaced(r'(?<=[="])[\w-]+\.(pem|key|conf)\b', rf"{self.directory}/\g<0>", block)
