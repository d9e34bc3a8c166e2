"""Larger volumes, and lost ones."""

import pytest
from harness.load import LoadFactory
from harness.manual import Manual
from harness.release import Release
from harness.shell import assert_failed
from launcher.system import wait_until


@pytest.mark.parametrize("reconfig", [False, True], ids=["static", "reconfig"])
def test_expanding_restarts_no_server(manual: Manual, release: Release, load: LoadFactory, reconfig: bool) -> None:
    release.add_super_user()
    release.install(f"--set config.reconfigEnabled={str(reconfig).lower()}")
    before = release.pod_uids()
    with load():
        assert_failed(release.upgrade("--set dataLogDir=/log", check=False), "Volumes cannot be added or removed")
        manual.run("Expanding volumes")
        release.wait_for_rollout()
        assert release.get("pvc/ringkeeper-data-zookeeper-1")["spec"]["resources"]["requests"]["storage"] == "50Gi"
        if not reconfig:
            release.sh("kubectl delete statefulset zookeeper --cascade=orphan")
            assert_failed(release.upgrade("--set replicaCount=5", check=False), "this ensemble has servers 1-3")
    assert release.pod_uids() == before


def test_one_lost_log_volume(manual: Manual, release: Release, load: LoadFactory) -> None:
    manual.save("Values", "more.yaml", replace={"storageClass: fast": "storageClass: local"})
    release.install("--values more.yaml")
    with load():
        log = release.volume_directory("ringkeeper-log-zookeeper-2")
        release.sh(f"find {log} -mindepth 1 -delete")
        manual.run("One server")
        release.wait_for_rollout()
    assert release.volume_directory("ringkeeper-log-zookeeper-2") != log


@pytest.mark.parametrize("kind", ["static", "reconfig", "ephemeral"])
def test_two_of_three_lost(manual: Manual, release: Release, kind: str) -> None:
    release.add_super_user()
    release.add_values({"config": {"reconfigEnabled": kind == "reconfig"}, "persistence": {"enabled": kind != "ephemeral"}})
    release.install()
    release.cli("create /kept")
    release.sh("kubectl delete pvc ringkeeper-data-zookeeper-{2,3} --ignore-not-found --wait=false; kubectl delete pod zookeeper-{2,3}")
    release.sh("kubectl wait pod/zookeeper-1 --for=condition=Ready=false --timeout=2m")
    if kind == "ephemeral":
        assert_failed(release.upgrade("--set config.tickTime=1500", check=False), "the last copy of the data")
    manual.run("A majority", timeout=600)
    release.wait_for_rollout()
    assert release.voters() == [1, 2, 3]
    wait_until("the data on a new server", lambda: "kept" in release.cli("ls /", server=3))
