"""Records the Raft steps around a leader election, which the report shows as a table.

A step is one input to one etcd member, such as a message or a timeout. Its row shows the state of every
member after the step.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass

MAX_ELECTIONS = 10  # applies separately to won and to failed elections
SHOWN_ATTEMPTS = 2  # for a candidate that keeps failing
SHOWN_ENTRIES = 5


@dataclass(frozen=True, slots=True)
class Member:
    """The Raft state of one etcd member. `log` holds the index and term of its most recent entries."""

    role: str
    term: int
    commit: int
    log: tuple[tuple[int, int], ...]


@dataclass(frozen=True, slots=True)
class RaftStep:
    """One Raft input to the etcd member on `host`, with the resulting state of all running members.

    `sender` is set only if the input is a message.
    """

    at: float
    host: str
    sender: str
    name: str
    detail: str
    members: Mapping[str, Member]


@dataclass(slots=True)
class Election:
    """One candidate's campaign for a term. `at` is when it won, or when it started if it did not win."""

    at: float
    candidate: str
    term: int
    steps: list[RaftStep]
    is_won: bool = True
    attempts: int = 0  # the number of failed attempts
    ending: str = "the run ends first"  # what happened after the failed attempts

    def __str__(self) -> str:
        if self.is_won:
            return f"{self.candidate} wins the election for term {self.term}"
        times = "once" if self.attempts == 1 else f"{self.attempts} times"
        return f"{self.candidate} campaigns for term {self.term} and fails {times}; {self.ending}"
