"""The life of a disk on this node: its record, and the next call that follows from the record. Pure.

    state       on the way up         on the way down       how often
    attached    VERIFY_ATTACHED   |   RELEASE           ^   once for the node
    staged      STAGE             |   UNSTAGE           |   once for the node
    published   PUBLISH           |   UNPUBLISH         |   once for each pod
    expanded    EXPAND            v                     |   whenever the claim has grown

Each state is yes, no or uncertain. It is uncertain from the start of a call until a clear response. On the
way up, only yes counts as done. On the way down, only no does. All calls are idempotent, so it is always safe
to repeat one.

The kubelet neither attaches nor detaches. It lists a disk in the Node's `volumesInUse` while `attached` is
not no, and the controller leaves such a disk where it is. RELEASE is the last step, so a disk that may still
be mounted here never goes to another node.

Upstream: volumemanager/cache/actual_state_of_world.go. `reconciler.py` makes the calls.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass, field
from enum import Enum, auto
from typing import NamedTuple

from componentbase.csi.volumes import State, plugin_of


class Step(Enum):
    VERIFY_ATTACHED = auto()
    STAGE = auto()
    PUBLISH = auto()
    EXPAND = auto()
    UNPUBLISH = auto()
    UNSTAGE = auto()
    RELEASE = auto()


class Target(NamedTuple):
    """Where a disk is published: `pods/<uid>/volumes/kubernetes.io~<plugin>/<name>`."""

    uid: str
    plugin: str
    name: str


@dataclass(slots=True)
class Mount:
    """One pod's use of a disk."""

    published: State = State.NO
    wanted: bool = True
    """False once the pod has terminated. That its object is missing, or not yet known, is not enough."""
    needs_attachment: bool = False
    can_expand: bool = False
    has_started: bool = False
    """True if the pod has got the volume, from this kubelet or an earlier one."""


@dataclass(slots=True, eq=False)
class Disk:
    """All that this node has begun with one disk. `name` is its unique name."""

    name: str
    attached: State = State.NO
    staged: State = State.NO
    mounts: dict[Target, Mount] = field(default_factory=dict)
    expanded: State = State.UNCERTAIN
    """Uncertain until it is compared with the claim. No if the driver cannot expand it while it is in use."""
    size: int | None = None
    """The bytes that it has reached on this node. Another node's success says nothing about that."""
    is_reconstructed: bool = False
    """True if an earlier kubelet has left it."""


# -- the next call -------------------------------------------------------------------------------------------


def next_step(disk: Disk, target: Target) -> Step | None:
    """The next call for one pod's volume. None if the pod can use it, or if nothing is left of it."""
    mount = disk.mounts.get(target)
    if mount is None:
        return None
    if not mount.wanted:
        # What the driver has refused, or was never asked for, is not undone.
        return None if mount.published is State.NO else Step.UNPUBLISH

    if mount.published is State.YES:
        # A mounted volume needs neither the controller nor the driver: a running pod waits for nothing.
        must_expand = mount.can_expand and disk.expanded is State.UNCERTAIN
        return Step.EXPAND if must_expand and not mount.has_started else None
    if mount.needs_attachment and disk.attached is not State.YES:
        return Step.VERIFY_ATTACHED
    if disk.staged is not State.YES:
        return Step.STAGE
    return Step.PUBLISH


def next_step_without_pods(disk: Disk, all_disks: Iterable[Disk]) -> Step | None:
    """The next call that frees a disk. None while a pod may have it."""
    if disk.mounts:
        return None
    # A mount without a readable record could belong to any disk that the earlier kubelet had.
    unidentified = unidentified_name(plugin_of(disk.name))
    if disk.is_reconstructed and any(other.name == unidentified and other.mounts for other in all_disks):
        return None
    return Step.RELEASE if disk.staged is State.NO else Step.UNSTAGE


# -- what a call changes -------------------------------------------------------------------------------------


def after_success(step: Step) -> State:
    return State.NO if step in (Step.UNPUBLISH, Step.UNSTAGE) else State.YES


def after_failure(step: Step, before: State, *, was_refused: bool) -> State:
    """The state after a call that failed. It `was_refused` if it has ended, and has left nothing behind."""
    if was_refused and step in (Step.STAGE, Step.PUBLISH):
        # Not simply no: an earlier call may have succeeded, and only lost its response.
        return before
    # A failed unmount may have done half of its work, so the next pod cannot rely on the mount either.
    return State.UNCERTAIN


def want(disk: Disk, target: Target, *, needs_attachment: bool, can_expand: bool, has_started: bool) -> None:
    """Record that a pod asks for the disk."""
    mount = disk.mounts.setdefault(target, Mount())
    mount.wanted = True
    mount.needs_attachment = needs_attachment
    mount.can_expand = can_expand
    mount.has_started = has_started
    disk.expanded = State.UNCERTAIN
    if needs_attachment:
        # Also if it was attached before: the controller may have detached it by force since then.
        disk.attached = State.UNCERTAIN
    elif disk.staged is State.NO and all(each.published is State.NO for each in disk.mounts.values()):
        # The CSIDriver came after the pod, and says that there is nothing to attach.
        disk.attached = State.NO


# -- what follows from the records ---------------------------------------------------------------------------


def volumes_in_use(disks: Iterable[Disk]) -> list[str]:
    """The Node's `status.volumesInUse`."""
    return sorted(disk.name for disk in disks if disk.attached is not State.NO)


def is_published_to_other_pod(disk: Disk, uid: str) -> bool:
    return any(target.uid != uid and mount.published is not State.NO for target, mount in disk.mounts.items())


def unidentified_name(plugin: str) -> str:
    """The stand-in for the disks of all mounts that have no readable record."""
    return f"kubernetes.io/{plugin}/"
