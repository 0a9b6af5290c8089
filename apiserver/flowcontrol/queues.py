"""The seats and queues of one priority level, with shuffle sharding and fair queuing. Pure.

The hash of a flow selects a few queues, its hand. A flood of requests therefore fills only its own queues,
and hardly affects others. Requests leave the queues in the order of virtual start times (KEP-1040, "Fair
Queuing for Server Requests"). A queue is charged for the actual duration of its requests. One that was idle
starts at the current virtual time.
"""

from __future__ import annotations

from collections import deque
from dataclasses import dataclass, field

EXPECTED_SECONDS = 0.003  # the charge for a request while its duration is unknown
MAX_QUEUES = 4096  # the API allows ten million, which would take gigabytes


@dataclass(slots=True, eq=False)
class Ticket:
    """A request at its level. `queue` is None if it did not have to wait."""

    queue: Queue | None = None
    started: float = 0.0  # the time when it got its seat; 0 while it waits


@dataclass(slots=True, eq=False)
class Queue:
    waiting: deque[Ticket] = field(default_factory=deque)
    executing: int = 0
    virtual_start: float = 0.0


def hand_of(flow: int, queues: int, size: int) -> list[int]:
    """The queues of a flow: `size` different ones, always the same (shufflesharding.Dealer)."""
    left, out = list(range(queues)), []
    for _ in range(min(size, queues)):
        flow, at = divmod(flow, len(left))
        out.append(left.pop(at))
    return out


class Seats:
    """The seats of one level. `limit` requests run at once; without queues, further ones are refused."""

    def __init__(self, limit: int, queues: int = 0, hand_size: int = 1, length_limit: int = 0) -> None:
        queues = min(queues, MAX_QUEUES)
        self.limit = limit
        self.executing = 0
        self.waiting = 0
        self.queue_capacity = queues * length_limit
        self._hand_size = hand_size
        self._length_limit = length_limit
        self.queues = [Queue() for _ in range(queues)]
        self._virtual = 0.0

    def arrive(self, flow: int, now: float, *, borrowed: bool = False) -> Ticket | None:
        """Returns a ticket that has a seat (`started`) or waits for one; None if the queues are full.

        `borrowed`: another level has lent a seat for this request.
        """
        if not self.waiting and (self.executing < self.limit or borrowed):
            self.executing += 1
            return Ticket(None, now)
        if not self.queues:
            return None
        hand = hand_of(flow, len(self.queues), self._hand_size)
        queue = min((self.queues[at] for at in hand), key=lambda one: len(one.waiting) + one.executing)
        if len(queue.waiting) >= self._length_limit:
            return None
        if not queue.waiting and not queue.executing:
            queue.virtual_start = max(queue.virtual_start, self._virtual)
        ticket = Ticket(queue)
        queue.waiting.append(ticket)
        self.waiting += 1
        return ticket

    def finish(self, ticket: Ticket, now: float) -> None:
        """Free a seat. Then call `dispatch` for the next request."""
        self.executing -= 1
        if ticket.queue is not None:
            ticket.queue.executing -= 1
            ticket.queue.virtual_start += max(now - ticket.started, 0.0) - EXPECTED_SECONDS

    def cancel(self, ticket: Ticket) -> None:
        """Remove a waiting request from its queue. A request that has a seat must `finish` instead."""
        assert ticket.queue is not None and not ticket.started
        ticket.queue.waiting.remove(ticket)
        self.waiting -= 1

    def dispatch(self, now: float, *, borrowed: bool = False) -> Ticket | None:
        """Seat the next waiting request. Returns None if no seat is free or lent, or if nothing waits."""
        if not self.waiting or (self.executing >= self.limit and not borrowed):
            return None
        queue = min((one for one in self.queues if one.waiting), key=lambda one: one.virtual_start)
        ticket = queue.waiting.popleft()
        self._virtual = max(self._virtual, queue.virtual_start)
        queue.virtual_start += EXPECTED_SECONDS
        queue.executing += 1
        self.waiting -= 1
        self.executing += 1
        ticket.started = now
        return ticket
