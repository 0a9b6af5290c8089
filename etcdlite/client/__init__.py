"""The etcd client. Other packages may import only this and the messages in `etcdlite.pb`."""

from etcdlite.client.client import EtcdClient
from etcdlite.client.errors import (
    Compacted,
    EtcdError,
    FutureRevision,
    LeaseNotFound,
    OutcomeUnknown,
    RequestFailed,
    TimedOut,
    Unavailable,
    WatchBroken,
    WatchMoved,
)
from etcdlite.client.ops import (
    compare_mod,
    compare_version,
    op_delete,
    op_get,
    op_put,
    prefix_end,
)
from etcdlite.client.watch import Watch, WatchBatch

__all__ = [
    "Compacted",
    "EtcdClient",
    "EtcdError",
    "FutureRevision",
    "LeaseNotFound",
    "OutcomeUnknown",
    "RequestFailed",
    "TimedOut",
    "Unavailable",
    "Watch",
    "WatchBatch",
    "WatchBroken",
    "WatchMoved",
    "compare_mod",
    "compare_version",
    "op_delete",
    "op_get",
    "op_put",
    "prefix_end",
]
