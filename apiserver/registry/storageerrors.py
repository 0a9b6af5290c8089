"""Handles storage errors: a read that has timed out is repeated, and the others become API errors."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence

from apimachinery import errors
from apimachinery.errors import StatusError
from apimachinery.scheme import Kind
from apiserver.request import deadline
from apiserver.storage.interface import (
    Compacted,
    KeyExists,
    Refused,
    RevisionMismatch,
    StorageError,
    TimedOut,
    Unavailable,
    Undecodable,
    WriteOutcomeUnknown,
)
from componentbase import features

MOST_CORRUPT_KEYS = 100
MODIFIED = "the object has been modified; please apply your changes to the latest version and try again"
# kube-apiserver meets the same limit of gRPC before it sends. Users search for its words.
_TOO_LARGE_TO_RECEIVE = "grpc: received message larger than max"
_TOO_LARGE_TO_SEND = "rpc error: code = ResourceExhausted desc = trying to send message larger than max"


async def until_deadline[**P, T](
    read: Callable[P, Awaitable[T]], *arguments: P.args, **options: P.kwargs
) -> T:
    """Repeat a read of a slow etcd until the request's deadline. Each attempt waits for some seconds."""
    while True:
        try:
            return await read(*arguments, **options)
        except TimedOut:
            if not deadline.is_ahead():
                raise


def as_status(error: StorageError, kind: Kind | None = None, name: str = "") -> StatusError:
    """The status for a storage error.
    An error without a status of its own becomes a 500 with its text.
    """
    group, resource = (kind.group, kind.resource) if kind else ("", "")
    if isinstance(error, KeyExists):
        return errors.already_exists(group, resource, name)
    if isinstance(error, RevisionMismatch):
        if error.current is None:
            return errors.not_found(group, resource, name)
        return errors.conflict(group, resource, name, MODIFIED)
    if isinstance(error, Compacted):
        return errors.gone("The resourceVersion for the provided list is too old.")
    if isinstance(error, WriteOutcomeUnknown):
        return errors.timeout(f"the write was sent but its outcome is unknown: {error}")
    if isinstance(error, Unavailable):
        return errors.service_unavailable(f"etcd is unavailable: {error}")
    if isinstance(error, Refused):  # runbooks quote etcd's words, and a retry would not help
        return errors.status(500, "", str(error).replace(_TOO_LARGE_TO_RECEIVE, _TOO_LARGE_TO_SEND))
    if isinstance(error, Undecodable):
        return unreadable(str(error))
    return errors.internal_error(f"storage: {error}")


def unreadable(reason: str) -> StatusError:
    """The 500 for a stored object that cannot be decrypted or decoded. The reason begins with its key."""
    return errors.internal_error(_describe_corrupt(reason))


def unreadable_in_list(kind: Kind, reasons: Sequence[str]) -> StatusError:
    """The 500 for a list or watch. Its causes name the keys, so that an administrator can delete them."""
    if not features.enabled("AllowUnsafeMalformedObjectDeletion"):
        return unreadable(reasons[0])
    causes = [
        {"reason": "UnexpectedServerResponse", "message": _describe_corrupt(reason), "field": _key_in(reason)}
        for reason in reasons[:MOST_CORRUPT_KEYS]
    ]
    message = f"failed to read one or more {kind.group_resource} from the storage: {causes[0]['message']}"
    if len(causes) > 1:
        message += f" (and {len(causes) - 1} more)"
    if len(causes) == MOST_CORRUPT_KEYS:
        causes.append({"reason": "FieldValueTooMany", "message": "too many errors, the list is truncated"})
    group = {"group": kind.group} if kind.group else {}
    details = {"name": "list", **group, "kind": kind.resource, "causes": causes}
    return errors.status(500, "StorageReadError", message, details=details)


def _describe_corrupt(reason: str) -> str:
    return f"StorageError: corrupt object, Key: {reason}"


def _key_in(reason: str) -> str:
    return reason.partition(": ")[0]


def too_large_version(wanted: int, current: int) -> StatusError:
    """A 504 that clients may retry: the cache did not reach the requested version
    within the time limit for reads.
    """
    cause = {"reason": "ResourceVersionTooLarge", "message": "Too large resource version"}
    return errors.status(
        504,
        "Timeout",
        f"Too large resource version: {wanted}, current: {current}",
        details={"causes": [cause]},
        retry_after=1,
    )
