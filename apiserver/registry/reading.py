"""Reads: get, list and paging. Results are cache entries.

The rules for versions are those of Kubernetes' page "Resource versions":
- no version: the most recent state; etcd is queried for its revision
- "0": the current state of the cache
- a version with NotOlderThan: at least this version
- a version with Exact: exactly this version
"""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from itertools import islice

from apimachinery import errors, selectors
from apimachinery.scheme import Kind
from apiserver.registry import storageerrors
from apiserver.registry.storageerrors import until_deadline
from apiserver.request.options import ListOptions, parse_version
from apiserver.storage import continuation
from apiserver.storage.cacher import PAGE, Cacher
from apiserver.storage.continuation import Continuation
from apiserver.storage.entries import decode_converted, make_entry
from apiserver.storage.interface import PREFIX, Compacted, FutureRevision, Page, StorageError, Store, Stored
from apiserver.storage.pages import read_pages
from apiserver.storage.watchcache import NODE, Entry, ResourceCache
from componentbase.pacing import paced

FRESH_TIMEOUT = 3.0  # seconds a read waits for the cache to reach a version, as in Kubernetes
ALWAYS_SELECTABLE = ("metadata.name", "metadata.namespace")


@dataclass(frozen=True, slots=True)
class Listing:
    """The result of a list: entries, revision, continue token and number of remaining items."""

    entries: list[Entry]
    revision: int
    token: str = ""
    remaining: int | None = None


def storage_prefix(kind: Kind, namespace: str) -> str:
    base = f"{PREFIX}{kind.storage_prefix}/"
    return f"{base}{namespace}/" if namespace else base


def relative_key(kind: Kind, namespace: str, name: str) -> str:
    return f"{namespace}/{name}" if kind.namespaced else name


def storage_key(kind: Kind, namespace: str, name: str) -> str:
    return f"{PREFIX}{kind.storage_prefix}/{relative_key(kind, namespace, name)}"


def selector_filter(kind: Kind, options: ListOptions, namespace: str = "") -> Callable[[Entry], bool] | None:
    """One predicate for label selector, field selector and namespace; None if everything matches.

    Raises 400 for a selector that does not parse or that names a field that is not selectable for the kind.
    """
    labels = selectors.parse_label_selector(options.label_selector) if options.label_selector else None
    fields = selectors.parse_field_selector(options.field_selector) if options.field_selector else None
    if fields is not None:
        for requirement in fields.requirements:
            if requirement.field not in ALWAYS_SELECTABLE and requirement.field not in kind.selectable_fields:
                raise errors.bad_request(f"field label not supported: {requirement.field}")
    if labels is None and fields is None and not namespace:
        return None

    def accepts(entry: Entry) -> bool:
        return (
            (not namespace or entry.namespace == namespace)
            and (labels is None or labels.matches(entry.labels))
            and (fields is None or fields.matches(entry.fields))
        )

    return accepts


Entries = list[Entry]


