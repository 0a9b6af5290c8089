"""The lessor: all leases, their keys, and their expiry. Pure: the caller passes the time.

Grants, renewals and revocations are entries of the log, so all members agree on which leases exist. Time is
not in the log. Each member counts from the moment when it applied a grant or renewal. Only the leader acts on
expiry, by proposing a revocation.

A new leader gives every lease its full time again plus `extend`, since it cannot know which renewals were on
their way to the old leader (as in etcd's lessor.Promote). So a lease may live too long, but never too short.

In etcd a renewal is not an entry of the log. Here it is, which costs a write. In return any member can serve
a renewal, and every later leader knows it.

The leader decides from the entries that it has applied. Meanwhile a renewal may be on its way into the log,
or the leader may have been frozen and deposed. So its proposal to revoke names the last renewal that it knew.
If there is a newer one, the revocation does nothing.
"""

from __future__ import annotations

import math
from collections.abc import Iterable
from dataclasses import dataclass, field

from etcdlite.mvcc.errors import LeaseExists, LeaseNotFound, LeaseTTLTooLarge

MAX_TTL = 9_000_000_000  # seconds, etcd's maxLeaseTTL
REVOKES_AT_ONCE = 1000  # proposals per expiry round


@dataclass(slots=True)
class Lease:
    """One lease.

    `ttl` is in whole seconds, `expires` is on the caller's clock, and `renewed` is the log index of its grant
    or last renewal.
    """

    id: int
    ttl: int
    expires: float
    renewed: int = 0
    keys: set[bytes] = field(default_factory=set)

    def remaining(self, now: float) -> int:
        """Whole seconds left, rounded down as in etcd; 0 when the lease has expired."""
        return max(0, math.floor(self.expires - now))


class Lessor:
    """All leases of a member.

    A TTL below `minimum_ttl` (seconds) is raised to it, so that a leader change does not outlast a lease.
    """

    def __init__(self, minimum_ttl: int) -> None:
        self._minimum_ttl = minimum_ttl
        self._leases: dict[int, Lease] = {}
        self._by_key: dict[bytes, int] = {}

    def __len__(self) -> int:
        return len(self._leases)

    def restore(self, rows: Iterable[tuple[int, int, int]], now: float) -> None:
        """Load leases (id, ttl, renewed) from the database. The keys are attached when they are loaded."""
        for id, ttl, renewed in rows:
            self._leases[id] = Lease(id, ttl, now + ttl, renewed)

    # -- changes by the log

    def grant(self, id: int, ttl: int, now: float, index: int) -> Lease:
        """Create a lease. Raises LeaseExists, LeaseTTLTooLarge."""
        if ttl > MAX_TTL:
            raise LeaseTTLTooLarge
        if id in self._leases:
            raise LeaseExists
        ttl = max(ttl, self._minimum_ttl)
        lease = self._leases[id] = Lease(id, ttl, now + ttl, index)
        return lease

    def renew(self, id: int, now: float, index: int) -> Lease:
        """Give a lease its full time again. Raises LeaseNotFound."""
        lease = self.get(id)
        lease.expires, lease.renewed = now + lease.ttl, index
        return lease

    def revoke(self, id: int) -> None:
        """Remove a lease. The caller deletes its keys. Raises LeaseNotFound."""
        lease = self.get(id)
        del self._leases[id]
        for key in lease.keys:
            del self._by_key[key]

    # -- the store's LeaseAttacher

    def attach(self, lease: int, key: bytes) -> None:
        """Attach a key to a lease. A put with a lease that does not exist was refused before."""
        found = self._leases.get(lease)
        if found is not None:
            found.keys.add(key)
            self._by_key[key] = lease

    def release(self, key: bytes) -> None:
        """Detach a key from its lease."""
        lease = self._by_key.pop(key, None)
        if lease is not None:
            self._leases[lease].keys.discard(key)

    # -- reading

    def exists(self, lease: int) -> bool:
        """True if keys may be attached to this lease."""
        return lease in self._leases

    def get(self, id: int) -> Lease:
        """The lease with this id. Raises LeaseNotFound."""
        found = self._leases.get(id)
        if found is None:
            raise LeaseNotFound
        return found

    def keys_of(self, id: int) -> list[bytes]:
        """Keys of a lease, in order; none if there is no such lease."""
        found = self._leases.get(id)
        return sorted(found.keys) if found is not None else []

    def ids(self) -> list[int]:
        """Ids of all leases; those that expire first come first."""
        return [lease.id for lease in sorted(self._leases.values(), key=lambda each: each.expires)]

    # -- the leader's part

    def promote(self, now: float, extend: float) -> None:
        """Give every lease its full time again, since this member has become the leader."""
        for lease in self._leases.values():
            lease.expires = now + lease.ttl + extend

    def credit(self, now: float, seconds: float) -> None:
        """Give every lease `seconds` back, in which this member stood still and could renew none."""
        for lease in self._leases.values():
            lease.expires = max(lease.expires, min(lease.expires + seconds, now + lease.ttl))

    def expired(self, now: float) -> list[int]:
        """Expired leases, the oldest first, at most REVOKES_AT_ONCE."""
        due = [lease for lease in self._leases.values() if lease.expires <= now]
        due.sort(key=lambda each: each.expires)
        return [lease.id for lease in due[:REVOKES_AT_ONCE]]
