"""Makes a skipped test fail the run in CI. A suite's conftest.py imports the hook."""

import os

import pytest


def pytest_sessionfinish(session: pytest.Session) -> None:
    reporter = session.config.pluginmanager.get_plugin("terminalreporter")
    if os.environ.get("FORBID_SKIPS") == "1" and (reporter.stats.get("skipped") or reporter.stats.get("xfailed")):
        reporter.write_line("\nskipping tests is an error in CI (FORBID_SKIPS=1)")
        session.exitstatus = pytest.ExitCode.TESTS_FAILED
