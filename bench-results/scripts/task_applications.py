"""The applications whose tasks `tasks` times: one instance for each variant, in the versions that tests/systems tests."""

import concurrent.futures
import contextlib
import dataclasses
import importlib
import pathlib
import select
import subprocess
import sys
import time
import types
from collections.abc import Callable, Iterator

from servers import ROOT, fetch_jars, free_port, jar_version

SOURCES = ROOT / "bench-results/tasks"
# With the first compiler only, an application is warm after a few rounds, and no compilation competes with later ones.
JVM = ["-Xms3g", "-Xmx3g", "-XX:+UseParallelGC", "-XX:TieredStopAtLevel=1", "-XX:ReservedCodeCacheSize=256m"]
TIMEOUT = 600


def import_scenarios(*names: str) -> list[types.ModuleType]:
    """Imports modules of tests/systems, which has another module named `servers`."""
    path, ours = sys.path, sys.modules.pop("servers")
    sys.path = [str(ROOT / "tests/systems"), *path]
    try:
        return [importlib.import_module(name) for name in names]
    finally:
        sys.path, sys.modules["servers"] = path, ours


clickhouse, kafka, solr = import_scenarios("clickhouse", "kafka", "solr")


@dataclasses.dataclass(frozen=True)
class Site:
    """Where an application runs."""

    directory: pathlib.Path
    # For each instance, the addresses of its servers: followers first.
    ensembles: list[list[str]]
    cleanup: contextlib.ExitStack


@dataclasses.dataclass(frozen=True)
class Application:
    name: str
    version: str
    pids: list[int]
    tasks: list[str]
    # From instance, round and task to milliseconds. Exits if the outcome is wrong.
    run: Callable[[int, int, str], float]


def start_java(site: Site, name: str, version: str, jars: str, *flags: str) -> Application:
    """Tasks.java describes the protocol."""
    sources, log = [SOURCES / "Tasks.java", SOURCES / f"{name}Tasks.java"], site.directory / "output.txt"
    subprocess.run(["javac", "-nowarn", "-proc:none", "-cp", jars, "-d", site.directory / "classes", *sources], check=True)
    command = ["java", *JVM, *flags, "-cp", f"classes:{jars}", f"{name}Tasks"]
    for servers in site.ensembles:
        command += [",".join(servers), str(free_port())]
    with log.open("w") as errors:
        java = subprocess.Popen(command, cwd=site.directory, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=errors, text=True)
    site.cleanup.enter_context(java)
    site.cleanup.callback(java.kill)

    def response() -> str:
        if not select.select([java.stdout], [], [], TIMEOUT)[0] or not (line := java.stdout.readline()):
            sys.exit(f"{name} failed or timed out:\n{log.read_text(errors='replace')[-8000:]}")
        return line.strip()

    def run(instance: int, round_number: int, task: str) -> float:
        print(instance, round_number, task, sep="\t", file=java.stdin, flush=True)
        return float(response())

    return Application(name, version, [java.pid], response().split("\t"), run)


def start_curator(site: Site) -> Application:
    jars = fetch_jars("curator")
    return start_java(site, "Curator", jar_version(jars, "curator-recipes"), f"{jars}/*")


def start_kafka(site: Site) -> Application:
    version = kafka.VERSIONS[-1]
    # Without a configuration, log4j formats every debug message and then discards it.
    logging = (ROOT / "tests/systems/log4j.properties").read_text() + "log4j.threshold=WARN\n"
    (site.directory / "log4j.properties").write_text(logging)
    return start_java(site, kafka.NAME, version, kafka.jars_of(version), "-Dlog4j.configuration=file:log4j.properties")


def start_solr(site: Site) -> Application:
    version = solr.VERSIONS[-1]
    (site.directory / "solr.xml").write_text(solr.NODE.format(port="${hostPort}"))
    properties = solr.bootstrap_properties(site.directory) | {"solr.log.dir": site.directory, "solr.http1": "true"}
    return start_java(site, solr.NAME, version, solr.jars_of(version), *(f"-D{key}={value}" for key, value in properties.items()))


class ClickHouse:
    """A server that is connected to a follower. It has tables only during a task, and so no merges while another one is measured."""

    def __init__(self, site: Site, instance: int) -> None:
        self.replica = clickhouse.Replica(site.directory, f"instance{instance}", site.ensembles[instance][0])
        site.cleanup.callback(self.replica.server.kill)

    @contextlib.contextmanager
    def tables(self, count: int) -> Iterator[list[str]]:
        names = [f"events{n}" for n in range(count)]
        for name in names:
            self.replica.query(f"CREATE TABLE {name} (id UInt64) ENGINE = ReplicatedMergeTree('/clickhouse/{name}', 'only') ORDER BY id")
        yield names
        for name in names:
            self.replica.query(f"DROP TABLE {name}")

    def expect(self, query: str, expected: int) -> None:
        if (found := int(self.replica.query(query))) != expected:
            sys.exit(f"ClickHouse: {query} returned {found}, not {expected}")

    def create_tables(self, count: int) -> float:
        start = time.perf_counter()
        with self.tables(count):
            seconds = time.perf_counter() - start
            self.expect("SELECT sum(active_replicas) FROM system.replicas WHERE NOT is_readonly", count)
        return seconds * 1e3 / count

    def insert(self, clients: int, rows: int) -> float:
        def fill(table: str) -> None:
            for row in range(rows):
                self.replica.query(f"INSERT INTO {table} VALUES ({row})")

        with self.tables(clients) as tables, concurrent.futures.ThreadPoolExecutor(clients) as threads:
            start = time.perf_counter()
            list(threads.map(fill, tables))
            seconds = time.perf_counter() - start
            for table in tables:
                self.expect(f"SELECT count() FROM {table}", rows)
        return seconds * 1e3 / rows


def start_clickhouse(site: Site) -> Application:
    instances = [ClickHouse(site, n) for n in range(len(site.ensembles))]
    tasks: dict[str, Callable[[ClickHouse], float]] = {
        "create a replicated table": lambda server: server.create_tables(4),
        "insert, 1 client": lambda server: server.insert(clients=1, rows=25),
        "insert, 8 clients": lambda server: server.insert(clients=8, rows=12),
    }
    version = instances[0].replica.query("SELECT version()").strip()
    pids = [instance.replica.server.process.pid for instance in instances]
    return Application(clickhouse.NAME, version, pids, [*tasks], lambda instance, _round, task: tasks[task](instances[instance]))


APPLICATIONS = {"curator": start_curator, "kafka": start_kafka, "clickhouse": start_clickhouse, "solr": start_solr}
