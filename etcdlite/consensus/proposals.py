"""Carries a member's proposals across a change of leader, so that their clients see no error. Pure.

    add --> waiting --take_batch--> in flight --> settled: it was applied, or its client has gone
               ^                        |
               +-- refused, or lost ----+

A leader can lose a proposal that was forwarded to it, or that it appended before it was deposed.

Invariant: a proposal is made again only when the first attempt is not in the committed log and never will be.
Otherwise a client's write could be carried out twice.

That is certain when an entry of a later term has been applied here, and the proposal has not:

1. A proposal enters a log only in the term that it was made for (`RawNode._step_proposal`).
2. Terms never fall along a log. So the proposal could only stand before that entry.
3. Everything before that entry has been applied.

etcd has no counterpart. There, the client of a lost proposal waits until its request times out.
"""

from __future__ import annotations

from collections.abc import Callable, Collection
from dataclasses import dataclass
from typing import Final

from etcdlite.consensus.errors import ProposalDropped

WAITING_BYTES: Final = 16 << 20  # held while there is no leader
BATCH_BYTES: Final = 1 << 20  # proposed at once
_MIN_PRUNE_LENGTH: Final = 1000
_PRUNE_BYTES: Final = 1 << 20  # proposed between two prunings


@dataclass(slots=True, eq=False)
class Proposal:
    """One request for the log. Two with equal data are still two proposals."""

    data: bytes
    settled: Callable[[], bool]  # true once its outcome is known, or nobody waits for it
    term: int = 0  # of the last attempt


class Proposals:
    """The proposals that wait to be made, and those that are in flight."""

    def __init__(self) -> None:
        self.waiting: list[Proposal] = []
        self._waiting_bytes = 0
        self._in_flight: list[Proposal] = []  # settled ones stay until the next pruning
        self._prune_length = _MIN_PRUNE_LENGTH
        self._unpruned_bytes = 0
        self._checked_term = 0  # the last one that `requeue_lost` has seen

    def add(self, proposal: Proposal) -> None:
        """Queue a proposal. Raises ProposalDropped when too many bytes wait already."""
        if self.waiting and self._waiting_bytes + len(proposal.data) > WAITING_BYTES:
            raise ProposalDropped("too many proposals wait for a leader")
        self.waiting.append(proposal)
        self._waiting_bytes += len(proposal.data)

    def take_batch(self, term: int) -> list[Proposal]:
        """The oldest waiting proposals that somebody still wants. The caller makes them now, in `term`."""
        batch: list[Proposal] = []
        batch_bytes = 0
        taken_count = 0
        for proposal in self.waiting:
            # The first one always fits, however large it is.
            if batch_bytes > 0 and batch_bytes + len(proposal.data) > BATCH_BYTES:
                break
            taken_count += 1
            self._waiting_bytes -= len(proposal.data)
            if not proposal.settled():
                proposal.term = term
                batch.append(proposal)
                batch_bytes += len(proposal.data)
        del self.waiting[:taken_count]
        self._in_flight += batch
        self._unpruned_bytes += batch_bytes
        if len(self._in_flight) >= self._prune_length or self._unpruned_bytes >= _PRUNE_BYTES:
            self._prune_settled()
        return batch

    def _prune_settled(self) -> None:
        """Drop the settled proposals. Much must be added before the next scan, so scans are cheap."""
        self._in_flight = [proposal for proposal in self._in_flight if not proposal.settled()]
        self._prune_length = max(_MIN_PRUNE_LENGTH, 2 * len(self._in_flight))
        self._unpruned_bytes = 0

    def requeue_unsent(self, payloads: Collection[bytes]) -> None:
        """Queue the proposals with these payloads again: they were refused, or never left this member."""
        # By identity, because another proposal with equal data may have reached the leader.
        identities = {id(payload) for payload in payloads}
        unsent = [proposal for proposal in self._in_flight if id(proposal.data) in identities]
        self._requeue(unsent)

    def requeue_lost(self, applied_term: int) -> bool:
        """Queue the unsettled proposals of terms before `applied_term` again. True if there are any."""
        if applied_term <= self._checked_term:
            return False  # all proposals since that check were made in this term, or a later one
        self._checked_term = applied_term
        of_earlier_terms = [proposal for proposal in self._in_flight if proposal.term < applied_term]
        return self._requeue(of_earlier_terms)

    def forget_in_flight(self) -> None:
        """Never repeat the proposals in flight. A snapshot has arrived, and may include them unseen."""
        self._in_flight.clear()

    def _requeue(self, proposals: list[Proposal]) -> bool:
        """Move proposals to the front of the queue, since they are the oldest. False if all are settled."""
        moved = set(proposals)
        self._in_flight = [proposal for proposal in self._in_flight if proposal not in moved]
        unsettled = [proposal for proposal in proposals if not proposal.settled()]
        self.waiting = unsettled + self.waiting
        self._waiting_bytes += sum(len(proposal.data) for proposal in unsettled)
        return bool(unsettled)
