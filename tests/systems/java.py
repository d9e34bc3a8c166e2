"""Tests the whole API of ZooKeeper's Java client, with clients that move between the servers."""

from pathlib import Path

from system import Ensemble, Java, class_path, compiled

NAME = "Java client"
VERSIONS = ["3.10.0"]
SCENARIO = "all operations; clients move between servers, without faults"
SETTINGS = "connection string"

# TLS needs it, and from 3.10 the client no longer brings it.
NETTY = [f"io.netty:netty-{name}:4.1.138.Final" for name in ["handler", "transport-native-epoll"]]


def run(directory: Path, version: str) -> str:
    jars = class_path(f"org.apache.zookeeper:zookeeper:{version}", *NETTY)
    classes = compiled(directory, "client", jars)
    ensemble = Ensemble(directory / "ensemble")
    security = ensemble.security
    arguments = [ensemble.hosts(), security.session_seconds * 1000, *security.identities]
    tests = Java(directory / "tests.txt", f"{classes}:{jars}", *security.java_flags(directory), "ClientTest", *arguments)
    tests.finish()
    return f"{len(tests.matches('(?m)^ok '))} tests passed"
