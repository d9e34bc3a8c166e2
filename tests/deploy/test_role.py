"""Runs the Ansible role as the guides print it, over SSH."""

import contextlib
import json
import re
import runpy
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest
from checks import check_certificates, check_secured
from hosts import HERE, OPERATOR, SERVERS, TIMEOUT, Host, wait_until
from page import DEPLOY, blocks, follow, tool

PLAYBOOK = "ansible-playbook -i inventory.yml release/deploy/ansible/site.yml"
JAAS_FILE = "/etc/ringkeeper/jaas.conf"
[PREPARE] = blocks(DEPLOY, "1. Prepare the hosts")
INVENTORY, RUN_PLAYBOOK = blocks(DEPLOY, "With Ansible")
CREDENTIALS = blocks("security", "Create certificates", "Create passwords")
SECURED_INVENTORY = blocks("security", "With Ansible", "Connect the tools")


def play(cluster: dict[str, Host], flags: str = "", **variables: object) -> subprocess.CompletedProcess[str]:
    played = cluster["admin"].attempt(f"{PLAYBOOK} {flags} --extra-vars '{json.dumps(variables)}'", OPERATOR)
    print(played.stdout)
    return played


def failure(cluster: dict[str, Host], flags: str = "", **variables: object) -> str:
    played = play(cluster, flags, **variables)
    assert played.returncode != 0
    return played.stdout


def preview(cluster: dict[str, Host], **variables: object) -> str:
    """The output of `--check --diff`, which has no secret even when it is verbose."""
    played = play(cluster, "--check --diff -vvv", **variables)
    assert played.returncode == 0
    for secret in ["PRIVATE KEY", "user_admin", "superDigest=super", tool(cluster["admin"], "cat super.password").strip()]:
        assert secret not in played.stdout
    return played.stdout


def changed_by(name: str, output: str) -> list[str]:
    """The hosts that the task with this name has changed."""
    tasks = [task for task in output.split("TASK [ringkeeper : ") if task.startswith(f"{name}]")]
    return sorted(re.findall(r"^changed: \[(\w+)\]", "".join(tasks), re.MULTILINE))


def restarts(output: str) -> list[str]:
    return changed_by("Start or restart the server", output)


def install_stopped(cluster: dict[str, Host], package: Path) -> None:
    for name in SERVERS:
        cluster[name].write("old.deb", package.read_bytes())
        cluster[name].run("dpkg --install old.deb")


def programs(cluster: dict[str, Host]) -> set[str]:
    return {cluster[name].run(f"sha256sum </proc/{cluster[name].unit('MainPID')}/exe") for name in SERVERS}


def starts(cluster: dict[str, Host]) -> dict[str, int]:
    """When each server was last started. The hosts share the monotonic clock."""
    return {name: int(cluster[name].unit("ExecMainStartTimestampMonotonic")) for name in SERVERS}


def configurations(cluster: dict[str, Host]) -> dict[str, str]:
    return {name: cluster[name].run("cat /etc/ringkeeper/zoo.cfg") for name in SERVERS}


def settings(configuration: str) -> set[str]:
    return set(re.findall(r"^(?!Digest)[\w.]+=.*", configuration, re.MULTILINE))


def check_rolling_restart(cluster: dict[str, Host], **variables: object) -> None:
    # Neither the first nor the last of the inventory.
    tool(cluster["admin"], "ringkeeper members lead 2")
    before = starts(cluster)
    assert play(cluster, **variables).returncode == 0
    after = starts(cluster)
    assert all(after[name] > before[name] for name in SERVERS)
    assert sorted(SERVERS, key=after.__getitem__) == ["zk1", "zk3", "zk2"]


def check_reload(cluster: dict[str, Host], **variables: object) -> None:
    before = starts(cluster), [cluster[name].unit("MainPID") for name in SERVERS]
    played = play(cluster, **variables)
    assert played.returncode == 0 and changed_by("Reload the server", played.stdout) == SERVERS
    assert (starts(cluster), [cluster[name].unit("MainPID") for name in SERVERS]) == before


