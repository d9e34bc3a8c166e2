"""Real ensembles of ZooKeeper are taken over and given back, again and again, while everything goes on.

64 clients write, compare and set, and read; Curator's recipes hold locks and elect leaders; a Kafka broker has its controller there.
All know only the addresses of the old servers, whose ports the new ones take. In each round a server of either side is killed at a
random step. No session may expire, and an independent checker checks what the 64 clients have seen (`porcupine`, see
tests/linearizability-checker).

TAKEOVERS sets the number of rounds, SEED the faults. VERSION is that of the old servers.
"""

import json
import os
import pathlib
import random
import re
import shutil
import subprocess
import sys
from statistics import median

import kafka
from system import (
    BINARY,
    SUPER_SETTING,
    TIMEOUT,
    Java,
    Program,
    class_path,
    compiled,
    free_port,
    is_leader,
    server_lines,
    wait_until,
    write_config,
)

NAME = "Takeover of ZooKeeper"
VERSIONS = ["3.8.4", "3.9.4", "3.10.0"]
SCENARIO = "takeover and rollback with Kafka, Curator, 64 writers"
SETTINGS = "`takeover.from`"

ROUNDS = int(os.environ.get("TAKEOVERS", "4"))
# Longer than a round.
SECONDS = int(os.environ.get("SECONDS", "60"))
LOADGEN = pathlib.Path(os.environ.get("LOADGEN", pathlib.Path(BINARY).with_name("loadgen")))
SUPER = {"RINGKEEPER_AUTH": "digest:super:admin"}
OWN = f"""ensemble.hold.clients.ms=20000
ensemble.silence.min.ms=1000
ensemble.silence.max.ms=3000
{SUPER_SETTING}
"""


class Server:
    """A server of either kind. Unlike the harness's server, it has a given program and port, which its successor takes over."""

    def __init__(self, directory, number, port, lines, command):
        self.directory, self.port, self.command, self.program = directory, port, command, None
        self.config = write_config(directory, number, {"clientPort": port}, [lines])

    def launch(self):
        self.program = self.command(self.directory / "output", self.config)

    def kill(self):
        self.program.kill()


class Ensemble:
    servers: list[Server]

    def leader(self) -> Server | None:
        return next((server for server in self.servers if is_leader(server.port)), None)


class Old(Ensemble):
    """An ensemble of ZooKeeper."""

    def __init__(self, directory, version):
        jars = class_path(f"org.apache.zookeeper:zookeeper:{version}", "io.dropwizard.metrics:metrics-core:4.2.26",
                          "org.xerial.snappy:snappy-java:1.1.10.5")
        peers = [(free_port(), free_port()) for _ in range(3)]
        self.ports = [free_port() for _ in range(3)]
        self.origins = ",".join(f"127.0.0.1:{quorum}:{election}" for quorum, election in peers)
        members = "".join(f"server.{n}=127.0.0.1:{quorum}:{election}\n" for n, (quorum, election) in enumerate(peers, 1))

        def command(output, config):
            return Java(output, jars, "-Dzookeeper.extendedTypesEnabled=true", "-Dzookeeper.admin.enableServer=false",
                        "org.apache.zookeeper.server.quorum.QuorumPeerMain", config)

        self.servers = [Server(directory / f"old-{n}", n, port, members, command) for n, port in enumerate(self.ports, 1)]

    def launch(self):
        for server in self.servers:
            server.launch()
        wait_until("a leader of ZooKeeper", self.leader)


class New(Ensemble):
    """An ensemble of Ringkeeper that copies the old one."""

    def __init__(self, directory, old):
        self.ports, self.admin = old.ports, [free_port() for _ in range(3)]
        members = "".join(server_lines(3))
        self.servers = []
        for n, (port, admin) in enumerate(zip(self.ports, self.admin, strict=True), 1):
            lines = f"admin.serverPort={admin}\nadmin.serverAddress=127.0.0.1\ntakeover.from={old.origins}\n{OWN}{members}"
            command = lambda output, config: Program(output, BINARY, "serve", config)
            self.servers.append(Server(directory / f"new-{n}", n, port, lines, command))
            self.servers[-1].launch()
        self.wait_for_copies()

    def to(self):
        return ",".join(f"127.0.0.1:{port}" for port in self.admin)

    def wait_for_copies(self):
        def copied():
            output = ringkeeper("takeover", "status", "--json", "--to", self.to()).stdout.splitlines()
            statuses = [json.loads(line)["takeover"] for line in output]
            return len(statuses) == 3 and all(int(f.get("last_zxid", "0x0"), 16) and f.get("leader") for f in statuses)

        wait_until("copies", copied)


def ringkeeper(*arguments):
    return subprocess.run([str(BINARY), *map(str, arguments)], check=False, capture_output=True, text=True,
                          env={**os.environ, **SUPER})


def on_all(old, command, *more):
    """Runs a command of the takeover on all old machines at once."""
    words = [str(BINARY), "takeover", command]
    running = [subprocess.Popen([*words, server.config, *more], stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True,
                                env={**os.environ, **SUPER}) for server in old.servers]
    return [process.communicate(timeout=TIMEOUT)[0] for process in running]


