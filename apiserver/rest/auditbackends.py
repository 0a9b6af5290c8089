"""The ways of audit events to the log file and to the webhook: limits of size, a queue with batches, retries.

An event is JSON without its type. It is encoded once for all backends.
"""

from __future__ import annotations

import asyncio
import logging
from collections import deque
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass
from typing import Protocol

import orjson

from apimachinery.objects import Object
from apiserver import options
from apiserver.registry.webhookresponses import Unusable
from componentbase import metrics, tasks
from componentbase.backoff import Backoff
from componentbase.clock import RealClock, TimerClock
from kubeclient.ratelimit import TokenBucket

logger = logging.getLogger("apiserver.audit")

TYPE = b'{"kind":"Event","apiVersion":"audit.k8s.io/v1",'
LIST = b'{"kind":"EventList","apiVersion":"audit.k8s.io/v1","metadata":{},"items":['
TRUNCATED = "audit.k8s.io/truncated"
ATTEMPTS, FACTOR, SHORTEST, LONGEST = 5, 1.5, 0.001, 3600.0
AT_ONCE = 16  # batches on their way to a webhook
LAST_SECONDS = 5.0  # to deliver the rest of a queue at shutdown

LOST = metrics.counter(
    "apiserver_audit_error", "Counter of audit events that a plugin could not record.", ("plugin",)
)


class Backend(Protocol):
    async def process(self, events: Sequence[bytes]) -> bool:
        """True if the events are recorded, or if their loss is tolerated."""


def lost(plugin: str, count: int, why: str) -> None:
    LOST.labels(plugin).inc(count)
    logger.error("audit plugin %s lost %d events: %s", plugin, count, why)


class LogLines:
    """Writes one line for each event. `write` returns False if it fails."""

    def __init__(self, write: Callable[[bytes], bool], media_type: str = "json") -> None:
        self._write = write
        self._line = _text if media_type == "legacy" else _json

    async def process(self, events: Sequence[bytes]) -> bool:
        failed = [event for event in events if not self._write(self._line(event))]
        if failed:
            LOST.labels("log").inc(len(failed))  # the log file itself reports why
        return not failed


def _json(event: bytes) -> bytes:
    return TYPE + event[1:] + b"\n"


def _text(event: bytes) -> bytes:
    """The one-line text of the format `legacy`."""
    found: Object = orjson.loads(event)
    user, acting = found["user"], found.get("impersonatedUser")
    response = found.get("responseStatus") or {}
    moment = found["requestReceivedTimestamp"].removesuffix("Z").rstrip("0").rstrip(".") + "Z"
    fields = {
        "id": _quoted(found["auditID"]),
        "stage": _quoted(found["stage"]),
        "ip": _quoted((found["sourceIPs"] or ["<unknown>"])[0]),
        "method": _quoted(found["verb"]),
        "user": _quoted(user.get("username") or "<none>"),
        "groups": _quoted(_groups(user) or "<none>"),
        "as": _quoted(acting["username"] if acting else "<self>"),
        "asgroups": _quoted(_groups(acting or {}) or "<lookup>"),
        "user-agent": _quoted(found.get("userAgent", "")),
        "namespace": _quoted((found.get("objectRef") or {}).get("namespace") or "<none>"),
        "uri": _quoted(found["requestURI"]),
        "response": _quoted(str(response.get("code", "<deferred>"))),
    }
    return f"{moment} AUDIT: {' '.join(f'{name}={value}' for name, value in fields.items())}\n".encode()


def _quoted(text: str) -> str:
    return orjson.dumps(text).decode()


def _groups(user: Object) -> str:
    return ",".join(_quoted(group) for group in user.get("groups") or ())


class Webhook:
    """Posts lists of events. It repeats a failed call, whatever the reason, because the events would be lost.

    `post` raises Unusable. Nothing reads the body of a successful response.
    """

    def __init__(
        self, post: Callable[[bytes], Awaitable[object]], delay: float, clock: TimerClock | None = None
    ) -> None:
        self._post, self._delay, self._clock = post, max(delay, SHORTEST), clock or RealClock()

    async def process(self, events: Sequence[bytes]) -> bool:
        body = LIST + b",".join(events) + b"]}"
        delays = Backoff(self._delay, max(self._delay, LONGEST), FACTOR)
        for attempt in range(1, ATTEMPTS + 1):
            try:
                await self._post(body)
                return True
            except Unusable as error:
                if attempt == ATTEMPTS:
                    lost("webhook", len(events), str(error))
                    return False
                logger.warning("the audit webhook did not accept %d events: %s", len(events), error)
            await self._clock.sleep(delays.next())
        return False


