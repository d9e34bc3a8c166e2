"""Options and fixtures. Every test has its own Kubernetes namespace, kubeconfig and working directory."""

import os
import shutil
import socket
import uuid
from collections.abc import Generator, Iterator
from pathlib import Path

import pytest
from harness.images import RELEASED_TAG
from harness.load import LoadFactory
from harness.manual import Manual
from harness.release import Release
from harness.shell import Shell
from harness.summary import Summary
from launcher.configuration import NODE
from launcher.system import ROOT


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--all", action="store_true")
    parser.addoption("--max-pause", type=float)
    parser.addoption("--has-released-image", action="store_true")


def has_selection(config: pytest.Config) -> bool:
    option = config.option
    return bool(option.file_or_dir or option.keyword or option.markexpr or option.deselect or option.ignore)


def pytest_configure(config: pytest.Config) -> None:
    # Elsewhere, the tests would operate on whatever cluster the user's kubeconfig names.
    if socket.gethostname() != NODE or "RINGKEEPER_TEST_NODE" not in os.environ:
        raise pytest.UsageError("start these tests with deploy/kubernetes/tests/run")
    if not hasattr(config, "workerinput"):
        config.pluginmanager.register(Summary(config.option.all and not has_selection(config) and not config.option.collectonly))


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    if not config.option.all and not has_selection(config):
        config.hook.pytest_deselected(items=[item for item in items if not item.get_closest_marker("ci")])
        items[:] = [item for item in items if item.get_closest_marker("ci")]


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item: pytest.Item) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    report = yield
    release = getattr(item, "funcargs", {}).get("release")
    if report.failed and report.when != "teardown" and release:
        report.sections.append(("pods, events and logs", str(release.diagnostics())))
    return report


@pytest.fixture
def shell(tmp_path: Path) -> Iterator[Shell]:
    (tmp_path / "deploy").symlink_to(ROOT / "deploy")
    shell = Shell(f"test-{uuid.uuid4().hex[:8]}", tmp_path, shutil.copy(os.environ["KUBECONFIG"], tmp_path / "kubeconfig"))
    shell.run("kubectl create namespace coordination; kubectl config set-context --current --namespace=coordination", quiet=True)
    yield shell
    shell.run("kubectl delete namespace coordination --wait=false --ignore-not-found", quiet=True)


@pytest.fixture
def release(shell: Shell) -> Release:
    """The release is not installed yet."""
    return Release(shell)


@pytest.fixture
def manual(request: pytest.FixtureRequest, shell: Shell, release: Release) -> Iterator[Manual]:
    """Depends on `release`, which writes my-values.yaml."""
    manual = Manual(shell)
    yield manual
    request.node.user_properties.append(("blocks", sorted(manual.used)))


@pytest.fixture
def load(request: pytest.FixtureRequest, release: Release) -> Iterator[LoadFactory]:
    factory = LoadFactory(release, request.config.option.max_pause, pauses=[])
    yield factory
    request.node.user_properties.append(("pauses", factory.pauses))


@pytest.fixture
def released_tag(request: pytest.FixtureRequest) -> str:
    if not request.config.option.has_released_image:
        pytest.skip("needs --released-binary")
    return RELEASED_TAG
