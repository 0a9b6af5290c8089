"""A watch: the initial state if requested, then events from the cache's log, then
bookmarks, until the timeout.

A watcher is a position in the log (see storage/watchcache.py) and has no queue. A client that does not read
is held back by flow control of the connection. If its position has left the log's window by then, the watch
ends and the client has to list again.

The task of a watch sleeps while its client keeps up. One callback writes new events to the connections of all
sleeping watches (`Watches.changed`). It wakes a task only if the connection cannot take the bytes.
"""

from __future__ import annotations

import asyncio
import random
from collections.abc import AsyncIterator, Callable

import orjson

from apimachinery import errors
from apimachinery.scheme import Kind
from apiserver.registry.reading import FRESH_TIMEOUT, Reader, selector_filter
from apiserver.request.options import ListOptions, parse_version
from apiserver.storage.cacher import Cacher
from apiserver.storage.watchcache import Entry, Event, Renderer, ResourceCache, encode_frame
from componentbase.http.server import Push

BOOKMARK_SECONDS = 60.0
MIN_TIMEOUT = 1800.0  # without a timeout, a watch ends at a random time between this and twice this
INITIAL_CHUNK = 500
INITIAL_EVENTS_END = "k8s.io/initial-events-end"


# The bytes for all watchers that get the same events in the same form, and their next renderer.
Made = dict[tuple[object, ...], tuple[bytes, Renderer]]


class Watches:
    """All watches of the server: they get new events together, and a shutdown can end them cleanly."""

    def __init__(self) -> None:
        self.stopping = False
        self._wakes: set[Callable[[], None]] = set()
        self._due: dict[Watcher, None] = {}

    def __len__(self) -> int:
        return len(self._wakes)

    def add(self, wake: Callable[[], None]) -> Callable[[], None]:
        self._wakes.add(wake)
        return lambda: self._wakes.discard(wake)

    def stop(self) -> None:
        """End every watch after its pending events are sent."""
        self.stopping = True
        for wake in list(self._wakes):
            wake()

    def changed(self, watcher: Watcher) -> None:
        """Deliver the watcher's new events in the next turn of the loop, when all changes are applied."""
        if not self._due:
            asyncio.get_running_loop().call_soon(self.deliver)
        self._due[watcher] = None

    def deliver(self) -> None:
        """Deliver the new events now."""
        due, self._due = self._due, {}
        made: Made = {}
        for watcher in due:
            try:
                watcher.deliver(made)
            except Exception:
                watcher.wake()  # its task gets the same error, and ends


