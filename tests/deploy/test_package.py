"""The package, its unit and its tuned profile under a running systemd. deploy/debian/try-install tests the rest."""

from pathlib import Path

import pytest
from hosts import HERE, Host, run, wait_until

CONFIGURATION = "/etc/ringkeeper/zoo.cfg"


def install(host: Host, package: Path) -> None:
    """Installs or upgrades unattended: a question about a configuration file would fail."""
    host.write("/tmp/package.deb", package.read_bytes())
    host.run("dpkg --install /tmp/package.deb")


def wait_for_restarts(host: Host, count: int) -> None:
    wait_until(f"{count} restarts", lambda: int(host.unit("NRestarts")) >= count)


def wait_for_state(host: Host, state: str) -> None:
    wait_until(f"the state {state}", lambda: host.unit("ActiveState") == state)


def test_install_does_not_take_the_port_from_a_running_zookeeper(host: Host, package: Path) -> None:
    host.write("/etc/systemd/system/zookeeper.service", "[Service]\nExecStart=/usr/bin/python3 -m http.server 2181\n")
    host.run("systemctl start zookeeper")
    wait_until("the other server", lambda: host.run("ss -Hltn sport = 2181"))
    install(host, package)
    assert (host.unit("UnitFileState"), host.unit("ActiveState")) == ("disabled", "inactive")

    host.run("systemctl enable ringkeeper")
    assert not host.succeeds("systemctl start ringkeeper")
    wait_for_state(host, "failed")
    assert "the server stays stopped" in host.run("journalctl --sync; journalctl --unit ringkeeper")
    host.run("systemctl stop zookeeper; systemctl start ringkeeper; ringkeeper status")


def test_service_waits_for_its_address_and_restarts_after_crashes(host: Host, package: Path) -> None:
    install(host, package)
    host.run(f"echo clientPortAddress=192.0.2.99 >>{CONFIGURATION}")
    host.write("/etc/systemd/system/ringkeeper.service.d/quick.conf", "[Service]\nRestartSec=10ms\n")
    assert not host.succeeds("systemctl daemon-reload; systemctl start ringkeeper")
    wait_for_restarts(host, 10)
    host.run("ip address add 192.0.2.99/24 dev eth0")
    for _ in range(10):
        wait_for_state(host, "active")
        restarts = int(host.unit("NRestarts"))
        host.run(f"kill -KILL {host.unit('MainPID')}")
        wait_for_restarts(host, restarts + 1)
    wait_for_state(host, "active")


@pytest.mark.parametrize("directory", ["/tmp/zookeeper", "/dev/shm/zookeeper"])
def test_a_restart_loses_no_data(host: Host, package: Path, directory: str) -> None:
    install(host, package)
    host.run(f"echo dataDir={directory} >>{CONFIGURATION}; install -d -o ringkeeper {directory}")
    if not host.succeeds("systemctl start ringkeeper"):
        host.write("/etc/systemd/system/ringkeeper.service.d/data.conf", f"[Service]\nReadWritePaths={directory}\n")
        host.run("systemctl daemon-reload; systemctl restart ringkeeper")
    host.run("ringkeeper cli create /kept; systemctl restart ringkeeper; ringkeeper cli get /kept")


def test_reload_fails_only_if_the_server_could_not_reload(host: Host, package: Path) -> None:
    install(host, package)
    module = "org.apache.zookeeper.server.auth.DigestLoginModule"
    host.write("/etc/ringkeeper/jaas.conf", f'Server {{ {module} required user_app="secret"; }};')
    host.write("/etc/default/ringkeeper", 'JVMFLAGS="-Xmx1g -Djava.security.auth.login.config=/etc/ringkeeper/jaas.conf"\n')
    host.run("""cd /etc/ringkeeper
        openssl req -x509 -newkey ed25519 -nodes -subj /CN=zk1 -keyout key.pem -out cert.pem
        cat key.pem cert.pem >server.pem
        printf '%s\\n' secureClientPort=2281 ssl.clientAuth=none ssl.keyStore.location=$PWD/server.pem >>zoo.cfg
        cp -a . /root/good; systemctl start ringkeeper""")
    running = host.unit("MainPID")
    for mistake in [
        "chmod 0 server.pem",
        "openssl genpkey -algorithm ed25519 | cat - cert.pem >server.pem",
        "echo 'Server {' >jaas.conf",
        "echo maxClientCnxns=many >>zoo.cfg",
    ]:
        host.run(f"cd /etc/ringkeeper; {mistake}")
        assert not host.succeeds("systemctl reload ringkeeper"), mistake
        assert "failed" in host.unit("StatusText")
        host.run("cp -a /root/good/. /etc/ringkeeper; systemctl reload ringkeeper")
    # A server could not start with these, but they wait for a restart.
    host.run(f"printf '%s\\n' clientPortAddress=192.0.2.99 dataLogDir=/missing >>{CONFIGURATION}; systemctl reload ringkeeper")
    assert (host.unit("ActiveState"), host.unit("MainPID")) == ("active", running)


