"""Gives the same JAAS files, name rules and Java flags to ZooKeeper and to Ringkeeper, with a real KDC, and compares who a client is.

A server's settings are tried with ZooKeeper's shell, and a shell's settings on both servers. docs/reference/authentication.md lists the differences.
"""

import os
import pathlib
import re
import subprocess
from dataclasses import dataclass, field
from string import Template

from realm import NAME as REALM
from realm import TRUSTED, Realm
from system import BINARY, DIGEST_LOGIN, REPOSITORY, TIMEOUT, Program, class_path, free_port, query, wait_until

NAME = "ZooKeeper's JAAS files"
VERSIONS = ["3.9.4"]
SCENARIO = "both servers, both shells"
SETTINGS = "JAAS file, `JVMFLAGS`"

NO_SERVER, ANONYMOUS, REJECTED = "the server does not start", "connected without a SASL identity", "rejected"
ALICE, BOB, HDFS = f"alice@{REALM}", f"bob@{TRUSTED}", f"hdfs/nn1@{REALM}"

# In files and flags, %keys is the keytab of all principals, %dir the test's directory, and %file the JAAS file.
KERBEROS = "com.sun.security.auth.module.Krb5LoginModule"
KEY = f'{KERBEROS} required useKeyTab=true storeKey=true keyTab="%keys"'
SERVER_KEY = f'{KEY} principal="zookeeper/localhost@{REALM}"'
CACHE = f"{KERBEROS} required useKeyTab=false useTicketCache=true"
USERS = f'{DIGEST_LOGIN} required user_app="secret"'
PASSWORD = f'{DIGEST_LOGIN} required username="app" password="secret"'
PLAIN = "org.apache.kafka.common.security.plain.PlainLoginModule"
# Without it, ZooKeeper's whoami shows no SASL identity.
PROVIDER = "authProvider.1=org.apache.zookeeper.server.auth.SASLAuthenticationProvider"
FILE = "-Djava.security.auth.login.config="
SHORT = "-Dzookeeper.kerberos.removeHostFromPrincipal=true -Dzookeeper.kerberos.removeRealmFromPrincipal=true"
RULES = f"{SHORT} -Dzookeeper.security.auth_to_local="


def key_of(principal: str) -> str:
    return f'{KEY} principal="{principal}"'


@dataclass(frozen=True)
class Side:
    """The modules of one side's section, or with `{` its whole file; and its flags, which follow the one that names the file."""

    modules: str
    flags: str = ""
    # Variable that holds the flags.
    variable: str = "JVMFLAGS"


@dataclass(frozen=True)
class Row:
    name: str
    # What a client is with ZooKeeper.
    outcome: str
    server: Side = Side(SERVER_KEY)
    client: Side = Side(key_of(ALICE))
    host: str = "localhost"
    # Owner of the default ticket cache.
    kinit: str | None = None
    # Ringkeeper's outcome and the reason, if it differs on purpose.
    differs: tuple[str, str] | None = None
    # Texts that Ringkeeper must print.
    prints: list[str] = field(default_factory=list)


