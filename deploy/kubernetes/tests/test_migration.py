"""Another project's StatefulSet with a real ZooKeeper, whose image is replaced."""

import contextlib
import json
import re
import shutil
import threading
from collections.abc import Iterator
from pathlib import Path

import pytest
from harness.images import CURRENT_TAG, REGISTRY
from harness.manual import Manual
from harness.release import Object, Release, address, is_ready
from kazoo.client import KazooClient
from kazoo.exceptions import KazooException
from launcher.system import wait_until

GUIDE = "Replace the image in a StatefulSet"
VARIABLES, STOP, COMPARE, PARALLEL, START = range(5)
JAR = Path("/usr/share/java/zookeeper.jar")
JAVA = Path(shutil.which("java") or "/usr/bin/java").resolve()
BITNAMI_DATA = "/bitnami/zookeeper/data"

pytestmark = [pytest.mark.ci, pytest.mark.skipif(not JAR.exists(), reason="needs Debian's ZooKeeper")]


def start_zookeeper(
    release: Release, mounts: dict[str, str], data: str, log: str, env: dict[str, str], readiness: Object | None = None
) -> None:
    """Creates three pods with the default policy, OrderedReady. They run the host's ZooKeeper until their image changes."""
    servers = [f"server.{n + 1}=zookeeper-{n}.zookeeper-headless.coordination.svc.cluster.local:2888:3888;2181" for n in range(3)]
    settings = f"dataDir={data} dataLogDir={log} tickTime=1000 initLimit=20 syncLimit=10 snapCount=100 preAllocSize=64"
    settings += " admin.enableServer=false quorumListenOnAllIPs=true"
    # Only the image ringkeeper:zookeeper has cub.
    script = f"""export ZOO_SERVER_ID=$((${{HOSTNAME##*-}} + 1))
        if command -v cub; then exec /entrypoint.sh /run.sh; fi
        mkdir -p {data} && echo $ZOO_SERVER_ID >{data}/myid
        printf '%s\\n' {settings} $ZOO_SERVERS >/tmp/zoo.cfg
        exec {JAVA} -Xmx128m -XX:+UseSerialGC -XX:TieredStopAtLevel=1 -Dsun.net.inetaddr.negative.ttl=1 -cp {JAR} \\
            org.apache.zookeeper.server.quorum.QuorumPeerMain /tmp/zoo.cfg"""
    host = {f"host{n}": str(path) for n, path in enumerate([JAVA.parents[1], JAR.parent, *Path("/etc").glob("java-*")])}
    container = {
        "name": "zookeeper",
        "image": f"{REGISTRY}/ringkeeper:{CURRENT_TAG}",
        "command": ["bash", "-ec", script],
        "env": [{"name": name, "value": value} for name, value in (env | {"ZOO_SERVERS": " ".join(servers)}).items()],
        "readinessProbe": readiness,
        "ports": [{"name": "client", "containerPort": 2181}],
        "volumeMounts": [{"name": name, "mountPath": path, "readOnly": name in host} for name, path in (mounts | host).items()],
    }
    pod = {
        "securityContext": {"runAsUser": 1001, "fsGroup": 1001},
        "containers": [container],
        "volumes": [{"name": name, "hostPath": {"path": path}} for name, path in host.items()],
    }
    # Release finds the pods by these labels.
    labels = {"app.kubernetes.io/instance": "zookeeper", "app.kubernetes.io/component": "server"}
    claim = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
    statefulset = {
        "serviceName": "zookeeper-headless",
        "replicas": 3,
        "selector": {"matchLabels": labels},
        "template": {"metadata": {"labels": labels}, "spec": pod},
        "volumeClaimTemplates": [{"metadata": {"name": name}, "spec": claim} for name in mounts],
        "persistentVolumeClaimRetentionPolicy": {"whenScaled": "Delete", "whenDeleted": "Delete"},
    }
    service = {"clusterIP": "None", "publishNotReadyAddresses": True, "selector": labels, "ports": [{"port": 2181}]}
    items = [
        {"apiVersion": "v1", "kind": "Service", "metadata": {"name": "zookeeper-headless"}, "spec": service},
        {"apiVersion": "apps/v1", "kind": "StatefulSet", "metadata": {"name": "zookeeper"}, "spec": statefulset},
    ]
    release.sh("kubectl create --filename=-", stdin=json.dumps({"apiVersion": "v1", "kind": "List", "items": items}))
    release.wait_for_rollout()


