"""Builds the lock test's workers from the client guide's settings and examples, optionally without one part of its rule."""

import re
import shutil
import subprocess
import textwrap
from pathlib import Path

from clients import PROGRAMS
from system import REPOSITORY, Java, Program, class_path, download

GUIDE = REPOSITORY / "docs/guides/configure-your-clients.md"
EXAMPLES = {"curator": "SafeLocks.java", "kazoo": "safe_locks.py", "go": "safe_locks.go"}
# For each library and omitted part: the example's text, and its replacement.
OMISSIONS = {
    ("curator", "owner-check"): ("stat.getEphemeralOwner() == session.getSessionId()", "true"),
    ("curator", "deadline"): ("* 4 / 5", "* 1000"),
    ("kazoo", "deadline"): ("* 4 / 5", "* 1000"),
    ("go", "deadline"): ("*4/5", "*1000"),
}
# As an omitted part, this selects the examples of the last release, which assume that the server grants the requested timeout.
GRANTED_TIMEOUT, COMMIT_WITHOUT_GRANTED_TIMEOUT = "granted-timeout", "b9530fb0"
JAVA_IMPORTS = ["java.io", "org.apache.zookeeper", "org.apache.curator.framework", "org.apache.curator.framework.state", "org.apache.curator.retry"]


def guide_blocks(language: str) -> list[str]:
    return re.findall(rf"(?ms)^```{language}\n(.*?)^```", GUIDE.read_text())


def replace_once(text: str, old: str, new: str) -> str:
    assert text.count(old) == 1, f"the guide's code has changed: expected {old!r} once"
    return text.replace(old, new)


def java_settings() -> str:
    caller, settings, handles, grace_period = guide_blocks("java")
    # With the tracker, the servers' own addresses would lead around the proxies.
    settings = replace_once(settings, '("zk1:2181,zk2:2181,zk3:2181")', "(hosts).ensembleTracker(false)")
    additions = {"connect": handles, "withGrace": handles + grace_period}
    bodies = {name: replace_once(settings, ".build()", f"{lines}.build()") for name, lines in additions.items()}
    methods = "".join(f"static CuratorFramework {name}(String hosts) {{\n{body}return client;\n}}\n" for name, body in bodies.items())
    methods += f"static void caller(CuratorFramework client, String path, LockWorkers.Job job) throws Exception {{\n{caller}}}\n"
    methods = methods.replace('"/locks/job"', "path")
    return "".join(f"import {package}.*;\n" for package in JAVA_IMPORTS) + f"class GuideSettings {{\n{methods}}}\n"


def python_settings() -> str:
    [settings] = guide_blocks("python")
    imports = "import random\nfrom kazoo.client import KazooClient\nfrom kazoo.retry import KazooRetry\n"
    imports += "from read_timeout import ReadTimeoutHandler\n"
    return f"{imports}def connect(hosts):\n{textwrap.indent(settings, '    ')}    return client\n"


def start_workers(directory: Path, library: str, omitted: str | None, curator_version: str, arguments: list[str]) -> Program:
    directory.mkdir()
    file = f"docs/examples/{EXAMPLES[library]}"
    example = (REPOSITORY / file).read_text()
    if omitted == GRANTED_TIMEOUT:
        example = subprocess.check_output(["git", "show", f"{COMMIT_WITHOUT_GRANTED_TIMEOUT}:{file}"], cwd=REPOSITORY, text=True)
    elif omitted:
        example = replace_once(example, *OMISSIONS[library, omitted])
    (directory / EXAMPLES[library]).write_text(example)
    output = directory / "output.txt"
    if library == "curator":
        jars = class_path(f"org.apache.curator:curator-recipes:{curator_version}", "org.apache.zookeeper:zookeeper:3.9.4")
        (directory / "GuideSettings.java").write_text(java_settings())
        shutil.copy(REPOSITORY / "tests/java/locks/LockWorkers.java", directory)
        subprocess.run(["javac", "-nowarn", "-cp", jars, *directory.glob("*.java")], check=True)
        if not omitted:
            subprocess.run(["javac", "-nowarn", "--release", "8", "-cp", jars, directory / EXAMPLES[library]], check=True)
        return Java(output, f"{directory}:{jars}", "LockWorkers", *arguments)
    if library == "kazoo":
        (directory / "guide_settings.py").write_text(python_settings())
        shutil.copy(REPOSITORY / "docs/examples/read_timeout.py", directory)
        return Program(output, REPOSITORY / ".venv/bin/python", shutil.copy(PROGRAMS / "locks/workers.py", directory), *arguments)
    for source in ("locks/workers.go", "go/go.mod", "go/go.sum"):
        shutil.copy(PROGRAMS / source, directory)
    download(directory, "go", "mod", "download")
    for command in (["vet"], ["build", "-buildvcs=false", "-o", "workers"]):
        subprocess.run(["go", *command, "."], cwd=directory, check=True)
    return Program(output, directory / "workers", *arguments)


def begin_work(programs: list[Program]) -> None:
    for program in programs:
        program.process.stdin.write(b"\n")
        program.process.stdin.flush()
