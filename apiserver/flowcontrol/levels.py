"""The priority levels: their seats, and borrowing between them. Pure.

The seats of a level are `shares / all shares` of the server's, rounded up. A level without free seats may
borrow idle ones from levels that lend. They return when the borrowing requests finish.
"""

from __future__ import annotations

import math
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field

from apimachinery.objects import Object
from apiserver.flowcontrol.queues import Seats


@dataclass(slots=True)
class Totals:
    """What became of a level's requests. The rejected ones include those that were cancelled in a queue."""

    dispatched: int = 0
    rejected: int = 0
    cancelled: int = 0


@dataclass(slots=True)
class Level:
    """A priority level. `seats` is None for an exempt level, which has no limit."""

    name: str
    uid: str
    signature: tuple[int, ...]  # seats, queues, hand size, queue length; empty for an exempt level
    seats: Seats | None = None
    lendable: int = 0
    borrowable: int | None = None  # most seats it may borrow; None for no limit
    totals: Totals = field(default_factory=Totals)

    @property
    def queues(self) -> int:
        return self.signature[1] if len(self.signature) > 1 else 0

    def borrowed(self) -> int:
        return max(self.seats.executing - self.seats.limit, 0) if self.seats else 0

    def idle(self) -> int:
        """The number of seats that it can lend now."""
        if self.seats is None or self.seats.waiting:
            return 0
        return max(min(self.lendable, self.seats.limit - self.seats.executing), 0)


def build(configurations: Iterable[Object], total: int, before: Mapping[str, Level]) -> dict[str, Level]:
    """The levels by name. A level with an unchanged configuration keeps its queues and executing requests."""
    found = list(configurations)
    shares = {item["metadata"]["name"]: _shares(item["spec"]) for item in found}
    every = sum(shares.values()) or 1
    out: dict[str, Level] = {}
    for item in found:
        name, spec, uid = item["metadata"]["name"], item["spec"], item["metadata"].get("uid", "")
        limited = spec.get("limited") or {}
        known = before.get(name)
        totals = Totals() if known is None else known.totals
        if spec.get("type") == "Exempt":
            out[name] = Level(name, uid, (), totals=totals)
            continue
        limit = max(math.ceil(total * shares[name] / every), 1)
        queuing = (limited.get("limitResponse") or {}).get("queuing")
        shape = (
            (queuing["queues"], queuing["handSize"], queuing["queueLengthLimit"]) if queuing else (0, 1, 0)
        )
        borrowing = limited.get("borrowingLimitPercent")
        signature = (limit, *shape)
        kept = known.seats if known is not None and known.signature == signature else None
        out[name] = Level(
            name,
            uid,
            signature,
            kept or Seats(limit, *shape),
            round(limit * (limited.get("lendablePercent") or 0) / 100),
            None if borrowing is None else round(limit * borrowing / 100),
            totals,
        )
    return out


def _shares(spec: Object) -> int:
    if spec.get("type") == "Exempt":
        return int((spec.get("exempt") or {}).get("nominalConcurrencyShares") or 0)
    shares = (spec.get("limited") or {}).get("nominalConcurrencyShares")
    return 30 if shares is None else int(shares)


def may_borrow(level: Level, levels: Iterable[Level]) -> bool:
    """True if `level` can borrow a seat from another level now."""
    if level.borrowable is not None and level.borrowed() >= level.borrowable:
        return False
    others = [other for other in levels if other is not level]
    lent = sum(other.borrowed() for other in others) + level.borrowed()
    return sum(other.idle() for other in others) > lent
