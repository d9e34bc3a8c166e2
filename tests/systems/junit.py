"""Runs test classes that others wrote. `java/own_tests` starts Ringkeeper where they start a server within their own process."""

import itertools
import pathlib
from concurrent.futures import ThreadPoolExecutor

from system import BINARY, TARGET, Java, class_path, compiled

# What the classes of java/own_tests need, and ZooKeeper's servers.
ARTIFACTS = [
    "org.javassist:javassist:3.29.0-GA", "org.junit.platform:junit-platform-launcher:1.8.2", "org.junit.jupiter:junit-jupiter:5.8.2",
    "org.junit.jupiter:junit-jupiter-api:5.8.2", "org.junit.vintage:junit-vintage-engine:5.8.2", "org.mockito:mockito-core:4.9.0",
    "org.xerial.snappy:snappy-java:1.1.10.5", "io.dropwizard.metrics:metrics-core:4.1.12.1", "commons-io:commons-io:2.17.0",
    "org.hamcrest:hamcrest:2.2",
]

# As ZooKeeper's own build starts its tests.
PROPERTIES = ["-Dzookeeper.DigestAuthenticationProvider.superDigest=super:D/InIHSb7yEEbrWz8b9l71RjZJU=", "-Djava.net.preferIPv4Stack=true"]

# They wait more than they compute.
AT_ONCE = 4


class Tests:
    """Classes of one package, run by a program in the last of these folders of `java`."""

    def __init__(self, directory: pathlib.Path, package: str, program: str, folders: list[str], artifacts: list[str]) -> None:
        self.directory, self.package, self.program = directory, package, program
        self.jars = class_path(*ARTIFACTS, *artifacts)
        for folder in folders:
            self.jars = f"{compiled(directory, folder, self.jars)}:{self.jars}"

    def outcomes(self, classes: list[str], properties) -> list[tuple[str, str]]:
        """Names of all tests, each with its failure or an empty text. `properties` has the arguments of a class for Java."""

        def settled(number: int, name: str) -> list[tuple[str, str]]:
            # Each class has ports of its own.
            ports = [f"-Dtest.junit.threads={len(classes)}", f"-Dzookeeper.junit.threadid={number}"]
            arguments = [*ports, *properties(name)]
            first = self.run(name, arguments)
            # Some tests end after a few seconds, which are not enough on a busy machine.
            is_late = any("TimeoutException" in why for _, why in first)
            return self.run(name, arguments) if is_late else first

        with ThreadPoolExecutor(AT_ONCE) as several:
            return [outcome for outcomes in several.map(settled, itertools.count(1), classes) for outcome in outcomes]

    def run(self, name: str, arguments: list[str]) -> list[tuple[str, str]]:
        """Runs a class in a process of its own: tests leave properties behind."""
        server = [] if TARGET == "zookeeper" else [f"-Dringkeeper={BINARY}"]
        output = self.directory / f"{name}.txt"
        output.unlink(missing_ok=True)
        places = f"-Dbuild.test.dir={self.directory}"
        Java(output, self.jars, places, *server, *arguments, f"ringkeeper.{self.program}", f"{self.package}.{name}").finish()
        return read(output)


def read(output: pathlib.Path) -> list[tuple[str, str]]:
    """Names of the tests in the output of a class, each with its failure or an empty text."""
    lines = output.read_text(errors="replace").splitlines()
    passed = [(line.removeprefix("ok "), "") for line in lines if line.startswith("ok ")]
    failed = [line.removeprefix("FAILED ").partition(": ") for line in lines if line.startswith("FAILED ")]
    assert passed or failed, f"{output.name} has no tests"
    return passed + [(test, why or "no reason given") for test, _, why in failed]


def count_passed(left_out: set[str], outcomes: list[tuple[str, str]]) -> int:
    """Number of tests, without those left out, of which all must have passed."""
    counted = [(name, why) for name, why in outcomes if name not in left_out]
    failed = [f"{name}: {why}" for name, why in counted if why]
    assert not failed, "\n".join(failed)
    return len(counted)