SERVERS = [
    Row("keytab", ALICE),
    Row("principal without a realm", "hdfs", Side(f'{KEY} principal="zookeeper/localhost"', SHORT), Side(key_of(HDFS))),
    Row("host stays", "hdfs/nn1", Side(SERVER_KEY, "-Dzookeeper.kerberos.removeRealmFromPrincipal=true"), Side(key_of(HDFS))),
    Row("trusted realm", BOB, client=Side(key_of(BOB))),
    Row("trusted realm, short names", BOB, Side(SERVER_KEY, SHORT), Side(key_of(BOB))),
    Row(
        "quoting in a rule",
        "bob",
        Side(SERVER_KEY, rf"{RULES}RULE:[1:$1@$0](.*@\Q{TRUSTED}\E$)s/@\Q{TRUSTED}\E$//DEFAULT"),
        Side(key_of(BOB)),
    ),
    Row("escapes in a replacement", "bob.ad", Side(SERVER_KEY, rf"{RULES}RULE:[1:$1]s/(b.*)/$1\.ad/"), Side(key_of(BOB))),
    Row("rule that leaves the realm", BOB, Side(SERVER_KEY, f"{RULES}RULE:[1:$1@$0]"), Side(key_of(BOB))),
    Row(
        "system properties",
        ALICE,
        Side(f'Server {{ {KEY} keyTab="${{keys}}" principal="zookeeper${{/}}${{host}}"; }};', "-Dkeys=%keys -Dhost=localhost"),
    ),
    Row("unset system property", NO_SERVER, Side(f'Server {{ {SERVER_KEY} keyTab="${{keys}}"; }};'), prints=["property keys"]),
    Row("principal in a flag", ALICE, Side(f"{KEY} principal=other", "-Dsun.security.krb5.principal=zookeeper/localhost")),
    Row("type of the keytab", ALICE, Side(f'{SERVER_KEY} keyTab="FILE:%keys"')),
    Row("file as a URL", ALICE, Side(SERVER_KEY, f"{FILE}=file://%file")),
    Row("variable of Java", ALICE, Side(SERVER_KEY, variable="JAVA_TOOL_OPTIONS")),
    Row("other section", ALICE, Side(f"Mine {{ {SERVER_KEY}; }};", "-Dzookeeper.sasl.serverconfig=Mine")),
    Row("Kerberos as the second module", ALICE, Side(f"{USERS}; {SERVER_KEY}"), prints=["passwords in section Server"]),
    Row(
        "sufficient passwords first",
        "app",
        Side(f"{DIGEST_LOGIN} sufficient user_app=secret; {SERVER_KEY}"),
        Side(PASSWORD),
        prints=["not used"],
    ),
    Row("users in the second module", "app", Side(f"{DIGEST_LOGIN} required; {USERS}"), Side(PASSWORD)),
    Row("Kafka's module", "app", Side(f"{PLAIN} required username=a password=b user_app=secret"), Side(PASSWORD)),
    Row("escapes and comments", "app", Side(f'{DIGEST_LOGIN} required a=b// c\n user_app="s\\145cret"/* d */'), Side(PASSWORD)),
    Row(
        "options without effect",
        ALICE,
        Side(f"{SERVER_KEY} debug=true", "-Dsun.security.krb5.rcache=none"),
        prints=["debug", "krb5.rcache"],
    ),
    Row(
        "no section, no login",
        ANONYMOUS,
        Side(f"Client {{ {PASSWORD}; }};"),
        Side("Other { a.B required; };"),
        prints=["no section Server"],
    ),
    Row("missing file", NO_SERVER, Side(SERVER_KEY, f"{FILE}%dir/missing"), prints=["cannot be read"]),
    Row("syntax error", NO_SERVER, Side(f"Server {{ {SERVER_KEY} }};"), prints=["line 1"]),
    Row("unknown module", NO_SERVER, Side("a.B required"), prints=["a.B"]),
    Row("missing keytab", NO_SERVER, Side(f'{SERVER_KEY} keyTab="%dir/missing"'), prints=["No such file"]),
    Row("keytab without the principal", NO_SERVER, Side(key_of("zookeeper/other")), prints=["no key for zookeeper/other"]),
    Row("no storeKey", REJECTED, Side(f"{SERVER_KEY} storeKey=false"), differs=(ALICE, "the keytab is always used")),
    Row("keyTab without useKeyTab", NO_SERVER, Side(f"{SERVER_KEY} useKeyTab=false"), differs=(ALICE, "the keytab is always used")),
    Row(
        "section twice",
        NO_SERVER,
        Side(f"Server {{ {SERVER_KEY}; }};" * 2),
        differs=(ALICE, "the first one is used"),
        prints=["more than once"],
    ),
    Row(
        "optional Kerberos that fails",
        "app",
        Side(f'{USERS}; {KERBEROS} optional useKeyTab=true keyTab="%dir/missing" principal="zookeeper/localhost"'),
        Side(PASSWORD),
        differs=(NO_SERVER, "a configured protection works, or the server does not start"),
    ),
]

