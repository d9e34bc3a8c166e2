"""Downloads the cluster's programs and the base image into the cache. Nothing is installed system-wide."""

import hashlib
import shutil
import sys
from collections.abc import Callable
from pathlib import Path

from .system import CACHE, SYSTEM_PATH, Failure, locked, run

# A download that outlived a killed launcher would write to the cache without its lock.
DIE_WITH_PARENT = ["setpriv", "--pdeathsig", "KILL"]


def cached(name: str, fill: Callable[[Path], object]) -> Path:
    """Returns a directory of the cache. If it is missing or incomplete, `fill` creates it."""
    directory = CACHE / name
    with locked(CACHE / f"{name}.lock"):
        if not (directory / "complete").exists():
            print(f"downloading {directory}", file=sys.stderr, flush=True)
            run("rm", "-rf", "--one-file-system", directory)
            fill(directory)
            (directory / "complete").touch()
    return directory


def conda(name: str, *packages: str) -> Path:
    create = [*DIE_WITH_PARENT, "micromamba", "create", "--quiet", "--yes", "--override-channels", "--channel", "conda-forge"]
    return cached(name, lambda directory: run(*create, "--prefix", directory, *packages))


def container_runtime() -> Path:
    """Debian's packages are unpacked, because installing them would start a system service."""

    def unpack(directory: Path) -> None:
        directory.mkdir()
        packages = ["containerd", "runc", "containernetworking-plugins", "busybox-static"]
        run(*DIE_WITH_PARENT, "apt-get", "download", *packages, cwd=directory)
        for package in list(directory.glob("*.deb")):
            run("dpkg-deb", "--extract", package, directory)
            package.unlink()

    return cached("runtime", unpack)


def search_path(kubernetes: str, helm: str) -> str:
    """Returns a PATH with all programs of the node, in the given versions."""
    components = [f"kubernetes-{part}={kubernetes}" for part in ("server", "node", "client")]
    directories = [
        conda(f"helm-{helm}", f"kubernetes-helm={helm}") / "bin",
        conda(f"kubernetes-{kubernetes}", *components, "etcd", "coredns", "jq") / "bin",
        container_runtime() / "usr/bin",
        container_runtime() / "usr/sbin",
    ]
    return ":".join([*map(str, directories), SYSTEM_PATH])


def base_image(release: str, packages: list[str]) -> Path:
    """Returns a directory with a minimal Debian system and `packages`, as the tree `root` and as `layer.tar`."""

    def bootstrap(directory: Path) -> None:
        sources = run("apt-get", "indextargets", "--format", "$(REPO_URI)", "Identifier: Packages", "Label: Debian").split()
        if not sources:
            raise Failure("apt has no Debian mirror; run `apt-get update`")
        root = directory / "root"
        root.mkdir(parents=True)
        # The namespaces remove debootstrap's mounts and processes if it is interrupted.
        isolated = [*DIE_WITH_PARENT, "unshare", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc"]
        run(*isolated, "debootstrap", "--variant=minbase", f"--include={','.join(packages)}", release, root, sources[0])
        for unused in ("var/cache/apt", "var/lib/apt/lists", "usr/share/doc", "usr/share/man", "usr/share/locale", "dev"):
            shutil.rmtree(root / unused)
            (root / unused).mkdir()
        run("tar", "--create", "--numeric-owner", "--file", directory / "layer.tar", "--directory", root, ".")

    return cached(f"{release}-{hashlib.sha256(' '.join(packages).encode()).hexdigest()[:8]}", bootstrap)
