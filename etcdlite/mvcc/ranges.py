"""A client's read of a key or of a range of keys, at one revision. Pure.

The API server lists in pages. Each later page names the revision of the first, so all pages show one state,
whatever is written meanwhile:

    ["/pods/", "/pods0"), limit 2               a, b    more, count 3    (the store is at revision 9)
    after "/pods/b", limit 2, revision 9        c       count 1

If revision 9 is compacted between the two, the second page fails, and the client has to start again.

Keys are selected in the index, which is in memory. Values are read last, for the keys that are left.
`count` is always that of the whole range: it ignores the limit and the filters.

Upstream: `Range` and `executeRange` in server/etcdserver/txn, and `rangeKeys` in mvcc/kvstore_txn.go.
"""

from __future__ import annotations

import io
from collections.abc import Iterable
from operator import attrgetter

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
        if _has_filters(request):
            keys = (found if found and _passes_filters(found, request) else None for found in keys)
        if request.sort_target != _KEY or request.sort_order == _DESCEND:
            keys = yield from _sort_keys(view, keys, request, budget)
        yield from _write_key_values(view, keys, request, response, budget)
    response.write(wire.number(_COUNT, count))
    return response.getvalue()


def _write_key_values(
    view: View, keys: Iterable[Found | None], request: rpc.RangeRequest, response: io.BytesIO, budget: Budget
) -> Steps[None]:
    """Add keys to the response, up to the limit. A limit of 0 and below means none."""
    limit, keys_only = request.limit, request.keys_only
    written = 0
    for found in keys:
        if found is None:
            if budget.spend(keys=GLANCE):
                yield
            continue
        if 0 < limit == written:
            response.write(wire.number(_MORE, True))
            return
        encoded = view.value(found)
        response.write(wire.chunk(_KVS, _without_value(encoded) if keys_only else encoded))
        written += 1
        if budget.spend(len(encoded)):
            yield


def _has_filters(request: rpc.RangeRequest) -> bool:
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
    stops_early = request.sort_order == rpc.RangeRequest.NONE and not _has_filters(request)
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


def _without_value(encoded: bytes) -> bytes:
    kv = kv_pb2.KeyValue.FromString(encoded)
    kv.ClearField("value")
    return kv.SerializeToString()
