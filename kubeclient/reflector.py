"""The reflector keeps a store equal to the API server's objects: it lists once, and then watches.

A list is a snapshot at one resourceVersion, and a watch from that version delivers every later change in
order. So the store misses nothing, and the server sends each object only when it changes.

    LISTING --the list is in the store--> WATCHING --the watch ends or fails--> WATCHING, from where it was
       ^                                     |
       +------------- 410 Gone --------------+   the server no longer has the changes since that version

Invariants:

- The store has every change up to `resource_version`.
- The store goes back in time only if etcd does, in a restore. A list names no resourceVersion, so even
  another API server must answer with the newest state.

Upstream: client-go's `tools/cache/reflector.go`. There a queue (DeltaFIFO) stands between the reflector and
the store, because they run in different goroutines. One event loop needs none.
"""

from __future__ import annotations

import asyncio
import contextlib
import enum
import logging
import math
from collections.abc import Callable
from typing import NamedTuple, cast

from apimachinery import objects
from apimachinery.errors import StatusError, is_gone, is_not_found
from apimachinery.objects import AnyObject, Object
from componentbase.backoff import Backoff
from componentbase.clock import Clock
from kubeclient.decoding import invalid_response
from kubeclient.resources import GVR
from kubeclient.rest import ConnectionFailed, RestClient, WatchEvent
from kubeclient.store import Change, Store

log = logging.getLogger(__name__)

PAGE_SIZE = 500
_SHORT_WATCH_SECONDS = 1.0
_HEALTHY_WATCH_SECONDS = 60.0


class Selection(NamedTuple):
    """The objects to list and watch: all of a resource, or those that match."""

    gvr: GVR
    namespace: str | None = None
    label_selector: str | None = None
    field_selector: str | None = None


class _State(enum.Enum):
    LISTING = enum.auto()
    WATCHING = enum.auto()


def _needs_new_list(error: StatusError) -> bool:
    """True if a watch that has failed like this can never be resumed."""
    causes = (error.status.get("details") or {}).get("causes") or ()
    # After a restore of etcd, our version lies in the server's future.
    is_too_new = any(cause.get("reason") == "ResourceVersionTooLarge" for cause in causes)
    # 404: the resource is not served now. If it returns, it may have another history.
    return is_gone(error) or is_too_new or is_not_found(error)


