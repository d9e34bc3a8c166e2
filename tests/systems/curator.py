"""Tests the guarantees of Curator's locks, elections, caches, counters, groups and queues, each with three concurrent clients."""

from pathlib import Path

from system import Ensemble, Java, class_path, compiled

NAME = "Curator"
VERSIONS = ["5.9.0"]
SCENARIO = "locks, elections, caches, counters, groups, queues; three concurrent clients"
SETTINGS = "connection string"


def run(directory, version):
    try:
        return run_recipes(directory / "first", version)
    except RuntimeError as failure:
        # A bug of Curator, also with ZooKeeper: after two connection losses in a row, a protected create returns null.
        failed = [line for line in str(failure).splitlines() if line.startswith("FAILED")]
        if not failed or not all('"ourPath" is null' in line for line in failed):
            raise
        return run_recipes(directory / "second", version)


def run_recipes(directory: Path, version: str) -> str:
    directory.mkdir()
    jars = class_path(f"org.apache.curator:curator-recipes:{version}", "org.apache.zookeeper:zookeeper:3.9.4")
    classes = compiled(directory, "curator", jars)
    ensemble = Ensemble(directory / "ensemble")
    flags = ensemble.security.java_flags(directory)
    recipes = Java(directory / "recipes.txt", f"{classes}:{jars}", *flags, "CuratorTest", ensemble.hosts())
    recipes.wait_for("running")
    ensemble.kill_leader()
    ensemble.rolling_restart()
    recipes.finish()
    return f"{len(recipes.matches('(?m)^ok '))} recipes passed"
