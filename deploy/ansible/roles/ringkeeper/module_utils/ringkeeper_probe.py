"""Queries servers with `ringkeeper status`, using the ports and the stores of this host's server."""

from __future__ import annotations

import json
import subprocess
import tempfile
from pathlib import Path
from typing import NamedTuple

from ansible.module_utils.ringkeeper_config import Config, read
from ansible.module_utils.ringkeeper_warnings import blocking_warnings

NOT_SERVING = ("server is running but not serving", "server has no leader", "read-only")


class Transport(NamedTuple):
    port: str
    # ZooKeeper's client properties; empty for plaintext.
    tls: dict[str, str]


class Report(NamedTuple):
    """What is known about one server."""

    # False if the server is down or rejects the query. It may then be serving, or not.
    responds: bool
    serves: bool
    # Its role, or the reason why it has none.
    state: str
    # Without memory pressure, which does not stop a rollout.
    warnings: list[str]
    # The settings that its last reload could not apply. None if it does not serve, or if the program is older than 0.7.0.
    awaiting_restart: list[str] | None = None


def transports(*configs: Config) -> list[Transport]:
    """The ways to reach servers that have one of these configurations."""
    found = [Transport(config.plaintext_port(), {}) for config in configs]
    for config in configs:
        key_store = "ssl.client.keyStore" if config.get("ssl.client.keyStore.location") else "ssl.keyStore"
        identity = store(config, key_store, "keyStore")
        # Without client certificates only the second may have the servers' CA.
        for source in ("ssl.trustStore", "ssl.quorum.trustStore"):
            if config.get(f"{source}.location"):
                tls = {"client.secure": "true", **identity, **store(config, source, "trustStore")}
                found.append(Transport(config.get("secureClientPort"), tls))
    return [transport for index, transport in enumerate(found) if transport.port and transport not in found[:index]]


def probe(hosts: dict[str, str], candidates: list[Transport]) -> dict[str, Report]:
    """Tries the transports until each server has responded. The keys are server IDs."""
    reports: dict[str, Report] = {}
    for transport in candidates:
        remaining = {server: host for server, host in hosts.items() if server not in reports or not reports[server].responds}
        if not remaining:
            break
        for server, report in status(remaining, transport).items():
            if server not in reports or report.responds:
                reports[server] = report
            elif report.state not in reports[server].state:
                reports[server] = report._replace(state=f"{reports[server].state}; {report.state}")
    return {server: reports.get(server, Report(False, False, "set ssl.trustStore.location to the servers' CA", [])) for server in hosts}


def status(hosts: dict[str, str], transport: Transport) -> dict[str, Report]:
    addresses = {server: f"{host}:{transport.port}" for server, host in hosts.items()}
    with tempfile.TemporaryDirectory(dir="/run") as directory:
        options = ["--client-configuration", write_properties(transport.tls, Path(directory))] if transport.tls else []
        command = ["/usr/bin/ringkeeper", "status", "--only", "--json", *options, ",".join(addresses.values())]
        # An operator's RINGKEEPER_* variables must not replace the stores that are being checked.
        done = subprocess.run(command, capture_output=True, text=True, env={}, check=False)
    if done.returncode not in (0, 3, 4):
        return dict.fromkeys(hosts, Report(False, False, done.stderr.strip(), []))
    health = json.loads(done.stdout)
    reports = {}
    for server, found in zip(addresses, health["servers"]):
        if found["state"].startswith(NOT_SERVING):
            reports[server] = Report(True, False, found["state"], [])
        elif found["serves"]:
            warnings = blocking_warnings(found["server"], health["next"])
            reports[server] = Report(True, True, found["state"], warnings, found.get("awaitingRestart"))
        else:
            reports[server] = Report(False, False, f"port {transport.port}: {found['state']}", [])
    return reports


def store(config: Config, source: str, kind: str) -> dict[str, str]:
    parts = {part: config.get(f"{source}.{part}") for part in ("location", "keyPath", "password", "passwordPath")}
    return {f"ssl.{kind}.{part}": value for part, value in parts.items() if value}


def write_properties(tls: dict[str, str], directory: Path) -> str:
    # A client's properties cannot name a separate key.
    if "ssl.keyStore.keyPath" in tls:
        joined = directory / "identity.pem"
        joined.write_text("\n".join(read(Path(tls.get(f"ssl.keyStore.{part}", ""))) for part in ("keyPath", "location")))
        tls = {**tls, "ssl.keyStore.location": str(joined)}
    path = directory / "client.properties"
    path.write_text("".join(f"zookeeper.{key}={value}\n" for key, value in tls.items()).replace("\\", "\\\\"), encoding="utf-8")
    return str(path)
