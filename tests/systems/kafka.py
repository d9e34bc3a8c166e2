"""Kafka in ZooKeeper mode: no message that was acknowledged is lost, and no broker loses its session.

Two brokers. Meanwhile the ensemble's leader is killed, all its servers are restarted in turn, and the broker that is the
controller is killed and comes back.
"""

import json
import pathlib
import re

from system import Ensemble, Java, class_path, free_port, wait_until

NAME = "Kafka"
VERSIONS = ["3.9.2"]
SCENARIO = "ZooKeeper mode; controller crash"
SETTINGS = "`zookeeper.connect`"

BROKER = """broker.id={id}
listeners=PLAINTEXT://127.0.0.1:{port}
zookeeper.connect={hosts}/kafka
log.dirs={directory}
offsets.topic.replication.factor=2
offsets.topic.num.partitions=4
group.initial.rebalance.delay.ms=0
authorizer.class.name=kafka.security.authorizer.AclAuthorizer
super.users=User:ANONYMOUS
"""
# A broker in ZooKeeper mode, or a server in KRaft mode.
STARTED = r"\[KafkaServer id=\d+\] started|Kafka Server started"
ELECTED = "successfully elected as the controller"
ACKNOWLEDGED = '"name":"producer_send_success"'


def run(directory, version):
    return drive(directory, jars_of(version), Ensemble(directory / "ensemble"))


def jars_of(version):
    return class_path(f"org.apache.kafka:kafka_2.13:{version}", f"org.apache.kafka:kafka-tools:{version}")


def drive(directory, jars, ensemble, flags=(), more=""):
    """`flags` and `more` lines of configuration: what brokers have besides."""
    ports = [free_port() for _ in range(2)]
    brokers = []
    for id, port in enumerate(ports):
        config = directory / f"broker-{id}.properties"
        config.write_text(BROKER.format(id=id, port=port, hosts=ensemble.hosts(), directory=directory / f"log-{id}") + more)
        brokers.append(Java(directory / f"broker-{id}.txt", jars, *flags, "kafka.Kafka", config))
    for broker in brokers:
        broker.wait_for(STARTED)
    at = ",".join(f"127.0.0.1:{port}" for port in ports)

    def tool(name, *arguments):
        program = Java(directory / f"{name}.txt", jars, *arguments)
        program.finish()
        return program.output.read_text()

    tool("create", "org.apache.kafka.tools.TopicCommand", "--bootstrap-server", at, "--create", "--topic", "t", "--partitions", 6,
         "--replication-factor", 2)
    user = ["kafka.admin.ConfigCommand", "--bootstrap-server", at, "--entity-type", "users", "--entity-name", "alice"]
    tool("user", *user, "--alter", "--add-config", "SCRAM-SHA-256=[password=secret]")
    acl = ["kafka.admin.AclCommand", "--bootstrap-server", at, "--topic", "t"]
    tool("acl", *acl, "--add", "--allow-principal", "User:alice", "--operation", "Read")

    producer = start_producer(directory, jars, at, 500)
    ensemble.kill_leader()
    ensemble.rolling_restart()
    [controller] = [broker for broker in brokers if broker.matches(ELECTED)]
    [survivor] = [broker for broker in brokers if broker is not controller]
    controller.kill()
    survivor.wait_for(ELECTED)
    controller.start()
    wait_for_acknowledgements(producer, 1_000)
    result = consume_all(directory, jars, at, producer)
    assert "alice" in tool("users", *user, "--describe"), "the SCRAM user is lost"
    assert re.search(r"User:alice.*READ", tool("acls", *acl, "--list")), "the ACL is lost"
    assert not any(broker.matches("(?i)session expired") for broker in brokers), "a broker has lost its session"
    return result


def start_producer(directory: pathlib.Path, jars: str, brokers: str, messages_per_second: int) -> Java:
    """Returns a producer for the topic `t`, after its first message is acknowledged."""
    producer = Java(directory / "producer.txt", jars, "org.apache.kafka.tools.VerifiableProducer", "--bootstrap-server", brokers,
                    "--topic", "t", "--throughput", messages_per_second, "--acks", -1)
    producer.wait_for(ACKNOWLEDGED)
    return producer


def wait_for_acknowledgements(producer: Java, count: int) -> None:
    """Waits until so many more messages are acknowledged."""
    producer.wait_for(ACKNOWLEDGED, len(producer.matches(ACKNOWLEDGED)) + count)


def consume_all(directory: pathlib.Path, jars: str, brokers: str, producer: Java) -> str:
    """Stops the producer, and fails unless a consumer gets every acknowledged message. Returns the result for the table."""
    producer.stop()
    sent = {line["value"] for line in lines(producer) if line["name"] == "producer_send_success"}
    consumer = Java(directory / "consumer.txt", jars, "org.apache.kafka.tools.VerifiableConsumer", "--bootstrap-server", brokers,
                    "--topic", "t", "--group-id", "g", "--reset-policy", "earliest", "--verbose")

    def missing() -> set[str]:
        return sent - {line["value"] for line in lines(consumer) if line["name"] == "record_data"}

    try:
        wait_until("all messages", lambda: not missing())
    except TimeoutError as error:
        raise AssertionError(f"{len(missing()):,} of {len(sent):,} acknowledged messages were not consumed") from error
    return f"{len(sent):,} messages acknowledged, none lost"


def lines(program):
    """The JSON among what a program has said."""
    return [json.loads(line) for line in program.output.read_text().splitlines() if line.startswith("{") and line.endswith("}")]
