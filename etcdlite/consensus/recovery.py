"""Brings a member's log and state machine into agreement when it starts.

Every start takes the same steps, also the first one and the one after a crash. A first start only writes a
log beforehand. A *marker* is the record in the log that stands for all compacted entries.

Invariant afterwards: the state machine has applied an entry between the marker and the end of the log. So
Raft can go on from there. Upstream: etcdserver/bootstrap.go.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from dataclasses import replace

from etcdlite.consensus import wire
from etcdlite.consensus.errors import BadChange, ConfigurationError
from etcdlite.consensus.membership import ChangeKind, MemberChange, Membership
from etcdlite.consensus.statemachine import StateMachine
from etcdlite.raft.types import NOBODY, Entry, EntryKind, HardState, Index, NodeId, SnapshotMeta, Term
from etcdlite.wal.codec import Metadata
from etcdlite.wal.log import Wal
from etcdlite.wal.replay import Recovered
from etcdlite.wal.snapshots import SnapshotStore


def first_log(metadata: Metadata, founders: Membership | None) -> Recovered:
    """The content of a new log. It is empty for a member that joins, which gets all entries from the leader.

    The founders of a cluster each write the same entries, which add them as members. So these entries are
    committed without a leader.
    """
    if founders is None or not founders.members:
        return Recovered(metadata, SnapshotMeta(), HardState(), [])
    entries: list[Entry] = []
    for index, member_id in enumerate(sorted(founders.members), start=1):
        # A member knows only its own client URLs, so they would make the logs differ.
        member = replace(founders.members[member_id], client_urls=())
        kind = ChangeKind.ADD_LEARNER if member.is_learner else ChangeKind.ADD_VOTER
        change = wire.encode_change(MemberChange(kind, member))
        entries.append(Entry(Term(1), Index(index), EntryKind.CONF_CHANGE, change))
    hard_state = HardState(Term(1), NOBODY, commit=Index(len(entries)))
    return Recovered(metadata, SnapshotMeta(), hard_state, entries)


def check_owner(recovered: Recovered, expected: Metadata) -> None:
    """Raise ConfigurationError for the log of another member, whose votes and entries are not this one's."""
    owner = recovered.metadata
    if owner != expected:
        raise ConfigurationError(
            f"the data directory belongs to member {owner.member_id:x} of cluster {owner.cluster_id:x},"
            f" not to member {expected.member_id:x} of cluster {expected.cluster_id:x}"
        )


def check_state_machine(state_machine: StateMachine, snapshots: SnapshotStore, recovered: Recovered) -> None:
    """Refuse a state that does not fit the log. Raises ConfigurationError, WalCorrupt."""
    marker = recovered.snapshot
    applied = state_machine.applied_index
    if applied < marker.index:
        # The member crashed after it had logged a leader's snapshot, and before it had installed it.
        if not snapshots.has(marker.index, marker.term):
            raise ConfigurationError(
                f"the state ends at index {applied}, the log begins after {marker.index}, and no snapshot"
                " fills the gap: the member's data was lost in part; remove the member and add it anew"
            )
        snapshots.verify(marker.index, marker.term)
    last = marker.index + len(recovered.entries)
    if applied > last:
        raise ConfigurationError(
            f"the state has applied index {applied}, but the log ends at {last}: log lost or replaced"
        )


def recover_state_machine(
    state_machine: StateMachine, snapshots: SnapshotStore, recovered: Recovered
) -> None:
    """Bring a state machine that has passed its check up to the log's marker."""
    snapshots.make_folder()
    if state_machine.applied_index < recovered.snapshot.index:
        switch = prepare_snapshot(state_machine, snapshots, recovered.snapshot)
        switch()
    snapshots.purge()


def prepare_snapshot(
    state_machine: StateMachine, snapshots: SnapshotStore, snapshot: SnapshotMeta
) -> Callable[[], None]:
    """Check a received file, and build a state from it. Returns the function that switches to that state."""
    snapshots.verify(snapshot.index, snapshot.term)
    chunks = snapshots.read(snapshot.index, snapshot.term)
    return state_machine.prepare_snapshot(snapshot.index, snapshot.term, chunks)


def membership_after(membership: Membership, entry: Entry) -> Membership | None:
    """The membership after an entry. None if the entry is no change of members, or an invalid one.

    A change that was valid when it was proposed can be overtaken by another. Every member ignores it then.
    """
    if entry.kind is EntryKind.NORMAL:
        return None
    change = wire.decode_change(entry.data)
    try:
        membership.check(change)
    except BadChange:
        return None
    return membership.with_change(change)


def membership_history(recovered: Recovered) -> list[tuple[int, Membership]]:
    """Each membership of a log, committed or not, with the index at which it begins."""
    membership = wire.decode_membership(recovered.snapshot.context)
    history: list[tuple[int, Membership]] = [(recovered.snapshot.index, membership)]
    for entry in recovered.entries:
        changed = membership_after(membership, entry)
        if changed is not None:
            membership = changed
            history.append((entry.index, membership))
    return history


def force_new_cluster(wal: Wal, recovered: Recovered, member_id: NodeId) -> None:
    """Append, as committed, the changes that make this member the only one. `recovered` gets them too.

    The whole log counts as committed, including its tail: a majority may have acknowledged those entries,
    and nobody is left to ask. The log must name this member.
    """
    _, membership = membership_history(recovered)[-1]
    term = recovered.hard_state.term
    index = recovered.snapshot.index + len(recovered.entries)
    entries = []
    for change in _changes_to_be_alone(membership, member_id):
        index += 1
        entries.append(Entry(term, Index(index), EntryKind.CONF_CHANGE, wire.encode_change(change)))
    hard_state = HardState(term, recovered.hard_state.vote, commit=Index(index))
    wal.append(entries, hard_state, None)
    recovered.entries += entries
    recovered.hard_state = hard_state


def _changes_to_be_alone(membership: Membership, member_id: NodeId) -> Iterator[MemberChange]:
    """Remove all other members. A learner is promoted first, because the last voter cannot be removed."""
    own = membership.members[member_id]
    if own.is_learner:
        yield MemberChange(ChangeKind.PROMOTE, own)
    for other in membership.members.values():
        if other.id != member_id:
            yield MemberChange(ChangeKind.REMOVE, other)
