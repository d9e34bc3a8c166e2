"""kazoo's own tests of reconfig, with the servers under test in place of those that kazoo would start."""

import sys
import types

import pytest
from servers import Servers

# kazoo's module that starts ZooKeeper needs packages for certificates, which these tests have no use for.
sys.modules["kazoo.testing.common"] = types.SimpleNamespace(ZookeeperCluster=None)

from kazoo.testing import harness
from kazoo.tests.test_client import TestReconfig  # noqa: F401 (pytest collects it)

# `super:test` may do everything.
SETTINGS = ["reconfigEnabled=true\n", "DigestAuthenticationProvider.superDigest=super:D/InIHSb7yEEbrWz8b9l71RjZJU=\n"]


class Cluster:
    """Three servers, as kazoo's tests look at them."""

    def __init__(self, directory):
        self.servers = Servers(directory, 3, [SETTINGS] * 3)

    def __iter__(self):
        for server in self.servers.servers:
            yield types.SimpleNamespace(address=f"127.0.0.1:{server.port}", running=True)

    def terminate(self):
        self.servers.kill()


@pytest.fixture(scope="module", autouse=True)
def cluster(tmp_path_factory):
    cluster = Cluster(tmp_path_factory.mktemp("reconfig"))
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(harness, "get_global_cluster", lambda: cluster)
        yield
    cluster.terminate()
