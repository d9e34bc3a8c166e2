"""The certificates, configuration files and initial API objects of a cluster."""

import json
from pathlib import Path
from typing import Any

from .system import run

NODE = "node"
NODE_IP = "10.244.0.1"
POD_NETWORK = "10.244.0.0/16"
SERVICE_NETWORK = "10.96.0.0/16"
API_SERVICE_IP = "10.96.0.1"
PAUSE_IMAGE = "localhost/pause:1"
VOLUMES = 200
DNS_CACHE_SECONDS = 30


def write_certificates(pki: Path) -> None:
    def issue(name: str, subject: str, *options: object) -> None:
        key = ["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:prime256v1", "-nodes", "-keyout", pki / f"{name}.key"]
        run("openssl", "req", "-x509", *key, "-days", 365, "-subj", subject, "-out", pki / f"{name}.crt", *options)

    pki.mkdir()
    issue("ca", "/CN=test cluster", "-addext", "keyUsage=critical,keyCertSign,cRLSign")
    signed = ["-CA", pki / "ca.crt", "-CAkey", pki / "ca.key", "-addext", "basicConstraints=CA:FALSE"]
    issue("server", f"/CN={NODE}", *signed, "-addext", f"subjectAltName=IP:{NODE_IP},IP:{API_SERVICE_IP},DNS:kubernetes.default.svc")
    issue("admin", "/O=system:masters/CN=admin", *signed)
    run("openssl", "ecparam", "-name", "prime256v1", "-genkey", "-noout", "-out", pki / "accounts.key")


def kubeconfig(pki: Path) -> dict[str, Any]:
    return {
        "apiVersion": "v1",
        "kind": "Config",
        "clusters": [{"name": "test", "cluster": {"server": f"https://{NODE_IP}:6443", "certificate-authority": f"{pki}/ca.crt"}}],
        "users": [{"name": "admin", "user": {"client-certificate": f"{pki}/admin.crt", "client-key": f"{pki}/admin.key"}}],
        "contexts": [{"name": "test", "context": {"cluster": "test", "user": "admin"}}],
        "current-context": "test",
    }


def kubelet(pki: Path) -> dict[str, Any]:
    return {
        "apiVersion": "kubelet.config.k8s.io/v1beta1",
        "kind": "KubeletConfiguration",
        "authentication": {"anonymous": {"enabled": False}, "webhook": {"enabled": False}, "x509": {"clientCAFile": f"{pki}/ca.crt"}},
        "authorization": {"mode": "AlwaysAllow"},
        "tlsCertFile": f"{pki}/server.crt",
        "tlsPrivateKeyFile": f"{pki}/server.key",
        "containerRuntimeEndpoint": "unix:///run/containerd/containerd.sock",
        "cgroupDriver": "cgroupfs",
        "clusterDNS": [NODE_IP],
        "clusterDomain": "cluster.local",
        "resolvConf": "",
        "failSwapOn": False,
        "oomScoreAdj": 0,
        "protectKernelDefaults": True,
        "volumePluginDir": "/var/lib/kubelet/volume-plugins",
        # There is no registry to pull a collected image from, and a full disk is not the cluster's to manage.
        "imageGCHighThresholdPercent": 100,
        "evictionHard": {"memory.available": "100Mi", "nodefs.available": "0%", "nodefs.inodesFree": "0%", "imagefs.available": "0%"},
    }


def kube_proxy(state: Path) -> dict[str, Any]:
    return {
        "apiVersion": "kubeproxy.config.k8s.io/v1alpha1",
        "kind": "KubeProxyConfiguration",
        "clientConnection": {"kubeconfig": f"{state}/components.kubeconfig"},
        "mode": "iptables",
        "clusterCIDR": POD_NETWORK,
        "oomScoreAdj": 0,
        # Zero leaves these settings unchanged. Some of them are system-wide.
        "conntrack": {"maxPerCore": 0, "min": 0, "tcpEstablishedTimeout": "0s", "tcpCloseWaitTimeout": "0s"},
    }


