"""Fetches Maven artifacts and other third-party programs once, into target/systems."""

import hashlib
import pathlib
import subprocess
import sys
import time

from servers import REPOSITORY

# The pauses between the attempts of a download. A registry can fail for a moment, and each CI run begins with empty caches.
RETRY_SECONDS = [3, 15]
FIELDS = ["groupId", "artifactId", "version", "classifier"]
POM = """<project xmlns="http://maven.apache.org/POM/4.0.0"><modelVersion>4.0.0</modelVersion>
<groupId>ringkeeper</groupId><artifactId>systems</artifactId><version>1</version><dependencies>{}</dependencies></project>
"""


def dependency(artifact: str) -> str:
    fields = "".join(f"<{field}>{value}</{field}>" for field, value in zip(FIELDS, artifact.split(":"), strict=False))
    return f"<dependency>{fields}</dependency>"


def class_path(*artifacts: str) -> str:
    """Of these (`group:artifact:version`, maybe with a classifier) and all that they need, fetched once."""
    pom = POM.format("".join(map(dependency, artifacts)))
    place = REPOSITORY / "target/systems" / hashlib.sha256(pom.encode()).hexdigest()[:16]
    place.mkdir(parents=True, exist_ok=True)
    (place / "pom.xml").write_text(pom)
    # Without -U, Maven remembers for a day that an artifact was not found.
    return f"{fetched(place.name, 'mvn', '-q', '-B', '-U', 'dependency:copy-dependencies', '-DoutputDirectory=jars')}/jars/*"


def fetched(name: str, *command: str) -> pathlib.Path:
    """The folder in which this command was once run: what it has fetched is there."""
    place = REPOSITORY / "target/systems" / name
    if not (place / "complete").exists():
        place.mkdir(parents=True, exist_ok=True)
        download(place, *command)
        (place / "complete").touch()
    return place


def download(directory: pathlib.Path, *command: str) -> None:
    """Runs a command that downloads something, and repeats it if it fails."""
    for pause in [*RETRY_SECONDS, None]:
        done = subprocess.run(command, cwd=directory, check=False, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
        if done.returncode == 0:
            return
        failure = f"{' '.join(command)} failed: {done.stdout.strip()}"
        if pause is None:
            raise RuntimeError(failure)
        print(f"{failure}\nretrying in {pause} s", file=sys.stderr)
        time.sleep(pause)
