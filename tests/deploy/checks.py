"""What the tests observe from the operator's machine: ports, certificates and Prometheus."""

import json
import urllib.parse
from typing import Any

from hosts import HERE, OPERATOR, Host
from page import tool


def client_port(admin: Host) -> str:
    return tool(admin, "printf ${RINGKEEPER_SERVERS##*:}")


def check_secured(cluster: dict[str, Host]) -> None:
    """No running server accepts a plaintext or anonymous client."""
    running = [name for name, host in cluster.items() if host.unit("ActiveState") == "active"]
    assert running
    port = client_port(cluster["admin"])
    for name in running:
        listening = cluster[name].run("""ss -Hltnp | awk '/"ringkeeper"/ { sub(/.*:/, "", $4); print $4 }'""")
        assert set(listening.split()) == {port, "2888", "8080"}, name
        tool(cluster["admin"], f"for _ in {{1..30}}; do ringkeeper cli -s {name}:{port} ls / && exit; sleep 1; done; false")
    cluster["admin"].run(f"python3 - {port} {' '.join(running)}", OPERATOR, (HERE / "anonymous.py").read_bytes())


def check_certificates(admin: Host, names: list[str]) -> None:
    """All ports present the certificates that the operator has created last."""
    for name in names:
        created = tool(admin, f"openssl x509 -in {name}/server.pem")
        for port in (client_port(admin), 2888, 8080):
            assert created in admin.attempt(f"openssl s_client -connect {name}:{port}").stdout, (name, port)


def prometheus(admin: Host, path: str, **parameters: str) -> Any:
    url = f"http://localhost:9090/api/v1/{path}?{urllib.parse.urlencode(parameters)}"
    return json.loads(admin.run(f"""python3 -c 'import urllib.request as u; print(u.urlopen("{url}").read().decode())'"""))["data"]
