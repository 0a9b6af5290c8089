"""Builds the images that bare hosts can pull, each on first request."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from pathlib import Path

from componentbase import version
from deploy.images import kubeadm, standard, substitutes
from deploy.images.oci import write_archive


def _pause(folder: Path) -> Path:
    write_archive([standard.pause_substitute()], archive := folder / "pause.tar")
    return archive


BUILDERS: Mapping[str, Callable[[Path], Path]] = {
    "pause": _pause,
    **dict.fromkeys(kubeadm.REPOSITORIES, kubeadm.build),
}
"""The image builders for the repositories of registry.k8s.io. All tags get the same files."""


def has(repository: str, tag: str) -> bool:
    """Return True if `build` can provide this repository and tag."""
    return repository in BUILDERS or substitutes.has(repository, tag)


def environment(repository: str, tag: str) -> dict[str, str]:
    """Return the variables that make a kube-* image emulate the release in its tag, if that is possible."""
    if not repository.startswith("kube-"):
        return {}
    try:
        return {version.VARIABLE: version.release(tag)}
    except ValueError:
        return {}


def build(repository: str, folder: Path) -> Path:
    """Build a repository's image in `folder` and return the archive's path.

    This call blocks. Raises ImageError, PackingError or OSError.
    """
    folder.mkdir(parents=True, exist_ok=True)
    return BUILDERS[repository](folder) if repository in BUILDERS else substitutes.build(repository, folder)
