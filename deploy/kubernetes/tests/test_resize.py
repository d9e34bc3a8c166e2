"""Changing the number of servers."""

import pytest
from harness.load import LoadFactory
from harness.release import Release


@pytest.mark.ci
def test_grow_to_five_and_shrink_to_three(release: Release, load: LoadFactory) -> None:
    release.add_super_user()
    release.install("--set config.reconfigEnabled=true")
    before = release.pod_uids()
    with load():
        release.upgrade("--set replicaCount=5")
        assert release.voters() == [1, 2, 3, 4, 5]
    with load():
        # Removing the leader is the harder case.
        release.make_leader(5)
        release.upgrade("--set replicaCount=3")
        assert release.voters() == [1, 2, 3]
    assert release.pod_uids() == before, "resizing restarted a server"
