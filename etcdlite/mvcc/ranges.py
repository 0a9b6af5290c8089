"""A client's read of a key or of a range of keys, at one revision. Pure.

The API server lists in pages. Each later page names the revision of the first, so all pages show one state,
whatever is written meanwhile:

    ["/pods/", "/pods0"), limit 2               a, b    more, count 3    (the store is at revision 9)
    after "/pods/b", limit 2, revision 9        c       count 1

If revision 9 is compacted between the two, the second page fails, and the client has to start again.

RangeStream sends the same keys in one call, as chunks (`read_chunk`). It saves the requests and the counts.

Keys are selected in the index, which is in memory. Values are read last, for the keys that are left.
`count` is always that of the whole range: it ignores the limit and the filters.

Upstream: `Range` and `executeRange` in server/etcdserver/txn, and `rangeKeys` in mvcc/kvstore_txn.go.
"""

from __future__ import annotations

import io
import math
from collections.abc import Iterable
from operator import attrgetter
from typing import NamedTuple

from etcdlite import steps
from etcdlite.mvcc import wire
from etcdlite.mvcc.keyindex import Found
from etcdlite.mvcc.revision import main_of
from etcdlite.mvcc.store import View
from etcdlite.pb import kv_pb2
from etcdlite.pb import rpc_pb2 as rpc
from etcdlite.steps import GLANCE, Budget, Steps

_KVS, _MORE, _COUNT = 2, 3, 4  # field numbers of RangeResponse
_KEY, _DESCEND = rpc.RangeRequest.KEY, rpc.RangeRequest.DESCEND
_SORT_KEYS = {
    rpc.RangeRequest.VERSION: attrgetter("version"),
    rpc.RangeRequest.CREATE: attrgetter("created"),
    rpc.RangeRequest.MOD: attrgetter("modified"),
}


def evaluate_range(
    view: View, request: rpc.RangeRequest, budget: Budget, header: bytes = b""
) -> Steps[bytes]:
    """An encoded RangeResponse, which begins with `header`. Raises Compacted, FutureRevision."""
    view.record_operation("range")
    view = view.at(request.revision)
    key, range_end = request.key, request.range_end
    # Counting comes before any pause, because it is fast only at the newest revision.
    count = yield from view.count(key, range_end, budget)
    response = io.BytesIO()
    response.write(header)
    if count and not request.count_only:
        keys = view.scan(key, range_end)
        if has_filters(request):
            keys = (found if found and _passes_filters(found, request) else None for found in keys)
        if needs_sorting(request):
            keys = yield from _sort_keys(view, keys, request, budget)
        _, next_key = yield from _write_key_values(view, keys, request, response, budget)
        if next_key:
            response.write(wire.number(_MORE, True))
    response.write(wire.number(_COUNT, count))
    return response.getvalue()


class Chunk(NamedTuple):
    """The first keys of a range."""

    encoded: bytes  # a RangeResponse that has only `kvs`
    keys: int
    next_key: bytes  # the first key that is left out; empty if there is none


def read_chunk(request: rpc.RangeRequest, max_bytes: int, view: View, budget: Budget) -> Steps[Chunk]:
    """Read keys in order, up to the request's limit, and until the chunk has `max_bytes`.

    Raises Compacted, FutureRevision.
    """
    view.record_operation("range")
    view = view.at(request.revision)
    response = io.BytesIO()
    keys = view.scan(request.key, request.range_end)
    written, next_key = yield from _write_key_values(view, keys, request, response, budget, max_bytes)
    return Chunk(response.getvalue(), written, next_key)


def count_keys(request: rpc.RangeRequest, view: View, budget: Budget) -> Steps[int]:
    """The number of keys in the request's range. Raises Compacted, FutureRevision."""
    return view.at(request.revision).count(request.key, request.range_end, budget)


def _write_key_values(
    view: View,
    keys: Iterable[Found | None],
    request: rpc.RangeRequest,
    response: io.BytesIO,
    budget: Budget,
    max_bytes: float = math.inf,
) -> Steps[tuple[int, bytes]]:
    """Add keys to the response, up to the limit. A limit of 0 and below means none.

    Returns their number, and the first key that is left out, if any.
    """
    limit, keys_only = request.limit, request.keys_only
    # As in etcd, keys alone come from the index, and so lack their lease, unless they were sorted by value.
    from_index = keys_only and request.sort_target != rpc.RangeRequest.VALUE
    written = size = 0
    for found in keys:
        if found is None:
            if budget.spend(keys=GLANCE):
                yield
            continue
        if 0 < limit == written or size >= max_bytes:
            return written, found.key
        encoded = _encode_key(found) if from_index else view.value(found)
        cost = len(encoded)
        if keys_only and not from_index:
            encoded = _without_value(encoded)
        size += response.write(wire.chunk(_KVS, encoded))
        written += 1
        if budget.spend(cost):
            yield
    return written, b""


def needs_sorting(request: rpc.RangeRequest) -> bool:
    """True if the request asks for another order than that of the index."""
    return request.sort_target != _KEY or request.sort_order == _DESCEND


def has_filters(request: rpc.RangeRequest) -> bool:
    """True if the request selects keys by their revisions."""
    return bool(
        request.min_mod_revision
        or request.max_mod_revision
        or request.min_create_revision
        or request.max_create_revision
    )


def _passes_filters(key: Found, request: rpc.RangeRequest) -> bool:
    """True if the key's revisions are within the request's bounds. A maximum of 0 means none."""
    modified = main_of(key.modified)
    return (
        modified >= request.min_mod_revision
        and (not request.max_mod_revision or modified <= request.max_mod_revision)
        and key.created >= request.min_create_revision
        and (not request.max_create_revision or key.created <= request.max_create_revision)
    )


def _sort_keys(
    view: View, in_order: Iterable[Found | None], request: rpc.RangeRequest, budget: Budget
) -> Steps[list[Found]]:
    """Sort by the request's target: ascending, unless it asks otherwise. An unknown target does not sort."""
    # As in etcd, a request without an order sorts only the first keys, up to one beyond its limit.
    stops_early = request.sort_order == rpc.RangeRequest.NONE and not has_filters(request)
    keys: list[Found] = []
    for found in in_order:
        if stops_early and 0 < request.limit < len(keys):
            break
        if found is not None:
            keys.append(found)
        if budget.spend():
            yield
    target = request.sort_target
    descending = request.sort_order == _DESCEND
    if target == _KEY:
        return keys[::-1] if descending else keys  # the index has sorted them
    if target == rpc.RangeRequest.VALUE:
        values: dict[bytes, bytes] = {}
        for found in keys:
            value = values[found.key] = kv_pb2.KeyValue.FromString(view.value(found)).value
            if budget.spend(len(value)):
                yield
        return (yield from steps.sort(keys, budget, lambda found: values[found.key], reverse=descending))
    if target in _SORT_KEYS:
        return (yield from steps.sort(keys, budget, _SORT_KEYS[target], reverse=descending))
    return keys


def _encode_key(found: Found) -> bytes:
    return kv_pb2.KeyValue(
        key=found.key,
        create_revision=found.created,
        mod_revision=main_of(found.modified),
        version=found.version,
    ).SerializeToString()


def _without_value(encoded: bytes) -> bytes:
    kv = kv_pb2.KeyValue.FromString(encoded)
    kv.ClearField("value")
    return kv.SerializeToString()
