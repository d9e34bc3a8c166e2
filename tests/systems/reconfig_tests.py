"""ZooKeeper's own tests of ensembles whose members change."""

import pathlib

from junit import PROPERTIES, Tests, count_passed

NAME = "ZooKeeper's reconfig tests"
VERSIONS = ["3.9.4"]
SCENARIO = "membership changes"
SETTINGS = "set by the tests"

CLASSES = """
    test.ReconfigTest test.ReconfigMisconfigTest test.StandaloneTest server.quorum.ReconfigFailureCasesTest
    server.quorum.ReconfigLegacyTest server.quorum.ReconfigRollingRestartCompatibilityTest server.quorum.StandaloneDisabledTest
    server.quorum.QuorumPeerMainMultiAddressTest
""".split()
# `own_tests` has ReconfigExceptionTest. Others want ZooKeeper's files to decide about the members, and not the replicated data
# (ReconfigBackupTest, ReconfigRecoveryTest), look into a leader (ReconfigDuringLeaderSyncTest), or set `observerMasterPort`
# (ObserverMasterTest).

# It has servers with IPv6 addresses, too.
BOTH_STACKS = "server.quorum.QuorumPeerMainMultiAddressTest"

# Tests that read JMX beans, or ask a server of ZooKeeper's in their process.
INSIDE = set("""
    test.ReconfigTest.testJMXBeanAfterRemoveAddOne test.ReconfigTest.testJMXBeanAfterRoleChange
    test.StandaloneTest.testStandaloneReconfigFails
""".split())

# Tests that expect what Ringkeeper does otherwise on purpose, each group below its reason.
OTHERWISE = {
    # A server whose new client port is taken keeps the former one.
    "test.ReconfigTest.testPortChangeToBlockedPortFollower", "test.ReconfigTest.testPortChangeToBlockedPortLeader",
    # The first members are a transaction, so their version is above 100000000.
    "test.ReconfigTest.testInitialConfigHasPositiveVersion",
    # An ensemble is founded by all its voters, not by a majority.
    "server.quorum.ReconfigFailureCasesTest.testObserverToParticipantConversionFails",
    # Servers write the files with the members after their first answers to clients.
    "server.quorum.ReconfigLegacyTest.testConfigFileBackwardCompatibility",
    # Without reconfigEnabled a new server waits until the others have its line.
    "server.quorum.ReconfigRollingRestartCompatibilityTest.testExtendingQuorumWithNewMembers",
    "server.quorum.ReconfigRollingRestartCompatibilityTest.testRollingRestartWithExtendedMembershipConfig",
    "server.quorum.ReconfigRollingRestartCompatibilityTest.testRollingRestartWithHostAddedAndRemoved",
    # A new server serves no clients until a reconfiguration adds it.
    "server.quorum.StandaloneDisabledTest.startSingleServerTest",
    # Several addresses need no switch.
    "server.quorum.QuorumPeerMainMultiAddressTest.shouldFailToReconfigWithMultipleAddressesWhenFeatureIsDisabled",
}


def run(directory: pathlib.Path, version: str) -> str:
    artifacts = [f"org.apache.zookeeper:zookeeper:{version}", f"org.apache.zookeeper:zookeeper:{version}:tests"]
    tests = Tests(directory, "org.apache.zookeeper", "OwnTests", ["own_tests"], artifacts)
    outcomes = tests.outcomes(CLASSES, lambda name: PROPERTIES[: 1 if name == BOTH_STACKS else 2])
    passed = count_passed(INSIDE | OTHERWISE, outcomes)
    left_out = f"{len(INSIDE)} need server internals, {len(OTHERWISE)} differ by design"
    return f"{passed} tests in {len(CLASSES)} classes pass; {left_out}"
