"""How .ci/test selects, orders and reports its steps. A script that records its calls replaces their commands."""

import os
import re
import shutil
import subprocess
from pathlib import Path

import pytest
from servers import REPOSITORY, TIMEOUT

FAKE_STEP = """#!/bin/sh
echo "start $*" >>calls
echo "output of $1, process $$"
[ "$1" != "$HANGS" ] || exec sleep 600
echo "end $1" >>calls
[ "$1" != "$SKIPS" ] || exit 77
[ "$1" != "$FAILS" ]
"""


@pytest.fixture(autouse=True)
def checkout(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    shutil.copytree(REPOSITORY / ".ci", tmp_path / ".ci")
    (tmp_path / ".ci/step").write_text(FAKE_STEP)
    monkeypatch.chdir(tmp_path)
    for variable in ("CARGO_TARGET_DIR", "RINGKEEPER_TARGET"):
        monkeypatch.delenv(variable, raising=False)


def parse_results(output: str) -> dict[str, str]:
    return dict(re.findall(r"^(?!elapsed)(\S+) +\d+ s  (.+)$", output, re.MULTILINE))


def run(command: str, **variables: str) -> tuple[int, dict[str, str]]:
    done = subprocess.run(command.split(), env=os.environ | variables, capture_output=True, text=True, timeout=TIMEOUT, check=False)
    results = parse_results(done.stdout)
    assert all(done.stdout.count(f"output of {step},") == 1 for step, result in results.items() if "not run" not in result)
    return done.returncode, results


def calls() -> list[str]:
    return Path("calls").read_text().splitlines()


def test_a_full_run_continues_after_a_failure_and_reports_every_step() -> None:
    patterns = re.findall(r"^([a-z| -]+)\)", (REPOSITORY / ".ci/step").read_text(), re.MULTILINE)
    steps = set(" | ".join(patterns).split(" | ")) - {"quick"}
    assert run(".ci/run", FAILS="clippy") == (1, dict.fromkeys(steps, "passed") | {"clippy": "FAILED"})
    assert calls().index("end last-release") < calls().index("start soak") < calls().index("end soak") < calls().index("start system")


def test_a_named_step_gets_only_what_it_needs() -> None:
    assert run(".ci/test migration") == (0, dict.fromkeys(["setup", "programs", "migration"], "passed"))
    assert "start setup java python" in calls() and calls()[-2] == "start migration"
    assert run(".ci/test quick") == (0, {"quick": "passed"})


def test_nothing_compiles_alongside_the_servers_of_another_step() -> None:
    assert "build" not in run(".ci/test soak")[1]
    run(".ci/test costs kazoo")
    assert calls().index("end build") < calls().index("start kazoo")


def test_a_command_that_exits_with_77_is_no_skip() -> None:
    shutil.copy(REPOSITORY / ".ci/step", ".ci/step")
    Path(".ci/costs").write_text("#!/bin/sh\necho output of costs,\nexit 77\n")
    assert run(".ci/test costs") == (1, {"costs": "FAILED"})


def test_a_failed_build_stops_only_the_steps_that_need_it() -> None:
    status, results = run(".ci/test releases kazoo", FAILS="last-release")
    assert (status, results["releases"], results["kazoo"]) == (1, "not run: needs last-release", "passed")


def test_a_skipped_step_is_no_failure() -> None:
    status, results = run(".ci/test system", SKIPS="last-release")
    assert (status, results["last-release"], results["system"]) == (0, "SKIPPED", "passed")


def test_an_unknown_step_runs_nothing() -> None:
    assert run(".ci/test kazoo kazooo") == (2, {})
    assert not Path("calls").exists()


def test_a_signal_stops_the_running_steps() -> None:
    with subprocess.Popen([".ci/test", "build", "costs"], env=os.environ | {"HANGS": "build"}, stdout=subprocess.PIPE, text=True) as runner:
        assert runner.stdout
        pid = next(line.split()[-1] for line in runner.stdout if line.startswith("output of build"))
        runner.terminate()
        assert parse_results(runner.stdout.read()) == {"build": "interrupted", "costs": "not run"}
    assert runner.returncode == 1 and not Path("/proc", pid).exists()
