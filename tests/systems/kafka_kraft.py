"""Kafka's migration from ZooKeeper mode to KRaft, by the procedure in its documentation: no metadata and no acknowledged message is lost.

Two brokers and one KRaft controller; a producer runs throughout. The first attempt reaches the dual-write phase and is reverted. The second
is finalized, and Kafka continues without the ensemble. While the controller writes to both, the ensemble's leader is killed and all its
servers are restarted.
"""

import pathlib
import re
import shutil
import subprocess
from collections.abc import Callable

import kafka
from system import BINARY, Ensemble, Java, compiled, free_port, wait_until

NAME = "Kafka's migration to KRaft"
VERSIONS = kafka.VERSIONS
SCENARIO = "dual-write, revert, completion"
SETTINGS = "those of the migration"

CONTROLLER_ID = 3000
# The topics' `retention.ms`, which differs from Kafka's default.
RETENTION = "123456789"
KRAFT_AUTHORIZER = {"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer"}
MIGRATION = {"zookeeper.metadata.migration.enable": "true"}
# What the controller logs when it does not know the version of /migration.
STALE_VERSION = "BadVersion for /migration|on KRaft Migration ZNode failed"

type Settings = dict[str, object]


def wait_until_ok(what: str, check: Callable[[], str]) -> None:
    """Waits until the check returns "ok". Anything else describes a problem, and the last one goes into the error."""
    outcome = ""

    def is_ok() -> bool:
        nonlocal outcome
        outcome = check()
        return outcome == "ok"

    try:
        wait_until(what, is_ok)
    except TimeoutError as error:
        raise AssertionError(f"{error}: {outcome}") from error


def without_zookeeper(settings: Settings) -> Settings:
    return {key: value for key, value in settings.items() if not key.startswith("zookeeper.")}


class Node:
    """A broker or a controller."""

    def __init__(self, directory: pathlib.Path, name: str, jars: str) -> None:
        self.config, self.output = directory / f"{name}.properties", directory / f"{name}.txt"
        self.jars = jars
        self.starts = 0

    def configure(self, settings: Settings) -> None:
        self.config.write_text("".join(f"{key}={value}\n" for key, value in settings.items()))

    def launch(self) -> None:
        self.program = Java(self.output, self.jars, "kafka.Kafka", self.config)
        self.starts += 1

    def wait(self) -> None:
        self.program.wait_for(kafka.STARTED, self.starts)

    def restart(self, settings: Settings) -> None:
        self.program.stop()
        self.configure(settings)
        self.launch()
        self.wait()


