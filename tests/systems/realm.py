"""A realm of Kerberos with its own server, and the keys that this gives out."""

import os
import pathlib
import subprocess

from system import Program, free_port

NAME = "RINGKEEPER.TEST"
# Where Debian has the programs of the server, which not everybody looks into.
SBIN = "/usr/sbin"


class Realm:
    def __init__(self, directory: pathlib.Path, *principals: str) -> None:
        """`principals`: whose keys are in `keys`."""
        directory.mkdir()
        self.config, self.keys = directory / "krb5.conf", directory / "keytab"
        at = f"127.0.0.1:{free_port()}"
        self.config.write_text(
            f"[libdefaults]\ndefault_realm = {NAME}\ndns_lookup_kdc = false\nrdns = false\nudp_preference_limit = 1\n"
            f"[realms]\n{NAME} = {{\nkdc = {at}\n}}\n"
        )
        (directory / "kdc.conf").write_text(
            f"[kdcdefaults]\nkdc_listen = {at}\nkdc_tcp_listen = {at}\n"
            f"[realms]\n{NAME} = {{\ndatabase_name = {directory}/principal\nkey_stash_file = {directory}/stash\n}}\n"
        )
        self.environment = {"KRB5_CONFIG": str(self.config), "KRB5_KDC_PROFILE": str(directory / "kdc.conf")}
        self.run("kdb5_util", "-P", "master", "create", "-s")
        for principal in principals:
            self.run("kadmin.local", "addprinc", "-randkey", principal)
            self.run("kadmin.local", "ktadd", "-k", self.keys, principal)
        variables = [f"{name}={value}" for name, value in self.environment.items()]
        Program(directory / "server.txt", "env", *variables, f"{SBIN}/krb5kdc", "-n").wait_for("starting")

    def run(self, program: str, *arguments: object) -> None:
        subprocess.run([f"{SBIN}/{program}", *arguments], check=True, capture_output=True, env=os.environ | self.environment)

    def section(self, name: str, principal: str) -> str:
        """Of a login configuration, for the holder of this key."""
        module = "com.sun.security.auth.module.Krb5LoginModule required useKeyTab=true storeKey=true useTicketCache=false"
        return f'{name} {{ {module} keyTab="{self.keys}" principal="{principal}@{NAME}"; }};\n'