@contextlib.contextmanager
def connect(release: Release, pod: int) -> Iterator[KazooClient]:
    wait_until(
        f"pod {pod} to serve", lambda: release.sh(f"kubectl exec zookeeper-{pod} -- env HEALTHY_PORT=2181 healthy", quiet=True).status == 0
    )
    client = KazooClient(address(release.pods()[pod], "client"), timeout=20)
    client.start(timeout=60)
    try:
        yield client
    finally:
        client.stop()
        client.close()


def znodes(release: Release, pod: int) -> Object:
    """The data, stat and ACL of every znode that a pod serves, except the list of members."""
    with connect(release, pod) as client:
        client.sync("/")
        found, paths = {}, ["/"]
        for path in paths:
            paths += [f"{path.rstrip('/')}/{child}" for child in client.get_children(path) if (path, child) != ("/zookeeper", "config")]
            found[path] = (*client.get(path), client.get_acls(path)[0])
        return found


def fill_and_stop(manual: Manual, release: Release, readiness: str) -> Object:
    """Returns ZooKeeper's znodes. Pod 2 misses the last writes."""
    with connect(release, 2) as client:
        for number in range(300):
            client.create(f"/app/{number % 7}/item-", b"%d" % number, sequence=True, makepath=True)
        client.delete("/app/3", recursive=True)
    retain = {"spec": {"replicas": 2, "persistentVolumeClaimRetentionPolicy": {"whenScaled": "Retain"}}}
    release.sh(f"kubectl patch statefulset zookeeper --patch '{json.dumps(retain)}'")
    release.wait_for_rollout()
    with connect(release, 0) as client:
        client.set("/app", b"the last write")
    expected = znodes(release, 0)
    assert len(expected) > 250
    # The guide must undo this.
    release.sh(
        """kubectl patch statefulset zookeeper --patch '{"spec": {"persistentVolumeClaimRetentionPolicy": {"whenScaled": "Delete"}}}'"""
    )
    manual.run(GUIDE, STOP)
    probe = {"exec": {"command": ["bash", "-c", readiness]}, "periodSeconds": 2, "timeoutSeconds": 5}
    patch = {"spec": {"template": {"spec": {"containers": [{"name": "zookeeper", "readinessProbe": probe}]}}}}
    release.sh(f"kubectl patch statefulset zookeeper --patch '{json.dumps(patch)}'")
    return expected


def compare(manual: Manual, release: Release, variables: str) -> dict[int, tuple[bool, int, int]]:
    """For each server ID, what the guide ranks its volume by: not being stale, the epoch and the zxid."""
    output = release.sh(variables + manual.text(GUIDE, COMPARE))
    row = r"^myid:(\d+)\n(zookeeper.stale:\w+\n)?version-2[\w.]*/currentEpoch:(\d+)$.*?^zxid +(0x\w+)$"
    rows = re.findall(row, output, re.MULTILINE | re.DOTALL)
    positions = {int(server): (not stale, int(epoch), int(zxid, 16)) for server, stale, epoch, zxid in rows}
    assert sorted(positions) == [1, 2, 3], output
    return positions


def newest_server(manual: Manual, release: Release, variables: str) -> int:
    positions = compare(manual, release, variables)
    assert positions[3] < max(positions.values()), positions
    return max(positions, key=positions.__getitem__)


@contextlib.contextmanager
def writing(release: Release) -> Iterator[list[str]]:
    """Creates znodes through the first two pods, and lists those that were acknowledged."""
    pods, acknowledged, done = release.pods(), list[str](), threading.Event()
    client = KazooClient([address(pods[pod], "client") for pod in (0, 1)], timeout=20)
    client.start(timeout=60)

    def write() -> None:
        while not done.wait(0.05):
            with contextlib.suppress(KazooException, client.handler.timeout_exception):
                acknowledged.append(client.create_async("/write-", sequence=True).get(timeout=2))

    thread = threading.Thread(target=write)
    thread.start()
    try:
        yield acknowledged
    finally:
        done.set()
        thread.join()
        client.stop()
        client.close()


