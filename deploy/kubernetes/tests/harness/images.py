"""The names of the images that `run` loads."""

import re

from launcher.system import ROOT

REGISTRY = "registry.example.org"
CURRENT_TAG = re.findall(r"^appVersion: (\S+)$", (ROOT / "deploy/helm/ringkeeper/Chart.yaml").read_text(), re.MULTILINE)[0]
# The same binary as CURRENT_TAG. Changing the tag is enough to restart the pods.
NEXT_TAG = f"{CURRENT_TAG}-next"
# The binary of --released-binary.
RELEASED_TAG = "0.6.0"


def names(*tags: str) -> list[str]:
    return [f"{registry}ringkeeper:{tag}" for tag in tags for registry in (f"{REGISTRY}/", "")]
