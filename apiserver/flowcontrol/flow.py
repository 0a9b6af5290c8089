"""Flow control: classifies each request, then runs it, queues it or refuses it with 429.

The defaults apply until the configuration has been read, and for missing mandatory objects.
`TakeSeat` in rest/chain.py decides for how long a request holds its seat.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from typing import Any, NamedTuple

from apimachinery import errors
from apimachinery.objects import Object
from apiserver.flowcontrol import classify, defaults, levels, metrics
from apiserver.flowcontrol.classify import Schema
from apiserver.flowcontrol.levels import Level
from apiserver.flowcontrol.queues import Seats, Ticket
from apiserver.options import READS_IN_FLIGHT, WRITES_IN_FLIGHT
from apiserver.request.excused import excuse
from apiserver.request.info import RequestInfo
from apiserver.request.user import User

QUEUE_SECONDS = 15.0  # a quarter of the request timeout, as in Kubernetes
REMEMBERED = 8192  # cached classifications
TRY_LATER = "too many requests, please try again later"
LONG_RUNNING = frozenset({"exec", "attach", "portforward", "log", "proxy"})


def is_long_running(info: RequestInfo) -> bool:
    return info.verb == "watch" or (info.is_resource and info.subresource in LONG_RUNNING)


@dataclass(slots=True)
class Place:
    """A schema and its level, for all requests that it matches."""

    schema: Schema
    level: Level
    headers: list[tuple[bytes, bytes]]
    labels: tuple[str, str]  # in metrics
    count: metrics.Count
    utilization: metrics.Utilization | None  # an exempt level has none

    def record_utilization(self) -> None:
        if self.utilization is not None:
            self.utilization.record()


class Arrival(NamedTuple):
    """A request that waits or executes, as the dumps show it."""

    place: Place
    user: User
    info: RequestInfo
    time: float


class FlowControl:
    """The flow control of one server, with all priority levels."""

    def __init__(
        self,
        reads: int = READS_IN_FLIGHT,
        writes: int = WRITES_IN_FLIGHT,
        clock: Callable[[], float] = time.monotonic,
    ) -> None:
        self._total = reads + writes
        self._clock = clock
        self._waiters: dict[Ticket, asyncio.Future[None]] = {}
        self.arrivals: dict[Ticket, Arrival] = {}
        self.levels: dict[str, Level] = {}
        self.configure(defaults.SCHEMAS, defaults.LEVELS)

    def configure(self, flow_schemas: Iterable[Object], configurations: Iterable[Object]) -> None:
        """Apply FlowSchemas and PriorityLevelConfigurations.
        Requests in flight are not affected. Those in a queue that was removed are still dispatched from it.
        """
        given = _with_mandatory(configurations, defaults.LEVELS)
        self.levels = levels.build(given, self._total, self.levels)
        uids = {name: level.uid for name, level in self.levels.items()}
        self._schemas = classify.schemas(_with_mandatory(flow_schemas, defaults.SCHEMAS), uids)
        self._made: dict[str, Place] = {}  # by schema
        self._places: dict[tuple[Any, ...], Place] = {}  # by what decides about the schema
        metrics.COLLECTOR.show_levels(self.levels, self._total)
        self._utilizations = metrics.COLLECTOR.utilizations

    def place(self, user: User, info: RequestInfo) -> Place:
        what = info.resource if info.is_resource else info.path
        key = (user.name, user.groups, info.verb, info.group, what, info.subresource, info.namespace)
        found = self._places.get(key)
        if found is None:
            if len(self._places) >= REMEMBERED:
                self._places.clear()
            found = self._places[key] = self._classify(user, info)
        return found

    def _classify(self, user: User, info: RequestInfo) -> Place:
        for schema in self._schemas:
            if schema.matches(user, info):
                break
        else:  # no group of the user is in the catch-all
            schema = next(one for one in self._schemas if one.name == "catch-all")
        if schema.name not in self._made:
            self._made[schema.name] = self._make(schema)
        return self._made[schema.name]

    def _make(self, schema: Schema) -> Place:
        level = self.levels[schema.level]
        headers = [
            (b"x-kubernetes-pf-flowschema-uid", schema.uid.encode()),
            (b"x-kubernetes-pf-prioritylevel-uid", schema.level_uid.encode()),
        ]
        labels = (schema.name, level.name)
        return Place(
            schema, level, headers, labels, metrics.COUNTS[labels], self._utilizations.get(level.name)
        )

    async def start(self, place: Place, user: User, info: RequestInfo) -> Ticket:
        """Wait for a seat, unless the level is exempt. Raises 429. Pass the result to `finish`."""
        now = self._clock()
        ticket = self._arrive(place, user, info, now)
        self.arrivals[ticket] = Arrival(place, user, info, now)
        if not ticket.started:
            await self._wait(place, ticket, now)
        if place.level.seats is not None:
            metrics.WAITED.series[*place.labels, "true"].observe(ticket.started - now)
        place.count.dispatched += 1
        place.level.totals.dispatched += 1
        return ticket

    def _arrive(self, place: Place, user: User, info: RequestInfo, now: float) -> Ticket:
        """A ticket with a seat, or with a place in a queue. Raises 429."""
        seats = place.level.seats
        if seats is None:
            return Ticket(started=now)
        place.record_utilization()
        crowded = seats.executing >= seats.limit or seats.waiting
        borrowed = bool(crowded) and levels.may_borrow(place.level, self.levels.values())
        ticket = seats.arrive(place.schema.flow(user, info) if crowded else 0, now, borrowed=borrowed)
        if ticket is None:
            _count_rejection(place, "queue-full" if place.level.queues else "concurrency-limit")
            raise errors.too_many_requests(TRY_LATER)
        return ticket

    def finish(self, place: Place, ticket: Ticket) -> None:
        """Free the seat. A second call does nothing."""
        arrival = self.arrivals.pop(ticket, None)
        if arrival is None:
            return
        now = self._clock()
        place.count.finished += 1
        request_type = "watch" if arrival.info.verb == "watch" else "regular"
        metrics.EXECUTED.series[*place.labels, request_type].observe(now - ticket.started)
        seats = place.level.seats
        if seats is None:
            return
        place.record_utilization()
        seats.finish(ticket, now)
        if seats.waiting:
            self._dispatch(place.level, seats)

    def _dispatch(self, level: Level, seats: Seats) -> None:
        """Seat the next waiting requests, as long as the level has a seat or can borrow one."""
        now = self._clock()
        while seats.waiting:
            lent = seats.executing >= seats.limit and levels.may_borrow(level, self.levels.values())
            chosen = seats.dispatch(now, borrowed=lent)
            if chosen is None:
                return
            waiter = self._waiters.pop(chosen)
            if not waiter.done():
                waiter.set_result(None)

    async def _wait(self, place: Place, ticket: Ticket, since: float) -> None:
        seats = place.level.seats
        assert seats is not None and ticket.queue is not None
        metrics.QUEUE_LENGTHS.series[place.labels].observe(len(ticket.queue.waiting))
        waiter: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self._waiters[ticket] = waiter
        self._dispatch(place.level, seats)
        place.count.waiting += 1
        try:
            async with asyncio.timeout(QUEUE_SECONDS):
                await waiter
        except BaseException as error:
            self._give_up(place, seats, ticket)
            if isinstance(error, TimeoutError):
                raise errors.too_many_requests(TRY_LATER) from None
            raise
        finally:
            place.count.waiting -= 1
            excuse(self._clock() - since)

    def _give_up(self, place: Place, seats: Seats, ticket: Ticket) -> None:
        """The time is up, or the client has left. As upstream, both count alike."""
        arrival = self.arrivals.pop(ticket)
        metrics.WAITED.series[*place.labels, "false"].observe(self._clock() - arrival.time)
        _count_rejection(place, "time-out")
        place.level.totals.cancelled += 1
        place.record_utilization()
        if self._waiters.pop(ticket, None) is not None:
            seats.cancel(ticket)
        else:  # it got its seat at the moment it gave up
            seats.finish(ticket, self._clock())
            self._dispatch(place.level, seats)


def _with_mandatory(given: Iterable[Object], known: Iterable[Object]) -> list[Object]:
    out = {item["metadata"]["name"]: item for item in known if item["metadata"]["name"] in defaults.MANDATORY}
    out.update({item["metadata"]["name"]: item for item in given})
    return list(out.values())


def _count_rejection(place: Place, reason: str) -> None:
    metrics.REJECTED.labels(*place.labels, reason).inc()
    place.level.totals.rejected += 1
