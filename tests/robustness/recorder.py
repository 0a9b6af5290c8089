"""The records of a round: calls, watches and leases."""

from __future__ import annotations

import random
import time
from dataclasses import dataclass, field

from componentbase.grpcwire.status import Code
from etcdlite.client import EtcdClient, EtcdError, WatchBatch
from hardway.chaos.checks.etcd.history import Batch, Call, Lease, Renewal, Watch
from hardway.chaos.checks.etcd.model import (
    Request,
    Response,
    Revoke,
)
from hardway.chaos.load.recording import RecordingClient, event


@dataclass
class Journal:
    """The records of a round."""

    calls: list[Call] = field(default_factory=list)
    watches: list[OpenWatch] = field(default_factory=list)
    leases: dict[int, OpenLease] = field(default_factory=dict)
    problem: list[str] = field(default_factory=list)  # what no promise covers, but must not be

    @property
    def acknowledged_at(self) -> list[float]:
        """The times at which writes succeeded."""
        return [
            call.returned for call in self.calls if call.request.may_write and call.response and call.returned
        ]


@dataclass
class OpenLease:
    """A lease that is still in use."""

    id: int
    renewals: list[Renewal] = field(default_factory=list)
    revoking: float | None = None

    def closed(self) -> Lease:
        return Lease(id=self.id, renewals=tuple(self.renewals), revoking=self.revoking)


@dataclass
class OpenWatch:
    """A watch that is still running. `next` is the revision to resume from."""

    name: str
    key: str
    end: str
    start: int
    next: int
    batches: list[Batch] = field(default_factory=list)

    def take(self, batch: WatchBatch) -> None:
        """Record one response."""
        events = tuple(event(seen) for seen in batch.events)
        self.batches.append(Batch(time.monotonic(), batch.revision, events))
        reached = events[-1].revision if events else batch.revision
        self.next = max(self.next, reached + 1)

    def closed(self, complete: int = 0) -> Watch:
        return Watch(
            name=self.name,
            key=self.key,
            end=self.end,
            start=self.start,
            batches=tuple(self.batches),
            previous=True,
            complete=complete,
        )


class Recorder(RecordingClient):
    """One client of one member, or of any member if it has several URLs. It records leases too."""

    def __init__(self, name: str, client: EtcdClient, journal: Journal) -> None:
        # These tests are strict: no write may take effect after the member has refused it, for any reason.
        super().__init__(name, client, journal.calls, certain=frozenset(Code))
        self.journal = journal

    async def grant(self, ttl: int) -> OpenLease | None:
        """Grant a lease. Returns None if the result is unknown."""
        lease = OpenLease(random.getrandbits(62) | 1)
        self.journal.leases[lease.id] = lease
        invoked = time.monotonic()
        try:
            granted = await self.etcd.lease_grant(ttl, id=lease.id)
        except EtcdError:
            return None
        lease.renewals.append(Renewal(invoked, time.monotonic(), granted.TTL))
        return lease

    async def renew(self, lease: OpenLease) -> bool:
        """Renew a lease. Returns True if that certainly succeeded."""
        invoked = time.monotonic()
        try:
            response = await self.etcd.lease_keep_alive(lease.id)
        except EtcdError:
            return False
        if response.TTL > 0:
            lease.renewals.append(Renewal(invoked, time.monotonic(), response.TTL))
        return response.TTL > 0

    async def revoke(self, lease: OpenLease) -> Response | None:
        """Revoke a lease."""
        lease.revoking = min(lease.revoking or time.monotonic(), time.monotonic())
        return await self.call(Request((Revoke(lease.id),)))
