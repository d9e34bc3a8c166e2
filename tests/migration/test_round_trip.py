"""Moves a random tree from a crashed ZooKeeper to Ringkeeper, and from a crashed Ringkeeper ensemble back."""

import json
import pathlib
import random
import shutil
import subprocess

import pytest
from load import LAST_BATCH, STEP, Load
from model import Model
from servers import BINARY, STEADY, TIMEOUT, Server, server_lines
from session import NEVER_MS, Served, Session
from zookeeper import SNAP_COUNT, ZooKeeper, shares_new_acl

# The steps between the last comparison and a crash.
LAST_STEPS = 30


def test_import_and_export_after_crashes_lose_nothing(version: str, seed: int, directory: pathlib.Path, started: list[Server]) -> None:
    rng = random.Random(f"{version} {seed}")
    extended = not version.startswith("3.4.")
    # Not random, so that any twelve consecutive seeds cover all combinations.
    separate_logs, crash_in_snapshot = seed % 4 != 0, seed % 3 == 0
    zookeeper = ZooKeeper(directory / "zookeeper", version, prepare(directory / "zookeeper", separate_logs))
    started.append(zookeeper)
    ensemble = configure_ensemble(directory, rng, separate_logs)
    started += ensemble

    model = Model(read_tree(zookeeper)["/"])
    load = Load(rng, model, [zookeeper], extended)
    load_until_acls_change_in_snapshot(load, zookeeper)
    model.verify(read_tree(zookeeper), "ZooKeeper before its crash")
    snapshots = zookeeper.files("snapshot")
    for _ in range(LAST_STEPS):
        load.step()
    load.send_last_batch()
    while crash_in_snapshot and zookeeper.files("snapshot") == snapshots:
        load.step()
    load.kill_servers()
    assert crash_in_snapshot or zookeeper.files("snapshot") == snapshots, "the snapshot with the new ACLs must be the last one"

    ringkeeper("import", zookeeper.config, ensemble[0].config)
    for server in ensemble:
        server.launch()
    for number, server in enumerate(ensemble, 1):
        model.verify(read_tree(server), f"server {number} after the import")

    load = Load(rng, model, ensemble, extended)
    for _ in range(rng.randint(1, 6)):
        load.burst()
    model.verify(read_tree(ensemble[0]), "Ringkeeper before its crash")
    for _ in range(LAST_STEPS):
        load.step()
    load.send_last_batch()
    load.kill_servers()

    # Any of the servers with the highest zxid must do, not only the leader.
    rng.shuffle(ensemble)
    zookeeper.move_files_away()
    ringkeeper("export", max(ensemble, key=last_zxid).config, zookeeper.config)
    zookeeper.launch()
    model.verify(read_tree(zookeeper), "ZooKeeper after the export")
    zookeeper.kill()
    shutil.rmtree(directory)


def prepare(directory: pathlib.Path, separate_logs: bool) -> list[str]:
    """Creates a server's directory. Returns the settings that both kinds of server need."""
    directory.mkdir(parents=True)
    lines = [f"maxSessionTimeout={NEVER_MS}\n", f"znode.container.checkIntervalMs={NEVER_MS}\n"]
    return [*lines, f"dataLogDir={directory / 'log'}\n"] if separate_logs else lines


def configure_ensemble(directory: pathlib.Path, rng: random.Random, separate_logs: bool) -> list[Server]:
    common = [*server_lines(3), *STEADY, "log.segment.bytes=1048576\n", f"snapCount={rng.choice([100, 400, 100_000])}\n"]
    servers = []
    for number in 1, 2, 3:
        own = directory / f"ringkeeper-{number}"
        bootstrap = ["ensemble.bootstrap=true\n"] if number == 1 else []
        servers.append(Server(own, number, [*common, *bootstrap, *prepare(own, separate_logs)], launch=False))
    return servers


def load_until_acls_change_in_snapshot(load: Load, zookeeper: ZooKeeper) -> None:
    """Returns when the newest snapshot proves that ACLs changed while it was written, and the last steps cannot trigger another."""
    for _ in range(400):
        load.burst()
        log_start, snapshots = max(zookeeper.files("log")), zookeeper.files("snapshot")
        newest = max(snapshots, default=0)
        # A snapshot's zxid precedes that of its log by at most the writes in flight.
        has_begun = newest >= max(1, log_start - load.depth - 2 * STEP)
        # One more step allows for the sessions that are opened meanwhile.
        is_last = load.last_zxid - log_start + (LAST_STEPS + 1) * STEP + LAST_BATCH < SNAP_COUNT // 2
        if has_begun and is_last and shares_new_acl(snapshots[newest]):
            return
    pytest.fail("no ACL was set on several znodes during a snapshot")


def read_tree(server: Server) -> dict[str, Served]:
    server.wait()
    session = Session(server.port)
    tree = session.read_tree()
    session.disconnect()
    return tree


def last_zxid(server: Server) -> int:
    return int(json.loads(ringkeeper("log", "check", "--json", server.config))["zxid"], 16)


def ringkeeper(*arguments: str | pathlib.Path) -> str:
    done = subprocess.run([BINARY, *arguments], capture_output=True, text=True, timeout=TIMEOUT, check=False)
    print("ringkeeper", *arguments, f"\n{done.stdout}{done.stderr}")
    assert done.returncode == 0, f"{arguments[0]} failed: {done.stderr}"
    return done.stdout
