"""TLS secrets with the names that the manual asks for."""

from .load import Tls
from .release import Release

PODS = "DNS:*.zookeeper-headless.coordination.svc.cluster.local"


def create_secrets(release: Release) -> Tls:
    """Creates `zookeeper-peers`, `zookeeper-clients` and `prometheus-client`, and returns the files for a client."""
    release.sh(
        f"""
        new='openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 2'
        $new -subj /CN=ca -addext keyUsage=critical,keyCertSign,cRLSign -keyout ca.key -out ca.crt
        issue() {{
            $new -subj "/CN=$1" -CA ca.crt -CAkey ca.key -keyout "$1.key" -out "$1.crt" -addext "subjectAltName=$2" \\
                -addext basicConstraints=CA:FALSE -addext extendedKeyUsage=serverAuth,clientAuth
            kubectl create secret generic "$1" --type=kubernetes.io/tls \\
                --from-file=ca.crt --from-file="tls.crt=$1.crt" --from-file="tls.key=$1.key"
        }}
        issue zookeeper-peers '{PODS}'
        issue zookeeper-clients 'DNS:zookeeper.coordination.svc,{PODS}'
        issue prometheus-client DNS:prometheus
        """,
        quiet=True,
    )
    ca, certificate, key = (release.directory / name for name in ("ca.crt", "zookeeper-clients.crt", "zookeeper-clients.key"))
    release.admin_tls.load_verify_locations(ca)
    release.admin_tls.load_cert_chain(certificate, key)
    return Tls(ca, certificate, key)
