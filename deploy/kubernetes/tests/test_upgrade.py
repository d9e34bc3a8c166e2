"""Restarting the servers one at a time, while the cluster DNS still returns the addresses of their previous pods."""

import pytest
from harness.faults import unmountable_volume
from harness.images import CURRENT_TAG, NEXT_TAG
from harness.load import LoadFactory
from harness.manual import Manual
from harness.release import Release
from harness.shell import assert_failed
from launcher.system import wait_until

# Server 1 restarts last, so if it leads, the two servers that have just got new addresses must form the next quorum.
LEADERS = [pytest.param(1, marks=pytest.mark.ci), 2, 3]


@pytest.mark.parametrize("leader", LEADERS)
def test_rolling_upgrade(manual: Manual, release: Release, load: LoadFactory, leader: int) -> None:
    release.add_super_user()
    release.install()
    release.make_leader(leader)
    before = release.pod_uids()
    with load():
        release.renew_dns_cache(2)
        manual.run("Upgrade", replace={f"image.tag={CURRENT_TAG}": f"image.tag={NEXT_TAG}"})
        release.wait_for_rollout()
    assert not set(before.values()) & set(release.pod_uids().values())
    assert all(pod["spec"]["containers"][0]["image"].endswith(f":{NEXT_TAG}") for pod in release.pods().values())


@pytest.mark.parametrize("leader", [1, 2, 3])
def test_evictions(release: Release, load: LoadFactory, leader: int) -> None:
    """As when the nodes are drained in turn. The leader goes after the two servers that must then form the quorum."""
    release.add_super_user()
    release.install()
    release.make_leader(leader)
    followers = [server for server in (2, 1, 3) if server != leader]
    with load():
        release.renew_dns_cache(followers[0])
        for server in (*followers, leader):
            release.evict(server)
        release.wait_for_rollout()


def test_restarts_are_rejected_while_a_server_is_down(manual: Manual, release: Release, load: LoadFactory) -> None:
    release.install()
    release.upgrade("--set config.tickTime=1500")
    running = release.pod_uids()
    with load():
        with unmountable_volume(release, 1):
            assert_failed(release.upgrade(f"--set image.tag={NEXT_TAG}", check=False), "not ready: zookeeper-1")
            assert_failed(manual.run("Roll back", check=False), "zookeeper-check")
            assert "Server 1 is not ready" in release.sh("kubectl logs job/zookeeper-check")
            manual.run("Roll back", 1)
            assert_failed(release.request_eviction(3, check=False), "disruption budget")
            # An upgrade that restarts nothing is safe.
            release.upgrade("--set config.tickTime=1500,networkPolicy.enabled=true", wait=False)
            release.sh("helm rollback zookeeper")
            assert all(release.pod_uids()[server] == running[server] for server in (2, 3))
        manual.run("While a server is down", replace={"=OnDelete": f"=OnDelete --set image.tag={NEXT_TAG}"})
        release.wait_for_rollout()
    assert all(pod["spec"]["containers"][0]["image"].endswith(f":{NEXT_TAG}") for pod in release.pods().values())


def test_a_wrong_setting_is_undone_by_a_rollback_or_an_upgrade(manual: Manual, release: Release, load: LoadFactory) -> None:
    def break_pod_3() -> None:
        release.upgrade("--set extraEnvVars[0].name=RINGKEEPER_TICK_TIME,extraEnvVars[0].value=never", wait=False)
        wait_until("pod 3 to crash", lambda: "tickTime" in release.sh("kubectl logs zookeeper-3 --previous", quiet=True))

    release.add_super_user()
    release.install("--set config.reconfigEnabled=true")
    running = release.pod_uids()
    with load():
        break_pod_3()
        manual.run("Roll back")
        release.wait_for_rollout()
        break_pod_3()
        release.upgrade("--set-json extraEnvVars=[]")
    assert all(release.pod_uids()[server] == running[server] for server in (1, 2))


def test_a_rollback_works_without_a_quorum(manual: Manual, release: Release) -> None:
    release.add_super_user()
    release.install("--set config.reconfigEnabled=true,replicaCount=1")
    release.cli("create /kept")
    release.upgrade("--no-hooks --set image.tag=missing,image.pullPolicy=Never", wait=False)
    release.sh("kubectl wait pod/zookeeper-1 --for=condition=Ready=false --timeout=2m")
    manual.run("Roll back")
    release.wait_for_rollout()
    assert "kept" in release.cli("ls /")


def test_a_canary_is_not_continued_while_a_server_is_down(release: Release) -> None:
    partition = "updateStrategy.rollingUpdate.partition"
    release.install()
    release.upgrade(f"--set image.tag={NEXT_TAG},{partition}=2", wait=False)
    with unmountable_volume(release, 1):
        release.sh("kubectl wait pod/zookeeper-2 --for=condition=Ready --timeout=2m")
        assert_failed(release.upgrade(f"--set {partition}=0", check=False), "not ready: zookeeper-1")