class Watcher:
    """One watch request."""

    def __init__(
        self,
        kind: Kind,
        namespace: str,
        options: ListOptions,
        renderer: Renderer,
        *,
        reader: Reader,
        cacher: Cacher,
        watches: Watches,
        push: Push | None = None,
    ) -> None:
        """`push` writes to the client without the task of the watch. None if that is not possible."""
        self._kind = kind
        self._push = push
        self._options = options
        self._renderer = renderer
        self._reader = reader
        self._cacher = cacher
        self._watches = watches
        self._accepts = selector_filter(kind, options, namespace if kind.namespaced else "")
        self._selection = (namespace, options.label_selector, options.field_selector)
        self._cache: ResourceCache = cacher.of(kind)
        self._wake = asyncio.Event()
        self.wake = self._wake.set
        self._asleep = False
        self._position = self._generation = 0  # in the log of the cache
        self._after = 0  # events up to this revision are left out

    async def start(self) -> AsyncIterator[bytes]:
        """Wait for the state that the watch starts from (raises StatusError), then return the stream."""
        options = self._options
        wants_state = options.send_initial_events or (
            options.send_initial_events is None and options.resource_version in ("", "0")
        )
        if wants_state or not options.resource_version:
            await self._reader.reach(options.resource_version)
            await self._reader.settled(self._kind)
            return self._stream(self._cacher.shown_by(self._cache), bool(wants_state))
        version = parse_version(options.resource_version)  # list_options has validated it
        await self._cacher.wait_for(version, FRESH_TIMEOUT)
        return self._stream(version, False)

    async def _stream(self, revision: int, wants_state: bool) -> AsyncIterator[bytes]:
        cache = self._cache
        if revision < cache.floor and not wants_state:
            yield self._renderer.frame("ERROR", expired(revision, cache.floor))
            return
        self._generation, self._after = cache.generation, revision
        self._position = cache.end if wants_state else cache.position_after(revision)
        state = self._state() if wants_state else []
        for start in range(0, len(state), INITIAL_CHUNK):
            yield b"".join(
                encode_frame("ADDED", entry.data, self._next_renderer())
                for entry in state[start : start + INITIAL_CHUNK]
            )
        if wants_state and self._options.send_initial_events and self._options.bookmarks:
            yield self._bookmark(revision, initial_end=True)
        del state
        leave, gone = cache.on_change(self._on_change), self._watches.add(self.wake)
        try:
            async for chunk in self._follow():
                yield chunk
        finally:
            leave()
            gone()

    def _state(self) -> list[Entry]:
        return [entry for entry in self._cache.scan() if self._accepts is None or self._accepts(entry)]

    def _on_change(self) -> None:
        if self._asleep:
            self._watches.changed(self)

    def deliver(self, made: Made) -> None:
        """Write the new events to the client while the task sleeps, or wake the task."""
        if not self._asleep:
            return
        cache, renderer = self._cache, self._renderer
        start = self._generation, self._position, self._after
        key = (cache, *start, self._selection, renderer.name)
        found = made.get(key)
        if found is None:
            events = cache.since(self._position)
            if events is None or cache.generation != self._generation:
                self.wake()  # the watch ends
                return
            data = b"".join(self._frames(events))
            found = made[key] = (data, self._renderer)
            self._renderer = renderer
        chunk, after = found
        if chunk and (self._push is None or not self._push(chunk)):
            self.wake()
            return
        self._position, self._renderer = cache.end, after

    async def _follow(self) -> AsyncIterator[bytes]:
        now = asyncio.get_running_loop().time
        seconds = self._options.timeout_seconds
        end = now() + (seconds if seconds else MIN_TIMEOUT * (1 + random.random()))
        next_bookmark = now() + BOOKMARK_SECONDS * (0.8 + 0.4 * random.random())
        while True:
            self._wake.clear()
            events = self._cache.since(self._position)
            if events is None or self._cache.generation != self._generation:
                return
            self._position += len(events)
            chunk = b"".join(self._frames(events))
            if chunk:
                yield chunk
                continue
            if self._watches.stopping or now() >= end:
                if self._options.bookmarks:
                    yield self._bookmark(self._cacher.shown_by(self._cache))
                return
            if now() >= next_bookmark:
                next_bookmark = now() + BOOKMARK_SECONDS
                if self._options.bookmarks:
                    yield self._bookmark(self._cacher.shown_by(self._cache))
                continue
            await self._sleep(min(end, next_bookmark) - now())

    async def _sleep(self, seconds: float) -> None:
        """Wait until the task has to do something itself. Meanwhile `deliver` writes new events."""
        if self._after <= self._cache.latest:
            self._after = 0  # later events are newer anyway
        self._asleep = True
        try:
            async with asyncio.timeout(max(seconds, 0)):
                await self._wake.wait()
        except TimeoutError:
            return
        finally:
            self._asleep = False

    def _bookmark(self, revision: int, *, initial_end: bool = False) -> bytes:
        """A bookmark event with the current revision. The one after the initial events has an annotation."""
        fields: dict[str, object] = {"resourceVersion": str(revision)}
        if initial_end:
            fields["annotations"] = {INITIAL_EVENTS_END: "true"}
        obj = {"kind": self._kind.kind, "apiVersion": self._kind.api_version, "metadata": fields}
        return self._renderer.frame("BOOKMARK", orjson.dumps(obj))

    def _frames(self, events: list[Event]) -> list[bytes]:
        out = []
        for event in events:
            if event.revision <= self._after:
                continue
            kind = event.type_for(self._accepts)
            if kind:
                out.append(event.frame(kind, self._next_renderer()))
        return out

    def _next_renderer(self) -> Renderer:
        """The renderer of the next event."""
        renderer = self._renderer
        if renderer.later is not None:
            self._renderer = renderer.later
        return renderer


def expired(revision: int, oldest: int) -> bytes:
    """The Status that ends a watch if its resourceVersion is too old."""
    return orjson.dumps(errors.gone(f"too old resource version: {revision} ({oldest})").status)
