"""Failures that the operator has to deal with."""

import contextlib
from collections.abc import Iterator

from .release import Release


@contextlib.contextmanager
def unmountable_volume(release: Release, server: int) -> Iterator[None]:
    """Keeps a server down during the block: its pod is replaced by one whose volume cannot be mounted."""
    directory = release.volume_directory(f"ringkeeper-data-zookeeper-{server}")
    hidden = directory.with_suffix(".hidden")
    directory.rename(hidden)
    release.sh(f"kubectl delete pod zookeeper-{server}; kubectl wait pod/zookeeper-{server} --for=create --timeout=2m")
    yield
    hidden.rename(directory)


def restrict_namespace(release: Release) -> None:
    """Makes the namespace reject pods that lack resources or violate the Pod Security level `restricted`."""
    release.sh(
        """
        kubectl label namespace coordination pod-security.kubernetes.io/enforce=restricted
        kubectl create quota compute --hard=requests.cpu=4,requests.memory=16Gi,limits.memory=16Gi
        kubectl wait quota/compute --for=jsonpath='{.status.used}' --timeout=2m
        """
    )
