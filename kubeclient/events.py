"""Events of core/v1 about objects, for users. They are compressed so that a loop cannot flood etcd.

The three steps are those of client-go's recorder. First, if more than ten similar events (only the message
differs) occur within ten minutes, the further ones are combined into one. Second, a repeated event increases
the count of the first one by a patch. Third, a source may send 25 events about one object at once, and then
one every five minutes.
"""

from __future__ import annotations

import asyncio
import itertools
import logging
import random
import uuid
from collections import OrderedDict
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any, ClassVar, Protocol

from apimachinery import meta
from apimachinery import objects as o
from apimachinery.errors import StatusError, ignoring, is_not_found
from apimachinery.objects import AnyObject, Object
from componentbase import metrics
from componentbase.clock import Clock, RealClock
from kubeclient.ratelimit import TokenBucket
from kubeclient.resources import EVENTS, GVR
from kubeclient.rest import STRATEGIC, ConnectionFailed, RestClient

log = logging.getLogger(__name__)


NORMAL = "Normal"
WARNING = "Warning"

SIMILAR_LIMIT = 10
SIMILAR_WINDOW = 600.0
SPAM_BURST = 25
SPAM_RATE = 1 / 300
CACHE_SIZE = 4096
EVENT_TTL = 3600.0  # seconds; by default, the API server has then deleted an event that was not repeated
QUEUE_SIZE = 10_000  # waiting events; client-go drops those beyond a thousand
_SEND_ATTEMPTS = 12
_SEND_PAUSE = 10.0
_COMBINED = "(combined from similar events): "


_discarded = metrics.counter("event_recorder_discarded_total", "Events not sent, by reason.", ["reason"])


def reference(obj: AnyObject) -> Object:
    """The ObjectReference that an event about `obj` carries."""
    metadata = obj.get("metadata", {})
    parts = {
        "kind": obj.get("kind"),
        "namespace": metadata.get("namespace"),
        "name": metadata.get("name"),
        "uid": metadata.get("uid"),
        "apiVersion": obj.get("apiVersion"),
        "resourceVersion": metadata.get("resourceVersion"),
        "fieldPath": obj.get("fieldPath"),  # for a container of a pod: spec.containers{name}
    }
    return {name: value for name, value in parts.items() if value}


@dataclass(frozen=True, slots=True)
class Outcome:
    """The decision about an event: create it, or patch the event of the same name with `patch`."""

    event: Object
    patch: Object | None = None


@dataclass(slots=True)
class _Sent:
    """The parts of an event that its repetitions keep."""

    name: str
    first: str
    count: int = 0
    last: float = 0.0


@dataclass(slots=True)
class _Similar:
    messages: set[str] = field(default_factory=set)
    last: float = 0.0


class Correlator:
    """Decides if an event is created, combined or dropped. Pure: the time in seconds is an argument."""

    def __init__(self) -> None:
        self._similar: OrderedDict[tuple[str, ...], _Similar] = OrderedDict()
        self._sent: OrderedDict[tuple[str, ...], _Sent] = OrderedDict()
        self._buckets: OrderedDict[tuple[str, ...], TokenBucket] = OrderedDict()

    def correlate(self, event: Object, now: float) -> Outcome | None:
        """The decision about an event; None to drop it, because there are too many about this object."""
        forget_oldest(self._similar, lambda similar: now - similar.last > SIMILAR_WINDOW)
        forget_oldest(self._sent, lambda sent: now - sent.last > EVENT_TTL)
        forget_oldest(self._buckets, lambda bucket: bucket.is_full(now))
        event, identity = self._aggregate(event, now)
        sent = self._sent.get(identity) or _Sent(event["metadata"]["name"], event["firstTimestamp"])
        sent.count += 1
        sent.last = now
        remember(self._sent, identity, sent)
        bucket = self._buckets.get(_source(event)) or TokenBucket(SPAM_RATE, SPAM_BURST, now)
        remember(self._buckets, _source(event), bucket)
        if not bucket.try_take(now):
            return None
        if sent.count == 1:
            return Outcome(event)
        event = {
            **event,
            "metadata": {**event["metadata"], "name": sent.name},
            "firstTimestamp": sent.first,
            "count": sent.count,
        }
        return Outcome(event, {field: event[field] for field in ("count", "message", "lastTimestamp")})

    def _aggregate(self, event: Object, now: float) -> tuple[Object, tuple[str, ...]]:
        group = (*_source(event), event["type"], event["reason"])
        similar = self._similar.get(group) or _Similar()
        similar.last = now
        similar.messages.add(event["message"])
        remember(self._similar, group, similar)
        if len(similar.messages) <= SIMILAR_LIMIT:
            return event, (*group, event["message"])
        # The set is only used to detect "more than ten", so it must not grow with every new message.
        similar.messages.pop()
        return {**event, "message": _COMBINED + event["message"]}, group


def _source(event: Object) -> tuple[str, ...]:
    involved = event["involvedObject"]
    return (
        event["source"].get("component", ""),
        event["source"].get("host", ""),
        *(involved.get(part, "") for part in ("kind", "namespace", "name", "uid", "apiVersion", "fieldPath")),
    )


