"""Basic types of Raft."""

from __future__ import annotations

import enum
from dataclasses import dataclass, field
from typing import NamedTuple, NewType

Term = NewType("Term", int)
Index = NewType("Index", int)
NodeId = NewType("NodeId", int)

NOBODY = NodeId(0)
NO_TERM = Term(0)
NO_INDEX = Index(0)


class Role(enum.Enum):
    """Roles of Figure 4, with the pre-candidate of thesis 9.6."""

    FOLLOWER = "follower"
    PRE_CANDIDATE = "pre-candidate"
    CANDIDATE = "candidate"
    LEADER = "leader"


class EntryKind(enum.IntEnum):
    """Type of an entry's data."""

    NORMAL = 0  # for the state machine; empty in the first entry of a leader's term
    CONF_CHANGE = 1  # changes the quorum; one at a time
    ATTRIBUTES = 2  # a member's name and URLs; Raft does not read it


@dataclass(slots=True)
class Entry:
    """One log entry. Immutable, except for the cache `encoded`.

    `encoded` holds the bytes for wire and disk, which are the same, so that an entry is encoded once.
    """

    term: Term
    index: Index
    kind: EntryKind
    data: bytes
    encoded: bytes | None = field(default=None, compare=False, repr=False)


class HardState(NamedTuple):
    """State that must be on disk before a message that depends on it leaves (Figure 2, "persistent state").

    `commit` may lag on disk, since any leader finds it out again.
    """

    term: Term = Term(0)
    vote: NodeId = NOBODY
    commit: Index = Index(0)


@dataclass(frozen=True, slots=True)
class ConfState:
    """Ids of the members that vote, and of the learners."""

    voters: frozenset[NodeId] = frozenset()
    learners: frozenset[NodeId] = frozenset()

    def __contains__(self, node: NodeId) -> bool:
        return node in self.voters or node in self.learners

    def nodes(self) -> frozenset[NodeId]:
        """All members that entries are sent to."""
        return self.voters | self.learners


@dataclass(frozen=True, slots=True)
class SnapshotMeta:
    """Metadata of a snapshot of all entries up to `index`. `context` is the encoded membership."""

    index: Index = Index(0)
    term: Term = Term(0)
    conf: ConfState = ConfState()
    context: bytes = field(default=b"", repr=False)
