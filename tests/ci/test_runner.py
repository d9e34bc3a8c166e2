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
    logs = done.stdout.partition("\n== results\n")[0]
    assert all(logs.count(f"output of {step},") == 1 for step, result in results.items() if "not run" not in result)
    return done.returncode, results


def calls() -> list[str]:
    return Path("calls").read_text().splitlines()


def test_a_full_run_continues_after_a_failure_and_reports_every_step() -> None:
    patterns = re.findall(r"^([a-z| -]+)\)", (REPOSITORY / ".ci/step").read_text(), re.MULTILINE)
    steps = set(" | ".join(patterns).split(" | ")) - {"quick"}
    long = {step for step in steps if step.endswith("-long")}
    assert run(".ci/run", FAILS="clippy") == (1, dict.fromkeys(steps - long, "passed") | {"clippy": "FAILED"})
    status, results = run(".ci/nightly long")
    assert (status, long - results.keys()) == (0, set())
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


def excerpts_of_failure(steps: str, log: bytes) -> dict[str, list[str]]:
    """Lets every step that starts print this log and fail."""
    Path("log").write_bytes(log)
    Path(".ci/step").write_text("#!/bin/sh\ncat log\nexit 1\n")
    output = subprocess.run([".ci/test", *steps.split()], capture_output=True, timeout=TIMEOUT, check=False).stdout
    _, *excerpts = output.partition(b"\n== results\n")[2].decode().split("\n== excerpt of ")
    return {name: lines for name, *lines in map(str.splitlines, excerpts)}


def test_the_output_ends_with_the_last_lines_of_each_failed_step() -> None:
    numbers = [str(number) for number in range(50)]
    expected = [*numbers[-18:], "\N{REPLACEMENT CHARACTER}", "x" * 250]
    log = "\n\n".join(numbers).encode() + b"\n\xff\n" + b"x" * 300
    assert excerpts_of_failure("format purity", log) == {"format.log": expected, "purity.log": expected}


def test_the_excerpt_of_a_rust_test_has_its_first_panics() -> None:
    panic = ["thread 'a' panicked at a.rs:1:1:", "assertion failed", "  left: 1"]
    log = "\n".join(["running", *panic, " right: 2", ""]).encode()
    assert excerpts_of_failure("costs", log + panic[0].encode()) == {"costs.log": [*panic, panic[0]]}
    assert excerpts_of_failure("costs", log * 10) == {"costs.log": (panic * 10)[:20]}


def test_a_step_that_did_not_run_has_no_excerpt() -> None:
    assert excerpts_of_failure("kazoo", b"") == {"setup.log": [], "programs.log": []}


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
