"""Kafka whose brokers authenticate with SASL: ACLs protect their znodes, and no acknowledged message is lost."""

import pathlib

import kafka
from system import Ensemble, inline_command, run_shell

NAME = "Kafka with SASL"
VERSIONS = kafka.VERSIONS
SCENARIO = "only brokers may write znodes"
SETTINGS = "`zookeeper.connect`, `zookeeper.set.acl=true`, JAAS file"

# Other clients may read the first but not change it, and may not even read the second.
TOPIC, USER = "/kafka/brokers/topics/t", "/kafka/config/users/alice"


def run(directory: pathlib.Path, version: str) -> str:
    ensemble, jars = Ensemble(directory / "ensemble"), kafka.jars_of(version)
    if ensemble.secured:
        admin = run_shell(directory, jars, ensemble, inline_command("Configure the clients", "create /kafka"), user="admin")
        assert admin.matches("Created /kafka"), "the administrator could not create the chroot"
    result = kafka.drive(directory, jars, ensemble, ensemble.security.java_flags(directory, "app"), "zookeeper.set.acl=true\n")
    commands = [f"getAcl {TOPIC}", f"set {TOPIC} x", f"get {USER}", "create /kafka/intruder"]
    # A secured ensemble admits no anonymous client.
    outsider = run_shell(directory, jars, ensemble, *commands, user="other" if ensemble.secured else None)
    assert outsider.matches("'sasl,'app\n: cdrwa"), "the topic's ACL does not give the brokers full access"
    denied = set(outsider.matches("Insufficient permission : (.*)"))
    assert denied == {TOPIC, USER, "/kafka/intruder"}, f"another client was denied access only to {denied}"
    return result
