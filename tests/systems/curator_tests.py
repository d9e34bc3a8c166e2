"""Curator's own tests of its client, of `reconfig`, and of the `EnsembleTracker` that follows the members."""

from junit import Tests, count_passed
from system import Ensemble

NAME = "Curator's tests"
VERSIONS = ["5.9.0"]
SCENARIO = "client and `reconfig` test suites"
SETTINGS = "set by the tests"

RECONFIGURATION = "imps.TestReconfiguration"
CLASSES = """
    ensemble.TestEnsembleProvider schema.TestSchema state.TestCircuitBreaker state.TestCircuitBreakingConnectionStateListener
    state.TestConnectionStateManager imps.TestBlockUntilConnected imps.TestCompression imps.TestCompressionInTransactionNew
    imps.TestCompressionInTransactionOld imps.TestCreate imps.TestCreateReturningStat imps.TestDelete
    imps.TestEnabledSessionExpiredState imps.TestEnsureContainers imps.TestExistsBuilder imps.TestFailedDeleteManager
    imps.TestFramework imps.TestFrameworkBackground imps.TestFrameworkEdges imps.TestGzipCompressionProvider imps.TestMultiClient
    imps.TestNamespaceFacade imps.TestNeverConnected imps.TestReadOnly imps.TestSetData imps.TestTempFramework
    imps.TestTransactionsNew imps.TestTransactionsOld imps.TestWatcherIdentity imps.TestWatcherRemovalManager
    imps.TestWatchesBuilder imps.TestWithCluster
""".split()
# TestTtlNodes is not here: it gives a server 10 ms to delete a node.

def run(directory, version):
    tests = Tests(directory, "org.apache.curator.framework", "CuratorTests", ["own_tests", "curator_tests"], [
        f"org.apache.curator:curator-framework:{version}", f"org.apache.curator:curator-framework:{version}:tests",
        f"org.apache.curator:curator-test:{version}", "org.apache.zookeeper:zookeeper:3.9.4", "org.apache.zookeeper:zookeeper:3.9.4:tests",
        "org.assertj:assertj-core:3.23.1", "org.awaitility:awaitility:4.1.1", "com.fasterxml.jackson.dataformat:jackson-dataformat-yaml:2.15.2",
    ])
    classes = [RECONFIGURATION] + CLASSES * (not Ensemble.quick)
    outcomes = tests.outcomes(classes, lambda _: [f"-Djava.io.tmpdir={directory}"])
    return f"{count_passed(set(), outcomes)} tests in {len(classes)} classes pass"
