"""Fills the cache of a kind whose stored objects may need conversion by a webhook.

Changes are applied in etcd's order. While one waits for its conversion, later ones and reads of the kind
wait too. Without a conversion, nothing waits. A failed conversion is retried after a back-off, or at once if
a client reads. Lists and watches get the reason of the failure. A get goes to etcd meanwhile.

The webhook may refuse one state of one object for ever. Once that state is replaced or deleted, it is
skipped. The log then has a gap, so the cache is reset and its watchers list again.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections import deque
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import NamedTuple

from apimachinery import errors
from apimachinery.errors import StatusError
from apimachinery.objects import Object
from apimachinery.scheme import Converter, Kind
from apiserver.storage.entries import decode_before_conversion
from apiserver.storage.watchcache import Entry, ResourceCache
from componentbase.backoff import Backoff
from componentbase.tasks import wait_at_most

logger = logging.getLogger("apiserver.cacher")

BATCH = 500
RETRY_FIRST, RETRY_MAX = 0.2, 5.0
MakeEntry = Callable[[Kind, str, Object, int], Entry | None]


class Item(NamedTuple):
    """A stored object, or its deletion (`value` None). The key is relative to the resource."""

    key: str
    value: bytes | None
    revision: int
    fault: str = ""  # why the value cannot be decrypted


@dataclass(slots=True, eq=False)
class _Step:
    """Items that reach the cache together."""

    items: Sequence[Item]
    first_revision: int  # the cache is complete before this one
    last_revision: int
    is_list: bool = False  # the items replace all entries
    has_gaps: bool = False  # some changes between the two revisions are left out


class CacheConverter:
    """Applies changes to one cache. `run()` is its one task."""

    def __init__(self, kind: Kind, converter: Converter, cache: ResourceCache, make_entry: MakeEntry) -> None:
        self._kind = kind
        self._converter = converter
        self._cache = cache
        self._make_entry = make_entry
        self._steps: deque[_Step] = deque()
        self._wake = asyncio.Event()
        self._moved = asyncio.Condition()
        self._wanted = asyncio.Event()
        self._failures = 0
        self._failure: StatusError | None = None
        self._list_revision = 0
        self.started = False

    def reset(self, items: Sequence[Item], revision: int) -> None:
        """Replace the cache with a list read at `revision`. The list includes all pending changes."""
        self.started = True
        self._list_revision = revision
        self._steps.clear()
        self._enqueue(_Step(items, revision, revision, is_list=True))

    def change(self, item: Item) -> None:
        if item.revision > self._list_revision:  # a list can be ahead of the watch
            self._enqueue(_Step([item], item.revision, item.revision))

    @property
    def is_behind(self) -> bool:
        return bool(self._steps)

    def limit(self, revision: int) -> int:
        """The revision that the cache shows if all changes up to `revision` were enqueued."""
        return min(revision, self._steps[0].first_revision - 1) if self._steps else revision

    async def wait(self, seconds: float) -> None:
        """Wait until all changes enqueued so far are applied.
        Raises 500 with the reason if a conversion fails.
        """
        if not self._steps:
            return
        revision, failures = self._steps[-1].last_revision, self._failures
        self._wanted.set()
        try:
            async with asyncio.timeout(seconds), self._moved:
                await self._moved.wait_for(lambda: self._has_applied(revision) or self._failures > failures)
        except TimeoutError:
            what = f"the conversion of stored {self._kind.group_resource}"
            raise errors.timeout(f"{what} did not complete within {seconds:g}s") from None
        if not self._has_applied(revision) and self._failure is not None:
            raise self._failure

    def _has_applied(self, revision: int) -> bool:
        return not self._steps or (self._steps[0].first_revision > revision and not self._steps[0].is_list)

    async def run(self) -> None:
        """Apply the pending changes. Runs until it is cancelled."""
        backoff = Backoff(RETRY_FIRST, RETRY_MAX)
        while True:
            self._wake.clear()
            while self._steps:
                try:
                    await self._apply(self._steps[0])
                    backoff.reset()
                except Exception as error:
                    await self._fail(error, backoff.next())
                    self._skip_replaced_states()
                await self._notify()
            await self._wake.wait()

    async def _fail(self, error: Exception, delay: float) -> None:
        """Report the error to waiting readers, then wait until the next attempt or the next reader."""
        if isinstance(error, StatusError):
            logger.warning("%s: %s; again in %.1f s", self._kind.group_resource, error, delay)
            self._failure = error
        else:
            logger.exception("%s: cannot be converted", self._kind.group_resource)
            self._failure = errors.internal_error("the conversion failed; see the server's log")
        self._failures += 1
        self._wanted.clear()
        await self._notify()
        await wait_at_most(delay, self._wanted)

    def _skip_replaced_states(self) -> None:
        """If an object waits with several states, merge all steps into one that has only the newest."""
        items = [item for step in self._steps for item in step.items]
        newest = {item.key: item for item in items}
        if len(newest) == len(items):
            return
        first = self._steps[0]
        last_revision = self._steps[-1].last_revision
        merged = _Step([*newest.values()], first.first_revision, last_revision, first.is_list, has_gaps=True)
        self._steps = deque([merged])

    async def _notify(self) -> None:
        async with self._moved:
            self._moved.notify_all()

    def _enqueue(self, step: _Step) -> None:
        if not self._steps and self._apply_now(step):
            return
        self._steps.append(step)
        self._wake.set()

    def _apply_now(self, step: _Step) -> bool:
        """Apply a step if it needs no conversion. Returns False if it does."""
        decoded = self._decode(step.items)
        if any(self._needs(obj) for _, obj in decoded):
            return False
        self._finish(step, decoded)
        return True

    async def _apply(self, step: _Step) -> None:
        """Convert and apply a step. Raises StatusError if the conversion fails.
        If a reset has replaced the step meanwhile, its result is dropped.
        """
        decoded = self._decode(step.items)
        requested = [at for at, (_, obj) in enumerate(decoded) if self._needs(obj)]
        for start in range(0, len(requested), BATCH):
            part = requested[start : start + BATCH]
            objects = [obj for at in part if (obj := decoded[at][1]) is not None]
            found = await self._convert(objects)
            for at, obj in zip(part, found, strict=True):
                decoded[at] = (decoded[at][0], obj)
        if self._steps and self._steps[0] is step:
            self._steps.popleft()
            self._finish(step, decoded)

    async def _convert(self, objects: list[Object]) -> list[Object]:
        """Kubernetes sends stored objects one by one. So a webhook that fails on several works there."""
        version = self._kind.api_version
        if len(objects) > 1:
            with contextlib.suppress(StatusError):
                return await self._converter.convert(objects, version)
        return [(await self._converter.convert([obj], version))[0] for obj in objects]

    def _needs(self, obj: Object | None) -> bool:
        return obj is not None and obj.get("apiVersion") != self._kind.api_version

    def _decode(self, items: Sequence[Item]) -> list[tuple[Item, Object | None]]:
        out: list[tuple[Item, Object | None]] = []
        for item in items:
            try:
                obj = decode_before_conversion(self._kind, item.value, item.revision) if item.value else None
                out.append((item, obj))
            except (ValueError, KeyError, TypeError) as error:
                logger.error("cannot read stored object %s: %r", item.key, error)
        return out

    def _finish(self, step: _Step, decoded: list[tuple[Item, Object | None]]) -> None:
        cache = self._cache
        entries = {item.key: self._entry(item, obj) if obj else None for item, obj in decoded}
        if step.is_list or step.has_gaps:
            content = entries if step.is_list else {**cache.entries, **entries}
            cache.reset({key: entry for key, entry in content.items() if entry}, step.last_revision)
            return
        for item, obj in decoded:
            if item.revision > cache.floor and (obj is None or entries[item.key] is not None):
                cache.apply(item.key, item.revision, entries[item.key])

    def _entry(self, item: Item, obj: Object) -> Entry | None:
        read = self._kind.from_storage
        return self._make_entry(self._kind, item.key, read(obj) if read else obj, item.revision)
