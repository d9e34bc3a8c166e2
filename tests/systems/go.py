"""Tests a lock, a counter and sessions with the Go client."""

import pathlib
import shutil
import subprocess

import clients

NAME = "go-zookeeper"
VERSIONS = ["1.0.4"]
SCENARIO = "Go client"
SETTINGS = "connection string"


def run(directory: pathlib.Path, version: str) -> str:
    sources = directory / "go"
    shutil.copytree(clients.PROGRAMS / "go", sources)
    for command in [["get", f"github.com/go-zookeeper/zk@v{version}"], ["build", "-o", f"{directory}/client", "."]]:
        subprocess.run(["go", *command], cwd=sources, check=True)
    return clients.drive(directory, directory / "client")
