"""Judges the Lease with which the copies of a daemon elect their leader. Pure."""

from __future__ import annotations

from typing import NamedTuple

from apimachinery import objects as o
from apimachinery.objects import AnyObject

LEADER_LEASES = "/apis/coordination.k8s.io/v1/namespaces/kube-system/leases"
SHORTEST_TAKEOVER = 10.0  # seconds; a released Lease has a duration of only 1 s


class Leadership(NamedTuple):
    """A Lease at one moment. `silence` is the number of seconds since its last renewal."""

    holder: str
    silence: float
    duration: float

    @classmethod
    def from_lease(cls, lease: AnyObject, now: float) -> Leadership:
        spec = o.spec(lease)
        silence = now - o.parse_time(spec.get("renewTime"))
        return cls(spec.get("holderIdentity") or "", silence, spec.get("leaseDurationSeconds") or 0)

    @property
    def is_held(self) -> bool:
        return bool(self.holder) and self.silence <= self.duration

    def is_overdue(self, uptime: float = float("inf")) -> bool:
        """True if a candidate that has run for `uptime` seconds should have acquired the Lease by now.

        A new process first waits for the Lease's whole duration.
        """
        return min(uptime, self.silence) > max(2 * self.duration, SHORTEST_TAKEOVER)


def by_name(listing: AnyObject, now: float) -> dict[str, Leadership]:
    """Judge each Lease of a LeaseList."""
    return {o.name(lease): Leadership.from_lease(lease, now) for lease in listing.get("items") or ()}