def remember(cache: OrderedDict[Any, Any], identity: tuple[object, ...], value: Any) -> None:
    """Store a value and drop the oldest ones."""
    cache[identity] = value
    cache.move_to_end(identity)
    if len(cache) > CACHE_SIZE:
        cache.popitem(last=False)


def forget_oldest[T](cache: OrderedDict[Any, T], is_needless: Callable[[T], bool]) -> None:
    """Drop the oldest values, up to the first that is still needed."""
    while cache and is_needless(next(iter(cache.values()))):
        cache.popitem(last=False)


class Correlates(Protocol):
    """Decides if an event is sent, and how."""

    def correlate(self, event: Object, now: float) -> Outcome | None: ...


class Outbox:
    """The waiting events of a daemon. `run` sends them."""

    at_once: ClassVar[int] = 1  # client-go too sends the events of core/v1 one after another

    def __init__(
        self,
        client: RestClient,
        gvr: GVR,
        correlator: Correlates,
        clock: Clock | None,
        rng: Callable[[], float],
    ) -> None:
        self._client = client
        self._gvr = gvr
        self._clock = clock or RealClock()
        self._rng = rng
        self._queue: asyncio.Queue[Object] = asyncio.Queue(QUEUE_SIZE)
        self._correlator = correlator
        self._sequence = itertools.count()

    def _metadata(self, about: Object, now: float) -> Object:
        """The name and namespace of a new event about the object with the reference `about`."""
        unique = int(now * 1e9) + next(self._sequence)
        name = f"{about.get('name', '')}.{unique:x}"
        if meta.dns1123_subdomain(
            name
        ):  # the object's name is too long for a suffix, or has characters such as `:`
            name = str(uuid.uuid5(uuid.NAMESPACE_OID, name))
        return {"name": name, "namespace": about.get("namespace") or "default"}

    def _put(self, event: Object) -> None:
        try:
            self._queue.put_nowait(event)
        except asyncio.QueueFull:
            _discarded.labels("queue_full").inc()

    async def run(self) -> None:
        """Send the recorded events until cancelled."""
        while True:
            async with asyncio.TaskGroup() as creates:
                for _ in range(self.at_once):
                    outcome = await self._next_outcome()
                    if outcome.patch is not None:
                        break
                    creates.create_task(self._send(outcome))
            # A patch has waited for the creates before it, since its event may be among them.
            if outcome.patch is not None:
                await self._send(outcome)

    async def _next_outcome(self) -> Outcome:
        """Wait for an event that is to be sent."""
        while True:
            event = await self._queue.get()
            outcome = self._correlator.correlate(event, self._clock.monotonic())
            if outcome is not None:
                return outcome
            _discarded.labels("spam").inc()

    async def _send(self, outcome: Outcome) -> None:
        for _ in range(_SEND_ATTEMPTS):
            try:
                await self._write(outcome)
                return
            except StatusError as error:
                # The server refuses this event, and would do so again: drop it.
                log.warning("event refused: %s", error, extra={"reason": outcome.event["reason"]})
                _discarded.labels("refused").inc()
                return
            except (ConnectionFailed, OSError) as error:
                log.debug("event not sent: %s", error)
                await self._clock.sleep(_SEND_PAUSE * self._rng())
        _discarded.labels("unreachable").inc()

    async def _write(self, outcome: Outcome) -> None:
        event = outcome.event
        metadata = event["metadata"]
        if outcome.patch is not None:
            with ignoring(is_not_found):
                await self._client.patch(
                    self._gvr, metadata["name"], outcome.patch, metadata["namespace"], content_type=STRATEGIC
                )
                return
        # The event is new, or has expired in etcd.
        await self._client.create(self._gvr, event)


class EventRecorder(Outbox):
    """Takes events from anywhere in a daemon, and `run` sends them. Recording never waits and never fails."""

    def __init__(
        self,
        client: RestClient,
        component: str,
        host: str = "",
        *,
        clock: Clock | None = None,
        rng: Callable[[], float] = random.random,
    ) -> None:
        super().__init__(client, EVENTS, Correlator(), clock, rng)
        self._source = {"component": component, "host": host} if host else {"component": component}
        self._component = component
        self._instance = host

    def event(self, obj: AnyObject, type: str, reason: str, message: str) -> None:
        """Record `message` about `obj`.

        `type` is Normal or Warning. With a full queue the event is dropped.
        """
        now = self._clock.now()
        stamp = o.format_time(now)
        involved = reference(obj)
        event = {
            "apiVersion": "v1",
            "kind": "Event",
            "metadata": self._metadata(involved, now),
            "involvedObject": involved,
            "type": type,
            "reason": reason,
            "message": message[:1024],
            "source": self._source,
            "reportingComponent": self._component,
            "reportingInstance": self._instance,
            "firstTimestamp": stamp,
            "lastTimestamp": stamp,
            "count": 1,
        }
        self._put(event)
