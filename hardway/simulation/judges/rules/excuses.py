"""The circumstances in which Kubernetes itself does not keep a guarantee, called excuses.

A rule does not report a violation if one of the excuses that it has chosen applies.
"""

from __future__ import annotations

from collections.abc import Callable

from apimachinery import objects as o
from apimachinery.api import Pod
from apimachinery.objects import Object
from hardway.chaos.checks.cases import JUDGED, Case
from hardway.simulation.changes import Change
from hardway.simulation.judges.history import History

LATE_REQUEST = Case("the request took effect after its sender had given up on it")
UNKNOWN_WRITE = Case(
    "the writer missed an earlier write, because its response was lost or another leader made it"
)
WRONG_CLOCK = Case("a clock is skewed")
RESTORED = Case("an etcd restore rolled back the state that the daemon had seen")
POWER_LOSS = Case("the pod's node lost power")


def first_excuse(*cases: Case) -> Case:
    return next((case for case in cases if case.excuse), JUDGED)


def unless_late(change: Change) -> Case:
    """Return an excuse if a change took effect after its sender had given up, and JUDGED otherwise.

    The sender may already have sent another request in its place.
    """
    return LATE_REQUEST if change.writer.has_failed else JUDGED


def unless_writes_are_unknown(change: Change, history: History, concerns: Callable[[Object], bool]) -> Case:
    """Return an excuse if the controller may be unaware of a related earlier write, or the write was late.

    A controller tracks its writes until they appear in its cache, but only those that it saw succeed.
    """
    writer = change.writer
    for earlier in history.recent_changes(change.kind):
        is_unknown = earlier.writer.has_failed or earlier.writer.pid != writer.pid
        if earlier.writer.name == writer.name and is_unknown and concerns(earlier.object):
            return UNKNOWN_WRITE
    return unless_late(change)


def unless_siblings_are_unknown(change: Change, history: History) -> Case:
    owner = o.controller_of(change.object)
    return unless_writes_are_unknown(change, history, lambda other: o.controller_of(other) == owner)


def unless_clocks_are_wrong(history: History, seconds: float = 0.0) -> Case:
    """Return an excuse if clock skew may affect timestamps up to `seconds` old, and JUDGED otherwise."""
    return WRONG_CLOCK if history.now - history.lag - seconds < history.wrong_clocks_until else JUDGED


def unless_restored(pod: Pod, history: History) -> Case:
    """Return an excuse if the pod existed before etcd was restored, and JUDGED otherwise.

    A restore rolls back the Pod object, but not what has happened to its containers.
    """
    return RESTORED if history.created_at(pod) < history.restored_at else JUDGED


def unless_power_was_lost(pod: Pod, history: History) -> Case:
    lost_at = history.powered_off_at.get(pod["spec"].get("nodeName", ""))
    return POWER_LOSS if lost_at is not None and history.created_at(pod) < lost_at else JUDGED
