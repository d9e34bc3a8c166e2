"""Builds images and loads them into the node's containerd. As a program, it runs on the node in a mount namespace of its own."""

import hashlib
import json
import platform
import sys
import tarfile
from pathlib import Path
from typing import Any

from . import downloads
from .configuration import PAUSE_IMAGE
from .system import ROOT, run

sys.path.append(str(ROOT / "deploy/container"))
import dockerfile

WORK = Path("/run/image")
RECIPE = dockerfile.stages((ROOT / "deploy/container/Dockerfile").read_text())


def target(name: str = "") -> tuple[str, list[tuple[str, str]]]:
    """The base image of a stage of the Dockerfile, by default the last, and all instructions on top of it."""
    steps: list[tuple[str, str]] = []
    while name in RECIPE:
        name, own = RECIPE[name]
        steps = own + steps
    return name, steps


def download_base() -> Path:
    """A substitute for the base image, such as debian:bookworm-slim, which already has the Dockerfile's packages."""
    release = target()[0].removeprefix("debian:").removesuffix("-slim")
    return downloads.base_image(release, dockerfile.packages({"": target()}))


def load(names: list[str], settings: dict[str, Any], layers: list[Path]) -> None:
    digests = []
    for layer in layers:
        with layer.open("rb") as file:
            digests.append(hashlib.file_digest(file, "sha256").hexdigest())
    config = {
        "architecture": {"x86_64": "amd64", "aarch64": "arm64"}[platform.machine()],
        "os": "linux",
        "config": settings,
        "rootfs": {"type": "layers", "diff_ids": [f"sha256:{digest}" for digest in digests]},
    }
    (WORK / "config.json").write_text(json.dumps(config))
    (WORK / "manifest.json").write_text(json.dumps([{"Config": "config.json", "RepoTags": names, "Layers": digests}]))
    with tarfile.open(WORK / "image.tar", "w") as archive:
        for name, path in [*zip(digests, layers), *((name, WORK / name) for name in ("config.json", "manifest.json"))]:
            archive.add(path, name)
    run("ctr", "images", "import", WORK / "image.tar")


def load_pause(runtime: Path) -> None:
    with tarfile.open(WORK / "layer.tar", "w") as layer:
        layer.add(next(runtime.glob("**/bin/busybox")), "busybox")
    load([PAUSE_IMAGE], {"User": "65535", "Entrypoint": ["/busybox", "sleep", "2147483647"]}, [WORK / "layer.tar"])


def load_server(base: Path, binary: Path, stage: str, names: list[str]) -> None:
    """Executes the Dockerfile up to `stage`, with `binary` as the result of its build stage."""
    root, upper, scratch = WORK / "root", WORK / "upper", WORK / "scratch"
    for directory in (root, upper, scratch):
        directory.mkdir()
    run("strip", "-o", WORK / "ringkeeper", binary)
    run("mount", "-t", "overlay", "overlay", "-o", f"lowerdir={base}/root,upperdir={upper},workdir={scratch}", root)
    image = dockerfile.Image()
    for instruction, value in target(stage)[1]:
        # The node has neither a network nor cargo. try-image covers these two steps.
        if "apt-get install" not in value and "THIRD-PARTY-NOTICES" not in value:
            dockerfile.carry_out(image, root, instruction, value, WORK / "ringkeeper")
    run("tar", "--create", "--numeric-owner", "--file", WORK / "layer.tar", "--directory", upper, ".")
    settings = {
        "Env": [f"{name}={value}" for name, value in ({"PATH": dockerfile.PATH} | image.env).items()],
        "User": image.user,
        "Volumes": {path: {} for path in image.volumes},
        "Entrypoint": image.entrypoint,
        "Cmd": image.command,
    }
    load(names, settings, [base / "layer.tar", WORK / "layer.tar"])


if __name__ == "__main__":
    WORK.mkdir(exist_ok=True)
    run("mount", "-t", "tmpfs", "tmpfs", WORK)
    match sys.argv[1:]:
        case ["pause", runtime]:
            load_pause(Path(runtime))
        case ["server", base, binary, stage, *names]:
            load_server(Path(base), Path(binary), stage, names)
        case _:
            sys.exit("only the launcher can load images")
