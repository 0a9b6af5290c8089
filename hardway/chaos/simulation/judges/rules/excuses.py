"""The circumstances in which Kubernetes itself breaks a promise. Each rule chooses those that concern it."""

from __future__ import annotations

from collections.abc import Callable

from apimachinery import objects as o
from apimachinery.api import Pod
from apimachinery.objects import Object
from hardway.chaos.checks.cases import JUDGED, Case
from hardway.chaos.simulation.changes import Change
from hardway.chaos.simulation.judges.history import History

LATE_REQUEST = Case("the request took effect after its sender had given it up")
UNKNOWN_WRITE = Case("the writer could not know of a lost response's write, or of another leader's")
WRONG_CLOCK = Case("a clock is wrong")
RESTORED = Case("a restore of etcd has taken back what the daemon knew")
POWER_LOSS = Case("the pod's node has lost its power")


def first_excuse(*cases: Case) -> Case:
    return next((case for case in cases if case.excuse), JUDGED)


def unless_late(change: Change) -> Case:
    """The sender has gone on without this request, and may have sent another in its place."""
    return LATE_REQUEST if change.writer.has_failed else JUDGED


def unless_writes_are_unknown(change: Change, history: History, concerns: Callable[[Object], bool]) -> Case:
    """A controller remembers its writes until its cache shows them, but only those that it saw succeed."""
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
    """For a decision that compares timestamps, which are up to `seconds` old."""
    return WRONG_CLOCK if history.now - history.lag - seconds < history.wrong_clocks_until else JUDGED


def unless_restored(pod: Pod, history: History) -> Case:
    """A restore takes back the object of a pod, but not what has happened to its containers."""
    return RESTORED if history.created_at(pod) < history.restored_at else JUDGED


def unless_power_was_lost(pod: Pod, history: History) -> Case:
    lost_at = history.powered_off_at.get(pod["spec"].get("nodeName", ""))
    return POWER_LOSS if lost_at is not None and history.created_at(pod) < lost_at else JUDGED
