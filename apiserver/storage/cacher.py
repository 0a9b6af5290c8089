"""Keeps a copy of all objects in memory, so that reads and watches hardly touch etcd.

The method is the one that every Kubernetes client uses too: list everything at one revision, then watch from
the next. If the watch breaks, resume it. If etcd has compacted the missed changes meanwhile, list again.

                 list               etcd has our history
    NEEDS_LIST  ------>  RESUMING  ---------------------->  WATCHING
        ^                   |      <----------------------     |
        |                   |         the watch breaks         |
        +-------------------+----------------------------------+   Compacted, Restored, list_again

The copy lags behind etcd by some milliseconds. A read that must not be stale takes two steps: it gets etcd's
revision (`fetch_current_revision`), and waits until the copy has reached it (`wait_for`).

Invariants:

- Only the list and the watch fill the caches. This server's own writes come back through the watch like any
  other, so all servers see the same changes in the same order.
- Every served cache has all changes up to `revision`. A cache whose objects a webhook must convert may be
  further behind (`revision_of`).
- `revision` falls only if etcd was restored (restores.py), and then `restores` rises.
- A list of all keys converts what earlier releases stored (migration.py).
- A value that cannot be read is noted in its cache, and stops nothing else.

Upstream: `storage/cacher/cacher.go`. It has one cacher and one watch for each resource; we have one for all.
"""

from __future__ import annotations

import asyncio
import contextlib
import enum
import logging
from collections.abc import Iterable, Iterator, Sequence
from typing import NamedTuple

from apimachinery import errors
from apimachinery.protobuf.envelope import UnknownKind
from apimachinery.scheme import Kind
from apiserver.storage.converter import CacheConverter, Item
from apiserver.storage.entries import MALFORMED, decode_stored, make_entry, make_entry_or_log
from apiserver.storage.interface import (
    PREFIX,
    Batch,
    Compacted,
    StorageError,
    Store,
    Stored,
    Unavailable,
    Undecodable,
)
from apiserver.storage.migration import Migration
from apiserver.storage.pages import read_pages
from apiserver.storage.restores import Restored, RestoreDetector, describe_fall
from apiserver.storage.revisions import RevisionQueries
from apiserver.storage.watchcache import Entry, ResourceCache
from componentbase import metrics
from componentbase.pacing import paced
from componentbase.tasks import wait_at_most

logger = logging.getLogger("apiserver.cacher")

PAGE = 500  # keys that are read and decoded in one turn of the loop
LOAD_WAIT_SECONDS = 5.0
RESUME_WAIT_SECONDS = 3.0
FIRST_RETRY_SECONDS = 0.05
LONGEST_RETRY_SECONDS = 2.0

UNREADABLE = metrics.counter(
    "apiserver_storage_decode_errors",
    "Number of stored objects that could not be read.",
    ("group", "resource"),
)


class _State(enum.Enum):
    NEEDS_LIST = enum.auto()
    RESUMING = enum.auto()
    WATCHING = enum.auto()


class FilledCache(NamedTuple):
    """A cache that follows etcd, and the kind into which it decodes the values."""

    kind: Kind
    cache: ResourceCache


