"""Keeps the labs in their own state folder, separate from the cluster that `hardway up` creates.

The labs overwrite keys, certificates and service files, which would make another cluster's Secrets
unreadable.
"""

from __future__ import annotations

from pathlib import Path

from deploy import systemd
from deploy.advice import hardway
from deploy.hosts.edits import Edits
from deploy.plan.folder import RESTORED
from deploy.plan.steps import STEPS
from deploy.system import statedir
from deploy.topology import DEFAULT_NAME
from hardway.labs import given

NAME = "labs"
ENTER = 'eval "$(hardway lab env)"'


def _hosts(root: Path) -> list[Edits]:
    return [Edits(host) for host in sorted(root.glob("hosts/*"))]


def is_made_by_up(root: Path) -> bool:
    """Return True if `hardway up` or `restore` created or completed the cluster in this folder."""
    hosts = _hosts(root)
    # Until its first `up`, a restored cluster has only the services that its user wrote.
    if (root / RESTORED).exists() or any(host.services() for host in hosts):
        return True
    # The first releases started their daemons without service files, and early restores left no record.
    return any(root.glob("hosts/*/var-lib/etcd/member")) and not any(host.is_lab_host() for host in hosts)


def is_built_by_hand(root: Path) -> bool:
    """Return True if the labs created hosts in this folder and `hardway up` has not taken them over."""
    return bool(_hosts(root)) and not is_made_by_up(root)


def is_of_the_labs(root: Path) -> bool:
    """Return True if the labs created the hosts in this folder, and not a `hardway up` that failed early."""
    is_begun = any(host.place(given.FOLDER).is_dir() or host.is_lab_host() for host in _hosts(root))
    return is_begun and not is_made_by_up(root)


def is_half_built(root: Path) -> bool:
    """Return True if the reader began a lab cluster in this folder but has not installed its last daemon."""
    last = f"{systemd.DIRECTORY}/{STEPS[-1].units[-1]}.service"
    return is_of_the_labs(root) and not any(host.place(last).exists() for host in _hosts(root))


def refuse_other_topology(root: Path) -> None:
    """Raise ValueError if the lab cluster is half built, because the remaining labs rely on its topology."""
    if is_half_built(root):
        raise ValueError(
            f"{root} contains an unfinished lab cluster, whose hosts and settings must not change. "
            f"Plain `{hardway('up')}` starts its hosts, and `{hardway('lab 12')}` does the remaining labs"
        )


def is_foreign(root: Path) -> bool:
    """Return True if the cluster in this folder was created by `hardway up` and not begun in the labs."""
    return is_made_by_up(root) and not any(host.place(given.FOLDER).is_dir() for host in _hosts(root))


def default_folder() -> Path:
    """Return the state folder that the labs use when the reader specifies none.

    Labs that were begun in the default cluster's folder continue there.
    """
    own, default = statedir.state(NAME), statedir.state(DEFAULT_NAME)
    return default if not _hosts(own) and is_built_by_hand(default) else own


def refuse_foreign(root: Path) -> None:
    """Raise ValueError if this folder holds a cluster from `hardway up`, or the labs were begun elsewhere."""
    if is_foreign(root):
        raise ValueError(
            f"lab: {root} contains a cluster from `{hardway('up')}`, whose keys the labs would replace. "
            f"Stop it with `{hardway('down')}`, which keeps its data. Then type {ENTER}: "
            "this gives the labs their own state folder"
        )
    is_default = root == statedir.state(DEFAULT_NAME).resolve()
    if is_default and not _hosts(root) and is_built_by_hand(default_folder()):
        raise ValueError(f"lab: your labs are in {default_folder()}: type {ENTER} in each new terminal")


def refuse_change(root: Path) -> None:
    """Raise ValueError unless a lab may start and change the hosts in this folder."""
    refuse_foreign(root)
    if is_made_by_up(root):
        raise ValueError(
            f"lab: `{hardway('up')}` has completed the cluster in {root}, so only `{hardway('up')}` starts "
            f"it now. To begin the labs again, delete it with `{hardway('clean')}`"
        )


def how_to_resume(root: Path) -> str | None:
    """Return advice on how to restart the stopped lab hosts, or None if the labs have no hosts."""
    if is_built_by_hand(root):
        return f"`{hardway('lab hosts')}` restarts the lab hosts and keeps all your work"
    if root == statedir.state(DEFAULT_NAME).resolve() and is_built_by_hand(default_folder()):
        return f"to use the lab hosts, first type {ENTER}"
    return None
