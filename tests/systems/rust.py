"""Tests a lock, a counter and sessions with the Rust client."""

import pathlib
import shutil
import subprocess

import clients
from system import REPOSITORY

NAME = "zookeeper-client"
VERSIONS = ["0.11.2"]
SCENARIO = "Rust client"
SETTINGS = "connection string"


def run(directory: pathlib.Path, version: str) -> str:
    # A copy, since Cargo writes beside its manifest.
    sources = directory / "rust"
    shutil.copytree(clients.PROGRAMS / "rust", sources)
    manifest = sources / "Cargo.toml"
    manifest.write_text(manifest.read_text().replace("=0.11.2", f"={version}"))
    # What it is built of is kept for the next time.
    target = REPOSITORY / "target/systems/rust"
    subprocess.run(["cargo", "build", "--quiet", "--manifest-path", manifest, "--target-dir", target], check=True)
    return clients.drive(directory, target / "debug/ringkeeper-systems")
