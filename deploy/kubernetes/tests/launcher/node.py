"""The first process in a cluster's namespaces. It sets up mounts and the network, and starts the Kubernetes components.

When it exits, the kernel kills all other processes of the cluster, and drops the mounts and network interfaces.
"""

import os
import signal
import socket
import subprocess
import sys
import threading
from pathlib import Path

from . import cgroups
from .configuration import NODE, NODE_IP, POD_NETWORK, SERVICE_NETWORK
from .system import ROOT, run, wait_until

# The kubelet requires these system-wide values. It is shown private files, so the real settings stay unchanged.
KUBELET_SYSCTLS = {
    "vm/overcommit_memory": 1,
    "vm/panic_on_oom": 0,
    "kernel/panic": 10,
    "kernel/panic_on_oops": 1,
    "kernel/keys/root_maxkeys": 1000000,
    "kernel/keys/root_maxbytes": 25000000,
}


def mount_tmpfs(path: Path) -> None:
    path.mkdir(exist_ok=True)
    run("mount", "-t", "tmpfs", "tmpfs", path)


def mount_directories(state: Path) -> None:
    # Some CI systems keep the checkout and the home directory in /var/lib.
    for needed in {path.parts[3] for path in (ROOT, state, Path(sys.base_prefix)) if path.is_relative_to("/var/lib")}:
        (state / "var-lib" / needed).mkdir()
        run("mount", "--rbind", f"/var/lib/{needed}", state / "var-lib" / needed)
    run("mount", "--rbind", state / "var-lib", "/var/lib")
    run("mount", "--bind", state / "log", "/var/log")
    mount_tmpfs(Path("/run"))
    # The state directory may be on an overlay, which cannot hold the upper layer of another one.
    mount_tmpfs(Path("/var/lib/containerd"))
    for name in ("resolv.conf", "hosts"):
        target = Path("/etc", name).resolve()
        if target.is_relative_to("/run"):
            target.parent.mkdir(parents=True, exist_ok=True)
            target.touch()
        run("mount", "--bind", state / name, target)


def mount_kernel_interfaces() -> None:
    run("umount", "--recursive", "--lazy", "/sys")
    run("mount", "-t", "sysfs", "-o", "ro", "sysfs", "/sys")
    top = Path("/sys/fs/cgroup")
    mount_tmpfs(top)
    for controllers in cgroups.memberships():
        directory = top / controllers.removeprefix("name=")
        directory.mkdir()
        run("mount", "-t", "cgroup", "-o", f"none,{controllers}" if controllers.startswith("name=") else controllers, "cgroup", directory)
        if "," in controllers:
            for controller in controllers.split(","):
                (top / controller).symlink_to(directory)
    for name, value in KUBELET_SYSCTLS.items():
        private = Path("/run/sysctl", name)
        private.parent.mkdir(parents=True, exist_ok=True)
        private.write_text(f"{value}\n")
        run("mount", "--bind", private, f"/proc/sys/{name}")


def create_network() -> None:
    """The only interface is the pods' bridge, so there is no route to the outside."""
    socket.sethostname(NODE)
    run("ip", "link", "set", "lo", "up")
    # Without a fixed MAC address, the bridge would change it as pods come and go.
    run("ip", "link", "add", "cni0", "address", "02:00:00:00:00:01", "type", "bridge")
    run("ip", "address", "add", f"{NODE_IP}/{POD_NETWORK.split('/')[1]}", "dev", "cni0")
    run("ip", "link", "set", "cni0", "up")
    run("ip", "route", "add", SERVICE_NETWORK, "dev", "cni0")
    # These settings belong to the network namespace.
    for name in ("ipv4/ip_forward", "bridge/bridge-nf-call-iptables"):
        Path("/proc/sys/net", name).write_text("1")


def start(program: str, **flags: object) -> None:
    arguments = [f"--{name.replace('_', '-')}={value}" for name, value in flags.items()]
    with open(f"/var/log/{program}.log", "w") as log:
        subprocess.Popen([program, *arguments], stdin=subprocess.DEVNULL, stdout=log, stderr=log)


def start_components(state: Path) -> None:
    pki, kubeconfig, etcd = state / "pki", state / "components.kubeconfig", "http://127.0.0.1:2379"
    start("containerd", config=state / "containerd.toml")
    # etcd's data is in memory, so that its fsyncs do not delay those of the pods.
    start("etcd", data_dir="/run/etcd", listen_client_urls=etcd, advertise_client_urls=etcd, listen_peer_urls="http://127.0.0.1:2380")
    start(
        "kube-apiserver",
        etcd_servers=etcd,
        advertise_address=NODE_IP,
        bind_address=NODE_IP,
        service_cluster_ip_range=SERVICE_NETWORK,
        authorization_mode="RBAC",
        client_ca_file=pki / "ca.crt",
        tls_cert_file=pki / "server.crt",
        tls_private_key_file=pki / "server.key",
        kubelet_client_certificate=pki / "admin.crt",
        kubelet_client_key=pki / "admin.key",
        kubelet_preferred_address_types="InternalIP",
        service_account_issuer="https://kubernetes.default.svc",
        service_account_key_file=pki / "accounts.key",
        service_account_signing_key_file=pki / "accounts.key",
    )
    wait_until("the API server", lambda: run("kubectl", "get", "--raw", "/readyz"))
    start(
        "kube-controller-manager",
        kubeconfig=kubeconfig,
        leader_elect="false",
        secure_port=0,
        kube_api_qps=100,
        root_ca_file=pki / "ca.crt",
        service_account_private_key_file=pki / "accounts.key",
        flex_volume_plugin_dir="/var/lib/kubelet/volume-plugins",
    )
    start("kube-scheduler", kubeconfig=kubeconfig, leader_elect="false", secure_port=0)
    wait_until("containerd", lambda: run("ctr", "version"), timeout=60)
    start("kubelet", kubeconfig=kubeconfig, config=state / "kubelet.json", node_ip=NODE_IP)
    start("kube-proxy", config=state / "kube-proxy.json")
    start("coredns", conf=state / "Corefile")


def exit_with_parent() -> None:
    """The launcher holds the other end of the standard input, which closes even if the launcher is killed."""
    os.read(0, 1)
    os._exit(0)


def main(state: Path, lifetime: str) -> None:
    if os.getpid() != 1:
        sys.exit("only the launcher can start a node")
    if lifetime == "attached":
        threading.Thread(target=exit_with_parent, daemon=True).start()
    mount_directories(state)
    mount_kernel_interfaces()
    # The kubelet needs shared mounts. unshare made them private first, so nothing propagates to the host.
    run("mount", "--make-rshared", "/")
    create_network()
    start_components(state)
    # The kernel now reaps the orphans that this process inherits.
    signal.signal(signal.SIGCHLD, signal.SIG_IGN)
    (state / "started").touch()
    threading.Event().wait()


if __name__ == "__main__":
    main(Path(sys.argv[1]), sys.argv[2])
