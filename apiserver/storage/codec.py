"""Encodes and decodes objects. In etcd they have no `metadata.resourceVersion`: that is their revision."""

from __future__ import annotations

from typing import Any

import orjson

from apimachinery.objects import Object
from apimachinery.protobuf.envelope import MAGIC
from apiserver.storage import upstream


def to_storage(obj: Object) -> bytes:
    """Encode for etcd, without the resourceVersion: that is the revision of the key."""
    metadata = obj["metadata"].copy()
    metadata.pop("resourceVersion", None)
    return orjson.dumps({**obj, "metadata": metadata})


def from_storage(value: bytes, revision: int) -> Object:
    """Decode a stored value, and set the revision of its last write as resourceVersion."""
    obj: Object = orjson.loads(value)
    obj["metadata"]["resourceVersion"] = str(revision)
    return obj


def clone(obj: Object) -> Object:
    copy: Object = orjson.loads(orjson.dumps(obj))
    return copy


def encode(obj: Any) -> bytes:
    """Encode for a client."""
    return orjson.dumps(obj)


def decode(data: bytes) -> Object:
    """Decode bytes that this server has encoded, or that the real one has stored."""
    if data.startswith(MAGIC):
        return upstream.from_protobuf(data)
    obj: Object = orjson.loads(data)
    return obj
