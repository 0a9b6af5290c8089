"""One watch request: a response that stays open, and tells every change of the selected objects.

A watcher has no queue. It is a position in the log of the watch cache (storage/watchcache.py), and reads on
as fast as its client does. After the initial objects, if the client wants them, it moves between the states
of `_State`. Nearly always it is CAUGHT_UP: its task sleeps, and the dispatcher (dispatch.py) writes for it.

Invariants:

- The client gets every selected change after its starting revision, once and in order. If that has become
  impossible, the watch is closed; it never skips. The client tries to resume, gets "410 Gone", and lists.
- After a restore of etcd, the watch ends with "410 Gone" at once: the client's revision may exist again.
- A bookmark says "you have everything up to this revision". So it is sent only at the end of the log.
- No watcher holds up other requests. It encodes a chunk of limited size and time, then lets them run.

Upstream: `endpoints/handlers/watch.go` and `storage/cacher/cache_watcher.go`.
"""

from __future__ import annotations

import asyncio
import contextlib
import enum
import random
import time
from collections.abc import AsyncGenerator, AsyncIterator, Callable

from apimachinery import errors
from apimachinery.objects import Object
from apimachinery.scheme import Kind
from apiserver.registry.reading import FRESH_TIMEOUT, Reader, selector_filter
from apiserver.request.message import PIECE
from apiserver.request.options import ListOptions, parse_version
from apiserver.rest.dispatch import Dispatcher, SharedChunks, Watches, choose_topic
from apiserver.rest.frames import Framer
from apiserver.storage.cacher import Cacher
from apiserver.storage.watchcache import Entry, Event, ResourceCache
from componentbase.http.server import Push
from componentbase.pacing import SLICE, paced

BOOKMARK_SECONDS = 60.0
INITIAL_EVENTS_END = "k8s.io/initial-events-end"
RESTORED = "too old resource version: etcd was restored, and has lost the history of this watch"


class _State(enum.Enum):
    """Where a running watch stands. If several apply, the first one counts."""

    RESTORED = enum.auto()  # etcd has lost changes that the client may know
    LOST = enum.auto()  # the log no longer has all events that the client needs
    BEHIND = enum.auto()  # the log has events that the client has not got
    ENDING = enum.auto()  # the time is over, or the server shuts down
    BOOKMARK_DUE = enum.auto()
    CAUGHT_UP = enum.auto()