def take_over(directory, old, rng, faults):
    new = New(directory, old)
    fault = rng.choice(["nothing", "old leader while it is copied", "copy", "copy while servers are fenced", "new leader"])
    faults.append(f"killed during takeover: {fault}")
    victim = rng.choice(new.servers)
    if fault == "old leader while it is copied":
        leader = wait_until("the old leader", old.leader)
        leader.kill()
        leader.launch()
        wait_until("the next old leader", old.leader)
        new.wait_for_copies()
    elif fault == "copy":
        victim.kill()
        victim.launch()
        new.wait_for_copies()
    for server in old.servers:
        server.kill()
    if fault == "copy while servers are fenced":
        victim.kill()
        victim.launch()

    def fenced():
        output = "".join(on_all(old, "fence", "--to", new.to()))
        return output if "serving" in output else None

    # A server that was away has no receipt: the command is repeated.
    new.follows_epoch = max(map(int, re.findall(r"\(epoch (\d+)", wait_until("Ringkeeper to serve clients", fenced))))
    if fault == "new leader":
        leader = wait_until("the new leader", new.leader)
        leader.kill()
        leader.launch()
    wait_until("a leader of Ringkeeper", new.leader)
    return new


def roll_back(old, new, rng, faults):
    """Returns the epochs in which Ringkeeper has served."""
    if rng.random() < 0.5:
        faults.append("killed before rollback: new leader")
        leader = wait_until("the new leader", new.leader)
        leader.kill()
        leader.launch()
    output = on_all(old, "back")
    assert all("start ZooKeeper" in text for text in output), output
    for server in new.servers:
        server.kill()
        shutil.rmtree(server.directory)
    old.launch()
    last = re.search(r"nodes at 0x([0-9a-f]+)", output[0])
    return range(new.follows_epoch + 1, (int(last[1], 16) >> 32) + 1)


class Load:
    """64 clients that write, compare and set, and read for a while, and the history of what they have seen."""

    def __init__(self, directory, hosts, seconds):
        self.history = directory / "history.jsonl"
        self.history.unlink(missing_ok=True)
        self.program = Program(
            directory / "load.txt", LOADGEN, "verify", "--load", "registers", "--quiet", "--keep", "--clients", 64, "--depth", 1, "--rate", 500,
            "--session-timeout", "15s", "--duration", f"{seconds}s", "--servers", hosts, "--history", self.history,
        )

    def check(self, checker, own_epochs):
        """Returns the number of acknowledged writes, and the seconds without one at the takeover and on the way back."""
        self.program.process.wait(TIMEOUT)
        entries = [json.loads(line) for line in self.history.read_text().splitlines()]
        # ZooKeeper answers a sync now and then before it knows of all writes, with no takeover either: only Ringkeeper's count.
        is_weak = lambda entry: entry["type"] == "op" and "sync" in entry["ask"] and entry["zxid"] >> 32 not in own_epochs
        checked_history = self.history.with_name("checked.jsonl")
        checked_history.write_text("".join(f"{json.dumps(entry)}\n" for entry in entries if not is_weak(entry)))
        checked = subprocess.run([checker, checked_history], check=False, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
        assert checked.returncode == 0, f"{checked.stdout}\n{self.program.output.read_text()}"
        assert not [entry for entry in entries if entry["type"] == "expired"], "a session has expired"
        done = [entry for entry in entries if entry["type"] == "op" and entry["returned"] and not entry["err"]]
        writes = sorted((op["returned"], op["zxid"] >> 32) for op in done if "create" in op["ask"] or "set" in op["ask"])
        own = [returned for returned, epoch in writes if epoch in own_epochs]
        before = max(returned for returned, epoch in writes if epoch < own_epochs.start)
        after = min(returned for returned, epoch in writes if epoch >= own_epochs.stop)
        return len(writes), (own[0] - before) / 1e9, (after - own[-1]) / 1e9


def run(directory, version):
    rng, faults, pauses, written = random.Random(int(os.environ.get("SEED", "36"))), [], [], 0
    checker = directory / "checker"
    subprocess.run(["go", "build", "-o", checker], cwd=pathlib.Path(__file__).resolve().parent.parent / "linearizability-checker", check=True)
    old = Old(directory, version)
    old.launch()
    hosts = ",".join(f"127.0.0.1:{port}" for port in old.ports)
    config = directory / "broker.properties"
    broker_lines = kafka.BROKER.format(id=0, port=free_port(), hosts=hosts, directory=directory / "log")
    config.write_text(broker_lines.replace("replication.factor=2", "replication.factor=1"))
    broker = Java(directory / "broker.txt", kafka.jars_of(kafka.VERSIONS[-1]), "kafka.Kafka", config)
    broker.wait_for(kafka.STARTED)
    curator = class_path("org.apache.curator:curator-recipes:5.9.0", "org.apache.zookeeper:zookeeper:3.9.4")
    recipes = Java(directory / "recipes.txt", f"{compiled(directory, 'curator', curator)}:{curator}", "CuratorTest", hosts)
    recipes.wait_for("running")
    for round in range(ROUNDS):
        load = Load(directory, hosts, SECONDS)
        new = take_over(directory, old, rng, faults)
        count, over, back = load.check(checker, roll_back(old, new, rng, faults))
        written += count
        pauses.append((over, back))
        print(f"round {round}: {count} writes; write downtime {over:.2f} s at takeover, {back:.2f} s at rollback; {'; '.join(faults)}",
              file=sys.stderr, flush=True)
        faults.clear()
    recipes.finish()
    assert not broker.matches("(?i)session expired"), "the broker has lost its session"
    kept = len(recipes.matches("(?m)^ok "))
    over, back = (median(pauses) for pauses in zip(*pauses, strict=True))
    print(f"{kept} recipes passed", file=sys.stderr)
    print(f"median write downtime: {over:.1f} s at takeover, {back:.1f} s at rollback", file=sys.stderr)
    return f"{ROUNDS} rounds, {written:,} writes, none lost"
