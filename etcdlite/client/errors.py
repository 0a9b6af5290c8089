"""Errors of the client.

EtcdError
├── Unavailable          no member responded in time; the request was certainly not carried out
├── OutcomeUnknown       a write was sent and its response lost: it may or may not be in etcd
├── WatchBroken          the stream of a watch closed; resume from the revision after the last one seen
└── RequestFailed        etcd refused the request, with .code and .text
    ├── Compacted        the requested revision is compacted
    ├── FutureRevision   the requested revision does not exist yet
    └── LeaseNotFound    the lease is unknown or expired
"""

from __future__ import annotations

from componentbase.grpcwire.status import Code


class EtcdError(Exception):
    """Base of all errors that the client raises."""


class Unavailable(EtcdError):
    """No member responded before the deadline. Nothing was changed."""


class TimedOut(Unavailable):
    """A member was silent, and none has reported a missing leader. So etcd may only be slow."""


class OutcomeUnknown(EtcdError):
    """A write was sent and no response came back. Read before you repeat it."""


class WatchBroken(EtcdError):
    """The watch's stream closed, and the caller did not close it. No event before that was skipped."""


class WatchMoved(WatchBroken):
    """The client has changed to the leader. The watch can be resumed there at once."""


class RequestFailed(EtcdError):
    """etcd returned an error."""

    def __init__(self, code: Code, text: str) -> None:
        super().__init__(f"{text} ({code.name})")
        self.code = code
        self.text = text


class Compacted(RequestFailed):
    """The requested revision is compacted."""


class FutureRevision(RequestFailed):
    """The requested revision is higher than etcd's current one."""


class LeaseNotFound(RequestFailed):
    """The lease does not exist, or not any more."""


_BY_TEXT: dict[str, type[RequestFailed]] = {
    "etcdserver: mvcc: required revision has been compacted": Compacted,
    "etcdserver: mvcc: required revision is a future revision": FutureRevision,
    "etcdserver: requested lease not found": LeaseNotFound,
}

# The member refused before it proposed anything. So even a write can be sent again, to any member.
NOT_STARTED = frozenset(
    {
        "etcdserver: no leader",
        "etcdserver: not leader",
        "etcdserver: too many requests",
        "etcdserver: unhealthy cluster",
        "etcdserver: rpc not supported for learner",
        "etcdlite: the disk of this member is full, ask another member",
        "etcdlite: this member is stopping, ask another member",
    }
)


def refused(code: Code, text: str) -> RequestFailed:
    """The typed error for an error response of etcd."""
    return _BY_TEXT.get(text, RequestFailed)(code, text)
