"""Decides whether a member may serve: has it joined, does it have a leader, and is it stopping?

Every call of gRPC and every health check asks here. Upstream: etcdserver/api/v3rpc/interceptor.go.
"""

from __future__ import annotations

import asyncio
import contextlib
import enum
from collections.abc import AsyncIterator
from typing import Final

from componentbase.orderedset import OrderedSet
from etcdlite.server import errors

_ELECTIONS_WITHOUT_LEADER: Final = 3  # etcd's maxNoLeaderCnt; an ordinary election ends no stream


class Phase(enum.Enum):
    """The life of a member, as its clients see it."""

    JOINING = enum.auto()  # its store may be old or empty, so the client port is closed
    SERVING = enum.auto()
    STOPPING = enum.auto()  # it finishes the calls that have arrived, and so Raft still runs


class Readiness:
    """The server reports the phase and the leader."""

    def __init__(self, election_timeout: float) -> None:
        self.phase = Phase.JOINING
        self._has_leader = False
        self._patience = _ELECTIONS_WITHOUT_LEADER * election_timeout
        self._streams: OrderedSet[asyncio.Timeout] = OrderedSet()  # those that require a leader

    def set_leader(self, *, known: bool) -> None:
        if known == self._has_leader:
            return
        self._has_leader = known
        deadline = None if known else asyncio.get_running_loop().time() + self._patience
        for stream in self._streams:
            if not stream.expired():
                stream.reschedule(deadline)

    def check(self, *, require_leader: bool) -> None:
        """Let a single request in. Raises NoLeader, NotJoined."""
        if require_leader and not self._has_leader:
            raise errors.NoLeader
        if self.phase is Phase.JOINING:
            raise errors.NotJoined

    def check_lasting(self, *, require_leader: bool) -> None:
        """The same for a stream or a health check, which rely on the member to stay. Raises Stopping too."""
        self.check(require_leader=require_leader)
        if self.phase is Phase.STOPPING:
            raise errors.Stopping

    @contextlib.asynccontextmanager
    async def stream(self, *, require_leader: bool) -> AsyncIterator[None]:
        """Let a stream in. If it requires a leader, a lasting loss of that ends the block with NoLeader."""
        self.check_lasting(require_leader=require_leader)
        deadline = asyncio.timeout(None)
        try:
            async with deadline:
                if require_leader:
                    self._streams.add(deadline)
                yield
        except TimeoutError:
            if deadline.expired():
                raise errors.NoLeader from None
            raise
        finally:
            self._streams.discard(deadline)