def in_effect(cluster: dict[str, Host], key: str) -> list[str]:
    """The value that each server reports."""
    query = "import socket, sys; s = socket.create_connection((sys.argv[1], 2181)); s.send(b'conf'); print(s.makefile().read())"
    reports = [cluster["admin"].run(f'python3 -c "{query}" {name}') for name in SERVERS]
    return re.findall(rf"^{key}=(.*)", "".join(reports), re.MULTILINE)


def check_nothing_changes(cluster: dict[str, Host], **variables: object) -> None:
    before = starts(cluster)
    played = play(cluster, **variables)
    assert played.returncode == 0 and re.findall(r"changed=(\d+)", played.stdout) == ["0"] * 3
    assert starts(cluster) == before
    assert all(cluster[name].run("systemctl is-active ringkeeper-backup.timer") == "active\n" for name in SERVERS)


@contextlib.contextmanager
def write_load(admin: Host) -> Iterator[None]:
    admin.write("writer.py", (HERE / "writer.py").read_text())
    with subprocess.Popen(admin.command("python3 writer.py"), stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as writer:
        try:
            assert writer.stdout and writer.stdout.readline() == "writing\n"
            yield
            print(writer.communicate(timeout=TIMEOUT)[0])
            assert writer.returncode == 0
        finally:
            writer.kill()


def test_role_deploys_and_rolls_out_changes(cluster: dict[str, Host]) -> None:
    admin = cluster["admin"]
    follow(admin, PREPARE, INVENTORY, RUN_PLAYBOOK)
    printed = re.search(r"cat >zoo.cfg <<'END'\n(.*?)^END", blocks(DEPLOY, "4. Configure")[0], re.MULTILINE | re.DOTALL)
    for name, configuration in configurations(cluster).items():
        assert printed and settings(configuration) == settings(printed[1])
        assert cluster[name].run("cat /etc/tuned/active_profile") == "ringkeeper\n"
        assert cluster[name].unit("UnitFileState") == "enabled"
    check_nothing_changes(cluster)
    assert restarts(preview(cluster)) == []
    before = starts(cluster), configurations(cluster)
    shown = preview(cluster, ringkeeper_settings={"snapCount": 5000, "ssl.keyStore.password": "a-store-secret"})
    assert "\n+snapCount=5000\n" in shown and "a-store-secret" not in shown and restarts(shown) == SERVERS
    assert (starts(cluster), configurations(cluster)) == before

    with write_load(admin):
        check_rolling_restart(cluster, ringkeeper_settings={"snapCount": 5000})
    assert all("snapCount=5000\n" in configuration for configuration in configurations(cluster).values())


def test_role_restarts_only_if_a_reload_is_not_enough(cluster: dict[str, Host]) -> None:
    admin = cluster["admin"]
    follow(admin, PREPARE, INVENTORY, RUN_PLAYBOOK)
    live = {"maxClientCnxns": 77}
    tool(admin, "openssl rand -hex 16 >super.password")
    check_reload(cluster, ringkeeper_settings=live)
    assert in_effect(cluster, "maxClientCnxns") == ["77"] * 3
    as_super = 'RINGKEEPER_AUTH="digest:super:$(cat super.password)"'
    tool(admin, f"{as_super} ringkeeper cli create /closed '' digest:nobody:x:cdrwa")
    for name in SERVERS:
        tool(admin, f"{as_super} ringkeeper cli -s {name} sync /; {as_super} ringkeeper cli -s {name} get /closed")
        tool(admin, f"! ringkeeper cli -s {name} get /closed")
    check_nothing_changes(cluster, ringkeeper_settings=live)

    def restarted_by_a_run(**wanted: object) -> list[str]:
        before = starts(cluster)
        assert play(cluster, ringkeeper_settings=wanted).returncode == 0
        return [name for name, time in starts(cluster).items() if time != before[name]]

    # Interrupted runs have written the file. One has also reloaded a server, and one has not.
    edit = "sed -i '/^maxClientCnxns/a maxSessionTimeout=50000' /etc/ringkeeper/zoo.cfg"
    cluster["zk1"].run(f"{edit}; systemctl reload ringkeeper")
    cluster["zk2"].run(edit)
    assert restarted_by_a_run(**live, maxSessionTimeout=50000) == SERVERS
    assert in_effect(cluster, "maxSessionTimeout") == ["50000"] * 3

    # The same with a live setting, while the other servers get a new environment and a drop-in.
    cluster["zk1"].run("sed -i 's/^maxClientCnxns=.*/maxClientCnxns=78/' /etc/ringkeeper/zoo.cfg")
    cluster["zk2"].run("echo EXAMPLE=1 >>/etc/default/ringkeeper")
    cluster["zk3"].write("/etc/systemd/system/ringkeeper.service.d/own.conf", "[Service]\nEnvironment=EXAMPLE=1\n")
    assert restarted_by_a_run(maxClientCnxns=78, maxSessionTimeout=50000) == ["zk2", "zk3"]
    assert in_effect(cluster, "maxClientCnxns") == ["78"] * 3
    assert all(cluster[name].succeeds(f"grep -qz EXAMPLE=1 /proc/{cluster[name].unit('MainPID')}/environ") for name in ("zk2", "zk3"))

    # Only root can read this file, so it passes the role's validation. The second run finds zoo.cfg unchanged.
    tool(admin, f"{as_super} ringkeeper members lead 2")
    for name in SERVERS:
        cluster[name].write(JAAS_FILE, 'Server { org.apache.zookeeper.server.auth.DigestLoginModule required user_app="secret"; };')
        cluster[name].run(f"chmod 600 {JAAS_FILE}")
    started = starts(cluster)
    for _ in range(2):
        unusable = {"maxClientCnxns": 78, "maxSessionTimeout": 50000, "java.security.auth.login.config": JAAS_FILE}
        assert "Unable to reload" in failure(cluster, ringkeeper_settings=unusable)
        assert [name for name, text in configurations(cluster).items() if JAAS_FILE in text] == ["zk1"]
    assert starts(cluster) == started


def test_role_deploys_under_memory_pressure(cluster: dict[str, Host]) -> None:
    admin = cluster["admin"]
    follow(admin, PREPARE, INVENTORY, RUN_PLAYBOOK)
    tool(admin, "ringkeeper members lead 2")

    def status() -> str:
        return tool(admin, "ringkeeper status || [ $? = 4 ]")

    # This follower is still under pressure after the restart of the other.
    cluster["zk3"].run("echo memory.limit.bytes=1000 >>/etc/ringkeeper/zoo.cfg; systemctl reload ringkeeper")
    warnings = ["zk3:2181: memory pressure: ", "zk2:2181: memory pressure on server 3"]
    wait_until("both warnings", lambda: all(map(status().__contains__, warnings)))
    check_rolling_restart(cluster, ringkeeper_settings={"memory.limit.bytes": 1 << 30, "snapCount": 5000}, ringkeeper_health_retries=15)
    tool(admin, "ringkeeper status")

    # A rollout also finishes if the restarted servers are under pressure.
    check_rolling_restart(cluster, ringkeeper_settings={"memory.limit.bytes": 1000}, ringkeeper_health_retries=15)
    wait_until("pressure on all servers", lambda: status().count("memory pressure: ") == len(SERVERS))


def test_only_memory_pressure_is_tolerated() -> None:
    module = HERE.parents[1] / "deploy/ansible/roles/ringkeeper/module_utils/ringkeeper_warnings.py"
    blocking_warnings = runpy.run_path(str(module))["blocking_warnings"]
    advice = "delete znodes, or give the server more memory (memory.limit.bytes)"
    disk, certificate = "disk full, writes are rejected: free disk space", "the certificate has expired; renew it and reload"
    for beginning in ["memory pressure", "memory pressure on server 3", "memory pressure on server 2 and server 3"]:
        for pressure in [f"{beginning}: {advice}", f"{beginning}: {advice}; the growth is below /leaky, /other"]:
            assert blocking_warnings("zk1:2181", [f"zk1:2181: {pressure}", f"zk2:2181: {disk}"]) == []
            for warnings in [(pressure, disk, certificate), (disk, pressure, certificate), (disk, certificate, pressure)]:
                assert blocking_warnings("zk1:2181", ["zk1:2181: " + "; ".join(warnings)]) == [f"zk1:2181: {disk}; {certificate}"]
    assert blocking_warnings("zk1:2181", ["zk1:2181 is under memory pressure: delete znodes, or give it more memory"]) == []
    others = [f"zk1:2181: {disk}", "multiple leaders (zk1:2181, zk2:2181)", "zk1:2181: a new warning about memory pressure: act"]
    assert blocking_warnings("zk1:2181", others) == others


def test_role_stops_at_the_first_failure(cluster: dict[str, Host]) -> None:
    admin = cluster["admin"]
    follow(admin, PREPARE, INVENTORY, RUN_PLAYBOOK)
    tool(admin, "ringkeeper members lead 2")
    started, configured = starts(cluster), configurations(cluster)

    # An invalid setting reaches no server.
    assert play(cluster, ringkeeper_settings={"tickTime": "never"}).returncode != 0
    assert (starts(cluster), configurations(cluster)) == (started, configured)

    # With SSH's port a server does not start. With TLS it runs, but cannot join the others.
    for name in SERVERS:
        cluster[name].run(f"openssl req -x509 -nodes -newkey rsa:2048 -subj /CN={name} -keyout - >/etc/ringkeeper/own.pem")
    tls = {"sslQuorum": True} | {f"ssl.quorum.{store}.location": "/etc/ringkeeper/own.pem" for store in ("keyStore", "trustStore")}
    for mistake, state in [({"admin.serverPort": 22}, "activating|deactivating|failed"), (tls, "active")]:
        assert play(cluster, ringkeeper_settings=mistake, ringkeeper_health_retries=2).returncode != 0
        assert re.fullmatch(state, cluster["zk1"].unit("ActiveState"))
        assert [name for name, text in configurations(cluster).items() if text != configured[name]] == ["zk1"]

        # The next run repairs that server, and the others were never restarted.
        assert play(cluster).returncode == 0
        assert [name for name, time in starts(cluster).items() if time != started[name]] == ["zk1"]
        assert configurations(cluster) == configured


def test_role_upgrades_from_the_last_release_under_load(cluster: dict[str, Host], old_package: Path) -> None:
    admin = cluster["admin"]
    install_stopped(cluster, old_package)
    follow(admin, PREPARE, *blocks(DEPLOY, "4. Configure", "Copy it to the hosts"), "each systemctl start ringkeeper", INVENTORY)
    wait_until("the old ensemble", lambda: admin.attempt("release/bin/ringkeeper status zk1", OPERATOR).returncode == 0)

    new = admin.run("dpkg-deb --fsys-tarfile dist/*.deb | tar -xO ./usr/bin/ringkeeper | sha256sum", OPERATOR)
    assert new not in programs(cluster)
    with write_load(admin):
        check_rolling_restart(cluster)
    assert programs(cluster) == {new}
    check_nothing_changes(cluster)
    tool(admin, "ringkeeper members finalize")


def test_role_deploys_and_renews_a_secured_ensemble(cluster: dict[str, Host]) -> None:
    admin = cluster["admin"]
    follow(admin, PREPARE, INVENTORY, *CREDENTIALS, *SECURED_INVENTORY)
    preview(cluster)
    assert not cluster["zk1"].succeeds("test -e /etc/ringkeeper")
    follow(admin, RUN_PLAYBOOK)
    check_secured(cluster)
    assert settings(blocks("security", "A new ensemble")[0]) < settings(configurations(cluster)["zk1"])
    assert cluster["zk1"].run("cd /etc/ringkeeper; stat --format %a server.pem jaas.conf uploads").split() == ["640", "640", "700"]
    check_nothing_changes(cluster)
    started = starts(cluster)

    # The CA's own key and certificate are a valid key store, but for another host.
    for mistake in ["echo nothing", "cat ca.key ca.pem"]:
        tool(admin, f"cp zk1/server.pem good.pem; {mistake} >zk1/server.pem")
        assert "previous ones are back" in failure(cluster)
        tool(admin, "mv good.pem zk1/server.pem; ssh zk1 sudo cat /etc/ringkeeper/server.pem | cmp - zk1/server.pem")
        check_certificates(admin, SERVERS)

    # With one expired certificate `status` exits with 4, and with three it cannot connect.
    for names, status in [(["zk1"], "4"), (SERVERS, "3")]:
        for name in names:
            request = f"openssl req -new -key {name}/server.pem -subj /CN={name}"
            expired = f"openssl pkey -in {name}/server.pem; {request} | openssl x509 -req -CA ca.pem -CAkey ca.key -days 0 2>/dev/null"
            cluster[name].write("/etc/ringkeeper/server.pem", tool(admin, expired))
            cluster[name].run(f"kill -HUP {cluster[name].unit('MainPID')}")
        wait_until("the expiry", lambda status=status: tool(admin, "ringkeeper status &>/dev/null || printf $?") == status)
        follow(admin, *blocks("security", "Server certificates"), RUN_PLAYBOOK, "ringkeeper status")
        check_certificates(admin, SERVERS)
    assert starts(cluster) == started
    check_secured(cluster)


def test_role_keeps_the_protections_of_hosts_secured_by_hand(cluster: dict[str, Host]) -> None:
    admin = cluster["admin"]
    follow(admin, PREPARE, *blocks(DEPLOY, "2. Install", "The super user"), *blocks("security", "Create certificates", "A new ensemble"))
    follow(admin, *blocks(DEPLOY, "Copy it to the hosts"), *blocks("security", "Connect the tools"))
    # In ZooKeeper 3.10's form, only the entry names the TLS port.
    cluster["zk3"].run("sed -i '/^secureClientPort/d; s/;2181/;;2181/' /etc/ringkeeper/zoo.cfg")
    follow(admin, blocks(DEPLOY, "6. Start")[0])
    started, configured = starts(cluster), configurations(cluster)

    # The inventory of an open ensemble, and then all security settings but another client port.
    follow(admin, INVENTORY)
    assert "lacks secureClientPort, sslQuorum" in failure(cluster)
    follow(admin, *SECURED_INVENTORY)
    assert len(re.findall(r"fatal: .*Port 2182 would accept plaintext", failure(cluster, ringkeeper_client_port=2182))) == 3
    assert (starts(cluster), configurations(cluster)) == (started, configured)

    # A wrong CA in the same file is never loaded.
    tool(admin, "mv ca.pem good.pem; openssl req -x509 -nodes -newkey rsa:2048 -subj /CN=wrong -keyout wrong.key -out ca.pem")
    assert "previous ones are back" in failure(cluster)
    tool(admin, "mv ca.pem wrong.pem; mv good.pem ca.pem")
    check_secured(cluster)

    # Servers that cannot be checked are not restarted.
    for name in SERVERS:
        cluster[name].write("/etc/ringkeeper/wrong.pem", tool(admin, "cat wrong.pem"))
    tool(admin, "each cp /etc/ringkeeper/{wrong,ca}.pem")
    output = failure(cluster, ringkeeper_files={}, ringkeeper_health_retries=10)
    assert "cannot check zk2" in output and "(1 retries left)" not in output
    assert (starts(cluster), configurations(cluster)) == (started, configured)

    # A wrong trust store in the settings reaches one server, which the next run repairs.
    tool(admin, "ringkeeper members lead 2; sed -i '/trustStore/s/ca.pem/wrong.pem/' group_vars/ringkeeper.yml")
    failure(cluster, ringkeeper_health_retries=2)
    assert [name for name, time in starts(cluster).items() if time != started[name]] == ["zk1"]
    assert cluster["zk1"].run("cat /etc/ringkeeper/zoo.cfg.*~") == configured["zk1"]
    follow(admin, "ringkeeper cli -s zk2:2181 create /quorum", *SECURED_INVENTORY)
    follow(admin, "sed -i 's/audit.enable: true/audit.enable: null/' group_vars/ringkeeper.yml", RUN_PLAYBOOK)
    assert "audit" not in configurations(cluster)["zk2"]
    check_secured(cluster)


def test_role_closes_the_plaintext_port_of_a_running_ensemble(cluster: dict[str, Host]) -> None:
    admin = cluster["admin"]
    follow(admin, PREPARE, INVENTORY, *CREDENTIALS, *SECURED_INVENTORY)
    # With a separate key, as most CAs' tools write it.
    for name in SERVERS:
        tool(admin, f"cd {name}; mv server.pem both; openssl pkey -in both -out key.pem; openssl x509 -in both -out server.pem")
    tool(admin, "sed -i '/server.pem/{p; s/server.pem/key.pem/g; s/location/keyPath/}' group_vars/ringkeeper.yml")
    follow(admin, "sed -i '/secureClientPort/s/2181/2281/' group_vars/ringkeeper.yml", "RINGKEEPER_SERVERS=zk1:2281,zk2:2281,zk3:2281")
    follow(admin, RUN_PLAYBOOK)
    cluster["zk1"].run("ringkeeper status zk1:2181")
    # Only the `server.N` entries change, which a reload does not report.
    follow(admin, *blocks("../reference/certificates", "A separate TLS port"))
    follow(admin, "echo 'ringkeeper_client_port: 2281' >>group_vars/ringkeeper.yml", RUN_PLAYBOOK, "ringkeeper status")
    check_secured(cluster)


def test_role_upgrades_and_downgrades_with_tls_only(cluster: dict[str, Host], old_package: Path) -> None:
    admin = cluster["admin"]
    install_stopped(cluster, old_package)
    admin.write("/tmp/old.deb", old_package.read_bytes())
    follow(admin, PREPARE, INVENTORY, *CREDENTIALS, *SECURED_INVENTORY)
    assert play(cluster, ringkeeper_package="/tmp/old.deb").returncode == 0
    old = programs(cluster)
    # A release before 0.7.0 does not report what its reload leaves undone.
    tool(admin, "echo '  snapCount: 5000' >>group_vars/ringkeeper.yml")
    check_rolling_restart(cluster, ringkeeper_package="/tmp/old.deb")
    assert restarts(preview(cluster)) == SERVERS
    check_rolling_restart(cluster)
    assert programs(cluster).isdisjoint(old)
    check_secured(cluster)
    check_rolling_restart(cluster, ringkeeper_package="/tmp/old.deb")
    assert programs(cluster) == old
    check_secured(cluster)


@pytest.mark.parametrize("spare_hosts", [["zk4", "zk5"]], ids=["five"])
def test_role_counts_the_real_members(cluster: dict[str, Host]) -> None:
    admin = cluster["admin"]
    follow(admin, PREPARE, INVENTORY, RUN_PLAYBOOK)
    tool(admin, r"sed -i '/zk3/{p; s/3/4/gp; s/4/5/g}' inventory.yml")
    assert play(cluster, "--limit zk4,zk5").returncode == 0
    started = starts(cluster)

    # Servers that nobody has added do not vote.
    cluster["zk3"].run("systemctl stop ringkeeper")
    assert "2 of 3 voters" in failure(cluster, "--limit zk1", ringkeeper_health_retries=2)
    cluster["zk3"].run("systemctl start ringkeeper")
    tool(admin, "until ringkeeper status; do sleep 1; done; ringkeeper members add '4=zk4:2888:3888;2181' '5=zk5:2888:3888;2181'")

    # Members vote even if the inventory lacks them.
    cluster["zk4"].run("systemctl stop ringkeeper")
    cluster["zk5"].run("systemctl stop ringkeeper ssh")
    follow(admin, "mv inventory.yml five.yml", INVENTORY)
    assert "3 of 5 voters" in failure(cluster, ringkeeper_settings={"snapCount": 5000}, ringkeeper_health_retries=2)
    assert all(starts(cluster)[name] == started[name] for name in ("zk1", "zk2"))

    tool(admin, "mv five.yml inventory.yml")
    assert play(cluster, "--limit '!zk5'").returncode == 0
    assert all("server.5=" in configuration for configuration in configurations(cluster).values())
