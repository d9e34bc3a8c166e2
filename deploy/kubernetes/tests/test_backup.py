"""Backups, restores, and new ensembles from existing data."""

import re
import time
from datetime import UTC, datetime

import pytest
from harness.certificates import create_secrets
from harness.faults import restrict_namespace
from harness.manual import Manual
from harness.release import Release

BACKUP = "Backup and restore"
BOOTSTRAP = "Bootstrapping from existing data"


def enable_backups(manual: Manual, release: Release, flags: str = "") -> str:
    """Installs the release and takes its first backup, and no scheduled one. Returns the backup's directory."""
    release.add_values({"backup": {"schedule": "0 0 1 1 *"}})
    release.install(flags)
    release.cli("create /first")
    manual.run("Super user")
    return logged_directory(manual.run(BACKUP))


def logged_directory(log: str) -> str:
    found = re.search(r"^The backup is in (\S+)\.$", log, re.MULTILINE)
    assert found, log
    return found[1]


@pytest.mark.parametrize("tls", [False, True], ids=["plain", "tls"])
def test_restore_to_a_time_after_the_last_backup(manual: Manual, release: Release, tls: bool) -> None:
    create_secrets(release)
    directory = enable_backups(manual, release, "--set tls.quorum.enabled=true,tls.quorum.existingSecret=zookeeper-peers" if tls else "")
    release.cli("create /good")
    # The time below has whole seconds.
    time.sleep(1)
    moment = datetime.now(UTC).strftime("%Y-%m-%dT%H:%M:%SZ")
    time.sleep(1)
    release.cli("create /mistake")
    log = manual.run(BACKUP, 1, replace={"/backup/2026-W51": directory, "2026-12-18T12:00:00Z": moment})
    znodes = release.cli("ls /")
    assert "good" in znodes and "mistake" not in znodes, log
    options = "$server --from /backup/2026-W51 --to-time 2026-12-18T12:00:00Z"
    assert moment[:10] in manual.run(BACKUP, 1, replace={options: f"{directory} --list"})
    safety_copy = re.search(r"/backup/before-restore\.\w+", log)
    assert safety_copy, log
    log = manual.run(BACKUP, 1, replace={options: f"$server --from {safety_copy[0]}", "${SERVERS##* }": "${SERVERS%% *}"})
    assert "mistake" in release.cli("ls /"), log


def test_backups_continue_after_all_volumes_were_lost(manual: Manual, release: Release) -> None:
    restrict_namespace(release)
    directory = enable_backups(manual, release)
    manual.run("All servers")
    arguments = f"[restore, {directory.replace('/backup', '/from')}, /to]"
    source = {"[import, /from/data, /to]": arguments, "data-zookeeper-0": "zookeeper-backup"}
    manual.save(BOOTSTRAP, "import.yaml", replace=source)
    manual.run(BOOTSTRAP, 0)
    manual.run(BOOTSTRAP, 1)
    release.wait_for_rollout()
    assert "first" in release.cli("ls /", server=3)
    for job in ("second", "third"):
        release.sh(f"kubectl create job {job} --from=cronjob/zookeeper-backup")
        release.sh(f"kubectl wait job/{job} --for=condition=Complete --timeout=3m")
        assert logged_directory(release.sh(f"kubectl logs job/{job}")) != directory
    assert list(release.volume_directory("zookeeper-backup").glob(f"{directory.rsplit('/')[-1]}/*")), "the old backup is gone"


def test_import_from_zookeeper(manual: Manual, release: Release) -> None:
    """The source volume is filled by Debian's ZooKeeper, with the owner and layout of Bitnami's chart."""
    restrict_namespace(release)
    volume = release.directory / "zookeeper"
    release.sh(
        f"""
        mkdir -p {volume}/data
        unshare --net bash -e -c '
            ip link set lo up
            java=(java -Dzookeeper.admin.enableServer=false -cp /usr/share/java/zookeeper.jar)
            "${{java[@]}}" org.apache.zookeeper.server.ZooKeeperServerMain 2181 {volume}/data &
            trap "kill $!; wait" EXIT
            until "${{java[@]}}" org.apache.zookeeper.ZooKeeperMain -server 127.0.0.1:2181 create /imported; do sleep 1; done'
        chown -R 1001:1001 {volume}
        chmod -R u=rwX,g=rX,o= {volume}
        kubectl create --filename=- <<END
---
{{apiVersion: v1, kind: PersistentVolume, metadata: {{name: coordination}}, spec: {{storageClassName: coordination,
  capacity: {{storage: 1Gi}}, accessModes: [ReadWriteOnce], local: {{path: {volume}}},
  nodeAffinity: {{required: {{nodeSelectorTerms: [{{matchExpressions: [{{key: kubernetes.io/hostname, operator: Exists}}]}}]}}}}}}}}
---
{{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {{name: data-zookeeper-0}}, spec: {{storageClassName: coordination,
  accessModes: [ReadWriteOnce], resources: {{requests: {{storage: 1Gi}}}}}}}}
END
        """
    )
    listing = f"find {volume} -printf '%p %U %G %m %s %T@\\n' | sort"
    before = release.sh(listing)
    manual.save(BOOTSTRAP, "import.yaml")
    manual.run(BOOTSTRAP, 0)
    manual.run(BOOTSTRAP, 1)
    release.wait_for_rollout()
    assert "imported" in release.cli("ls /", server=3)
    manual.run("Super user")
    assert "not finalized" not in release.exec(1, "ringkeeper status /etc/ringkeeper/zoo.cfg")
    assert "level" in manual.run("Finalize")
    assert release.sh(listing) == before, "the import changed ZooKeeper's volume"
