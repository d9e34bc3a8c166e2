"""Installations of the last release keep their data, volumes and values."""

import json

import pytest
from harness.certificates import create_secrets
from harness.images import CURRENT_TAG, REGISTRY
from harness.load import LoadFactory
from harness.manual import Manual
from harness.release import CHART, Release
from launcher.system import ROOT

COMMIT = "b9530fb0"


@pytest.fixture
def released(release: Release) -> str:
    """A directory with the files of the last release."""
    if release.sh(f"git -C {ROOT} cat-file -e {COMMIT}", check=False, quiet=True).status != 0:
        pytest.skip(f"this checkout lacks commit {COMMIT}")
    release.sh(f"mkdir released; git -C {ROOT} archive {COMMIT} deploy | tar -x -C released")
    return "released"


@pytest.mark.parametrize("reconfig", [False, True], ids=["static", "reconfig"])
@pytest.mark.usefixtures("released_tag")
def test_chart(manual: Manual, release: Release, load: LoadFactory, released: str, reconfig: bool) -> None:
    release.add_super_user()
    release.add_values(
        {
            "image": {"registry": REGISTRY},
            "dataLogDir": "/var/lib/ringkeeper-log",
            "config": {"tickTime": 1500, "reconfigEnabled": reconfig},
            "backup": {"enabled": True, "schedule": "0 0 1 1 *"},
        }
    )
    release.helm(f"install zookeeper {released}/{CHART} --values my-values.yaml", check=True, wait=True)
    release.cli("create /kept")
    release.make_leader(1)
    release.sh("kubectl create job old --from=cronjob/zookeeper-backup; kubectl wait job/old --for=condition=Complete --timeout=3m")
    claims = release.sh("kubectl get pvc --output=jsonpath='{..uid}'")
    with load():
        manual.run("Upgrade")
        release.wait_for_rollout()
    assert CURRENT_TAG in release.exec(1, "ringkeeper --version") and "kept" in release.cli("ls /")
    assert release.sh("kubectl get pvc --output=jsonpath='{..uid}'") == claims
    values = json.loads(release.sh("helm get values zookeeper --output=json").stdout)
    del values["image"]["tag"]
    assert values == release.values
    release.sh("kubectl create job new --from=cronjob/zookeeper-backup; kubectl wait job/new --for=condition=Complete --timeout=3m")
    if reconfig:
        release.upgrade("--set replicaCount=5")
        assert release.voters() == [1, 2, 3, 4, 5]


def test_upgrade_and_rollback_without_a_plaintext_port(
    manual: Manual, release: Release, load: LoadFactory, released: str, released_tag: str
) -> None:
    def assert_closed() -> None:
        assert release.voters() == sorted(release.pods())
        for server in release.pods():
            release.exec(server, "sh -c 'nc -z localhost 3181 && ! nc -z localhost 2181'")

    tls = create_secrets(release)
    release.add_super_user()
    image = {"registry": REGISTRY, "tag": released_tag}
    release.add_values({"image": image, "config": {"reconfigEnabled": True}, "service": {"disableBaseClientPort": True}})
    values = f"--values my-values.yaml --values {manual.save('TLS', 'tls.yaml')}"
    release.helm(f"install zookeeper {released}/{CHART} {values}", check=True, wait=True)
    with load(tls=tls):
        before = release.pod_uids()
        release.upgrade()
        assert release.pod_uids() == before, "the chart alone restarted a server"
        release.upgrade(f"--set image.tag={CURRENT_TAG},replicaCount=4")
        assert_closed()
        release.helm("rollback zookeeper 1", check=True, wait=True)
        assert_closed()
        # This revision runs the current hooks with the released binary.
        release.helm("rollback zookeeper 2", check=True, wait=True)


@pytest.mark.usefixtures("released_tag")
def test_plain_manifest(release: Release, released: str) -> None:
    def apply(directory: str) -> None:
        # Three servers must fit on one small node.
        smaller = 's/topologyKey: kubernetes.io.hostname/topologyKey: none/; s/cpu: "1"/cpu: 10m/; s/coordinatio[n]/coordination/g'
        release.sh(f"sed '{smaller}' {directory}/deploy/kubernetes/ringkeeper.yaml | kubectl apply --filename=-")
        release.sh("kubectl rollout status statefulset/ringkeeper")

    apply(released)
    release.sh("kubectl exec ringkeeper-1 -- ringkeeper cli create /kept")
    claims = release.sh("kubectl get pvc --output=jsonpath='{..uid}'")
    apply(".")
    assert CURRENT_TAG in release.sh("kubectl exec ringkeeper-1 -- ringkeeper --version")
    assert "kept" in release.sh("kubectl exec ringkeeper-1 -- ringkeeper cli ls /")
    assert release.sh("kubectl get pvc --output=jsonpath='{..uid}'") == claims
