"""Kafka in ZooKeeper mode: no message that was acknowledged is lost, and no broker loses its session.

Two brokers. Meanwhile the ensemble's leader is killed, all its servers are restarted in turn, and the broker that is the
controller is killed and comes back.
"""

import json
import re

from system import Ensemble, Java, class_path, free_port, wait_until

NAME = "Kafka"
VERSIONS = ["3.9.1"]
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
        broker.wait_for(r"started \(kafka.server.KafkaServer\)|\[KafkaServer id=\d\] started")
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

    producer = Java(directory / "producer.txt", jars, "org.apache.kafka.tools.VerifiableProducer", "--bootstrap-server", at, "--topic", "t",
                    "--throughput", 500, "--acks", -1)
    acknowledged = r'"name":"producer_send_success"'
    producer.wait_for(acknowledged)
    ensemble.kill_leader()
    ensemble.rolling_restart()
    elected = "successfully elected as the controller"
    [controller] = [broker for broker in brokers if broker.matches(elected)]
    [survivor] = [broker for broker in brokers if broker is not controller]
    controller.kill()
    survivor.wait_for(elected)
    controller.start()
    producer.wait_for(acknowledged, len(producer.matches(acknowledged)) + 1_000)
    producer.stop()
    sent = {line["value"] for line in lines(producer) if line["name"] == "producer_send_success"}
    consumer = Java(directory / "consumer.txt", jars, "org.apache.kafka.tools.VerifiableConsumer", "--bootstrap-server", at, "--topic", "t",
                    "--group-id", "g", "--reset-policy", "earliest", "--verbose")

    def missing():
        return sent - {line["value"] for line in lines(consumer) if line["name"] == "record_data"}

    wait_until("all messages", lambda: not missing())
    assert "alice" in tool("users", *user, "--describe"), "the SCRAM user is lost"
    assert re.search(r"User:alice.*READ", tool("acls", *acl, "--list")), "the ACL is lost"
    assert not any(broker.matches("(?i)session expired") for broker in brokers), "a broker has lost its session"
    return f"{len(sent):,} messages acknowledged, none lost"


def lines(program):
    """The JSON among what a program has said."""
    return [json.loads(line) for line in program.output.read_text().splitlines() if line.startswith("{") and line.endswith("}")]