ZK = Side(key_of("zk/localhost"))
SHELLS = [
    Row("keytab", ALICE),
    Row("password", "app", Side(USERS), Side(PASSWORD)),
    Row("wrong password", REJECTED, Side(USERS), Side(f"{PASSWORD} password=wrong")),
    Row("Kafka's module", "app", Side(USERS), Side(f"{PLAIN} required username=app password=secret")),
    Row("CLIENT_JVMFLAGS", ALICE, client=Side(key_of(ALICE), variable="CLIENT_JVMFLAGS")),
    Row("ticket cache", ALICE, client=Side(CACHE), kinit=ALICE),
    Row("ticket cache of a trusted realm", BOB, client=Side(CACHE), kinit=BOB),
    Row("named ticket cache", BOB, client=Side(f'{CACHE} ticketCache="%dir/bob"'), kinit=ALICE),
    Row("renewTGT", ALICE, client=Side(f"{CACHE} renewTGT=true"), kinit=ALICE, prints=["renewTGT"]),
    Row("cache of another user, and a keytab", HDFS, client=Side(f"{key_of(HDFS)} useTicketCache=true"), kinit=ALICE),
    Row(
        "cache, and no keytab", ALICE, client=Side(f'{key_of(ALICE)} keyTab="%dir/missing" storeKey=false useTicketCache=true'), kinit=ALICE
    ),
    Row("cache of another user", ANONYMOUS, client=Side(f'{CACHE} principal="{HDFS}"'), kinit=ALICE, prints=["kinit"]),
    Row("no kinit", ANONYMOUS, client=Side(CACHE), prints=["kinit", "No Kerberos credentials available"]),
    Row("no section", ANONYMOUS, client=Side(f"Server {{ {SERVER_KEY}; }};"), prints=["no section Client"]),
    Row("missing file", ANONYMOUS, client=Side(CACHE, f"{FILE}%dir/missing"), prints=["cannot be read"]),
    Row("empty file name", ANONYMOUS, client=Side(CACHE, FILE), kinit=ALICE),
    Row("switched off", ANONYMOUS, client=Side(key_of(ALICE), "-Dzookeeper.sasl.client=false")),
    Row("other section", ALICE, client=Side(f"Mine {{ {key_of(ALICE)}; }};", "-Dzookeeper.sasl.clientconfig=Mine")),
    Row("address of the server", ALICE, host="127.0.0.1"),
    Row("service name", ALICE, ZK, Side(key_of(ALICE), "-Dzookeeper.sasl.client.username=zk")),
    Row("server's principal", ALICE, ZK, Side(key_of(ALICE), f"-Dzookeeper.server.principal=zk/localhost@{REALM}")),
    Row(
        "unknown service",
        REJECTED,
        client=Side(key_of(ALICE), "-Dzookeeper.sasl.client.username=x"),
        prints=["not found in Kerberos database"],
    ),
    Row("password for a server without SASL", REJECTED, Side("Other { a.B required; };"), Side(PASSWORD)),
    Row("ticket for a server without SASL", REJECTED, Side("Other { a.B required; };")),
]


class Placeholders(Template):
    delimiter = "%"


