"""Tests that Curator's TreeCache and CuratorCache never go back to an older state, and catch up after each server kill."""

import os
import random
import sys
import time
from pathlib import Path

from system import Ensemble, Java, class_path, compiled

KILLS = 200

NAME = "Curator's caches"
VERSIONS = ["5.9.0"]
SCENARIO = f"{KILLS} server kills, no rolling restart"
SETTINGS = "connection string"


def run(directory: Path, version: str) -> str:
    seed = int(os.environ.get("FIRST_SEED", "1"))
    print(f"seed: {seed}", file=sys.stderr)
    choices = random.Random(seed)
    jars = class_path(f"org.apache.curator:curator-recipes:{version}", "org.apache.zookeeper:zookeeper:3.9.4")
    classes = compiled(directory, "curator_caches", jars)
    ensemble = Ensemble(directory / "ensemble")
    caches = Java(directory / "caches.txt", f"{classes}:{jars}", "CacheTest", ensemble.hosts(), seed)

    def advance_to(step: str, times: int) -> None:
        # If a check has failed, `wait_for` reports it.
        if caches.process.poll() is None:
            os.write(caches.process.stdin.fileno(), b"\n")
        caches.wait_for(f"(?m)^{step}$", times)

    for kill in range(1, KILLS + 1):
        server = ensemble.leader() if choices.random() < 0.25 else choices.choice(ensemble.servers)
        advance_to("writing", kill)
        time.sleep(choices.uniform(0, 0.2))
        server.kill()
        # It restarts at once, so that clients can reach a server that is behind them.
        server.launch()
        # Clients reconnect within about two seconds. The writes stop around then: later ones would repair a stale cache.
        time.sleep(choices.uniform(0, 2))
        advance_to("equal", kill)
        for each in ensemble.servers:
            each.wait()
    caches.finish()
    [counts] = caches.matches("(?m)^passed: (.*)$")
    return f"{counts}; no stale cache"
