"""ZooKeeper's own tests of its client and of what servers answer, those that do not look into a server of their process."""

import pathlib
import subprocess

from junit import PROPERTIES, Tests, count_passed

NAME = "ZooKeeper's tests"
VERSIONS = ["3.9.4"]
SCENARIO = "client and server response tests"
SETTINGS = "set by the tests"

CLASSES = """
    test.ACLRootTest test.AsyncOpsTest test.AsyncTest test.AuthTest test.CheckTest test.ChrootAsyncTest test.ChrootClientTest
    test.ChrootTest test.ClientRetryTest test.ClientTest test.CreateTest test.DisconnectedWatcherTest test.EventTypeTest
    test.MultiAsyncTransactionTest test.MultiOperationTest test.NullDataTest test.PersistentRecursiveWatcherTest
    test.PersistentWatcherACLTest test.PersistentWatcherTest test.SessionTest test.SessionTimeoutTest test.StatTest
    test.SyncCallTest test.WatcherFuncTest test.WatcherTest GetAllChildrenNumberTest GetEphemeralsTest RemoveWatchesTest
    SaslAuthTest test.SaslAuthDesignatedClientTest test.SaslAuthFailDesignatedClientTest test.SaslAuthFailTest
    test.SaslAuthMissingClientConfigTest test.SaslAuthRequiredFailWrongSASLTest test.SaslAuthRequiredMultiClientTest
    test.SaslAuthRequiredTest test.SaslDigestAuthOverSSLTest test.SaslKerberosAuthOverSSLTest test.SaslSuperUserTest
    test.ClientSSLTest test.SSLAuthTest EnforceAuthenticationTest
    test.AuthSHA2Test test.DigestAuthDisabledTest test.EnsembleAuthTest test.ReconfigExceptionTest
    server.quorum.auth.QuorumAuthObserverTest server.quorum.auth.QuorumAuthUpgradeTest server.quorum.auth.QuorumDigestAuthTest
    server.quorum.auth.QuorumKerberosAuthTest server.quorum.auth.QuorumKerberosHostBasedAuthTest
""".split()
# Those about logins and TLS that are not here look into a server of their process, have none, or want what Ringkeeper refuses: SHA-3
# (AuthSHA3Test), a class as provider (KeyAuthClientTest), a server where nobody could log in (SaslAuthRequiredFailNoSASLTest), an
# ensemble that two of three found (QuorumSSLTest). SaslAuthDesignatedServerTest names its users to its own process only.

# Tests that have the server of their process fail on purpose, change its settings while it runs, or give it classes.
INSIDE = set("""
    test.ClientTest.testPathValidation test.ChrootClientTest.testPathValidation test.SaslSuperUserTest.testOtherSuperIsSuper
    test.SaslAuthDesignatedClientTest.testReadAccessUser test.ClientSSLTest.testSecureStandaloneServerAuthFail
    EnforceAuthenticationTest.testServerStartShouldFailWhenAuthProviderIsNotConfigured
    EnforceAuthenticationTest.testServerStartShouldFailWhenEnforceAuthSchemeIsNotConfigured
    server.quorum.auth.QuorumDigestAuthTest.testEnableQuorumServerRequireSaslWithoutQuorumLearnerRequireSasl
    server.quorum.auth.QuorumDigestAuthTest.testEnableQuorumAuthenticationConfigurations
""".split())
# Failure of tests that ask a server in their process for its watches or connections.
LOOKS_INSIDE = '"this.serverFactory" is null'


def key_stores(folder: pathlib.Path) -> None:
    """Like those of ZooKeeper's sources, which are not in the artifact: one of the server, which both sides trust, and a stranger's."""
    folder.mkdir()

    def keytool(store: str, *arguments: str) -> None:
        common = ["-noprompt", "-alias", "test", "-keystore", folder / f"{store}.jks", "-storetype", "JKS", "-storepass", "testpass"]
        subprocess.run(["keytool", *arguments, *common], cwd=folder, check=True, capture_output=True)

    for name in ["testKeyStore", "testUntrustedKeyStore"]:
        keytool(name, "-genkeypair", "-keyalg", "RSA", "-validity", "30", "-dname", "CN=localhost", "-keypass", "testpass")
    keytool("testKeyStore", "-exportcert", "-file", "certificate")
    keytool("testTrustStore", "-importcert", "-file", "certificate")


def run(directory: pathlib.Path, version: str) -> str:
    tests = Tests(directory, "org.apache.zookeeper", "OwnTests", ["own_tests"], [
        f"org.apache.zookeeper:zookeeper:{version}", f"org.apache.zookeeper:zookeeper:{version}:tests",
        "org.apache.kerby:kerb-simplekdc:2.0.0", "org.bouncycastle:bcprov-jdk18on:1.78",
    ])
    key_stores(directory / "ssl")
    outcomes = tests.outcomes(CLASSES, lambda _: [*PROPERTIES, f"-Dtest.data.dir={directory}"])
    inside = {name for name, why in outcomes if LOOKS_INSIDE in why} | INSIDE
    passed = count_passed(inside, outcomes)
    return f"{passed} tests in {len(CLASSES)} classes pass; {len(inside)} need server internals"
