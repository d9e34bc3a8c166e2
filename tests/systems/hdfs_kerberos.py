"""HDFS whose failover controllers authenticate with Kerberos: failover works as usual, and no other client can access the lock."""

import pathlib

import hdfs
from realm import Realm
from system import Ensemble, run_shell

NAME = "HDFS with Kerberos"
VERSIONS = hdfs.VERSIONS
SCENARIO = "ACL on the failover lock"
SETTINGS = "`ha.zookeeper.quorum`, `ha.zookeeper.acl=sasl:hdfs:cdrwa`, JAAS file"

LOCK = "/hadoop-ha/cluster/ActiveStandbyElectorLock"


def run(directory: pathlib.Path, version: str) -> str:
    realm = Realm(directory / "realm", "zookeeper/localhost", "hdfs/localhost")
    login = directory / "login.conf"
    login.write_text(realm.section("Server", "zookeeper/localhost") + realm.section("Client", "hdfs/localhost"))
    names = ["kerberos.removeHostFromPrincipal=true\n", "kerberos.removeRealmFromPrincipal=true\n"]
    realms = [f"java.security.krb5.conf={realm.config}\n"]
    ensemble = Ensemble(directory / "ensemble", [f"java.security.auth.login.config={login}\n", *names, *realms])
    jars = hdfs.jars_of(version)
    flags = [f"-Djava.security.auth.login.config={login}", f"-Djava.security.krb5.conf={realm.config}"]
    flags += ["-Dzookeeper.server.principal=zookeeper/localhost"]
    result = hdfs.drive(directory, jars, ensemble, flags, {"ha.zookeeper.acl": "sasl:hdfs:cdrwa"})
    anonymous = run_shell(directory, jars, ensemble, f"get {LOCK}", f"delete {LOCK}")
    assert len(anonymous.matches(f"Insufficient permission : {LOCK}")) == 2, "an unauthenticated client can access the lock"
    return result
