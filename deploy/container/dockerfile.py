"""Parses the Dockerfile and executes its instructions without Docker, for try-image and the Kubernetes tests."""

import json
import re
import shlex
import shutil
import subprocess
from dataclasses import dataclass, field
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"


class Failed(Exception):
    pass


def check(holds: object, what: str) -> None:
    if not holds:
        raise Failed(what)


def run(*words: object) -> str:
    done = subprocess.run([str(word) for word in words], check=False, capture_output=True, text=True)
    check(done.returncode == 0, f"{shlex.join(map(str, words))}: {done.stdout}{done.stderr}")
    return done.stdout


@dataclass
class Image:
    """What a stage says of its containers."""

    layers: list[Path] = field(default_factory=list)
    env: dict[str, str] = field(default_factory=dict)
    volumes: list[str] = field(default_factory=list)
    user: str = "0"
    entrypoint: list[str] = field(default_factory=list)
    command: list[str] = field(default_factory=list)
    healthcheck: list[str] = field(default_factory=list)


def instructions(text: str) -> list[tuple[str, str]]:
    lines = "\n".join(line for line in text.splitlines() if not line.lstrip().startswith("#"))
    joined = re.sub(r"\\\n", " ", lines)
    return [(line.split()[0], line.split(None, 1)[1].strip()) for line in joined.splitlines() if line.strip()]


def words_of(value: str) -> list[str]:
    """A JSON list, or a command for the shell."""
    return json.loads(value) if value.startswith("[") else ["/bin/sh", "-c", value]


def stages(text: str) -> dict[str, tuple[str, list[tuple[str, str]]]]:
    """Each stage by its name (that of the last one is empty): what it stands on, and its instructions."""
    found: dict[str, tuple[str, list[tuple[str, str]]]] = {}
    for name, value in instructions(text):
        if name == "FROM":
            base, *alias = value.split()
            found[alias[1] if alias else ""] = (base, [])
        else:
            next(reversed(found.values()))[1].append((name, value))
    check("" in found, "the Dockerfile has no unnamed last stage for the default build")
    return found


def packages(recipe: dict[str, tuple[str, list[tuple[str, str]]]]) -> list[str]:
    """The Debian packages that the stages install."""
    installs = [
        value.split(" install ")[1].split("&&")[0] for _, steps in recipe.values() for name, value in steps if " install -y" in value
    ]
    return [word for line in installs for word in line.split() if not word.startswith("-")]


def carry_out(image: Image, root: Path, name: str, value: str, binary: Path) -> None:
    match name:
        case "RUN":
            for place in ("proc", "dev"):
                run("mount", "--rbind", f"/{place}", root / place)
            environment = [f"{key}={text}" for key, text in image.env.items()]
            run(
                "env",
                "-i",
                f"PATH={PATH}",
                "DEBIAN_FRONTEND=noninteractive",
                *environment,
                "/usr/sbin/chroot",
                root,
                "/bin/sh",
                "-c",
                value,
            )
            for place in ("proc", "dev"):
                run("umount", "--recursive", "--lazy", root / place)
        case "COPY" if value.startswith("--from=build /out/THIRD-PARTY-NOTICES.txt "):
            notices = root / value.split()[-1][1:]
            notices.parent.mkdir(parents=True, exist_ok=True)
            notices.write_text(run(ROOT / "deploy/third-party-notices", "ringkeeper"))
        case "COPY":
            source, to = value.split()[-2:]
            file = binary if value.startswith("--from=build /out/ringkeeper ") else ROOT / source
            check(file.is_file() and to.startswith("/"), f"COPY {value}")
            (root / to[1:]).parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(file, root / to[1:])
        case "ENV":
            image.env.update(word.split("=", 1) for word in shlex.split(value))
        case "VOLUME":
            image.volumes += words_of(value) if value.startswith("[") else value.split()
        case "USER":
            image.user = value
        case "ENTRYPOINT":
            image.entrypoint, image.command = words_of(value), []
        case "CMD":
            image.command = words_of(value)
        case "HEALTHCHECK":
            image.healthcheck = words_of(value.split(" CMD ")[1])
        case "EXPOSE":
            check(all(port.isdigit() for port in value.split()), value)
        case _:
            raise Failed(f"unsupported Dockerfile instruction {name}")
