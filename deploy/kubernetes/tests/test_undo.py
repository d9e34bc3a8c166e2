"""The restore of one application, in pods with a read-only root."""

import re

import pytest
from harness.certificates import create_secrets
from harness.faults import restrict_namespace
from harness.images import REGISTRY
from harness.manual import Manual
from harness.release import Release
from launcher.system import wait_until
from test_backup import BACKUP, enable_backups

UNDO = "Restore one application"
SECURE_HISTORY, LABEL, VARIABLES, TLS_VARIABLES, SEARCH, RESTORE, CLEAN_UP = range(7)


def cli(release: Release, pod: str, *commands: str) -> str:
    command = f"kubectl exec -i {pod} -- ringkeeper cli --stop --server /etc/ringkeeper/zoo.cfg"
    return release.sh(command, stdin="".join(f"{line}\n" for line in commands)).stdout


def make_mistake(release: Release, pod: str) -> None:
    cli(release, pod, "create /app", "create /app/config", "create /app/config/key precious", "deleteall /app/config", "create /later")


def undo(manual: Manual, release: Release, variables: str, pod: str) -> None:
    """The steps from the shell in the pod to the end."""

    def in_shell(commands: str) -> str:
        script = f"{variables}path=/app\n{commands}\n"
        return release.sh("kubectl exec -i undo -- bash -e -o pipefail", stdin=script).stdout

    (zxid,) = re.findall(r"zxid=\w+", in_shell(manual.text(UNDO, SEARCH)))
    in_shell(f"{zxid}\n{manual.text(UNDO, RESTORE).strip()} --yes")
    manual.run(UNDO, CLEAN_UP)
    assert list(release.directory.glob("before-restore.*.subtree"))
    assert "precious" in cli(release, pod, "sync /", "get /app/config/key", "stat /later")


@pytest.mark.ci
def test_with_a_log_volume_and_only_tls(manual: Manual, release: Release) -> None:
    """The super user is added during the incident, which restarts all servers."""
    restrict_namespace(release)
    create_secrets(release)
    release.add_values({"dataLogDir": "/var/lib/ringkeeper-log", "networkPolicy": {"enabled": True}})
    release.add_values({"service": {"disableBaseClientPort": True}, "config": {"admin.forceHttps": True, "admin.needClientAuth": True}})
    release.install(f"--values {manual.save('TLS', 'tls.yaml')}")
    make_mistake(release, "zookeeper-1")
    assert "last transaction at" in manual.run(UNDO, SECURE_HISTORY)
    manual.run("Super user")
    manual.run("Finalize")
    manual.run(UNDO, LABEL)
    look_up = "kubectl exec undo -- getent hosts zookeeper-1.zookeeper-headless.coordination.svc.cluster.local"
    address = release.pods()[1]["status"]["podIP"]
    wait_until("the DNS cache to expire", lambda: address in release.sh(look_up, check=False, quiet=True).split(), interval=2)
    undo(manual, release, manual.text(UNDO, VARIABLES) + manual.text(UNDO, TLS_VARIABLES), "zookeeper-3")


def test_without_helm(manual: Manual, release: Release) -> None:
    release.add_super_user()
    # The brackets keep the harness from replacing the namespace in the pattern, too.
    release.sh(
        f"""
        digest=$(kubectl get secret ringkeeper-super --output=jsonpath='{{.data.superDigest}}' | base64 -d)
        sed -e "/^    dataDir=/a\\    DigestAuthenticationProvider.superDigest=$digest" -e 's|image: |&{REGISTRY}/|' \\
            -e 's/cpu: "1"/cpu: 10m/; /^      affinity:/,/topologyKey/d; s/[.]coordinatio[n][.]/.coordination./' \\
            deploy/kubernetes/ringkeeper.yaml | kubectl apply --filename=-
        kubectl rollout status statefulset/ringkeeper
        """
    )
    make_mistake(release, "ringkeeper-1")
    manual.run(UNDO, SECURE_HISTORY, replace={"zookeeper": "ringkeeper"})
    variables = manual.text(UNDO, VARIABLES, replace={"zookeeper-headless": "ringkeeper-peers", "zookeeper": "ringkeeper"})
    undo(manual, release, variables, "ringkeeper-3")


def test_with_the_backup_job(manual: Manual, release: Release) -> None:
    directory = enable_backups(manual, release, "--set replicaCount=1")
    cli(release, "zookeeper-1", "set /first bad", "create /later")
    log = manual.run(BACKUP, 1, replace={"/backup/2026-W51 --to-time 2026-12-18T12:00:00Z": f"{directory} --path /first"})
    assert re.search(r"/backup/before-restore\S+subtree", log), log
    assert "bad" not in cli(release, "zookeeper-1", "get /first", "stat /later")
