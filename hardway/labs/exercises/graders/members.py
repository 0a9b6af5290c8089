"""Builds Raft members for the `vote` and `commit` graders. A log is given as the terms of its entries."""

from __future__ import annotations

from etcdlite.raft.log import Log
from etcdlite.raft.messages import Message
from etcdlite.raft.state import Raft, RaftConfig
from etcdlite.raft.types import ConfState, Entry, EntryKind, HardState, Index, NodeId, Term

SELF = NodeId(1)
PEER = NodeId(2)
LEARNER = NodeId(9)
TERM = Term(3)


def make_entries(terms: list[int]) -> list[Entry]:
    return [Entry(Term(term), Index(index), EntryKind.NORMAL, b"") for index, term in enumerate(terms, 1)]


def make_member(
    log: list[int],
    *,
    member: int = SELF,
    term: int = TERM,
    voters: int = 3,
    committed: int = 0,
    applied: int = 0,
    compacted: int = 0,
    unsynced: int = 0,
) -> Raft:
    """Build a Raft follower with the given log.

    The first `compacted` entries have been compacted, and the last `unsynced` entries are not on disk yet.
    """
    members = ConfState(frozenset(map(NodeId, range(1, voters + 1))), frozenset({LEARNER}))
    applied = max(applied, compacted)
    stored = Log(*end_of(log[:compacted]), make_entries(log)[compacted:], Index(committed), Index(applied))
    stored.stable = Index(len(log) - unsynced)
    config = RaftConfig(id=NodeId(member), random=lambda limit: 0)
    return Raft(config, stored, HardState(Term(term)), members)


def end_of(log: list[int]) -> tuple[Index, Term]:
    return Index(len(log)), Term(log[-1] if log else 0)


def sent_by(raft: Raft) -> list[Message]:
    return sorted([*raft.outbox, *raft.held], key=lambda message: message.to)