class Cluster:
    """Starts in ZooKeeper mode, with the topic `t` and its producer. The steps of the migration have the names of Kafka's sections."""

    def __init__(self, directory: pathlib.Path, jars: str, ensemble: Ensemble) -> None:
        self.directory, self.jars, self.ensemble = directory, jars, ensemble
        self.zookeeper: Settings = {"zookeeper.connect": f"{ensemble.hosts()}/kafka"}
        self.controller_address = f"127.0.0.1:{free_port()}"
        self.quorum: Settings = {
            "controller.quorum.bootstrap.servers": self.controller_address,
            "controller.listener.names": "CONTROLLER",
            "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT",
        }
        self.controller = Node(directory, "controller", jars)
        self.ports = [free_port() for _ in range(2)]
        self.addresses = ",".join(f"127.0.0.1:{port}" for port in self.ports)
        self.brokers = [Node(directory, f"broker-{id}", jars) for id in range(len(self.ports))]
        for id, broker in enumerate(self.brokers):
            broker.configure(self.zookeeper_mode(id))
            broker.launch()
        classes = compiled(directory, "kafka", jars)
        for broker in self.brokers:
            broker.wait()
        self.admin = Java(directory / "admin.txt", f"{classes}:{jars}", "Metadata", self.addresses, RETENTION)
        self.names: list[str] = []
        self.stalls = 0
        self.create("t")
        self.producer = kafka.start_producer(directory, jars, self.addresses, 100)

    def zookeeper_mode(self, id: int) -> Settings:
        text = kafka.BROKER.format(id=id, port=self.ports[id], hosts="", directory=self.directory / f"log-{id}")
        return dict(line.split("=", 1) for line in text.splitlines()) | self.zookeeper | {"inter.broker.protocol.version": "3.9"}

    def migration_mode(self, id: int) -> Settings:
        return self.zookeeper_mode(id) | self.quorum | MIGRATION

    def kraft_mode(self, id: int) -> Settings:
        settings = without_zookeeper(self.migration_mode(id))
        del settings["broker.id"], settings["inter.broker.protocol.version"]
        return settings | KRAFT_AUTHORIZER | {"process.roles": "broker", "node.id": id}

    def controller_settings(self) -> Settings:
        """Those of a controller that has left the migration."""
        return self.quorum | KRAFT_AUTHORIZER | {
            "process.roles": "controller",
            "node.id": CONTROLLER_ID,
            "listeners": f"CONTROLLER://{self.controller_address}",
            "inter.broker.listener.name": "PLAINTEXT",
            "log.dirs": self.directory / "log-controller",
            "super.users": "User:ANONYMOUS",
        }

    def cli(self, *command: str, check: bool = True) -> str:
        """Runs `ringkeeper cli` in Kafka's chroot. Returns its output, or else its error."""
        shell = [BINARY, "cli", "--waitforconnection", "-s", self.zookeeper["zookeeper.connect"]]
        done = subprocess.run([*shell, *command], check=False, capture_output=True, text=True)
        assert done.returncode == 0 or not check, f"`{' '.join(command)}` failed: {done.stderr}"
        return (done.stdout or done.stderr).strip()

    def request(self, command: str) -> str:
        """Returns the response of Metadata.java."""
        response = "response: (.*)\n"
        earlier = len(self.admin.matches(response))
        self.admin.process.stdin.write(f"{command}\n".encode())
        self.admin.process.stdin.flush()
        self.admin.wait_for(response, earlier + 1)
        return self.admin.matches(response)[earlier]

    def create(self, name: str) -> None:
        """Creates a topic with a configuration, a SCRAM user and an ACL, all with this name."""
        response = self.request(f"create {name}")
        assert response == "ok", f"cannot create {name}: {response}"
        self.names.append(name)
        self.check_metadata()

    def check_metadata(self) -> None:
        """Waits until Kafka has everything that was created so far, with all replicas in sync."""
        for name in self.names:
            wait_until_ok(f"the metadata of {name}", lambda name=name: self.request(f"check {name}"))

    def check_znode(self, path: str, pattern: str) -> None:
        def check() -> str:
            data = self.cli("get", path, check=False)
            return "ok" if re.search(pattern, data) else data

        wait_until_ok(f"{pattern} in {path}", check)

    def check_dual_write(self, name: str) -> None:
        """Creates metadata through the KRaft controller, and waits for its znodes."""
        self.check_znode("/controller", f'"brokerid":{CONTROLLER_ID}')
        self.create(name)
        self.check_znode(f"/brokers/topics/{name}", '"topic_id"')
        self.check_znode(f"/brokers/topics/{name}/partitions/1/state", r'"leader":\d')
        self.check_znode(f"/config/topics/{name}", f'"retention.ms":"{RETENTION}"')
        self.check_znode(f"/config/users/{name}", '"SCRAM-SHA-256":"salt=')
        self.check_znode(f"/kafka-acl/Topic/{name}", f'"principal":"User:{name}"')

    def migration_version(self) -> int:
        [version] = re.findall(r"dataVersion = (\d+)", self.cli("stat", "/migration"))
        return int(version)

    def inject(self, fault: Callable[[], None]) -> None:
        """Injects the fault, and waits until the controller writes to the ensemble again.

        The controller updates /migration twice a second, conditional on its version. If a write is committed and the connection breaks
        before the response, Kafka keeps the old version, and all further writes fail until the controller is restarted.
        """
        earlier = len(self.controller.program.matches(STALE_VERSION))

        def has_stalled() -> bool:
            return len(self.controller.program.matches(STALE_VERSION)) > earlier

        fault()
        # The first increment may be the write whose response was lost.
        resumed = self.migration_version() + 2
        wait_until("the controller's next writes", lambda: has_stalled() or self.migration_version() >= resumed)
        if has_stalled():
            self.stalls += 1
            dual_write = "to DUAL_WRITE state"
            transitions = len(self.controller.program.matches(dual_write))
            self.controller.restart(self.controller_settings() | self.zookeeper | MIGRATION)
            self.controller.program.wait_for(dual_write, transitions + 1)

    def check_dual_write_through_faults(self, phase: str) -> None:
        self.check_dual_write(phase)
        self.inject(self.ensemble.kill_leader)
        self.check_dual_write(f"{phase}-after-crash")
        self.inject(self.ensemble.rolling_restart)
        self.check_dual_write(f"{phase}-after-restart")

    def restart_brokers(self, mode: Callable[[int], Settings]) -> None:
        for id, broker in enumerate(self.brokers):
            broker.restart(mode(id))
            self.check_metadata()
            kafka.wait_for_acknowledgements(self.producer, 100)

    def wait_until_brokers_know_controller(self) -> None:
        """A broker that shuts down earlier asks the former controller for permission, and waits for minutes if that was KRaft's."""
        epoch = self.cli("get", "/controller_epoch")
        for broker in self.brokers:
            broker.program.wait_for(rf"UpdateMetadata request sent by controller \d+ epoch {epoch} ")

    def provision_controller(self) -> None:
        [cluster_id] = re.findall(r'"id":"(.+?)"', self.cli("get", "/cluster/id"))
        self.controller.configure(self.controller_settings() | self.zookeeper | MIGRATION)
        arguments = ["format", "--standalone", f"--cluster-id={cluster_id}", "-c", self.controller.config]
        Java(self.directory / "format.txt", self.jars, "kafka.tools.StorageTool", *arguments).finish()
        self.controller.launch()
        self.controller.wait()

    def enter_migration_mode(self) -> None:
        completed = "Completed migration of metadata from ZooKeeper to KRaft"
        earlier = len(self.controller.program.matches(completed))
        self.restart_brokers(self.migration_mode)
        self.controller.program.wait_for(completed, earlier + 1)
        self.wait_until_brokers_know_controller()

    def migrate_brokers(self) -> None:
        self.restart_brokers(self.kraft_mode)

    def revert(self) -> None:
        """From the last phase that allows it, in which all brokers are in KRaft mode."""
        self.restart_brokers(self.migration_mode)
        self.controller.program.stop()
        shutil.rmtree(self.directory / "log-controller")
        self.cli("delete", "/controller")
        self.cli("delete", "/migration")
        self.check_znode("/controller", r'"brokerid":[01]\b')
        self.wait_until_brokers_know_controller()
        self.restart_brokers(self.zookeeper_mode)

    def finalize(self) -> None:
        self.controller.restart(self.controller_settings())
        self.controller.program.wait_for("Completing the ZK migration")


def run(directory: pathlib.Path, version: str) -> str:
    ensemble, jars = Ensemble(directory / "ensemble"), kafka.jars_of(version)
    cluster = Cluster(directory, jars, ensemble)

    cluster.provision_controller()
    cluster.enter_migration_mode()
    cluster.check_dual_write_through_faults("hybrid")
    cluster.migrate_brokers()
    cluster.check_dual_write("before-revert")
    cluster.revert()
    cluster.create("reverted")

    cluster.provision_controller()
    cluster.enter_migration_mode()
    cluster.migrate_brokers()
    cluster.check_dual_write_through_faults("dual-write")
    cluster.finalize()

    ensemble.kill()
    cluster.create("finalized")
    kafka.wait_for_acknowledgements(cluster.producer, 100)
    result = kafka.consume_all(directory, jars, cluster.addresses, cluster.producer)
    return f"{result}; controller restarts after a lost response: {cluster.stalls}" if cluster.stalls else result
