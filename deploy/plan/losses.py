"""Detects a state folder that has lost keys or etcd data, so that it is not mistaken for a new one.

`up` creates whatever is missing. For some files, that would turn a recoverable loss into a cluster that looks
healthy but has no data.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence
from pathlib import Path

from apimachinery import strictpath
from deploy.advice import hardway
from deploy.plan import folder
from pki.layout import Part

RESTORING = "restoring"  # the scratch folder of `hardway restore`
READY = "ready"  # a subfolder of RESTORING that holds a fully restored cluster
_MEMBER = "var-lib/*/member"  # after a restore, the data directory is often not called `etcd`
_ENCRYPTION = "encryption-config.yaml"


class Lost(ValueError):
    """The cluster must not start, because its state is incomplete. The message explains how to recover."""


def has_members(root: Path) -> bool:
    """Return True if any simulated host has an etcd data directory."""
    return any(strictpath.glob(root, f"hosts/*/{_MEMBER}"))


def check_keys(root: Path, parts: Collection[Part] = tuple(Part)) -> None:
    """Raise Lost if a restore was interrupted or the encryption key is missing.

    Call this before generating the PKI `parts`.
    """
    had_up = any(strictpath.glob(root, "pki/*.kubeconfig"))
    if strictpath.exists(root / RESTORING / READY):
        raise Lost(f"a restore into {root} was interrupted: run `{hardway('up')}` to finish it")
    if strictpath.exists(root / RESTORING) and not had_up:
        if folder.examine(root).machines:  # the machines hold only part of the backup
            raise Lost(f"a restore into {root} was interrupted: run `{hardway('clean')}`, and restore again")
        raise Lost(f"a restore into {root} was interrupted: run `{hardway('restore --replace FILE')}`")
    if Part.ENCRYPTION not in parts or strictpath.exists(root / "pki" / _ENCRYPTION):
        return
    # A new key would replace the controllers' copies, which may be the last ones.
    if has_members(root) or (had_up and folder.examine(root).machines):
        copies = sorted(strictpath.glob(root, f"hosts/*/etc/kubernetes/{_ENCRYPTION}"))
        source = copies[0] if copies else "a backup, or a controller's /etc/kubernetes"
        raise Lost(
            f"{root / 'pki' / _ENCRYPTION} is missing, and its key is needed to decrypt Secrets: copy "
            f"it from {source}"
        )


def check_members(root: Path, controllers: Sequence[str]) -> None:
    """Raise Lost if etcd data exists but most controllers are new, since they would start an empty etcd."""
    holders = sorted(
        {member.parents[2].name for member in strictpath.glob(root, "hosts/*/var-lib/etcd/member")}
    )
    new = [name for name in controllers if not strictpath.exists(root / "hosts" / name)]
    if holders and 2 * len(new) > len(controllers):
        raise Lost(
            f"etcd's data is on {', '.join(holders)}, and {', '.join(new)} would start without it. Use the "
            f"cluster's original topology, or move the data to other controllers with `{hardway('backup')}` "
            "and `restore`"
        )


def etcd_is_gone(root: Path) -> bool:
    """Return True if etcd has run in this cluster, but its data is no longer on any host.

    The hosts must still start in that case, so that a backup can be restored.
    """
    return any(strictpath.glob(root, "hosts/*/var-log/etcdlite.log")) and not has_members(root)
