"""Tests a lock, a counter and sessions with the Go client."""

import pathlib
import shutil
import subprocess

import clients
from system import download

NAME = "go-zookeeper"
VERSIONS = ["1.0.4"]
SCENARIO = "Go client"
SETTINGS = "connection string"


def run(directory: pathlib.Path, version: str) -> str:
    sources = directory / "go"
    shutil.copytree(clients.PROGRAMS / "go", sources)
    download(sources, "go", "get", f"github.com/go-zookeeper/zk@v{version}")
    subprocess.run(["go", "build", "-buildvcs=false", "-o", directory / "client", "."], cwd=sources, check=True)
    return clients.drive(directory, directory / "client")
