"""A Raft member for the graders of labs 31 and 32. A log is written as the terms of its entries."""

from __future__ import annotations

from etcdlite.raft.log import Log
from etcdlite.raft.messages import Message
from etcdlite.raft.state import Raft, RaftConfig
from etcdlite.raft.types import NO_INDEX, NO_TERM, ConfState, Entry, EntryKind, HardState, Index, NodeId, Term

SELF = NodeId(1)
PEER = NodeId(2)
LEARNER = NodeId(9)
TERM = Term(3)


def make_entries(terms: list[int]) -> list[Entry]:
    return [Entry(Term(term), Index(index), EntryKind.NORMAL, b"") for index, term in enumerate(terms, 1)]


def make_member(log: list[int], *, voters: int = 3, committed: int = 0) -> Raft:
    """Member 1, a follower in term 3. It has applied all that is committed."""
    members = ConfState(frozenset(map(NodeId, range(1, voters + 1))), frozenset({LEARNER}))
    stored = Log(NO_INDEX, NO_TERM, make_entries(log), Index(committed), Index(committed))
    return Raft(RaftConfig(id=SELF, random=lambda limit: 0), stored, HardState(TERM), members)


def end_of(log: list[int]) -> tuple[Index, Term]:
    return Index(len(log)), Term(log[-1] if log else 0)


def sent_by(raft: Raft) -> list[Message]:
    return sorted([*raft.outbox, *raft.held], key=lambda message: message.to)