class Reflector[ObjectT: AnyObject = Object]:
    """The only writer of its store. It calls `on_change` after each change that it has made there."""

    def __init__(
        self,
        client: RestClient,
        selection: Selection,
        *,
        on_change: Callable[[Change[ObjectT]], None],
        before_list: Callable[[], None],
        after_list: Callable[[], None],
        clock: Clock,
        rng: Callable[[], float],
    ) -> None:
        self.store: Store[ObjectT] = Store()
        self.resource_version = ""
        self.has_listed = asyncio.Event()
        self.trim: Callable[[ObjectT], None] = lambda _obj: None  # removes in place what no reader needs
        self._client = client
        self.selection = selection
        self._on_change = on_change
        self._before_list = before_list
        self._after_list = after_list
        self._clock = clock
        # When an API server dies, all its watches fail at once. The jitter spreads their return.
        self._backoff = Backoff(0.2, 5.0, jitter=0.5, rng=rng)
        # Lists are costly. Events do not reset this one, since a watch can deliver some and still expire.
        self._relist_backoff = Backoff(0.2, 5.0, jitter=0.5, rng=rng)
        self._relisted_at = -math.inf
        self._state = _State.LISTING

    @property
    def is_listing(self) -> bool:
        return self._state is _State.LISTING

    def list_again(self) -> None:
        """Give up the watch at its next event or bookmark."""
        self._state = _State.LISTING

    async def run(self) -> None:
        """List and watch until cancelled (`ListAndWatch`). While that fails, readers see the last state."""
        while True:
            started = self._clock.monotonic()
            try:
                if self._state is _State.LISTING:
                    await self._replace_store_with_list()
                await self._apply_events_until_watch_ends()
            except (StatusError, ConnectionFailed, OSError) as error:
                await self._recover_from(error, lasted=self._clock.monotonic() - started)
                continue

            # A server ends each watch after some minutes. One that ends them at once must not make us spin.
            self._backoff.reset()
            if self._clock.monotonic() - started < _SHORT_WATCH_SECONDS:
                await self._clock.sleep(self._backoff.next())

    async def _recover_from(self, error: Exception, *, lasted: float) -> None:
        """Go back to listing if the watch cannot be resumed. Otherwise wait before the next try."""
        resource = self.selection.gvr.qualified
        if self._state is _State.WATCHING and isinstance(error, StatusError) and _needs_new_list(error):
            log.info("Watch expired, listing again", extra={"resource": resource, "err": str(error)})
            self._state = _State.LISTING
            await self._back_off_before_relist(error)
            return
        if lasted > _HEALTHY_WATCH_SECONDS:
            # This is a new failure, so it does not inherit the delay of earlier ones.
            self._backoff.reset()
        delay = self._backoff.next()
        log.warning(
            "Failed to watch", extra={"err": str(error), "resource": resource, "retry": f"{delay:.1f}s"}
        )
        await self._clock.sleep(delay)

    async def _back_off_before_relist(self, error: StatusError) -> None:
        """A single 410 is ordinary, and the store is stale until the list. So that one does not wait."""
        is_repeated = self._clock.monotonic() - self._relisted_at < _HEALTHY_WATCH_SECONDS
        if not is_repeated:
            self._relist_backoff.reset()
        if is_repeated or not is_gone(error):
            await self._clock.sleep(self._relist_backoff.next())
        self._relisted_at = self._clock.monotonic()

    # -- listing ---------------------------------------------------------------------------------------------

    async def _replace_store_with_list(self) -> None:
        self._before_list()
        items, version = await self._list_all_pages()
        gvr = self.selection.gvr
        for item in items:
            # Items of a list lack these two, but those of a watch have them. Readers must see no difference.
            item.setdefault("apiVersion", gvr.api_version)
            item.setdefault("kind", gvr.kind)
            self.trim(cast("ObjectT", item))
        for change in self.store.replace(cast("list[ObjectT]", items)):
            self._on_change(change)
        self.resource_version = version
        self._state = _State.WATCHING
        self._after_list()
        self.has_listed.set()

    async def _list_all_pages(self) -> tuple[list[Object], str]:
        """All objects and the version of their snapshot. Pages keep each response small for the server."""
        page = await self._list_page(limit=PAGE_SIZE)
        items: list[Object] = page.get("items") or []
        used_tokens: set[str] = set()
        while token := page["metadata"].get("continue"):
            if token in used_tokens:  # an extension server that ignores the token would fill our memory
                raise invalid_response("the list repeats a page")
            used_tokens.add(token)
            try:
                page = await self._list_page(limit=PAGE_SIZE, token=token)
            except StatusError as error:
                if not is_gone(error):
                    raise
                # The snapshot was compacted while we read it. A list in one piece cannot expire half-way.
                items = []
                page = await self._list_page(limit=0)
            items += page.get("items") or []
        return items, page["metadata"].get("resourceVersion", "")

    async def _list_page(self, *, limit: int, token: str | None = None) -> Object:
        return await self._client.list(
            self.selection.gvr,
            self.selection.namespace,
            label_selector=self.selection.label_selector,
            field_selector=self.selection.field_selector,
            limit=limit,
            continue_=token,
            precedes_watch=True,
        )

    # -- watching --------------------------------------------------------------------------------------------

    async def _apply_events_until_watch_ends(self) -> None:
        events = self._client.watch(
            self.selection.gvr,
            self.selection.namespace,
            resource_version=self.resource_version,
            label_selector=self.selection.label_selector,
            field_selector=self.selection.field_selector,
        )
        # Without `aclosing`, a cancelled watch would stay open until the generator is collected.
        async with contextlib.aclosing(events):
            async for event in events:
                self._apply_event(event)
                if self.is_listing:
                    return

    def _apply_event(self, event: WatchEvent) -> None:
        obj = cast("ObjectT", event.object)
        match event.type:
            case "ADDED" | "MODIFIED":
                self.trim(obj)
                replaced = self.store.put(obj)
                if replaced is not None and objects.uid(replaced) != objects.uid(obj):
                    self._on_change(Change(old=replaced, new=None))
                    replaced = None
                self._on_change(Change(old=replaced, new=obj))
            case "DELETED":
                # The event has the object's final state, which may be newer than the stored one.
                self.store.remove(objects.key(obj))
                self._on_change(Change(old=obj, new=None))
            case "BOOKMARK":
                # It only advances the version, so that the watch of a quiet resource can still be resumed.
                pass
            case _:
                resource = self.selection.gvr.qualified
                log.error("Unknown watch event", extra={"type": event.type, "resource": resource})
                return
        self.resource_version = obj["metadata"].get("resourceVersion", "")
        self._backoff.reset()
