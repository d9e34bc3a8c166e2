"""Ansible module: compares zoo.cfg with its new content. Returns a diff without secrets, and the protections that would be lost."""

from __future__ import annotations

import re

from ansible.module_utils.basic import AnsibleModule
from ansible.module_utils.ringkeeper_config import CONFIG_FILE, Config, normalized, read

ARGUMENTS = {
    "id": {"required": True},
    "config": {"required": True, "no_log": True},
    # The keys that the inventory names, with any value. Their changes are deliberate.
    "stated": {"type": "list", "elements": "str", "required": True},
}
SECRET = re.compile(r"passw(?!ordPath)|secret|token$|credential|superDigest|jaas\.config", re.IGNORECASE)
# Settings whose absence admits more callers, or records less.
PROTECTIONS = """
    secureClientPort secureClientPortAddress ssl.crl ssl.ocsp ssl.clientHostnameVerification
    sslQuorum ssl.quorum.crl ssl.quorum.ocsp quorum.auth.serverNameRegex
    ssl.server.trustStore.location ssl.quorum.server.trustStore.location
    quorum.auth.enableSasl quorum.auth.learnerRequireSasl quorum.auth.serverRequireSasl
    java.security.auth.login.config sasl.jaas.config sessionRequireClientSASLAuth enforce.auth.enabled
    admin.forceHttps admin.needClientAuth admin.serverAddress admin.allowedHosts metricsProvider.httpsPort audit.enable
""".split()
# Settings that protect when they are false.
FEATURES = """
    DigestAuthenticationProvider.enabled admin.enableServer admin.console.enabled admin.snapshot.enabled admin.restore.enabled
""".split()


def main() -> None:
    module = AnsibleModule(ARGUMENTS, supports_check_mode=True)
    current, wanted = (Config(text, module.params["id"]) for text in (read(CONFIG_FILE), module.params["config"]))
    module.exit_json(
        changed=current.settings != wanted.settings,
        diff={"before_header": str(CONFIG_FILE), "before": shown(current, current), "after": shown(wanted, current)},
        changes_plaintext_port=current.plaintext_port() != wanted.plaintext_port(),
        lost=lost_protections(current, wanted, {normalized(key) for key in module.params["stated"]}),
    )


def shown(config: Config, previous: Config) -> str:
    lines = []
    for key, value in sorted(config.settings.items()):
        hidden = "(hidden)" if value == previous.settings.get(key) else "(hidden, new)"
        lines.append(f"{key}={hidden if SECRET.search(key) else value}\n")
    return "".join(lines)


def lost_protections(current: Config, wanted: Config, stated: set[str]) -> list[str]:
    active = [key for key in PROTECTIONS if current.get(key).lower() not in ("", "false")]
    active += [key for key in FEATURES if current.get(key).lower() == "false"]
    omitted = [key for key in active if not wanted.get(key) and normalized(key) not in stated]
    lost = []
    if omitted:
        lost.append(f"ringkeeper_settings lacks {', '.join(omitted)}. Add each with its value, or with null to remove it.")
    port = wanted.plaintext_port()
    if port and not current.plaintext_port() and not stated & {normalized("clientPort"), normalized("client.portUnification")}:
        lost.append(
            f"Port {port} would accept plaintext. Set ringkeeper_client_port to secureClientPort ({current.get('secureClientPort')}), "
            f"or add clientPort: {port} to ringkeeper_settings to open it."
        )
    return lost


if __name__ == "__main__":
    main()