class Cacher:
    """The caches of all resources. `run` keeps them current."""

    def __init__(self, store: Store, kinds: Iterable[Kind], *, is_read_only: bool = False) -> None:
        self.revision = 0
        self.ready = asyncio.Event()  # set after the first list
        self.watching = (
            asyncio.Event()
        )  # while it is not set, the caches may have a history that etcd has lost
        self.restores = 0  # revisions can be compared only while this count stays the same
        self.revisions = RevisionQueries(store)
        self._store = store
        self._is_read_only = is_read_only
        self._state = _State.NEEDS_LIST
        self._restore_detector = RestoreDetector(store)
        self._has_lost_history = False  # from the first sign of a restore until the next list
        self._retry_delay = FIRST_RETRY_SECONDS
        self._etcd_responded = asyncio.Event()
        self._interruption: asyncio.Timeout | None = None  # ends the running list or watch
        # The caches that get changes, by storage prefix. Each version of a kind has its own cache.
        self._filled: dict[str, list[FilledCache]] = {}
        # The caches that requests read, by group, version and resource. They are all filled too.
        self._served: dict[tuple[str, str, str], ResourceCache] = {}
        self._awaited_revisions: dict[asyncio.Future[None], int] = {}
        self._postponed_changes: dict[ResourceCache, list[Item]] = {}  # of caches that `load` is listing
        self._tasks: asyncio.TaskGroup | None = None
        self._converter_tasks: dict[ResourceCache, asyncio.Task[None]] = {}
        for kind in kinds:
            self.install(kind, self._add_empty_cache(kind))

    # What requests use.

    def of(self, kind: Kind) -> ResourceCache:
        """The cache of a kind. Raises 404 if its CRD was deleted since the request found the kind."""
        cache = self._served.get((kind.group, kind.version, kind.resource))
        if cache is None:
            raise errors.status(404, "NotFound", "the server could not find the requested resource")
        return cache

    def revision_of(self, cache: ResourceCache) -> int:
        """The revision up to which a cache is complete. Lists and bookmarks give it to the client."""
        if cache.converter is None:
            return self.revision
        return int(cache.converter.limit(self.revision))

    async def fetch_current_revision(self) -> int:
        """etcd's revision, once it is certain that the caches have etcd's history. Raises Unavailable."""
        known_revision = self.revision
        restores = self.restores
        revision = await self.revisions.fetch_current()
        if revision < known_revision and restores == self.restores and self.watching.is_set():
            # The watch has not broken, as behind a proxy of etcd.
            self._note_restore(describe_fall(known_revision, revision))
            self.list_again()
        if self.ready.is_set() and not self.watching.is_set():
            self._etcd_responded.set()
            try:
                async with asyncio.timeout(RESUME_WAIT_SECONDS):
                    await self.watching.wait()
            except TimeoutError:
                raise Unavailable("the watch cache has not resumed its watch yet") from None
        return revision

    async def wait_for(self, revision: int, timeout: float) -> bool:
        """Wait until the caches have reached `revision`. Returns False after `timeout` seconds."""
        if self.revision >= revision and self.ready.is_set():
            return True
        reached: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self._awaited_revisions[reached] = revision
        try:
            async with asyncio.timeout(timeout):
                await reached
        except TimeoutError:
            return False
        finally:
            del self._awaited_revisions[reached]
        return True

    def all_caches(self) -> Iterator[FilledCache]:
        """Every cache that follows etcd, served or not. A resource has one for each of its versions."""
        for versions in self._filled.values():
            yield from versions

    def count_unreadable(self) -> dict[str, int]:
        """The number of stored objects that cannot be read, by resource. `/readyz` warns of them."""
        counts = {}
        for kind, cache in self.all_caches():
            if cache.unreadable:
                counts[kind.group_resource] = len(cache.unreadable)
        return counts

    # Following etcd.

    async def run(self) -> None:
        """Keep the caches current, until cancelled. Raises NewerFormat in an ExceptionGroup."""
        async with asyncio.TaskGroup() as tasks:
            self._tasks = tasks
            tasks.create_task(self.revisions.run(), name="revision-queries")
            await self._list_and_watch()

    async def _list_and_watch(self) -> None:
        """The loop of the diagram above. While etcd is away, the caches keep their last content."""
        while True:
            try:
                async with asyncio.timeout(None) as self._interruption:
                    if self._state is _State.NEEDS_LIST:
                        await self._replace_all_caches()
                        self._enter(_State.RESUMING)
                    await self._apply_watch()
            except TimeoutError:  # from `list_again`
                self._enter(_State.NEEDS_LIST)
            except Restored as sign:
                self._note_restore(str(sign))
                self._enter(_State.NEEDS_LIST)
            except Compacted:
                logger.warning("etcd compacted what the cache had not seen; listing again")
                self._enter(_State.NEEDS_LIST)
            except StorageError as error:
                logger.warning("lost the watch of etcd: %s; trying again in %.2f s", error, self._retry_delay)
            self._interruption = None
            if self._state is _State.WATCHING:
                self._enter(_State.RESUMING)
            await self._back_off()

    async def _apply_watch(self) -> None:
        async with contextlib.aclosing(self._store.watch(self.revision + 1)) as batches:
            async for batch in batches:
                if batch.changes:
                    self._apply_batch(batch)
                    self._retry_delay = FIRST_RETRY_SECONDS
                else:
                    # The watch has connected. A restore after this check would break it again.
                    self._enter(_State.RESUMING)
                    await self._restore_detector.check(self.revision)
                    self._enter(_State.WATCHING)

    async def _back_off(self) -> None:
        """Pause before the next attempt. A read that has reached etcd waits for us, and cuts that short."""
        await asyncio.sleep(FIRST_RETRY_SECONDS)
        await wait_at_most(self._retry_delay - FIRST_RETRY_SECONDS, self._etcd_responded)
        self._etcd_responded.clear()
        self._retry_delay = min(self._retry_delay * 2, LONGEST_RETRY_SECONDS)

    def _enter(self, state: _State) -> None:
        self._state = state
        if state is _State.WATCHING:
            self.watching.set()
        else:
            self.watching.clear()

    def _note_restore(self, sign: str) -> None:
        if not self._has_lost_history:
            logger.warning("etcd was restored or replaced: %s; listing again and ending all watches", sign)
        self._has_lost_history = True
        self._retry_delay = FIRST_RETRY_SECONDS

    def list_again(self) -> None:
        """Read everything anew, as when a missing encryption key has been added. All watches are closed."""
        self._enter(_State.NEEDS_LIST)
        if self._interruption is not None and not self._interruption.expired():
            self._interruption.reschedule(0)

    async def follow_new_keys(self) -> None:
        """List again if changed encryption keys can read more of the stored values than before, or fewer."""
        with contextlib.suppress(StorageError):  # then the new list finds out
            if not self.count_unreadable() and not await self._has_undecryptable_value():
                return
        self.list_again()

    async def _has_undecryptable_value(self) -> bool:
        async with contextlib.aclosing(read_pages(self._store, PREFIX, PAGE)) as pages:
            async for page in pages:
                if any(item.fault for item in page.items):
                    return True
        return False

    async def _replace_all_caches(self) -> None:
        """List all objects at one revision, and make them the content of the caches."""
        while True:
            contents, revision, detector = await self._list_all_kinds()
            # A cache that `load` has added meanwhile has missed the first pages.
            if all(cache in contents for _, cache in self.all_caches()):
                break
        # Nothing awaits from here on, so no request sees some caches new and others old.
        if revision < self.revision:
            self._note_restore(describe_fall(self.revision, revision))
        if self._has_lost_history:
            self._forget_lost_history(revision)
        for _, cache in self.all_caches():
            contents[cache].put_into_cache(revision)
        self._restore_detector = detector
        self._advance_to(revision)
        self.ready.set()

    async def _list_all_kinds(self) -> tuple[dict[ResourceCache, _NextContent], int, RestoreDetector]:
        """The next content of today's caches, its revision, and a detector that has seen it."""
        contents = {cache: _NextContent(kind, cache) for kind, cache in self.all_caches()}

        def add(stored: Stored) -> None:
            versions, key = self._find_caches(stored.key)
            for _, cache in versions:
                if cache in contents:
                    contents[cache].add_item(Item(key, stored.value, stored.revision, stored.fault))

        revision = 0
        detector = RestoreDetector(self._store)
        migration = Migration()
        async with contextlib.aclosing(read_pages(self._store, PREFIX, PAGE)) as pages:
            async for page in pages:
                revision = page.revision
                detector.note_page(page)
                for stored in page.items:
                    add(migration.convert(stored))
        for stored in await migration.finish(self._store, is_read_only=self._is_read_only):
            add(stored)
        return contents, revision, detector

    def _forget_lost_history(self, revision: int) -> None:
        """Drop all that has a revision from before the restore. The new list was read at `revision`."""
        self._has_lost_history = False
        self.restores += 1
        self.revision = revision
        for changes in self._postponed_changes.values():
            changes.clear()
        for _, cache in self.all_caches():
            if cache.converter is not None:  # it gets its new content only when the webhook responds
                cache.reset({}, revision)

    def _apply_batch(self, batch: Batch) -> None:
        """Hand each change of etcd's watch to the caches of its resource."""
        for change in batch.changes:
            versions, key = self._find_caches(change.key)
            item = Item(key, change.value, change.revision, change.fault)
            for kind, cache in versions:
                if cache in self._postponed_changes:
                    self._postponed_changes[cache].append(item)
                else:
                    _apply_change(kind, cache, item)
        self._restore_detector.note_changes(batch.changes)
        # Keys that we do not cache count too: a read may be waiting for their revision.
        self._advance_to(batch.revision)

    def _find_caches(self, storage_key: str) -> tuple[Sequence[FilledCache], str]:
        """The caches for a key of etcd, if any, and the key within them.

        A storage prefix has one or two segments: `/registry/pods/default/web` and
        `/registry/example.com/widgets/default/web` both have the key `default/web`.
        """
        if not storage_key.startswith(PREFIX):
            return (), ""
        segments = storage_key[len(PREFIX) :].split("/", 2)
        for prefix_length in (2, 1):
            versions = self._filled.get("/".join(segments[:prefix_length]))
            if versions and len(segments) > prefix_length:
                return versions, "/".join(segments[prefix_length:])
        return (), ""

    def _advance_to(self, revision: int) -> None:
        """Note that all changes up to `revision` are applied, and wake the reads that wait for it."""
        self.revision = max(self.revision, revision)
        for reached, awaited in self._awaited_revisions.items():
            if awaited <= self.revision and not reached.done():
                reached.set_result(None)

    def forget_events_up_to(self, revision: int) -> None:
        """Shorten the history of all caches, as a compaction shortens that of etcd."""
        for _, cache in self.all_caches():
            cache.forget_events_up_to(revision)

    # Kinds that come and go at run time, with their CRDs: `load`, then `install` or `drop`; later `remove`.

    async def load(self, kind: Kind) -> ResourceCache:
        """Make a current cache for a new kind, without serving it yet. Raises StorageError.

        The watch is already running, and has passed the kind's older objects. So they need a list of their
        own. Changes that the watch brings during that list are applied after it, or they would be lost.
        """
        cache = self._add_empty_cache(kind)
        if kind.converter is not None:
            self._start_converter(kind, cache)
        self._postponed_changes[cache] = []
        try:
            revision = await self._list_one_kind(kind, cache)
            for item in self._postponed_changes[cache]:
                _apply_change(kind, cache, item)
        except BaseException:
            self.drop(kind, cache)
            raise
        finally:
            del self._postponed_changes[cache]
        # A client's list gets `self.revision` as its version, which must not be older than its objects.
        await self.wait_for(revision, LOAD_WAIT_SECONDS)
        return cache

    def install(self, kind: Kind, cache: ResourceCache) -> None:
        """Serve a kind from its loaded cache. This never waits, so all versions of a CRD switch at once."""
        self._served[(kind.group, kind.version, kind.resource)] = cache

    def remove(self, kind: Kind) -> None:
        """Stop serving a kind, and drop its cache."""
        cache = self._served.pop((kind.group, kind.version, kind.resource))
        self.drop(kind, cache)

    def drop(self, kind: Kind, cache: ResourceCache) -> None:
        """Stop filling a cache, and close its watches."""
        others = [filled for filled in self._filled[kind.storage_prefix] if filled.cache is not cache]
        if others:
            self._filled[kind.storage_prefix] = others
        else:
            del self._filled[kind.storage_prefix]
        if cache in self._converter_tasks:
            self._converter_tasks.pop(cache).cancel()
        # A reset ends the watches. The entries stay, for requests that are still reading them.
        cache.reset(dict(cache.entries), cache.latest)

    def _add_empty_cache(self, kind: Kind) -> ResourceCache:
        cache = ResourceCache()
        self._filled.setdefault(kind.storage_prefix, []).append(FilledCache(kind, cache))
        return cache

    def _start_converter(self, kind: Kind, cache: ResourceCache) -> None:
        """Give a cache its own task for the calls of its webhook. The shared watch must not wait for them."""
        assert self._tasks is not None and kind.converter is not None
        cache.converter = CacheConverter(kind, kind.converter, cache, make_entry_or_log)
        self._converter_tasks[cache] = self._tasks.create_task(
            cache.converter.run(), name=f"converter-{kind.group_resource}-{kind.version}"
        )

    async def _list_one_kind(self, kind: Kind, cache: ResourceCache) -> int:
        """Give a new cache its first content. Returns the revision of the list."""
        prefix = f"{PREFIX}{kind.storage_prefix}/"
        content = _NextContent(kind, cache)
        revision = 0
        async with contextlib.aclosing(read_pages(self._store, prefix, PAGE)) as pages:
            async for page in pages:
                revision = page.revision
                async for stored in paced(page.items):
                    key = stored.key.removeprefix(prefix)
                    content.add_item(Item(key, stored.value, stored.revision, stored.fault))
        # If `_replace_all_caches` ran meanwhile, the watch goes on from that list, and not from ours.
        if not _was_listed(cache):
            content.put_into_cache(revision)
        return revision


