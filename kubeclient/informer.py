"""An informer is a local copy of a resource that stays current, and tells its handlers of each change.

    API server --list, watch--> reflector --> store --> handlers --> the work queues of controllers

Controllers read the store and not the API server, so a read costs no request. All controllers of a process
get their informers from one factory, so the process has one watch and one copy of each pod.

The contract that controllers rely on:

1. The store shows the state of the API server at some recent moment. It lags, but goes back in time only
   if etcd is restored. So ask `has_seen` about a write: its resourceVersion may never come.
2. Handlers run one after another on the event loop, after the store has changed. They see the states of each
   object in the order of its versions. States may be skipped, but deletions are not: if an object was deleted
   while the watch was down, `on_delete` is called with its last known state.
3. If an object was deleted and created again under the same name while the watch was down, this is reported
   as a deletion and an addition, not as an update. The uid shows the difference.
4. `on_update` is also called when a new list contains another version. There is no periodic resync: retries
   are up to the controllers.
5. `synced` becomes true when the first list is in the store and every handler has seen it.
6. Objects are shared: nobody may change them (see `kubeclient.store`).
7. If a handler raises, this is logged and does not affect the others. Handlers should only enqueue keys.

Upstream: client-go's `tools/cache/shared_informer.go` and `informers/factory.go`.
"""

from __future__ import annotations

import asyncio
import logging
import random
from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

from apimachinery import objects
from apimachinery.objects import AnyObject, Object
from componentbase import tracing
from componentbase.clock import Clock, RealClock
from componentbase.tasks import deadline
from kubeclient.reflector import Reflector, Selection
from kubeclient.resources import GVR
from kubeclient.rest import RestClient
from kubeclient.store import Change, IndexFunc, Store

__all__ = ["Handler", "Informer", "InformerFactory", "Store", "Write"]

log = logging.getLogger(__name__)

_WARN_EVERY = 60.0  # seconds between warnings about first lists that are still missing
_DETECTOR_PERIOD = 1.0
WRITE_TIMEOUT = 300.0  # seconds that the watch gets to show a write; then a new list decides


def _ignore_change(*_: AnyObject) -> None:
    return None


@dataclass(frozen=True, slots=True, eq=False)
class Handler[ObjectT: AnyObject = Object]:
    """Functions to call after a change. They must be quick, because the watch waits for them."""

    on_add: Callable[[ObjectT], None]
    on_update: Callable[[ObjectT, ObjectT], None]  # the old object, then the new one
    on_delete: Callable[[ObjectT], None]
    # Whatever was written before a list is in the store after it, unless a restore of etcd has undone it.
    before_list: Callable[[], None]  # called again for each try
    after_list: Callable[[], None]


@dataclass(frozen=True, slots=True)
class Write:
    """A write that the API server has confirmed, and that the store may not show yet."""

    revision: int
    lists_begun: int  # by the informer, until the response came
    deadline: float