class Tolerant:
    """Waits for a backend, but accepts its failures (mode `blocking`)."""

    def __init__(self, inner: Backend) -> None:
        self._inner = inner

    async def process(self, events: Sequence[bytes]) -> bool:
        await self._inner.process(events)
        return True


class Truncated:
    """Removes the request and response of events that are larger than `most` bytes.
    An event that is still too large is dropped.
    """

    def __init__(self, inner: Backend, most: int) -> None:
        self._inner, self._most = inner, most

    async def process(self, events: Sequence[bytes]) -> bool:
        small = [each if self._fits(each) else _without_bodies(each) for each in events]
        fitting = [each for each in small if self._fits(each)]
        if len(fitting) < len(events):
            lost("truncate", len(events) - len(fitting), "event is too large even after truncating")
        return (not fitting or await self._inner.process(fitting)) and len(fitting) == len(events)

    def _fits(self, event: bytes) -> bool:
        return len(TYPE) + len(event) <= self._most


def _without_bodies(event: bytes) -> bytes:
    found: Object = orjson.loads(event)
    if found.pop("requestObject", None) is None and "responseObject" not in found:
        return event
    found.pop("responseObject", None)
    found["annotations"] = {**found.get("annotations", {}), TRUNCATED: "true"}
    return orjson.dumps(found)


@dataclass(frozen=True, slots=True)
class Batching:
    """Limits of a queue and its batches. `rate` is the number of batches per second, 0 for no limit."""

    buffer: int = options.BATCH_BUFFER
    most: int = options.BATCH_EVENTS
    most_bytes: int = options.BATCH_BYTES
    wait: float = options.BATCH_WAIT
    rate: float = options.BATCH_RATE
    burst: int = options.BATCH_BURST
    at_once: int = AT_ONCE


class Batches:
    """A queue before a backend. Requests do not wait for it; if it is full, events are dropped.

    `run` delivers the events. A batch is sent when it is full, or `wait` seconds after its first event.
    """

    def __init__(self, inner: Backend, limits: Batching, clock: TimerClock | None = None) -> None:
        self._inner, self._limits, self._clock = inner, limits, clock or RealClock()
        self._waiting: deque[bytes] = deque()
        self._some, self._due = asyncio.Event(), asyncio.Event()
        self._turn = asyncio.Lock()
        self._rate = TokenBucket(limits.rate, limits.burst, self._clock.monotonic()) if limits.rate else None

    async def process(self, events: Sequence[bytes]) -> bool:
        fitting = events[: max(self._limits.buffer - len(self._waiting), 0)]
        if len(fitting) < len(events):
            lost("buffered", len(events) - len(fitting), "audit buffer queue blocked")
        self._waiting.extend(fitting)
        self._notice()
        return True

    def _notice(self) -> None:
        if self._waiting:
            self._some.set()
        if len(self._waiting) >= self._limits.most:
            self._due.set()

    async def run(self) -> None:
        """Deliver batches until cancelled, then what is left."""
        try:
            await tasks.all_of(self._work() for _ in range(self._limits.at_once))
        finally:
            await self._finish()

    async def _work(self) -> None:
        while True:
            async with self._turn:
                batch = await self._next()
            await self._deliver(batch)

    async def _deliver(self, batch: list[bytes]) -> None:
        try:
            await self._inner.process(batch)
        except asyncio.CancelledError:
            self._waiting.extendleft(reversed(batch))
            raise

    async def _next(self) -> list[bytes]:
        await self._some.wait()
        timer = self._clock.call_later(self._limits.wait, self._due.set)
        try:
            await self._due.wait()
        finally:
            timer.cancel()
        if self._rate is not None:
            await self._clock.sleep(self._rate.reserve(self._clock.monotonic()))
        return self._take()

    def _take(self) -> list[bytes]:
        """The next batch: at least one event, up to the limits of number and size."""
        batch = [self._waiting.popleft()]
        size = len(batch[0])
        while self._waiting and len(batch) < self._limits.most:
            size += len(self._waiting[0])
            if size > self._limits.most_bytes:
                break
            batch.append(self._waiting.popleft())
        self._some.clear()
        self._due.clear()
        self._notice()
        return batch

    async def _finish(self) -> None:
        try:
            async with asyncio.timeout(LAST_SECONDS):
                while self._waiting:
                    await self._deliver(self._take())
        except TimeoutError:
            lost("buffered", len(self._waiting), "the server stops")


class Every:
    """All backends get all events."""

    def __init__(self, backends: Sequence[Backend]) -> None:
        self._backends = backends

    async def process(self, events: Sequence[bytes]) -> bool:
        return all([await each.process(events) for each in self._backends])
