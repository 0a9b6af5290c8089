"""Decides which version of Kubernetes a cluster runs. It keeps its version until the user changes it.

The topology's `kubernetesVersion` comes first. Without one, a cluster keeps the version that its state folder
records (`folder.VERSION`), and a new cluster gets the newest.

A cluster with data never goes back to an earlier minor version, as in Kubernetes. That version would neither
serve nor delete the objects of newer kinds, and its daemons would ignore newer fields: a workload that an
autoscaler has scaled to zero, for example, would stay there.
"""

import contextlib
from dataclasses import replace
from pathlib import Path

from componentbase import version
from deploy import migration
from deploy.advice import hardway
from deploy.plan import folder, losses
from deploy.topology import Topology


def kept(root: Path) -> str:
    """Return the version that the cluster in a state folder keeps. Raises ValueError or OSError."""
    if not folder.has_cluster(root):
        return version.NEWEST
    return folder.recorded_version(root) or migration.UNRECORDED_VERSION


def resolved(topology: Topology, root: Path, chosen: str | None = None) -> Topology:
    """Return the topology with the version that the user has `chosen`, or else with the kept one.

    If the record cannot be read, only `check` fails, so that `down` and `clean` still work.
    """
    with contextlib.suppress(ValueError, OSError):
        return replace(topology, kept_version=chosen or topology.kept_version or kept(root))
    return topology


def goes_back(before: str, after: str) -> bool:
    """Return True if `after` has an earlier minor version than `before`."""
    return version.minor_of(after) < version.minor_of(before)


def check(root: Path, wanted: str, *, is_running: bool = False) -> None:
    """Raise ValueError if the cluster in a state folder cannot start with this version. Raises OSError."""
    before = folder.recorded_version(root)
    if before is None or before == wanted:
        return
    if goes_back(before, wanted) and (losses.has_members(root) or folder.examine(root).machines):
        raise ValueError(
            f"the cluster has run Kubernetes {before}, so it cannot go back to {wanted}, which may not "
            f"serve all of its objects. Restore a backup that was made with {wanted}, or create another "
            "cluster with --name"
        )
    if is_running:
        raise ValueError(
            f"the cluster is running Kubernetes {before}; to change it to {wanted}, run "
            f"`{hardway('down')}` and repeat this command"
        )