class Reader:
    """The read operations, get and list, over the storage and its cache."""

    def __init__(self, store: Store, cacher: Cacher) -> None:
        self._store = store
        self._cacher = cacher

    async def get(self, kind: Kind, namespace: str, name: str, version: str = "") -> Entry:
        """Raises 404 if there is no such object, 503 or 504 if the cache cannot reach the version."""
        await self.reach(version)
        cache, key = self._cacher.of(kind), relative_key(kind, namespace, name)
        if cache.converter is not None and cache.converter.is_behind and key not in cache.unreadable:
            return await self._get_from_store(kind, namespace, name)
        if key in cache.unreadable:
            raise storageerrors.unreadable(cache.unreadable[key])
        entry = cache.get(key)
        if entry is None:
            raise errors.not_found(kind.group, kind.resource, name)
        return entry

    async def _get_from_store(self, kind: Kind, namespace: str, name: str) -> Entry:
        """Convert only this object. The cache may wait for another one, which the webhook refuses."""
        try:
            stored, _ = await until_deadline(self._store.get, storage_key(kind, namespace, name))
        except StorageError as error:
            raise storageerrors.as_status(error, kind) from error
        if stored is None:
            raise errors.not_found(kind.group, kind.resource, name)
        obj = await decode_converted(kind, stored.value, stored.revision)
        return make_entry(kind, relative_key(kind, namespace, name), obj, stored.revision)

    async def reach(self, version: str) -> None:
        """Wait until the cache has reached `version`. "" is the most recent revision of etcd."""
        if version == "":
            try:
                wanted = await until_deadline(self._cacher.fetch_current_revision)
            except StorageError as error:
                raise storageerrors.as_status(error) from error
        else:
            try:
                wanted = parse_version(version)
            except ValueError as error:
                raise errors.status(500, "", str(error)) from None
        if not await self._cacher.wait_for(wanted, FRESH_TIMEOUT):
            raise storageerrors.too_large_version(wanted, self._cacher.revision)

    async def settled(self, kind: Kind) -> ResourceCache:
        """The cache of a kind, after pending conversions by its webhook. Raises 500 if they fail."""
        cache = self._cacher.of(kind)
        if cache.converter is not None:
            await cache.converter.wait(FRESH_TIMEOUT)
        return cache

    def check_readable(self, kind: Kind, namespace: str, options: ListOptions) -> None:
        """Raises 500 if a selection may have an object that cannot be read. Only its key is known."""
        unreadable = self._cacher.of(kind).unreadable
        if unreadable:
            namespace, name = _named(kind, namespace, options)
            places = ((key.rpartition("/"), why) for key, why in unreadable.items())
            reasons = [why for (at, _, own), why in places if namespace in ("", at) and name in ("", own)]
            if reasons:
                raise storageerrors.unreadable_in_list(kind, reasons)

    def selected(
        self, kind: Kind, namespace: str, options: ListOptions, start: str = "", most: int | None = None
    ) -> Entries:
        """The entries of a selection in the cache, from the key `start` on. Raises 400 and 500."""
        accepts, cache = selector_filter(kind, options), self._cacher.of(kind)
        self.check_readable(kind, namespace, options)
        prefix = _prefix(kind, namespace)
        at, name = _named(kind, namespace, options)
        if name and (at or not kind.namespaced) and not start:
            entry = cache.get(relative_key(kind, at, name))
            found: Iterable[Entry] = [entry] if entry else []
        elif node := selectors.parse_field_selector(options.field_selector).exact(NODE):
            found = cache.scan_node(node, prefix, prefix + start)
        else:
            found = cache.scan(prefix, prefix + start if start else "")
        return [*islice(filter(accepts, found) if accepts else found, most)]

    async def list(self, kind: Kind, namespace: str, options: ListOptions) -> Listing:
        accepts = selector_filter(kind, options)
        if options.token:
            token = continuation.decode(options.token)
            if options.resource_version not in ("", "0"):
                raise errors.bad_request("specifying resource version is not allowed when using continue")
            return await self._go_on(kind, namespace, options, accepts, token)
        if options.match == "Exact" or (
            options.limit and not options.match and options.resource_version not in ("", "0")
        ):
            return await self._at(kind, namespace, options, accepts, int(options.resource_version))
        await self.reach(options.resource_version)
        limit = 0 if options.resource_version == "0" else options.limit
        revision = self._cacher.revision_of(await self.settled(kind))
        return self._from_cache(kind, namespace, options, limit, "", revision)

    async def _go_on(
        self,
        kind: Kind,
        namespace: str,
        options: ListOptions,
        accepts: Callable[[Entry], bool] | None,
        token: Continuation,
    ) -> Listing:
        if token.revision == continuation.INCONSISTENT:
            await self.reach("")
            revision = self._cacher.revision_of(await self.settled(kind))
            return self._from_cache(kind, namespace, options, options.limit, token.start, revision)
        if self._shows(kind, token.revision):
            await self._check_history(kind, token)
        if self._shows(kind, token.revision):  # a write may have arrived meanwhile
            return self._from_cache(kind, namespace, options, options.limit, token.start, token.revision)
        return await self._at(kind, namespace, options, accepts, token.revision, token.start)

    def _shows(self, kind: Kind, revision: int) -> bool:
        """True if the cache has the objects of a kind as they were at `revision`."""
        cache = self._cacher.of(kind)
        return cache.latest <= revision <= self._cacher.revision_of(cache)

    async def _check_history(self, kind: Kind, token: Continuation) -> None:
        """Raises 410 if etcd has compacted the token's revision, even if
        the cache could still serve it.
        """
        try:
            await until_deadline(self._store.list, storage_prefix(kind, ""), limit=1, revision=token.revision)
        except Compacted:
            raise self._expired(kind, token.start, continued=True) from None
        except FutureRevision:
            raise storageerrors.too_large_version(token.revision, self._cacher.revision) from None
        except StorageError as error:
            raise storageerrors.as_status(error, kind) from error

    def _from_cache(
        self, kind: Kind, namespace: str, options: ListOptions, limit: int, start: str, revision: int
    ) -> Listing:
        if not limit or limit >= len(self._cacher.of(kind).entries):
            return Listing(self.selected(kind, namespace, options, start), revision)
        found = self.selected(kind, namespace, options, start, limit + 1)  # one more shows a rest
        if len(found) <= limit:
            return Listing(found, revision)
        prefix, after = _prefix(kind, namespace), found[limit - 1].key + "\0"
        token = continuation.encode(Continuation(revision, after[len(prefix) :]))
        selective = options.label_selector or options.field_selector  # such a page does not count the rest
        remaining = None if selective else self._cacher.of(kind).count(prefix, after)
        return Listing(found[:limit], revision, token, remaining)

    async def _at(
        self,
        kind: Kind,
        namespace: str,
        options: ListOptions,
        accepts: Callable[[Entry], bool] | None,
        revision: int,
        start: str = "",
    ) -> Listing:
        """Read a past revision from etcd."""
        prefix = storage_prefix(kind, namespace if kind.namespaced else "")
        try:
            entries, page = await until_deadline(
                self._collect, kind, prefix, prefix + start, revision, options.limit, accepts
            )
        except Compacted:
            raise self._expired(kind, start, bool(start)) from None
        except FutureRevision:
            raise storageerrors.too_large_version(revision, self._cacher.revision) from None
        except StorageError as error:
            raise storageerrors.as_status(error, kind) from error
        if not page.more:
            return Listing(entries, revision)
        last = page.items[-1].key[len(prefix) :]
        token = continuation.encode(Continuation(revision, last + "\0"))
        return Listing(entries, revision, token, page.count - len(page.items) if accepts is None else None)

    async def _collect(
        self,
        kind: Kind,
        prefix: str,
        start: str,
        revision: int,
        limit: int,
        accepts: Callable[[Entry], bool] | None,
    ) -> tuple[Entries, Page]:
        """Read pages until they have `limit` matching entries. Returns those, and the last page."""
        entries: Entries = []
        faults: list[str] = []
        pages = read_pages(self._store, prefix, limit or PAGE, start=start, revision=revision)
        async with contextlib.aclosing(pages):
            async for page in pages:
                faults += [item.fault for item in page.items if item.fault]
                if not faults:
                    decoded = await self._decode(kind, page.items)
                    entries += filter(accepts, decoded) if accepts else decoded
                if limit and (faults or len(entries) >= limit):
                    break
        if faults:
            raise storageerrors.unreadable_in_list(kind, faults)
        return entries, page

    async def _decode(self, kind: Kind, items: Iterable[Stored]) -> Entries:
        """The entries of stored objects. Most have not changed since, so the cache has them."""
        cache, base, out = self._cacher.of(kind), len(storage_prefix(kind, "")), []
        async for item in paced(items):
            entry = cache.get(key := item.key[base:])
            if entry is None or entry.revision != item.revision:
                obj = await decode_converted(kind, item.value, item.revision)
                entry = make_entry(kind, key, obj, item.revision)
            out.append(entry)
        return out

    @staticmethod
    def _expired(kind: Kind, start: str, continued: bool) -> errors.StatusError:
        if not continued:
            return errors.gone("The resourceVersion for the provided list is too old.")
        error = errors.gone(
            "The provided continue parameter is too old to display a consistent list result. You "
            "can start a new list "
            "without the continue parameter, or use the continue token in this response to retrieve "
            "the remainder of "
            "the results. Continuing with the provided token results in an inconsistent list."
        )
        error.status["metadata"] = {
            "continue": continuation.encode(Continuation(continuation.INCONSISTENT, start))
        }
        return error


def _prefix(kind: Kind, namespace: str) -> str:
    return f"{namespace}/" if kind.namespaced and namespace else ""


def _named(kind: Kind, namespace: str, options: ListOptions) -> tuple[str, str]:
    """The namespace and the name that a selection demands; "" for any."""
    fields = selectors.parse_field_selector(options.field_selector)
    namespace = namespace or fields.exact("metadata.namespace") or ""
    return namespace if kind.namespaced else "", fields.exact("metadata.name") or ""
