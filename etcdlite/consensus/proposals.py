"""Proposals that wait for a leader, and proposals that may have been lost with one. Pure.

A leader can lose a proposal that was forwarded to it, or that it appended before it was deposed. The proposal
may be made again only when the first one is certainly not in the log and never will be. Otherwise a client's
write could be carried out twice.

That is certain when an entry of a later term has been applied here, and the proposal has not. The reasons:
terms never fall along a log; a proposal enters the log only in the term it was made for (`RawNode` sends that
term along, and a leader of another term refuses it); and everything before that entry has been applied.

A snapshot ends this certainty: it replaces entries that this member never saw.
"""

from __future__ import annotations

from collections.abc import Callable, Collection
from dataclasses import dataclass
from typing import Final

from etcdlite.consensus.errors import ProposalDropped

WAITING_BYTES: Final = 16 << 20  # held while there is no leader
BATCH_BYTES: Final = 1 << 20  # proposed at once
_FEW: Final = 1000


@dataclass(slots=True)
class Proposal:
    """One proposal. It need not be made again once `settled` returns True."""

    data: bytes
    settled: Callable[[], bool]
    term: int = 0  # in which it was made


class Proposals:
    """Proposals that wait to be made, and proposals that were made and have no known outcome."""

    def __init__(self) -> None:
        self.waiting: list[Proposal] = []
        self._waiting_bytes = 0
        self._made: list[Proposal] = []
        self._prune_at = _FEW
        self._passed = 0  # the term of the last entry known to be applied

    def add(self, proposal: Proposal) -> None:
        """Queue a proposal. Raises ProposalDropped when too many bytes wait already."""
        if self.waiting and self._waiting_bytes + len(proposal.data) > WAITING_BYTES:
            raise ProposalDropped("too many proposals wait for a leader")
        self.waiting.append(proposal)
        self._waiting_bytes += len(proposal.data)

    def take(self, term: int) -> list[Proposal]:
        """The next waiting proposals, in order, to be made now in `term`. Empty if none wait."""
        batch: list[Proposal] = []
        if not self.waiting:
            return batch
        size = count = 0
        for proposal in self.waiting:
            if size and size + len(proposal.data) > BATCH_BYTES:
                break
            count += 1
            self._waiting_bytes -= len(proposal.data)
            if not proposal.settled():
                size += len(proposal.data)
                proposal.term = term
                batch.append(proposal)
        del self.waiting[:count]
        self._made += batch
        if len(self._made) >= self._prune_at:
            self._made = [proposal for proposal in self._made if not proposal.settled()]
            self._prune_at = max(_FEW, 2 * len(self._made))
        return batch

    def unmade(self, batch: Collection[bytes]) -> None:
        """Queue these again, before all others: they were refused or could not be sent."""
        theirs = {id(data) for data in batch}
        self._wait_again([proposal for proposal in self._made if id(proposal.data) in theirs])

    def passed(self, term: int) -> bool:
        """Queue lost proposals again, now that an entry of `term` is applied. True if there are any.

        A proposal of an earlier term without an outcome is lost. Each term is checked once, though this is
        called after every step: proposals made since then are of that term or a later one.
        """
        if term <= self._passed:
            return False
        self._passed = term
        lost = [proposal for proposal in self._made if proposal.term < term]
        return bool(lost) and self._wait_again(lost)

    def forget(self) -> None:
        """Forget the proposals that were made: a snapshot replaced entries, and may include them."""
        self._made.clear()

    def _wait_again(self, proposals: list[Proposal]) -> bool:
        taken = {id(proposal) for proposal in proposals}
        self._made = [proposal for proposal in self._made if id(proposal) not in taken]
        again = [proposal for proposal in proposals if not proposal.settled()]
        self.waiting[:0] = again
        self._waiting_bytes += sum(len(proposal.data) for proposal in again)
        return bool(again)