def pod_network() -> dict[str, Any]:
    addresses = {"type": "host-local", "subnet": POD_NETWORK, "routes": [{"dst": "0.0.0.0/0"}]}
    bridge = {"type": "bridge", "bridge": "cni0", "isGateway": True, "hairpinMode": True, "ipam": addresses}
    return {"cniVersion": "1.0.0", "name": "pods", "plugins": [bridge]}


def containerd(state: Path, runtime: Path) -> str:
    disabled = ["internal.v1.opt", *(f"snapshotter.v1.{name}" for name in ("aufs", "btrfs", "devmapper", "zfs"))]
    return f"""version = 2
disabled_plugins = {json.dumps([f"io.containerd.{name}" for name in disabled])}
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "{PAUSE_IMAGE}"
disable_apparmor = true
# Lowering an OOM score needs CAP_SYS_RESOURCE, which root may lack in a container.
restrict_oom_score_adj = true
cni = {{bin_dir = "{runtime}/usr/lib/cni", conf_dir = "{state}/cni"}}
"""


def corefile(state: Path) -> str:
    """With the cache, a restarted pod's name resolves to its old address for up to 30 s, as in many clusters."""
    return f""".:53 {{
    bind {NODE_IP}
    errors
    cache {DNS_CACHE_SECONDS}
    kubernetes cluster.local in-addr.arpa ip6.arpa {{
        kubeconfig {state}/components.kubeconfig test
        pods insecure
        ttl {DNS_CACHE_SECONDS}
    }}
}}
"""


def write(state: Path, runtime: Path) -> None:
    for directory in ("cni", "home", "log", "tmp", "var-lib", "volumes"):
        (state / directory).mkdir()
    pki = state / "pki"
    write_certificates(pki)
    files = {
        "kubeconfig": json.dumps(kubeconfig(pki)),
        # A separate copy, because users change their context.
        "components.kubeconfig": json.dumps(kubeconfig(pki)),
        "kubelet.json": json.dumps(kubelet(pki)),
        "kube-proxy.json": json.dumps(kube_proxy(state)),
        "cni/pods.conflist": json.dumps(pod_network()),
        "containerd.toml": containerd(state, runtime),
        "Corefile": corefile(state),
        "resolv.conf": f"nameserver {NODE_IP}\nsearch cluster.local\noptions ndots:5\n",
        "hosts": f"127.0.0.1 localhost\n{NODE_IP} {NODE}\n",
    }
    for name, text in files.items():
        (state / name).write_text(text)
        (state / name).chmod(0o600)


def storage(directories: list[Path]) -> dict[str, Any]:
    """A default storage class that binds on first use, and a volume for each directory. No volume is used twice."""
    storage_class = {
        "apiVersion": "storage.k8s.io/v1",
        "kind": "StorageClass",
        "metadata": {"name": "local", "annotations": {"storageclass.kubernetes.io/is-default-class": "true"}},
        "provisioner": "kubernetes.io/no-provisioner",
        "volumeBindingMode": "WaitForFirstConsumer",
        "allowVolumeExpansion": True,
    }
    on_node = {"matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "In", "values": [NODE]}]}
    volumes = [
        {
            "apiVersion": "v1",
            "kind": "PersistentVolume",
            "metadata": {"name": directory.name},
            "spec": {
                "storageClassName": "local",
                "capacity": {"storage": "100Gi"},
                "accessModes": ["ReadWriteOnce"],
                # Unlike hostPath volumes, local volumes respect fsGroup.
                "local": {"path": str(directory)},
                "nodeAffinity": {"required": {"nodeSelectorTerms": [on_node]}},
            },
        }
        for directory in directories
    ]
    return {"apiVersion": "v1", "kind": "List", "items": [storage_class, *volumes]}


def trivial_pod() -> dict[str, Any]:
    """A pod without any of the project's code, which needs the same kernel features as a server's pod."""
    container = {"name": "pause", "image": PAUSE_IMAGE, "resources": {"limits": {"memory": "64Mi"}}}
    return {
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {"name": "trivial"},
        "spec": {
            "containers": [container],
            "securityContext": {"seccompProfile": {"type": "RuntimeDefault"}},
            "terminationGracePeriodSeconds": 0,
        },
    }
