"""Rules for the leader election of the scheduler and the controller manager."""

from __future__ import annotations

from apimachinery import objects as o
from hardway.chaos.checks.cases import JUDGED, Case
from hardway.simulation.changes import Change
from hardway.simulation.judges.history import ELECTIONS, History
from hardway.simulation.judges.rules.common import (
    Objections,
)


def is_takeover(change: Change) -> bool:
    if change.kind != "Lease" or not change.is_update or o.key(change.new) not in ELECTIONS:
        return False
    holder, successor = (lease["spec"].get("holderIdentity") for lease in (change.old, change.new))
    return bool(holder and successor and holder != successor)


def lease_is_respected(change: Change, history: History) -> Objections:
    """Check that a leader's Lease is not taken over before it has expired.

    A candidate measures from when it saw the last renewal, and no fault can make that earlier than the
    commit.
    """
    if not is_takeover(change):
        return
    is_listed = o.revision_of(change.old) <= history.first_revision
    yield Case("the last renewal happened before the judges started watching") if is_listed else JUDGED
    age = history.unchanged_for(change.old)
    duration = change.old["spec"]["leaseDurationSeconds"]
    if age < duration:
        yield f"was taken from its holder {age:.1f} s after it was renewed for {duration} s"


def only_the_leader_writes(change: Change, history: History) -> Objections:
    writer = change.writer
    leader = history.leaders.get(writer.unit)
    if leader is None or o.key(change.object) in ELECTIONS:
        return
    is_late = writer.pid != leader.pid and writer.sent_at < leader.since
    yield Case("a former leader sent the request while it was still the leader") if is_late else JUDGED
    if writer.pid != leader.pid:
        yield f"was written by {writer.daemon}, {history.now - leader.since:.0f} s after a takeover"