class _NextContent:
    """Collects the objects of a list for one cache, which serves its old content meanwhile."""

    def __init__(self, kind: Kind, cache: ResourceCache) -> None:
        self._kind = kind
        self._cache = cache
        self._entries: dict[str, Entry] = {}
        self._unconverted: list[Item] = []  # in place of entries, if the cache has a converter
        self._unreadable: dict[str, str] = {}

    def add_item(self, item: Item) -> None:
        try:
            entry = _decode_item(self._kind, self._cache, item)
        except Undecodable as error:
            self._unreadable[item.key] = str(error)
            return
        if entry is None:
            self._unconverted.append(item)
        else:
            self._entries[item.key] = entry

    def put_into_cache(self, revision: int) -> None:
        self._cache.unreadable = self._unreadable
        if self._cache.converter is not None:
            self._cache.converter.reset(self._unconverted, revision)
        else:
            self._cache.reset(self._entries, revision)


def _was_listed(cache: ResourceCache) -> bool:
    """True if a cache has got a whole list, even if its converter is still working on it."""
    if cache.converter is not None:
        return bool(cache.converter.started)
    return cache.generation > 0


def _apply_change(kind: Kind, cache: ResourceCache, item: Item) -> None:
    """Apply one write or deletion to one cache."""
    if item.revision <= cache.floor:
        return  # the list in `load` was ahead of the watch, and had this change already
    try:
        entry = _decode_item(kind, cache, item)
    except Undecodable as error:
        cache.mark_unreadable(item.key, str(error))
        return
    cache.unreadable.pop(item.key, None)
    if cache.converter is not None:
        cache.converter.change(item)
    else:
        cache.apply(item.key, item.revision, entry)


def _decode_item(kind: Kind, cache: ResourceCache, item: Item) -> Entry | None:
    """The entry for a stored value; None for a deletion, or if the converter makes it. Raises Undecodable."""
    if item.fault:
        raise _report_unreadable(kind, item.fault)
    if item.value is None or cache.converter is not None:
        return None
    try:
        obj = decode_stored(kind, item.value, item.revision)
        return make_entry(kind, item.key, obj, item.revision)
    except UnknownKind as error:
        why = str(error)
    except MALFORMED:
        why = f"the stored value is not a {kind.kind}"
    raise _report_unreadable(kind, f"{PREFIX}{kind.storage_prefix}/{item.key}: {why}")


def _report_unreadable(kind: Kind, why: str) -> Undecodable:
    """Log and count a value that cannot be read. Returns the error to raise."""
    logger.error("cannot read %s", why)
    UNREADABLE.labels(kind.group, kind.resource).inc()
    return Undecodable(why)