class Bench:
    """Runs servers and shells of both products."""

    def __init__(self, directory: pathlib.Path, version: str) -> None:
        self.directory = directory
        self.realm = Realm(directory / "realm", "zookeeper/localhost", "zk/localhost", ALICE, HDFS, BOB)
        artifacts = [f"org.apache.zookeeper:zookeeper:{version}", "org.apache.kafka:kafka-clients:3.9.2", "commons-cli:commons-cli:1.5.0"]
        self.jars = class_path(*artifacts, "io.dropwizard.metrics:metrics-core:4.2.26")
        self.servers: dict[tuple[bool, Side], tuple[Program, int | None]] = {}
        self.files = 0
        for user in (ALICE, BOB):
            kinit = ["kinit", "-k", "-t", self.realm.keys, "-c", directory / user.partition("@")[0], user]
            subprocess.run(kinit, check=True, env=os.environ | self.realm.environment)

    def command(self, side: Side, section: str, ours: list[object] | None, main: str, cache: str = "none") -> list[str]:
        """Returns a command line with these settings: `ours`, or else ZooKeeper's class `main`. Only a flag names krb5.conf."""
        self.files += 1
        file = self.directory / f"jaas-{self.files}.conf"
        places = {"keys": self.realm.keys, "dir": self.directory, "file": file}
        file.write_text(Placeholders(side.modules if "{" in side.modules else f"{section} {{ {side.modules}; }};").substitute(places))
        flags = f"-Dzookeeper.fips-mode=false -Djava.security.krb5.conf={self.realm.config} {FILE}{file} {side.flags}"
        flags = Placeholders(flags).substitute(places)
        variables = [
            f"{side.variable}={flags}",
            f"KRB5CCNAME=FILE:{self.directory / cache}",
            f"RINGKEEPER={BINARY}",
            f"ZOOCFGDIR={self.directory}",
        ]
        # ZooKeeper's scripts pass their variables on as words.
        java = [
            "java",
            "-XX:+UseSerialGC",
            "-XX:TieredStopAtLevel=1",
            "-cp",
            self.jars,
            *flags.split() * side.variable.endswith("JVMFLAGS"),
            main,
        ]
        return ["env", *variables, *map(str, ours or java)]

    def server(self, is_ours: bool, side: Side) -> tuple[Program, int | None]:
        """Returns a server with these settings, and its port if it has started."""
        if (is_ours, side) not in self.servers:
            port = free_port()
            config = self.directory / f"{port}.cfg"
            config.write_text(
                f"dataDir={self.directory}/{port}\nclientPort={port}\nclientPortAddress=127.0.0.1\nadmin.enableServer=false\n{PROVIDER}\n"
            )
            command = self.command(
                side, "Server", [BINARY, "serve"] if is_ours else None, "org.apache.zookeeper.server.ZooKeeperServerMain"
            )
            server = Program(self.directory / f"{port}.txt", *command, config)
            wait_until("a server's start", lambda: server.process.poll() is not None or "Mode: " in query(port, "srvr"))
            is_running = server.process.poll() is None
            if is_ours:
                check = [*command[:-1], "config", "--check", config]
                assert (subprocess.run(check, check=False, capture_output=True).returncode == 0) == is_running, f"config --check: {side}"
            self.servers[is_ours, side] = server, port if is_running else None
        return self.servers[is_ours, side]

    def stop_servers(self) -> None:
        for server, _ in self.servers.values():
            server.kill()
        self.servers.clear()

    def outcome(self, row: Row, *, our_server: bool, our_shell: bool) -> tuple[str, str]:
        """Returns who the client is, and what server and shell have printed."""
        server, port = self.server(our_server, row.server)
        if port is None:
            return NO_SERVER, server.output.read_text()
        ours = [REPOSITORY / "deploy/bin/zkCli.sh"] if our_shell else None
        command = self.command(row.client, "Client", ours, "org.apache.zookeeper.ZooKeeperMain", (row.kinit or "none").partition("@")[0])
        command += ["-server", f"{row.host}:{port}"]
        printed = subprocess.run(
            command, input="whoami\n", check=False, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=TIMEOUT
        ).stdout
        identities = dict(re.findall(r"^(sasl|ip): (.*)$", printed, re.MULTILINE))
        return identities.get("sasl") or (ANONYMOUS if identities else REJECTED), printed if our_shell else server.output.read_text()


def problems_of(bench: Bench, row: Row, *, of_shell: bool) -> list[str]:
    reference, _ = bench.outcome(row, our_server=False, our_shell=False)
    problems = [f"ZooKeeper: {reference}, expected {row.outcome}"] * (reference != row.outcome)
    expected = row.differs[0] if row.differs else row.outcome
    for our_server in (False, True) if of_shell else (True,):
        outcome, printed = bench.outcome(row, our_server=our_server, our_shell=of_shell)
        if outcome != expected or not all(text in printed for text in row.prints):
            problems.append(f"Ringkeeper: {outcome}, expected {expected} and the texts {row.prints}, in:\n{printed}")
    return [f"{'shell' if of_shell else 'server'}, {row.name}: {problem}" for problem in problems]


def run(directory: pathlib.Path, version: str) -> str:
    bench, problems = Bench(directory, version), []
    for row in SERVERS:
        problems += problems_of(bench, row, of_shell=False)
        bench.stop_servers()
    for row in SHELLS:
        problems += problems_of(bench, row, of_shell=True)
    assert not problems, "\n".join(problems)
    differences = sum(row.differs is not None for row in SERVERS + SHELLS)
    return f"{len(SERVERS + SHELLS) - differences} cases agree; {differences} [differ](authentication.md#differences-from-zookeeper)"