class Watcher:
    """One watch request. `start` returns the body of its response."""

    def __init__(
        self,
        kind: Kind,
        namespace: str,
        options: ListOptions,
        framer: Framer,
        *,
        reader: Reader,
        cacher: Cacher,
        watches: Watches,
        push: Push | None = None,
        free_seat: Callable[[], None] = lambda: None,
    ) -> None:
        """`push` writes to the connection without waiting, or refuses. A WebSocket has none."""
        self._kind = kind
        self._namespace = namespace if kind.namespaced else ""
        self._options = options
        self._framer = framer  # encodes the next event in the format that the client asked for
        self._reader = reader
        self._cacher = cacher
        self._watches = watches
        self._push = push
        self._free_seat = free_seat  # of priority and fairness
        self._accepts = selector_filter(kind, options, self._namespace)
        self._selection = (self._namespace, options.label_selector, options.field_selector)
        self._cache: ResourceCache = cacher.of(kind)
        self._loop = asyncio.get_running_loop()
        self._woken: asyncio.Future[None] | None = None  # what the task waits for while it sleeps
        self._generation = 0  # that of the cache at the start
        self._restores = cacher.restores
        # The client knows all changes up to here. If it listed at another server, our cache may be behind.
        self._start_revision = 0
        self.topic = choose_topic(self._namespace, options)
        self.position = 0  # of the next event to look at

    # The start.

    async def start(self) -> AsyncIterator[bytes]:
        """Find the place in the history where the watch begins, and return the stream from there.

        This runs before the response's headers are sent, so a StatusError still becomes its status.
        """
        self._start_revision = await self._wait_for_start_revision()
        # Nothing awaits from here on, so no event can fall between the initial objects and the position.
        self._reader.check_readable(self._kind, self._namespace, self._options)
        self._cache = self._cacher.of(self._kind)  # a changed CRD may have replaced it during the wait
        self._generation = self._cache.generation
        if self._wants_initial_objects():
            self.position = self._cache.end_position
            initial_objects = self._reader.selected(self._kind, self._namespace, self._options)
            return self._stream_objects_and_changes(initial_objects)
        if self._restores and self._start_revision > self._cacher.revision:
            return self._stream_error(errors.gone(RESTORED))
        if self._start_revision < self._cache.floor:
            why = f"too old resource version: {self._start_revision} ({self._cache.floor})"
            return self._stream_error(errors.gone(why))
        self.position = self._cache.position_after(self._start_revision)
        return self._stream_changes()

    def _wants_initial_objects(self) -> bool:
        """True if the watch begins with an ADDED event for each existing object."""
        if self._options.send_initial_events is not None:
            return self._options.send_initial_events
        return self._options.resource_version in ("", "0")  # a client that names no version has not listed

    async def _wait_for_start_revision(self) -> int:
        """The revision after which the client gets events: its own if it resumes, else the cache's."""
        version = self._options.resource_version
        if version and not self._wants_initial_objects():
            revision = parse_version(version)
            if self._restores and revision > self._cacher.revision:
                # If etcd does not have it either, it is from before the restore. We must not wait for it.
                await self._reader.reach("")
                return revision
            # A cache that stays behind is no error: `_encode_chunk` leaves out what the client knows.
            await self._cacher.wait_for(revision, FRESH_TIMEOUT)
            return revision
        await self._reader.reach(version)
        cache = await self._reader.settled(self._kind)
        self._restores = self._cacher.restores  # this client brings nothing from an earlier history
        return self._cacher.revision_of(cache)

    # The task of the watch. Each `yield` returns when the connection can take more.

    async def _stream_error(self, error: errors.StatusError) -> AsyncIterator[bytes]:
        """Clients expect "410 Gone" as an ERROR event, in a response with the status 200."""
        yield self._framer.of_error(error.status)

    async def _stream_objects_and_changes(self, initial_objects: list[Entry]) -> AsyncIterator[bytes]:
        """The body of a watch that begins with the existing objects."""
        buffer = bytearray()
        async for entry in paced(initial_objects):
            buffer += self._take_framer().of_entry("ADDED", entry)
            if len(buffer) >= PIECE:
                yield bytes(buffer)
                buffer.clear()
        if self._options.is_watch_list:
            buffer += self._encode_bookmark(self._start_revision, ends_initial_objects=True)
        if buffer:
            yield bytes(buffer)
        # A generator keeps its variables alive, and thousands of these sleep for up to an hour.
        del initial_objects, buffer
        async with contextlib.aclosing(self._stream_changes()) as changes:
            async for chunk in changes:
                yield chunk
                del chunk

    async def _stream_changes(self) -> AsyncGenerator[bytes]:
        """Do what each state calls for, until the watch ends."""
        self._free_seat()
        now = self._loop.time
        # After a restart all clients connect at once. Random times keep them from acting in step for ever.
        end_time = now() + (self._options.timeout_seconds or self._watches.min_timeout * random.uniform(1, 2))
        bookmark_time = now() + BOOKMARK_SECONDS * random.uniform(0.8, 1.2)
        dispatcher = self._watches.add(self._cache, self)
        try:
            while True:
                match self._find_state(now(), end_time, bookmark_time):
                    case _State.RESTORED:
                        yield self._framer.of_error(errors.gone(RESTORED).status)
                        return
                    case _State.LOST:
                        return
                    case _State.BEHIND:
                        chunk = self._read_next_chunk()
                        if chunk:
                            yield chunk
                        del chunk
                        await asyncio.sleep(0)  # a fast client never makes us wait, so let others run
                    case _State.ENDING:
                        if self._options.bookmarks:
                            yield self._report_progress()
                        return
                    case _State.BOOKMARK_DUE:
                        bookmark_time = now() + BOOKMARK_SECONDS
                        if self._options.bookmarks:
                            yield self._report_progress()
                    case _State.CAUGHT_UP:
                        await self._sleep_at_dispatcher(dispatcher, until=min(end_time, bookmark_time))
        finally:
            self._watches.remove(self._cache, self)

    def _find_state(self, now: float, end_time: float, bookmark_time: float) -> _State:
        if self._cacher.restores != self._restores:
            return _State.RESTORED
        if self._cache.generation != self._generation or not self._cache.has_position(self.position):
            return _State.LOST
        if self.position < self._cache.end_position:
            return _State.BEHIND
        if self._watches.stopping or now >= end_time:
            return _State.ENDING
        if now >= bookmark_time:
            return _State.BOOKMARK_DUE
        return _State.CAUGHT_UP

    def _read_next_chunk(self) -> bytes:
        """Encode the next events of the log, and move past them."""
        events = self._cache.events_since(self.position)
        assert events is not None  # or the state would be LOST
        chunk, consumed, next_framer = self._encode_chunk(events)
        self.position += consumed
        self._framer = next_framer
        return chunk

    def _report_progress(self) -> bytes:
        """A bookmark with the newest revision.

        A client whose objects never change would otherwise resume from a revision that is long forgotten.
        """
        revision = max(self._start_revision, self._cacher.revision_of(self._cache))
        return self._encode_bookmark(revision)

    async def _sleep_at_dispatcher(self, dispatcher: Dispatcher, *, until: float) -> None:
        """Let the dispatcher write the events, until the time has come or the task is woken."""
        if self._start_revision <= self._cacher.revision_of(self._cache):
            # All further events are newer anyway. Watchers that began at different times now share chunks.
            self._start_revision = 0
        self._woken = self._loop.create_future()
        dispatcher.add_sleeper(self)
        timer = self._loop.call_at(until, self.wake_task)
        try:
            await self._woken
        finally:
            timer.cancel()
            dispatcher.remove_sleeper(self)

    # What the dispatcher calls while the task sleeps.

    def try_push_events(self, events: list[Event], shared: SharedChunks) -> bool:
        """Write all these events to the client at once. If that is not possible, write none: False."""
        key = (self._selection, self._framer.name, self._start_revision)  # all that the bytes depend on
        encoded = shared.get(key)
        if encoded is None:
            encoded = self._encode_chunk(events)
            shared[key] = encoded
        chunk, consumed, next_framer = encoded
        if consumed < len(events):
            return False  # several chunks need pauses between them, and only the task can wait
        if not chunk:
            return True
        if self._push is None or not self._push(chunk):
            return False
        self._framer = next_framer
        return True

    def wake_task(self) -> None:
        if self._woken is not None and not self._woken.done():
            self._woken.set_result(None)

    # Encoding.

    def _encode_chunk(self, events: list[Event]) -> tuple[bytes, int, Framer]:
        """Encode the selected events, until the chunk has `PIECE` bytes or has taken `SLICE` seconds.

        Returns the chunk, the number of events looked at, and the framer for the next chunk. It leaves the
        watcher as it is, because a push may yet be refused.
        """
        framer = self._framer
        frames = []
        size = 0
        consumed = 0
        deadline = time.perf_counter() + SLICE
        for event in events:
            consumed += 1
            if event.revision <= self._start_revision:
                continue
            event_type = event.type_for(self._accepts)
            if not event_type:
                continue
            frame = framer.of_event(event_type, event)
            frames.append(frame)
            size += len(frame)
            framer = framer.later
            if size >= PIECE or time.perf_counter() >= deadline:
                break
        return b"".join(frames), consumed, framer

    def _encode_bookmark(self, revision: int, *, ends_initial_objects: bool = False) -> bytes:
        """A BOOKMARK event: an empty object of the watched kind, with only a resourceVersion."""
        metadata: Object = {"resourceVersion": str(revision)}
        if ends_initial_objects:  # tells an informer that it is synced (KEP-3157)
            metadata["annotations"] = {INITIAL_EVENTS_END: "true"}
        obj = {"kind": self._kind.kind, "apiVersion": self._kind.api_version, "metadata": metadata}
        return self._take_framer().of_object("BOOKMARK", obj)

    def _take_framer(self) -> Framer:
        """The framer for one frame. In a watch of Tables the first differs: only it names the columns."""
        framer = self._framer
        self._framer = framer.later
        return framer
