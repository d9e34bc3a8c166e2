"""Installing over the volumes of an uninstalled release, which hold its membership."""

from harness.manual import Manual
from harness.release import Release
from harness.shell import assert_failed


def test_the_same_servers_keep_the_data(manual: Manual, release: Release) -> None:
    release.install()
    release.cli("create /kept")
    manual.run("Reinstall")
    release.wait_for_rollout()
    assert "kept" in release.cli("ls /")
    release.uninstall()
    for other in ("replicaCount=1", "replicaCount=5", "minServerId=0"):
        assert_failed(release.install(f"--set {other}", check=False), "belong to an ensemble of the servers 1-3")


def test_fewer_servers_are_rejected_or_become_the_members(release: Release) -> None:
    reconfig = "--set config.reconfigEnabled=true"
    release.add_super_user()
    release.install(f"{reconfig} --set replicaCount=5")
    release.cli("create /kept")
    release.uninstall()
    assert_failed(release.install(check=False), "belong to an ensemble of the servers 1-5")
    assert_failed(release.install(f"{reconfig} --set replicaCount=1", check=False), "belong to an ensemble of the servers 1-5")

    # An installation that failed its check leaves no record.
    release.sh("kubectl delete configmap zookeeper-members")
    assert_failed(release.install("--set replicaCount=2", check=False), "zookeeper-check")
    assert "The servers have no leader" in release.sh("kubectl logs job/zookeeper-check")
    release.uninstall()

    release.install(reconfig)
    assert release.voters() == [1, 2, 3] and "kept" in release.cli("ls /")


def test_reinstall_works_when_the_volumes_do_not_match_the_members(release: Release) -> None:
    reconfig = "--set config.reconfigEnabled=true"
    release.add_super_user()
    release.install(f"{reconfig} --set replicaCount=5")
    release.upgrade("--set replicaCount=3")
    release.uninstall()
    release.install(f"{reconfig} --set replicaCount=5")
    assert release.voters() == [1, 2, 3, 4, 5]
    release.uninstall()
    release.sh("kubectl delete pvc ringkeeper-data-zookeeper-{4,5}")
    release.install(reconfig)
    assert release.voters() == [1, 2, 3]
