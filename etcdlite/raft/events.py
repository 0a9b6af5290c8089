"""What happened in an election, as values. The core cannot log, so it hands these to its driver.

No rule depends on them. `etcdlite/consensus/raftlog.py` turns them into etcd's log lines.
"""

from __future__ import annotations

from dataclasses import dataclass

from etcdlite.raft import messages as m
from etcdlite.raft.types import Index, NodeId, Role, Term


@dataclass(frozen=True, slots=True)
class Event:
    """Something that this member did or saw while it was in `term`."""

    term: Term


@dataclass(frozen=True, slots=True)
class CampaignStarted(Event):
    """This member tries to become the leader."""


@dataclass(frozen=True, slots=True)
class RoleChanged(Event):
    """This member took a role, or began a new term in it."""

    role: Role


@dataclass(frozen=True, slots=True)
class NewerTermSeen(Event):
    """A message showed that this member's term is over."""

    message: m.Message


@dataclass(frozen=True, slots=True)
class VoteDecided(Event):
    """This member granted or rejected a request. The last three fields are the state that decided it."""

    request: m.PreVoteRequest | m.VoteRequest
    granted: bool
    earlier_vote: NodeId
    last_index: Index
    last_term: Term


@dataclass(frozen=True, slots=True)
class VoteCounted(Event):
    """This member, as a candidate or pre-candidate (`role`), got the reply of `voter`."""

    role: Role
    voter: NodeId
    granted: bool


@dataclass(frozen=True, slots=True)
class QuorumLost(Event):
    """This leader has not heard from a majority for an election timeout."""


@dataclass(frozen=True, slots=True)
class TransferStarted(Event):
    """This leader began to hand over to `target`."""

    target: NodeId
