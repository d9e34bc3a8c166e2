"""Chooses the seeds and ZooKeeper's versions, and gives each run a directory and servers that do not outlive it."""

import os
import pathlib
import shutil
from collections.abc import Iterator

import pytest
from servers import REPOSITORY, Server
from skips import pytest_sessionfinish  # noqa: F401 (a hook)


def pytest_generate_tests(metafunc: pytest.Metafunc) -> None:
    seeds: list[int] = []
    for part in os.environ.get("RINGKEEPER_MIGRATION_SEEDS", "1").split(","):
        first, _, end = part.partition("..")
        seeds += range(int(first), int(end) if end else int(first) + 1)
    versions = os.environ.get("RINGKEEPER_MIGRATION_VERSIONS", "3.4.14,3.6.4,3.9.4,3.10.0").split(",")
    metafunc.parametrize(("version", "seed"), [(version, seed) for seed in seeds for version in versions])


@pytest.fixture(autouse=True)
def tools() -> None:
    if not (shutil.which("java") and shutil.which("mvn")):
        pytest.skip("Java or Maven is not installed")


@pytest.fixture
def directory(version: str, seed: int) -> pathlib.Path:
    path = REPOSITORY / f"target/tmp/migration/{version}-{seed}"
    shutil.rmtree(path, ignore_errors=True)
    print(f"ZooKeeper {version}, seed {seed}; a failure keeps the files in {path}")
    return path


@pytest.fixture
def started() -> Iterator[list[Server]]:
    servers: list[Server] = []
    yield servers
    for server in servers:
        server.kill()
