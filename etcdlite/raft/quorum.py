"""Pure functions that compute majorities (quorums) over a set of Raft voters."""

from __future__ import annotations

import enum
from collections.abc import Callable, Collection, Mapping

from etcdlite.raft.types import NodeId


class VoteResult(enum.Enum):
    """State of an election."""

    PENDING = "pending"
    WON = "won"
    LOST = "lost"


def size(voters: Collection[NodeId]) -> int:
    """Return the number of voters that form a majority. With no voters it is 1, which is never reached."""
    return len(voters) // 2 + 1


def reached[N: int](voters: Collection[NodeId], value_of: Callable[[NodeId], N], nothing: N) -> N:
    """The greatest value that a majority of `voters` has reached; `nothing` if there are no voters.

    For example, if three voters hold entries up to 7, 5 and 3, a majority holds entry 5.
    """
    if not voters:
        return nothing
    return sorted(map(value_of, voters))[-size(voters)]


def vote_result(voters: Collection[NodeId], votes: Mapping[NodeId, bool]) -> VoteResult:
    """Result of the votes so far. Only `voters` count."""
    granted = sum(1 for voter in voters if votes.get(voter) is True)
    refused = sum(1 for voter in voters if votes.get(voter) is False)
    if granted >= size(voters):
        return VoteResult.WON
    return VoteResult.LOST if len(voters) - refused < size(voters) else VoteResult.PENDING
