"""TLS and authentication, at the installation and on a running ensemble."""

from harness.certificates import create_secrets
from harness.faults import restrict_namespace
from harness.kerberos import REALM, realm
from harness.load import LoadFactory
from harness.manual import Manual
from harness.release import Release
from harness.shell import assert_failed


def test_all_features_work_in_a_restricted_namespace(manual: Manual, release: Release, load: LoadFactory) -> None:
    restrict_namespace(release)
    tls = create_secrets(release)
    release.add_super_user()
    release.add_values({"config": {"reconfigEnabled": True}, "backup": {"enabled": True, "schedule": "0 0 1 1 *"}})
    manual.save("TLS", "tls.yaml")
    manual.save("Authentication", "auth.yaml")
    flags = "--values tls.yaml --values auth.yaml"
    manual.run("Authentication", replace={"secret-of-app": "'secret of app'"})
    assert_failed(release.install(flags, check=False), "lists 2 users, but the key server-password of Secret users has 4")
    release.sh("kubectl delete secret users")
    manual.run("Authentication")
    # No backup runs meanwhile that would bind the backup volume.
    release.install(f"{flags} --wait")
    with load(tls=tls, sasl=("app", "secret-of-app")):
        release.upgrade("--set replicaCount=5")
        assert release.voters() == [1, 2, 3, 4, 5]
        release.sh("helm rollback zookeeper")
        release.wait_for_rollout()
        assert release.voters() == [1, 2, 3]
        release.upgrade("--set config.tickTime=1500")
    release.sh("kubectl create job now --from=cronjob/zookeeper-backup; kubectl wait job/now --for=condition=Complete --timeout=3m")


def test_enabling_quorum_tls(manual: Manual, release: Release, load: LoadFactory) -> None:
    create_secrets(release)
    release.install()
    with load():
        manual.run("TLS", timeout=900)
        release.wait_for_rollout()
    settings = release.exec(1, "cat /etc/ringkeeper/zoo.cfg").splitlines()
    assert "sslQuorum=true" in settings and "portUnification=false" in settings


def test_enabling_quorum_authentication(manual: Manual, release: Release, load: LoadFactory) -> None:
    release.install()
    manual.run("Authentication")
    with load():
        manual.run("Authentication", 1, timeout=900)
        release.wait_for_rollout()
    assert "quorum.auth.serverRequireSasl=true" in release.exec(1, "cat /etc/ringkeeper/zoo.cfg").splitlines()


def test_a_dry_run_of_client_authentication_admits_everyone(manual: Manual, release: Release, load: LoadFactory) -> None:
    manual.run("Authentication")
    manual.save("Authentication", "auth.yaml")
    release.install(r"--values auth.yaml --set 'config.enforce\.auth\.dryRun=true'")
    with load() as writes:
        writes.wait_for_writes()


def test_a_kerberos_login_with_the_default_security_settings(manual: Manual, release: Release) -> None:
    restrict_namespace(release)
    host = f"zookeeper.{release.namespace}.svc.cluster.local"
    module = 'com.sun.security.auth.module.Krb5LoginModule required useKeyTab=true storeKey=true keyTab="/etc/kerberos/zookeeper.keytab"'
    sections = f'Server {{ {module} principal="zookeeper/{host}"; }};\nClient {{ {module} principal="app"; }};\n'
    (release.directory / "jaas.conf").write_text(sections)
    with realm(release.directory, "zookeeper.keytab", f"zookeeper/{host}", "app"):
        manual.run("Kerberos")
        manual.save("Kerberos", "kerberos.yaml")
        release.install("--values kerberos.yaml")
        # The script takes the pod's JVMFLAGS.
        assert f"sasl: app@{REALM}" in release.exec(1, f"zkCli.sh -server {host}:2181 whoami").stdout
