"""A realm of Kerberos with its own server, and the keys that this gives out."""

import os
import pathlib
import subprocess

from system import Program, free_port

NAME = "RINGKEEPER.TEST"
# A second realm, whose users the first one trusts. It exists only if it has a principal.
TRUSTED = "TRUSTED.TEST"
# Where Debian has the programs of the server, which not everybody looks into.
SBIN = "/usr/sbin"


class Realm:
    def __init__(self, directory: pathlib.Path, *principals: str) -> None:
        """`principals`: whose keys are in `keys`."""
        directory.mkdir()
        self.config, self.keys = directory / "krb5.conf", directory / "keytab"
        at = f"127.0.0.1:{free_port()}"
        realms = [NAME, TRUSTED] if any(principal.endswith(f"@{TRUSTED}") for principal in principals) else [NAME]
        self.config.write_text(
            f"[libdefaults]\ndefault_realm = {NAME}\ndns_lookup_kdc = false\nrdns = false\nudp_preference_limit = 1\n[realms]\n"
            + "".join(f"{realm} = {{\nkdc = {at}\n}}\n" for realm in realms)
        )
        (directory / "kdc.conf").write_text(
            f"[kdcdefaults]\nkdc_listen = {at}\nkdc_tcp_listen = {at}\n[realms]\n"
            + "".join(
                f"{realm} = {{\ndatabase_name = {directory}/{realm}\nkey_stash_file = {directory}/{realm}.stash\n}}\n" for realm in realms
            )
        )
        self.environment = {"KRB5_CONFIG": str(self.config), "KRB5_KDC_PROFILE": str(directory / "kdc.conf")}
        for realm in realms:
            self.run("kdb5_util", realm, "-P", "master", "create", "-s")
            if TRUSTED in realms:
                self.run("kadmin.local", realm, "addprinc", "-pw", "trust", f"krbtgt/{NAME}@{TRUSTED}")
        for principal in principals:
            realm = principal.partition("@")[2] or NAME
            self.run("kadmin.local", realm, "addprinc", "-randkey", principal)
            self.run("kadmin.local", realm, "ktadd", "-k", self.keys, principal)
        variables = [f"{name}={value}" for name, value in self.environment.items()]
        served = [word for realm in realms for word in ("-r", realm)]
        Program(directory / "server.txt", "env", *variables, f"{SBIN}/krb5kdc", "-n", *served).wait_for("starting")

    def run(self, program: str, realm: str, *arguments: object) -> None:
        subprocess.run([f"{SBIN}/{program}", "-r", realm, *arguments], check=True, capture_output=True, env=os.environ | self.environment)

    def section(self, name: str, principal: str) -> str:
        """Of a login configuration, for the holder of this key."""
        module = "com.sun.security.auth.module.Krb5LoginModule required useKeyTab=true storeKey=true useTicketCache=false"
        return f'{name} {{ {module} keyTab="{self.keys}" principal="{principal}@{NAME}"; }};\n'
