"""Tests a lock, a counter and sessions with the Node.js client."""

import pathlib
import shutil

import clients
from system import fetched

NAME = "node-zookeeper-client"
VERSIONS = ["1.1.3"]
SCENARIO = "Node.js client"
SETTINGS = "connection string"


def run(directory: pathlib.Path, version: str) -> str:
    package = f"node-zookeeper-client@{version}"
    # Its modules are looked for beside the program.
    program = shutil.copy(clients.PROGRAMS / "node/client.js", fetched(package, "npm", "install", "--no-save", package))
    return clients.drive(directory, "node", program)
