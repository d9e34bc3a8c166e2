"""Restarting the servers one at a time, while the cluster DNS still returns the addresses of their previous pods."""

import pytest
from harness.images import CURRENT_TAG, NEXT_TAG
from harness.load import LoadFactory
from harness.manual import Manual
from harness.release import Release


@pytest.fixture
def led_by_server_1(release: Release) -> None:
    """Server 1 restarts last, so the two servers that have just got new addresses must form the quorum."""
    release.add_super_user()
    release.install()
    release.make_leader(1)


@pytest.mark.ci
@pytest.mark.usefixtures("led_by_server_1")
def test_rolling_upgrade(manual: Manual, release: Release, load: LoadFactory) -> None:
    before = release.pod_uids()
    with load():
        release.renew_dns_cache(2)
        manual.run("Upgrade", replace={f"image.tag={CURRENT_TAG}": f"image.tag={NEXT_TAG}"})
        release.wait_for_rollout()
    assert not set(before.values()) & set(release.pod_uids().values())
    assert all(pod["spec"]["containers"][0]["image"].endswith(f":{NEXT_TAG}") for pod in release.pods().values())


@pytest.mark.usefixtures("led_by_server_1")
def test_two_evictions(release: Release, load: LoadFactory) -> None:
    with load():
        release.renew_dns_cache(2)
        release.evict(2)
        release.evict(1)
        release.wait_for_rollout()
