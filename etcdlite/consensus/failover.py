"""The election after the connection from the leader has closed.

The voters campaign one after another, in the order of their ids: two at once would split the vote, and the
next attempt would come only after an election timeout. While the leader lives, the pre-vote fails.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from typing import Final

from etcdlite.raft import election
from etcdlite.raft.node import RawNode
from etcdlite.raft.types import NodeId

_ROUNDS: Final = 3  # a voter refuses while it has not noticed the loss


async def campaign_in_order(
    node: RawNode,
    lost: NodeId,
    interval: float,
    wake: Callable[[], None],
    sleep: Callable[[float], Awaitable[None]] = asyncio.sleep,
) -> None:
    """Campaign until an election has begun or a leader is heard. Each voter has half an `interval`."""
    raft = node.raft
    term = raft.term
    # The other followers may be bound by a promise for about as long as this one.
    await sleep(node.promise_time_left() / 1e6)
    if raft.leader != lost:
        return
    node.report_leader_lost()
    others = raft.conf.voters - {lost}
    voters_ahead = sum(other < raft.id for other in others)
    await sleep(interval * (0.1 + voters_ahead / 2))
    for _ in range(_ROUNDS):
        if raft.term != term or election.heard_leader_recently(raft):
            return
        node.campaign()
        wake()
        await sleep(interval * len(others) / 2)