class Informer[ObjectT: AnyObject = Object]:
    """The copy of one resource: all of it, one namespace, or what the selectors match."""

    def __init__(
        self,
        client: RestClient,
        gvr: GVR[ObjectT],
        *,
        namespace: str | None = None,
        label_selector: str | None = None,
        field_selector: str | None = None,
        clock: Clock | None = None,
        rng: Callable[[], float] = random.random,
    ) -> None:
        self.gvr = gvr
        self._clock = clock or RealClock()
        self._handlers: list[Handler[ObjectT]] = []
        self._lists_begun = 0
        self._stored_list = 0  # the number of the last list that has succeeded
        self.selection = Selection(gvr, namespace, label_selector, field_selector)
        self._reflector: Reflector[ObjectT] = Reflector(
            client,
            self.selection,
            on_change=self._notify_handlers,
            before_list=self._before_list,
            after_list=self._after_list,
            clock=self._clock,
            rng=rng,
        )
        self.store: Store[ObjectT] = self._reflector.store

    def add_index(self, name: str, func: IndexFunc[ObjectT]) -> None:
        self.store.add_index(name, func)

    def set_trim(self, trim: Callable[[ObjectT], None]) -> None:
        """Store only a part of each object, for all users of this informer (client-go's `SetTransform`)."""
        self._reflector.trim = trim

    def add_handler(
        self,
        on_add: Callable[[ObjectT], None] = _ignore_change,
        on_update: Callable[[ObjectT, ObjectT], None] = _ignore_change,
        on_delete: Callable[[ObjectT], None] = _ignore_change,
        *,
        before_list: Callable[[], None] = _ignore_change,
        after_list: Callable[[], None] = _ignore_change,
    ) -> Handler[ObjectT]:
        """Call these functions on every change from now on."""
        handler = Handler(on_add, on_update, on_delete, before_list, after_list)
        self._handlers.append(handler)
        # A shared informer may have run for a while. To this handler, all its objects are new.
        for obj in self.store.list():
            self._call_handler(handler, Change(old=None, new=obj))
        return handler

    def remove_handler(self, handler: Handler[ObjectT]) -> None:
        # A new list, because a handler may call this during the loop over the old one.
        self._handlers = [other for other in self._handlers if other is not handler]

    @property
    def synced(self) -> bool:
        """False until the first list has arrived. Until then, a missing object may well exist."""
        return self._reflector.has_listed.is_set()

    @property
    def resource_version(self) -> str:
        """The version up to which the store is complete; "" before the first list."""
        return self._reflector.resource_version

    def expect(self, response: AnyObject) -> Write:
        """Describe a write that has just succeeded, for `has_seen`."""
        deadline = self._clock.monotonic() + WRITE_TIMEOUT
        return Write(objects.revision_of(response), self._lists_begun, deadline)

    def has_seen(self, write: Write) -> bool:
        """True if the store is at least as new as a create or update. A watch delivers revisions in order."""
        # While a new list is due, the store's version may be one from before a restore.
        if not self._reflector.is_listing and write.revision <= int(self.resource_version or 0):
            return True
        return self.has_listed_since(write)

    def has_listed_since(self, write: Write) -> bool:
        """True if the store has a list that began after the write. For an overdue write, it asks for one."""
        if self._stored_list > write.lists_begun:
            return True
        if self._clock.monotonic() > write.deadline:
            self._reflector.list_again()
        return False

    async def wait_synced(self, timeout: float) -> None:
        """Wait for the first list. Raises TimeoutError, which names the resource."""
        async with deadline(timeout, f"sync of {self.gvr.qualified}"):
            await self._reflector.has_listed.wait()

    async def run(self) -> None:
        """Update the store until cancelled. Raises CacheMutatedError if the detector finds a change."""
        async with asyncio.TaskGroup() as group:
            if self.store.detects_mutation:
                group.create_task(self._check_mutation_forever(), name=f"detector/{self.gvr.resource}")
            await self._reflector.run()

    def _before_list(self) -> None:
        self._lists_begun += 1
        self._call_all([handler.before_list for handler in self._handlers])

    def _after_list(self) -> None:
        self._stored_list = self._lists_begun
        self._call_all([handler.after_list for handler in self._handlers])

    def _call_all(self, functions: list[Callable[[], None]]) -> None:
        for function in functions:
            try:
                function()
            except Exception:
                log.exception("handler failed", extra={"resource": self.gvr.qualified})

    def _notify_handlers(self, change: Change[ObjectT]) -> None:
        # The keys that the handlers enqueue inherit this span, which links a write to the syncs it causes.
        with tracing.delivery(self.gvr.resource, change.old, change.new):
            for handler in self._handlers:
                self._call_handler(handler, change)

    def _call_handler(self, handler: Handler[ObjectT], change: Change[ObjectT]) -> None:
        try:
            if change.new is None:
                assert change.old is not None
                handler.on_delete(change.old)
            elif change.old is None:
                handler.on_add(change.new)
            else:
                handler.on_update(change.old, change.new)
        except Exception:
            # The bug of one controller must not end the watch that all of them share.
            key = objects.key(change.new or change.old or {})
            log.exception("handler failed", extra={"resource": self.gvr.qualified, "key": key})

    async def _check_mutation_forever(self) -> None:
        while True:
            self.store.check_mutation()
            await self._clock.sleep(_DETECTOR_PERIOD)


