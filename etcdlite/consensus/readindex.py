"""Lets the linearizable reads of one member share their requests for a read index (`etcdlite/raft/reads.py`).

One request, a *round*, is under way at a time. All reads that arrive meanwhile share the next one.

Invariant: a read gets the result of a round that began after the read arrived. An earlier round may have
noted its index before a write that the reader has already seen acknowledged.

Upstream: `linearizableReadLoop` in etcdserver/v3_server.go.
"""

from __future__ import annotations

import asyncio
import random
from collections.abc import Sequence
from typing import Final

from etcdlite.raft.node import RawNode
from etcdlite.raft.state import ReadState

_RETRY_TICKS: Final = 5  # after these, the request or its reply counts as lost


class PendingReads:
    """The reads that wait for their index. Each is first queued, and then part of a round."""

    def __init__(self) -> None:
        self._queued: list[asyncio.Future[int]] = []
        self._in_round: list[asyncio.Future[int]] = []
        # The start is random, so that a late reply to this member's previous process matches no round.
        self._round_id = random.getrandbits(63)
        self._round_ticks = 0  # since the round began

    def add(self, read: asyncio.Future[int]) -> None:
        """Queue a read. Its result will be the index that must be applied before it is served."""
        self._queued.append(read)

    def has_queued(self) -> bool:
        """True if reads wait for the next round."""
        return bool(self._queued)

    def maybe_start_round(self, node: RawNode) -> None:
        """Ask Raft for one index for all queued reads, unless a round is under way and not overdue."""
        if self._in_round:
            if self._round_ticks < _RETRY_TICKS:
                return
            still_wanted = [read for read in self._in_round if not read.done()]
            self._queued = still_wanted + self._queued
            self._in_round = []
        if not self._queued:
            return
        self._round_id = (self._round_id + 1) % (1 << 64)
        if not node.read_index(self._round_id):
            return  # there is no leader, so the reads stay queued
        self._in_round = self._queued
        self._queued = []
        self._round_ticks = 0

    def finish_round(self, results: Sequence[ReadState]) -> None:
        """Give the reads of the current round their index. Results of abandoned rounds are ignored."""
        for result in results:
            if result.context != self._round_id:
                continue
            for read in self._in_round:
                if not read.done():  # its caller may have given up
                    read.set_result(result.index)
            self._in_round = []

    def tick(self) -> None:
        """Let one tick of time pass."""
        self._round_ticks += 1
        # Without a majority no round ends, and the reads whose callers have given up would pile up.
        self._queued = [read for read in self._queued if not read.done()]

    def abandon_round(self) -> bool:
        """Count the round as overdue, because a deposed leader does not reply. True if one was under way."""
        self._round_ticks = _RETRY_TICKS
        return bool(self._in_round)

    def waiting(self) -> list[asyncio.Future[int]]:
        """All reads that have no index yet."""
        return [*self._queued, *self._in_round]
