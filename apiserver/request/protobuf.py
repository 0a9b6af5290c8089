"""The envelope of `application/vnd.kubernetes.protobuf`, which Go clients prefer for built-in kinds.

It has the magic "k8s\\0", then a `runtime.Unknown` with the type and the encoded object.
"""

from __future__ import annotations

import struct
from collections.abc import Mapping
from functools import lru_cache
from typing import Any

from apimachinery import errors
from apimachinery.protobuf import MEDIA_TYPE, encode, envelope, wire
from apimachinery.protobuf.envelope import MAGIC, META, definition_of

__all__ = [
    "MAGIC",
    "MEDIA_TYPE",
    "WATCH_MEDIA_TYPE",
    "around_items",
    "definition_of",
    "enveloped",
    "frame",
    "item",
    "partial_item",
    "read",
    "write",
]

WATCH_MEDIA_TYPE = MEDIA_TYPE + ";stream=watch"
_PARTIAL = "PartialObjectMetadata"
_ITEMS_FIRST = "meta.k8s.io/v1beta1"  # its list has the items as field 1, and the metadata as field 2
_CLOSING = wire.delimited(3, b"") + wire.delimited(4, b"")  # content encoding and type, empty as in Go


def read(body: bytes) -> dict[str, Any]:
    """The object in a body, as JSON.
    Raises 400, and 415 for a kind without field numbers (a custom resource).
    """
    if not body.startswith(MAGIC):
        raise errors.bad_request("the protobuf body does not start with the expected prefix")
    try:
        return envelope.read(body)
    except envelope.UnknownKind as error:
        raise errors.unsupported_media_type(f"{error}; send it as application/json") from None
    except wire.Malformed as error:
        raise errors.bad_request(f"the protobuf body cannot be decoded: {error}") from None


def write(obj: Mapping[str, Any]) -> bytes:
    """An object in its envelope. Raises ValueError for a kind without field numbers."""
    version, kind = str(obj.get("apiVersion", "")), str(obj.get("kind", ""))
    return enveloped(version, kind, item(obj, version, kind))


def item(obj: Mapping[str, Any], version: str, kind: str) -> bytes:
    """An object as field 2. That is its number both in an envelope and in a list. Raises ValueError."""
    return wire.delimited(2, _message(obj, version, kind))


def partial_item(obj: Mapping[str, Any]) -> bytes:
    """A PartialObjectMetadata as an item of its list."""
    version = obj["apiVersion"]
    return wire.delimited(1 if version == _ITEMS_FIRST else 2, _message(obj, version, _PARTIAL))


def enveloped(version: str, kind: str, encoded: bytes) -> bytes:
    """The envelope around the result of `item`."""
    return b"".join((_opening(version, kind), encoded, _CLOSING))


def around_items(version: str, kind: str, metadata: Mapping[str, Any], size: int) -> tuple[bytes, bytes]:
    """The bytes of a list before and after its items, which have `size` bytes together."""
    fields = wire.delimited(2 if version == _ITEMS_FIRST else 1, encode.message(metadata, META + "ListMeta"))
    return _opening(version, kind) + wire.opening(2, len(fields) + size) + fields, _CLOSING


def frame(event_type: str, data: bytes) -> bytes:
    """One watch event: its length in four bytes, then a bare WatchEvent. `data` is the enveloped object."""
    raw = wire.opening(1, len(data))
    head = wire.delimited(1, event_type.encode()) + wire.opening(2, len(raw) + len(data)) + raw
    return b"".join((struct.pack(">I", len(head) + len(data)), head, data))


def _message(obj: Mapping[str, Any], version: str, kind: str) -> bytes:
    if kind == _PARTIAL:
        return wire.delimited(1, encode.message(obj["metadata"], META + "ObjectMeta"))
    name = definition_of(version, kind)
    if name is None:
        raise ValueError(f"{kind} in version {version!r} has no protobuf encoding")
    return encode.message(obj, name)


@lru_cache(512)
def _opening(version: str, kind: str) -> bytes:
    return MAGIC + wire.delimited(1, wire.delimited(1, version.encode()) + wire.delimited(2, kind.encode()))
