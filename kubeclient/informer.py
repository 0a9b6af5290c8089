"""Informers: a local copy of a resource, updated by list and watch, with notifications.

The contract that controllers rely on:

1. The store shows the state of the apiserver at some recent moment. It never goes back in time: the first
   list is consistent (read from etcd and not from a cache that may lag), and a watch continues from
   there.
2. Handlers run one after another on the event loop, after the store has changed. They see the states of each
   object in the order of its versions. States may be skipped, but deletions are not: if an object was deleted
   while the watch was down, `on_delete` is called with its last known state.
3. If an object was deleted and created again under the same name while the watch was down, this is reported
   as a deletion and an addition, not as an update. The uid shows the difference.
4. `on_update` is also called when a new list contains a newer version. There is no periodic resync: retries
   are up to the controllers.
5. `synced` becomes true when the first list is in the store and every handler has seen it.
6. Objects are shared: nobody may change them (see `kubeclient.store`).
7. If a handler raises, this is logged and does not affect the others. Handlers should only enqueue keys.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import random
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from typing import Any, Generic, NamedTuple

from apimachinery.errors import StatusError, is_gone
from apimachinery.objects import AnyObject, Object, ObjectT, key
from componentbase.backoff import Backoff
from componentbase.clock import Clock, RealClock
from componentbase.tasks import deadline
from kubeclient.resources import GVR
from kubeclient.rest import ConnectionFailed, RestClient
from kubeclient.store import IndexFunc, Store

__all__ = ["Handler", "Informer", "InformerFactory", "Store"]

log = logging.getLogger(__name__)

PAGE_SIZE = 500
_STEADY = 60.0
_WARN_EVERY = 60.0  # seconds between warnings about first lists that are still missing
_DETECTOR_PERIOD = 1.0


def _nothing(*_: AnyObject) -> None:
    return None


@dataclass(frozen=True, slots=True)
class Handler:
    """Functions to call after a change. They must not block."""

    on_add: Callable[[Any], None] = _nothing
    on_update: Callable[[Any, Any], None] = _nothing
    on_delete: Callable[[Any], None] = _nothing


class Change(NamedTuple):
    """One change of the store: `old` is None for an addition, `new` is None for a deletion."""

    old: AnyObject | None
    new: AnyObject | None


class _Expired(Exception):
    """The resourceVersion of the watch is compacted: list again."""


class Informer(Generic[ObjectT]):
    """Lists and watches one resource: all of it, one namespace, or what the selectors match."""

    def __init__(
        self,
        client: RestClient,
        gvr: GVR,
        *,
        namespace: str | None = None,
        label_selector: str | None = None,
        field_selector: str | None = None,
        clock: Clock | None = None,
        rng: Callable[[], float] = random.random,
    ) -> None:
        self.gvr = gvr
        self.store: Store[ObjectT] = Store()
        self._client = client
        self._namespace = namespace
        self._label_selector = label_selector
        self._field_selector = field_selector
        self._clock = clock or RealClock()
        self._backoff = Backoff(0.2, 5.0, jitter=0.5, rng=rng)
        self._handlers: list[Handler] = []
        self._resource_version = ""
        self._synced = asyncio.Event()

    def add_index(self, name: str, func: IndexFunc[ObjectT]) -> None:
        self.store.add_index(name, func)

    def add_handler(
        self,
        on_add: Callable[[ObjectT], None] = _nothing,
        on_update: Callable[[ObjectT, ObjectT], None] = _nothing,
        on_delete: Callable[[ObjectT], None] = _nothing,
    ) -> None:
        """Call these functions on changes.

        `on_add` is called at once for the objects already in the store.
        """
        handler = Handler(on_add, on_update, on_delete)
        self._handlers.append(handler)
        for obj in self.store.list():
            self._call(handler, Change(None, obj))

    @property
    def synced(self) -> bool:
        return self._synced.is_set()

    @property
    def resource_version(self) -> str:
        """The version up to which the store is complete; "" before the first list."""
        return self._resource_version

    async def wait_synced(self, timeout: float) -> None:
        """Raises TimeoutError, which names the resource."""
        async with deadline(timeout, f"sync of {self.gvr.qualified}"):
            await self._synced.wait()

    async def run(self) -> None:
        """Update the store until cancelled.

        Raises CacheMutatedError when the detector finds a changed object.
        """
        async with asyncio.TaskGroup() as group:
            detector = group.create_task(self._detect_mutation(), name=f"detector/{self.gvr.resource}")
            try:
                await self._follow()
            finally:
                detector.cancel()

    async def _follow(self) -> None:
        must_list = True
        while True:
            started = self._clock.monotonic()
            try:
                if must_list:
                    await self._list()
                    must_list = False
                await self._watch()
            except _Expired:
                log.info("watch expired, listing again", extra={"resource": self.gvr.qualified})
                must_list = True
            except (StatusError, ConnectionFailed, OSError) as error:
                await self._back_off(error, started)
            else:
                self._backoff.reset()
                if self._clock.monotonic() - started < 1.0:
                    # Do not repeat in a tight loop if the server closes every watch at once.
                    await self._clock.sleep(self._backoff.next())

    async def _back_off(self, error: Exception, started: float) -> None:
        if self._clock.monotonic() - started > _STEADY:
            self._backoff.reset()
        delay = self._backoff.next()
        log.warning(
            "list or watch failed: %s",
            error,
            extra={"resource": self.gvr.qualified, "retry": f"{delay:.1f}s"},
        )
        await self._clock.sleep(delay)

    async def _list(self) -> None:
        items, version = await self._all_pages()
        for change in replace(self.store, items):
            self._notify(change)
        self._resource_version = version
        self._synced.set()

    async def _all_pages(self) -> tuple[list[Object], str]:
        items: list[Object] = []
        token: str | None = None
        while True:
            try:
                page = await self._page(token, PAGE_SIZE)
            except StatusError as error:
                if not is_gone(error) or token is None:
                    raise
                # The token's snapshot is compacted. Read all in one page, which cannot expire half-way.
                items, page = [], await self._page(None, 0)
            items += page.get("items") or []
            token = page["metadata"].get("continue")
            if not token:
                break
        for item in items:
            # Items of a list have no apiVersion and kind.
            item.setdefault("apiVersion", self.gvr.api_version)
            item.setdefault("kind", self.gvr.kind)
        return items, page["metadata"]["resourceVersion"]

    async def _page(self, token: str | None, limit: int) -> dict[str, Any]:
        return await self._client.list(
            self.gvr,
            self._namespace,
            label_selector=self._label_selector,
            field_selector=self._field_selector,
            limit=limit,
            continue_=token,
        )

    async def _watch(self) -> None:
        events = self._client.watch(
            self.gvr,
            self._namespace,
            resource_version=self._resource_version,
            label_selector=self._label_selector,
            field_selector=self._field_selector,
        )
        try:
            async with contextlib.aclosing(events):
                async for event in events:
                    self._apply(event.type, event.object)
        except StatusError as error:
            if is_gone(error):
                raise _Expired from error
            raise

    def _apply(self, kind: str, obj: Any) -> None:
        if kind == "ADDED" or kind == "MODIFIED":
            self._notify(Change(self.store.put(obj), obj))
        elif kind == "DELETED":
            self.store.remove(key(obj))
            self._notify(Change(obj, None))
        elif kind != "BOOKMARK":
            log.error("unknown watch event", extra={"type": kind, "resource": self.gvr.qualified})
            return
        self._resource_version = obj["metadata"]["resourceVersion"]
        self._backoff.reset()

    def _notify(self, change: Change) -> None:
        for handler in self._handlers:
            self._call(handler, change)

    def _call(self, handler: Handler, change: Change) -> None:
        try:
            if change.new is None:
                assert change.old is not None
                handler.on_delete(change.old)
            elif change.old is None:
                handler.on_add(change.new)
            else:
                handler.on_update(change.old, change.new)
        except Exception:
            log.exception("handler failed", extra={"resource": self.gvr.qualified})

    async def _detect_mutation(self) -> None:
        while self.store.detects_mutation:
            self.store.check_mutation()
            await self._clock.sleep(_DETECTOR_PERIOD)


def replace(store: Store[Any], items: Iterable[Object]) -> list[Change]:
    """Replace the content of the store with `items`. Returns the changes, deletions first."""
    incoming = {key(item): item for item in items}
    changes: list[Change] = []
    for old in store.list():
        new = incoming.get(key(old))
        if new is None or _uid(new) != _uid(old):
            store.remove(key(old))
            changes.append(Change(old, None))
    for name, item in incoming.items():
        before = store.get(name)
        if before is None or _version(before) != _version(item):
            store.put(item)
            changes.append(Change(before, item))
    return changes


def _uid(obj: Object) -> Any:
    return obj["metadata"].get("uid")


def _version(obj: Object) -> Any:
    return obj["metadata"].get("resourceVersion")


class InformerFactory:
    """One informer per resource and selection, shared by the whole process."""

    def __init__(self, client: RestClient) -> None:
        self._client = client
        self._informers: dict[tuple[Any, ...], Informer[Any]] = {}
        self._group: asyncio.TaskGroup | None = None
        self._whole: InformerFactory | None = None

    def part(self) -> InformerFactory:
        """A factory that shares the informers of this one, and waits only for those it has handed out."""
        part = InformerFactory(self._client)
        part._whole = self
        return part

    def informer(
        self,
        gvr: GVR,
        *,
        namespace: str | None = None,
        label_selector: str | None = None,
        field_selector: str | None = None,
    ) -> Informer[ObjectT]:
        """The shared informer. If `run` has already begun, a new one starts at once."""
        identity = (gvr, namespace, label_selector, field_selector)
        informer = self._informers.get(identity)
        if informer is None and self._whole is not None:
            informer = self._informers[identity] = self._whole.informer(
                gvr, namespace=namespace, label_selector=label_selector, field_selector=field_selector
            )
        elif informer is None:
            informer = self._informers[identity] = Informer(
                self._client,
                gvr,
                namespace=namespace,
                label_selector=label_selector,
                field_selector=field_selector,
            )
            if self._group is not None:
                self._start(self._group, informer)
        return informer

    def _start(self, group: asyncio.TaskGroup, informer: Informer) -> None:
        group.create_task(informer.run(), name=f"informer/{informer.gvr.qualified}")

    async def run(self) -> None:
        """Run all informers until cancelled."""
        async with asyncio.TaskGroup() as group:
            self._group = group
            try:
                for informer in list(self._informers.values()):
                    self._start(group, informer)
                await asyncio.Event().wait()
            finally:
                self._group = None

    @property
    def synced(self) -> bool:
        return all(informer.synced for informer in self._informers.values())

    async def wait_synced(self, timeout: float) -> None:
        """Raises TimeoutError, which names every missing resource."""
        try:
            async with asyncio.timeout(timeout):
                for informer in list(self._informers.values()):
                    await informer._synced.wait()
        except TimeoutError:
            missing = ", ".join(
                informer.gvr.qualified for informer in self._informers.values() if not informer.synced
            )
            raise TimeoutError(f"sync of {missing}: no result within {timeout:g}s") from None

    async def until_synced(self, waiter: str) -> None:
        """Wait for all first lists, and warn now and then. A restart would only repeat the finished ones."""
        while not self.synced:
            try:
                await self.wait_synced(_WARN_EVERY)
            except TimeoutError as error:
                log.warning("not started yet: %s", error, extra={"controller": waiter})