@pytest.mark.parametrize("named", [1, 2, 3])
def test_a_rolling_update_is_refused_and_its_advice_keeps_every_write(manual: Manual, release: Release, named: int) -> None:
    # ZooKeeper's pods pass this probe, too.
    probe = {"tcpSocket": {"port": 2181}, "periodSeconds": 2}
    start_zookeeper(release, {"data": "/bitnami/zookeeper"}, BITNAMI_DATA, BITNAMI_DATA, {"ALLOW_ANONYMOUS_LOGIN": "yes"}, probe)
    variables = manual.text(GUIDE, VARIABLES)
    start = manual.text(GUIDE, START).split("kubectl rollout status")[0]

    def is_refused(text: str) -> bool:
        return text in release.sh("kubectl logs zookeeper-2", check=False, quiet=True)

    with connect(release, 2):
        pass
    with writing(release) as acknowledged:
        release.sh(f"{variables}id={named}\n{start}")
        wait_until("the refusal", lambda: is_refused("ZooKeeper still runs on other servers"))
        count = len(acknowledged)
        wait_until("later writes", lambda: len(acknowledged) > count + 5)
        manual.run(GUIDE, STOP)
    if named == 3:
        release.sh("kubectl scale statefulset zookeeper --replicas=3")
        wait_until("the second refusal", lambda: is_refused("this volume may be stale: other servers kept running"))
        manual.run(GUIDE, STOP)
    release.sh(f"{variables}id={newest_server(manual, release, variables)}\n{manual.text(GUIDE, START)}")
    for pod in range(3):
        assert set(acknowledged) <= znodes(release, pod).keys()


def test_bitnami_layout_with_the_variable_left_set(manual: Manual, release: Release) -> None:
    """Its probe needs no quorum, so OrderedReady can stay."""
    start_zookeeper(release, {"data": "/bitnami/zookeeper"}, BITNAMI_DATA, BITNAMI_DATA, {"ALLOW_ANONYMOUS_LOGIN": "yes"})
    expected = fill_and_stop(manual, release, "/opt/bitnami/scripts/zookeeper/healthcheck.sh")
    variables = manual.text(GUIDE, VARIABLES)
    server = newest_server(manual, release, variables)
    release.sh(f"{variables}id={server}\n{manual.text(GUIDE, START)}")
    assert [znodes(release, pod) for pod in range(3)] == [expected] * 3

    with connect(release, 0) as client:
        client.create("/after")
    expected = znodes(release, 0)
    manual.run(GUIDE, STOP)
    release.sh("kubectl scale statefulset zookeeper --replicas=3")
    release.wait_for_rollout()
    assert znodes(release, server - 1) == expected

    importer = f"zookeeper-{server - 1}"
    volume = release.volume_directory(f"data-{importer}")
    release.sh(f"kubectl delete pvc data-{importer} --wait=false; kubectl delete pod {importer}")
    release.wait_for_rollout()
    assert release.volume_directory(f"data-{importer}") != volume
    assert [znodes(release, pod) for pod in range(3)] == [expected] * 3


def test_official_layout_with_a_probe_that_needs_a_quorum(manual: Manual, release: Release) -> None:
    start_zookeeper(release, {"data": "/data", "log": "/datalog"}, "/data", "/datalog", {})
    expected = fill_and_stop(manual, release, "zkServer.sh status")
    variables = manual.text(GUIDE, VARIABLES, replace={f"data={BITNAMI_DATA}": "data=/data", f"log={BITNAMI_DATA}": "log=/datalog"})
    start = f"{variables}id={newest_server(manual, release, variables)}\n{manual.text(GUIDE, START)}"

    # Without the step for OrderedReady, the first pod stays alone. The guide's steps still work after that.
    release.sh(start.split("kubectl rollout status")[0])
    wait_until("the first server", lambda: "not currently serving" in release.exec(0, "bash -c 'echo srvr | nc localhost 2181'"))
    assert [is_ready(pod) for pod in release.pods().values()] == [False]
    manual.run(GUIDE, STOP)

    manual.run(GUIDE, PARALLEL)
    release.sh(start)
    assert [znodes(release, pod) for pod in range(3)] == [expected] * 3
