"""Tests a lock, a counter and sessions with ZooKeeper's C client library."""

import pathlib
import subprocess

import clients
from system import fetched

NAME = "libzookeeper_mt"
VERSIONS = ["3.8.0"]
SCENARIO = "ZooKeeper's C client"
SETTINGS = "connection string"


def run(directory: pathlib.Path, version: str) -> str:
    # Out of Debian's packages, so that nothing need be installed.
    download = "apt-get download libzookeeper-mt2 libzookeeper-mt-dev"
    # A new machine has no package lists, or outdated ones.
    unpack = f"{{ {download} || {{ apt-get update -qq && {download}; }}; }} && for each in *.deb; do dpkg -x $each .; done"
    root = fetched(f"libzookeeper-{version}", "sh", "-c", unpack)
    [library] = root.glob("usr/lib/*/libzookeeper_mt.so")
    client = directory / "client"
    flags = ["-Wall", "-Wextra", "-Werror", "-O1", f"-I{root}/usr/include", f"-Wl,-rpath,{library.parent}"]
    subprocess.run(["cc", *flags, "-o", client, clients.PROGRAMS / "c/client.c", library], check=True)
    return clients.drive(directory, client)
