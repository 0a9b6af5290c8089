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

from itertools import islice
from operator import attrgetter

from etcdlite.mvcc import wire
from etcdlite.mvcc.keyindex import Found
from etcdlite.mvcc.revision import main_of
from etcdlite.mvcc.store import View
from etcdlite.pb import kv_pb2
from etcdlite.pb import rpc_pb2 as rpc

_KVS, _MORE, _COUNT = 2, 3, 4  # field numbers of RangeResponse
_MOST_KEYS = 1 << 62  # more than any range has; one more still fits into 64 bits
_SORT_KEYS = {
    rpc.RangeRequest.VERSION: attrgetter("version"),
    rpc.RangeRequest.CREATE: attrgetter("created"),
    rpc.RangeRequest.MOD: attrgetter("modified"),
}


def evaluate_range(view: View, request: rpc.RangeRequest) -> bytes:
    """An encoded RangeResponse without header. Raises Compacted, FutureRevision."""
    view.record_operation("range")
    view = view.at(request.revision)
    if request.count_only:
        return wire.number(_COUNT, view.count(request.key, request.range_end))
    keys, count = _select_keys(view, request)
    keys = _sort_keys(view, keys, request)
    has_more = 0 < request.limit < len(keys)  # 0 and below mean no limit
    if has_more:
        keys = keys[: request.limit]
    key_values = view.values(keys)
    if request.keys_only:
        key_values = [_without_value(encoded) for encoded in key_values]
    return b"".join((wire.chunks(_KVS, key_values), wire.number(_MORE, has_more), wire.number(_COUNT, count)))


def _select_keys(view: View, request: rpc.RangeRequest) -> tuple[list[Found], int]:
    """The keys that may get into the response, and the number of all keys in the range."""
    in_order = view.scan(request.key, request.range_end)
    has_filters = _has_filters(request)
    if request.limit > 0 and not has_filters and request.sort_order == rpc.RangeRequest.NONE:
        # The walk can stop early. One key beyond the limit shows that there are more.
        keys = list(islice(in_order, min(request.limit, _MOST_KEYS) + 1))
        return keys, view.count(request.key, request.range_end)
    keys = list(in_order)
    count = len(keys)
    if has_filters:
        keys = [key for key in keys if _passes_filters(key, request)]
    return keys, count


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


def _sort_keys(view: View, keys: list[Found], request: rpc.RangeRequest) -> list[Found]:
    """Sort by the request's target: ascending, unless it asks otherwise. An unknown target does not sort."""
    target = request.sort_target
    descending = request.sort_order == rpc.RangeRequest.DESCEND
    if target == rpc.RangeRequest.KEY:
        return keys[::-1] if descending else keys  # the index has sorted them
    if target == rpc.RangeRequest.VALUE:
        decoded = map(kv_pb2.KeyValue.FromString, view.values(keys))
        values = {key_value.key: key_value.value for key_value in decoded}
        return sorted(keys, key=lambda found: values[found.key], reverse=descending)
    if target in _SORT_KEYS:
        return sorted(keys, key=_SORT_KEYS[target], reverse=descending)
    return keys


def _without_value(encoded: bytes) -> bytes:
    kv = kv_pb2.KeyValue.FromString(encoded)
    kv.ClearField("value")
    return kv.SerializeToString()
