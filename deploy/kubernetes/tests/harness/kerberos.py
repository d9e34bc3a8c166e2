"""A Kerberos realm whose KDC runs on the node."""

import contextlib
import os
import socket
import subprocess
from collections.abc import Iterator
from pathlib import Path

from launcher.configuration import NODE_IP
from launcher.system import wait_until

REALM = "RINGKEEPER.TEST"
PORT = 8888


@contextlib.contextmanager
def realm(directory: Path, keytab: str, *principals: str) -> Iterator[None]:
    """Writes `krb5.conf` and the keytab of these principals to the directory, and runs the KDC during the block."""
    at = f"{NODE_IP}:{PORT}"
    (directory / "krb5.conf").write_text(f"[libdefaults]\ndefault_realm = {REALM}\n[realms]\n{REALM} = {{\nkdc = {at}\n}}\n")
    files = f"database_name = {directory}/principals\nkey_stash_file = {directory}/stash"
    (directory / "kdc.conf").write_text(f"[realms]\n{REALM} = {{\n{files}\nkdc_listen = {at}\nkdc_tcp_listen = {at}\n}}\n")
    env = os.environ | {"KRB5_CONFIG": str(directory / "krb5.conf"), "KRB5_KDC_PROFILE": str(directory / "kdc.conf")}
    commands = [["kdb5_util", "-P", "master", "create", "-s"]]
    for principal in principals:
        commands += [["kadmin.local", "addprinc", "-randkey", principal], ["kadmin.local", "ktadd", "-k", keytab, principal]]
    for program, *arguments in commands:
        subprocess.run([f"/usr/sbin/{program}", *arguments], check=True, capture_output=True, cwd=directory, env=env)

    def listens() -> bool:
        with socket.socket() as probe:
            return probe.connect_ex((NODE_IP, PORT)) == 0

    with subprocess.Popen(["/usr/sbin/krb5kdc", "-n"], env=env) as kdc:
        try:
            wait_until("the KDC", listens)
            yield
        finally:
            kdc.kill()
