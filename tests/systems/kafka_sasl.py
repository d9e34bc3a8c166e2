"""Kafka whose brokers authenticate with SASL: ACLs protect their znodes, and no acknowledged message is lost."""

import pathlib

import kafka
from system import DIGEST_LOGIN, USERS, Ensemble, run_unauthenticated

NAME = "Kafka with SASL"
VERSIONS = kafka.VERSIONS
SCENARIO = "only brokers may write znodes"
SETTINGS = "`zookeeper.connect`, `zookeeper.set.acl=true`, JAAS file"

# What one who has not logged in may see, but not change, and what he may not even see.
TOPIC, USER = "/kafka/brokers/topics/t", "/kafka/config/users/alice"


def run(directory: pathlib.Path, version: str) -> str:
    ensemble, jars, login = Ensemble(directory / "ensemble"), kafka.jars_of(version), directory / "client.conf"
    login.write_text(f'Client {{ {DIGEST_LOGIN} required username="app" password="{USERS["app"]}"; }};\n')
    result = kafka.drive(directory, jars, ensemble, [f"-Djava.security.auth.login.config={login}"], "zookeeper.set.acl=true\n")
    anonymous = run_unauthenticated(directory, jars, ensemble.hosts(), f"getAcl {TOPIC}", f"set {TOPIC} x", f"get {USER}")
    assert anonymous.matches("'sasl,'app\n: cdrwa"), "the topic's ACL does not give the brokers full access"
    refused = set(anonymous.matches("Insufficient permission : (.*)"))
    assert refused == {TOPIC, USER}, f"an unauthenticated client was denied access only to {refused}"
    return result