def test_an_upgrade_keeps_the_service_its_alias_and_its_configuration(host: Host, package: Path, old_package: Path) -> None:
    install(host, old_package)
    alias = "/etc/systemd/system/zookeeper.service"
    host.run(f"ln -s /lib/systemd/system/ringkeeper.service {alias}")
    host.run("systemctl daemon-reload; systemctl enable --now ringkeeper")
    host.run(f"ringkeeper cli create /kept; echo snapCount=5000 >>{CONFIGURATION}; rm /etc/default/ringkeeper")
    running = host.unit("MainPID")
    install(host, package)
    assert (host.unit("UnitFileState"), host.unit("MainPID")) == ("enabled", running)
    host.run("systemctl reload zookeeper")
    wait_until("the old server's reload", lambda: "SIGHUP" in host.run("journalctl --unit ringkeeper"))
    host.run(f"grep snapCount {CONFIGURATION}; systemctl restart zookeeper; ringkeeper cli get /kept")
    assert host.unit("MainPID") != running

    host.run("systemctl stop ringkeeper")
    install(host, package)
    assert host.unit("ActiveState") == "inactive"
    data = host.run("find /var/lib/ringkeeper -ls")
    host.run("dpkg --purge ringkeeper")
    assert host.run("find /etc -name '*keeper*'") == ""
    assert host.run("find /var/lib/ringkeeper -ls") == data


def test_a_reinstallation_finds_what_a_purge_has_kept(host: Host, package: Path) -> None:
    audit_log = "/var/log/ringkeeper/audit.log"
    start = f"printf '%s\\n' audit.enable=true audit.file={audit_log} >>{CONFIGURATION}; systemctl start ringkeeper"
    install(host, package)
    host.run(f"{start}; ringkeeper cli create /before kept")
    output = host.run("dpkg --purge ringkeeper")
    assert "kept the data in /var/lib/ringkeeper" in output and audit_log in output, output

    install(host, package)
    assert "kept" in host.run(f"{start}; ringkeeper cli get /before")
    host.run(f"ringkeeper cli create /after; systemctl stop ringkeeper; grep /before {audit_log} && grep /after {audit_log}")


def test_tuned_loads_the_profile(host: Host, package: Path) -> None:
    """The kernel's settings are read-only here, so this shows what tuned tries to set, and not the effect."""
    install(host, package)
    host.run("systemctl start tuned; tuned-adm profile ringkeeper")
    assert host.run("tuned-adm active") == "Current active profile: ringkeeper\n"
    log = host.run("cat /var/log/tuned/tuned.log").rsplit("loading profile: ringkeeper", 1)[1]
    assert "static tuning from profile 'ringkeeper' applied" in log
    assert "Unknown option" not in log, log
    for setting in ["transparent_hugepage/enabled", "'vm.swappiness' to '1'"]:
        assert setting in log, log


def test_commands_use_the_directories_of_the_unit(host: Host, package: Path) -> None:
    install(host, package)
    top = "/var/lib/ringkeeper"
    host.run(f"echo dataDir=data >>{CONFIGURATION}; echo RINGKEEPER_DATA_LOG_DIR={top}/log >>/etc/default/ringkeeper")
    host.write("/etc/systemd/system/ringkeeper.service.d/directory.conf", f"[Service]\nWorkingDirectory={top}\n")
    host.run("systemctl daemon-reload; systemctl start ringkeeper; ringkeeper cli create /app kept")
    host.run(f"systemctl stop ringkeeper && systemctl start ringkeeper-backup && rm -r {top}/data {top}/log")
    assert f"{top}/log" in host.run(f"cd /tmp; sudo -u ringkeeper ringkeeper restore /var/backups/ringkeeper {CONFIGURATION}")
    assert "kept" in host.run("systemctl start ringkeeper; ringkeeper cli get /app")


def test_the_installed_manual_has_no_dead_link(package: Path, tmp_path: Path) -> None:
    run("dpkg-deb", "--extract", package, tmp_path)
    run(HERE.parents[1] / ".ci/links", tmp_path / "usr/share/doc/ringkeeper")
