"""Fixtures: the release files of the binaries under test and of the last release, and hosts to install them on."""

import os
import platform
import shutil
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest
from containers import memory_controller
from hosts import HERE, OPERATOR, SERVERS, Host, Unavailable, booted, make_root, run

ROOT = HERE.parents[1]
BINARY = Path(os.environ.get("RINGKEEPER_BIN", ROOT / "target/debug/ringkeeper"))
# The output of a real `./release`, to test instead of BINARY.
DIST = os.environ.get("RINGKEEPER_DIST")
ALLOWED_SKIPS = tuple(line.split(":")[0] + ":" for line in (ROOT / "tests/allowed-skips.txt").read_text().splitlines())


def skip(what: str, reason: object) -> None:
    assert os.environ.get("FORBID_SKIPS") != "1" or f"{what}:" in ALLOWED_SKIPS, f"{what} may not be skipped in CI: {reason}"
    assert not DIST, f"cannot test the release in {DIST}: {reason}"
    pytest.skip(f"{what}: {reason}")


def build_package(tree: Path, binary: Path, output: Path) -> Path:
    """Builds the Debian package as from a release archive, which needs no cargo."""
    (tree / "THIRD-PARTY-NOTICES.txt").touch()
    built = run("env", "DPKG_DEB_COMPRESSOR_TYPE=none", tree / "deploy/debian/build", "--binary", binary, "--output", output)
    return Path(built.stdout.splitlines()[-1])


@pytest.fixture(scope="session")
def root(request: pytest.FixtureRequest) -> Path:
    """The system that the hosts boot. A test names more Debian packages for it in an indirect parameter."""
    try:
        return make_root(*getattr(request, "param", []))
    except Unavailable as reason:
        skip("the deployment tests", reason)
        raise


@pytest.fixture(scope="session")
def dist(root: Path, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Path]:
    """A directory with the archive and the Debian package, as `./release` names and lays them out."""
    if DIST:
        yield Path(DIST)
        return
    directory = tmp_path_factory.mktemp("dist")
    version = run(BINARY, "--version").stdout.split()[1]
    tree = directory / f"ringkeeper-{version}-linux-{platform.machine()}"
    (tree / "bin").mkdir(parents=True)
    run(ROOT / "deploy/install-manual", tree)
    run("cp", "-r", ROOT / "deploy", tree)
    run(ROOT / "deploy/install-benchmarks", tree)
    for program in ("ringkeeper", "loadgen"):
        run("strip", "-o", tree / "bin" / program, BINARY.with_name(program))
    build_package(tree, tree / "bin/ringkeeper", directory)
    run("tar", "--create", "--use-compress-program=gzip -1", "--file", f"{tree}.tar.gz", "--directory", directory, tree.name)
    shutil.rmtree(tree)
    yield directory
    shutil.rmtree(directory)


@pytest.fixture(scope="session")
def package(dist: Path) -> Path:
    return next(dist.glob("*.deb"))


@pytest.fixture(scope="session")
def old_package(root: Path, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Path]:
    """The last release's package, with its own unit and maintainer scripts."""
    built = subprocess.run([ROOT / ".ci/last-release"], stdout=subprocess.PIPE, text=True, check=False)
    if built.returncode == 77:
        skip("the last release", "this checkout has no full git history")
    built.check_returncode()
    binary, tree = Path(built.stdout.strip()), tmp_path_factory.mktemp("last-release")
    run("git", "-C", ROOT, "archive", "--output", tree / "source.tar", binary.parent.name)
    # With a lock file, the build would ask cargo for the licences.
    run("tar", "--extract", "--file", tree / "source.tar", "--directory", tree, "--exclude", "Cargo.lock")
    yield build_package(tree, binary, tree)
    shutil.rmtree(tree)


@pytest.fixture
def host(root: Path) -> Iterator[Host]:
    with booted(["zk1"], root) as hosts:
        yield hosts["zk1"]
        print(hosts["zk1"].run("journalctl --unit ringkeeper --lines 40"))


@pytest.fixture
def spare_hosts() -> list[str]:
    """More hosts for `cluster`. A test names them in a parameter."""
    return []


@pytest.fixture
def disk_size() -> str:
    """The size of each server's volume in `cluster`, such as `10G`. Unless a test sets it, they share this machine's disk."""
    return ""


@pytest.fixture
def v1_parent(root: Path) -> Iterator[Path | None]:
    """For a `Drill`. A test must name this before `cluster`."""
    try:
        controller = memory_controller()
    except Unavailable as reason:
        skip("the memory pressure drill", reason)
        raise
    with controller as parent:
        yield parent


@pytest.fixture
def cluster(root: Path, dist: Path, spare_hosts: list[str], disk_size: str) -> Iterator[dict[str, Host]]:
    """Three empty servers, and the operator's machine with the release files in `dist`."""
    with booted([*SERVERS, *spare_hosts, "admin"], root, disk_size) as hosts:
        for file in dist.iterdir():
            hosts["admin"].write(f"dist/{file.name}", file.read_bytes(), OPERATOR)
        yield hosts
        for name in [*SERVERS, *spare_hosts]:
            print(hosts[name].run("journalctl --unit ringkeeper --lines 40"))