class InformerFactory:
    """Hands out one informer for each selection, and runs them all."""

    def __init__(self, client: RestClient, *, parent: InformerFactory | None = None) -> None:
        """A factory with a `parent` hands out the informers of that one, which also runs them.

        Each controller gets such a factory, so that it waits only for the first lists that it needs.
        """
        self._client = client
        self._parent = parent
        self._informers: dict[Selection, Informer[Any]] = {}
        self._users: Counter[Selection] = Counter()  # the calls of `informer`, less those of `release`
        self._tasks: dict[Selection, asyncio.Task[None]] = {}
        self._running_group: asyncio.TaskGroup | None = None  # set during `run`

    def informer[ObjectT: AnyObject](
        self,
        gvr: GVR[ObjectT],
        *,
        namespace: str | None = None,
        label_selector: str | None = None,
        field_selector: str | None = None,
    ) -> Informer[ObjectT]:
        """The shared informer. Its objects have the type of the resource."""
        selection = Selection(gvr, namespace, label_selector, field_selector)
        if selection not in self._informers:
            self._informers[selection] = self._borrow_or_create(selection)
        self._users[selection] += 1
        return self._informers[selection]

    def release(self, informer: Informer[Any]) -> None:
        """Undo one call of `informer`. An informer stops when its last user has released it."""
        selection = informer.selection
        self._users[selection] -= 1
        if self._users[selection] > 0:
            return
        del self._users[selection]
        del self._informers[selection]
        if self._parent is not None:
            self._parent.release(informer)
        elif selection in self._tasks:
            self._tasks.pop(selection).cancel()

    def _borrow_or_create(self, selection: Selection) -> Informer[Any]:
        if self._parent is not None:
            return self._parent.informer(**selection._asdict())
        informer: Informer[Any] = Informer(self._client, **selection._asdict())
        if self._running_group is not None:
            # Some resources are discovered only while the process runs.
            self._start(self._running_group, informer)
        return informer

    def _start(self, group: asyncio.TaskGroup, informer: Informer[Any]) -> None:
        name = f"informer/{informer.gvr.qualified}"
        self._tasks[informer.selection] = group.create_task(informer.run(), name=name)

    async def run(self) -> None:
        """Run all informers until cancelled, also those that are asked for later."""
        async with asyncio.TaskGroup() as group:
            self._running_group = group
            try:
                for informer in list(self._informers.values()):
                    self._start(group, informer)
                await asyncio.Event().wait()  # never set: it keeps the group open for later informers
            finally:
                self._running_group = None

    @property
    def synced(self) -> bool:
        return all(informer.synced for informer in self._informers.values())

    async def wait_synced(self, timeout: float) -> None:
        """Wait for all first lists. Raises TimeoutError, which names every missing resource."""
        try:
            async with asyncio.timeout(timeout):
                for informer in list(self._informers.values()):
                    if informer.selection in self._informers:  # it may have been released meanwhile
                        await informer.wait_synced(timeout)
        except TimeoutError:
            missing = [informer.gvr.qualified for informer in self._informers.values() if not informer.synced]
            raise TimeoutError(f"sync of {', '.join(missing)}: no result within {timeout:g}s") from None

    async def until_synced(self, waiter: str) -> None:
        """Wait for all first lists however long they take, and warn now and then that `waiter` is held up.

        To give up and restart the process would not help: it would only repeat the finished lists.
        """
        while not self.synced:
            try:
                await self.wait_synced(_WARN_EVERY)
            except TimeoutError as error:
                log.warning("not started yet: %s", error, extra={"controller": waiter})
