"""What happens to an object, given the states of its owners. Pure.

Upstream: the `switch` in `attemptToDeleteItem`, in `garbagecollector.go`.
"""

from __future__ import annotations

import enum
from collections.abc import Collection
from dataclasses import dataclass

from apimachinery import objects
from apimachinery.objects import AnyObject
from controllers.garbage.graph import FOREGROUND, ORPHAN, Node


class OwnerState(enum.Enum):
    """What an owner reference leads to."""

    SOLID = enum.auto()  # the owner exists, and keeps its dependents
    DANGLING = enum.auto()  # the owner is gone
    WAITING = enum.auto()  # the owner is being deleted in the foreground, and waits for its dependents to go


def state_of(owner: AnyObject | None) -> OwnerState:
    if owner is None:
        return OwnerState.DANGLING
    if objects.is_terminating(owner) and FOREGROUND in objects.finalizers(owner):
        return OwnerState.WAITING
    # Any other terminating owner may still need its dependents, for example to run its finalizer.
    return OwnerState.SOLID


@dataclass(frozen=True, slots=True)
class Keep:
    """The object stays, and loses its references to the owners with these UIDs."""

    former_owners: frozenset[str] = frozenset()


@dataclass(frozen=True, slots=True)
class Delete:
    """The object is garbage."""

    propagation_policy: str  # for its own dependents
    unblock_owners: bool = False  # first clear `blockOwnerDeletion` in all its references


def decide(
    node: Node, solid: Collection[str], dangling: Collection[str], waiting: Collection[str]
) -> Keep | Delete:
    """Decide by the UIDs of the object's owners in each state."""
    if solid:
        # One owner is enough. A waiting owner must lose its reference, or it would wait for ever.
        return Keep(former_owners=frozenset([*dangling, *waiting]))
    if not dangling and not waiting:
        return Keep()  # an object without references is never garbage

    if waiting and node.dependents:
        # The wait is passed down: the Deployment waits for its ReplicaSet, and that for its pods.
        # If a dependent waits already, the references may form a cycle, in which each waits for the next.
        # That is not proved, but a mistake only lets an owner go early.
        may_be_cycle = any(dependent.deleting_dependents for dependent in node.dependents.values())
        return Delete("Foreground", unblock_owners=may_be_cycle)

    # A finalizer that was set in advance says how the object wants to be deleted.
    if ORPHAN in node.finalizers:
        return Delete("Orphan")
    if FOREGROUND in node.finalizers:
        return Delete("Foreground")
    return Delete("Background")
