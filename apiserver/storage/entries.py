"""The three forms of an object, and the steps between them.

    value in etcd  --decode-->  object (a dict)  --make_entry-->  entry of the watch cache
                   <--encode--

A kind may be served in several versions, but etcd has only one: the storage version. Built-in kinds convert
with their functions `to_storage` and `from_storage`. A custom resource may need a webhook, which is why two
functions here are asynchronous. Upstream: the storage codec of `runtime/serializer/versioning`.
"""

from __future__ import annotations

import logging
from functools import lru_cache

from apimachinery.errors import StatusError
from apimachinery.objects import Object
from apimachinery.protobuf.envelope import UnknownKind
from apimachinery.schema.decode import decode, definition_of
from apimachinery.scheme import Kind
from apiserver.storage import codec, upstream
from apiserver.storage.interface import PREFIX, Stored
from apiserver.storage.watchcache import NO_LABELS, Entry

logger = logging.getLogger("apiserver.cacher")

MALFORMED = (ValueError, LookupError, TypeError, AttributeError, ArithmeticError)
"""What the functions here raise for a value that is no object of its kind. Others can write to etcd too."""


def decode_stored(kind: Kind, value: bytes, revision: int) -> Object:
    """A stored value as an object of this kind, which must not need a webhook."""
    obj = _decode_in_storage_version(kind, value, revision)
    kind.strategy.after_read(obj)
    return kind.from_storage(obj) if kind.from_storage else obj


def _decode_in_storage_version(kind: Kind, value: bytes, revision: int) -> Object:
    if upstream.has_written(value):
        return upstream.read(kind, value, revision)
    obj = codec.from_storage(value, revision)
    if obj.get("apiVersion") in kind.unstored_versions:  # so another program has written it
        return upstream.read(kind, value, revision)
    return obj


def decode_before_conversion(kind: Kind, value: bytes, revision: int) -> Object:
    """A stored value of a kind that has a webhook.

    Only the defaults of the stored version apply. If that is another one, the converter sets them.
    """
    obj = codec.from_storage(value, revision)
    kind.strategy.after_read(obj)
    if obj.get("apiVersion") == kind.api_version:
        kind.strategy.default(obj)
    return obj


async def decode_converted(kind: Kind, value: bytes, revision: int) -> Object:
    """A stored value as an object of this kind. Raises StatusError if the kind's webhook fails."""
    if kind.converter is None:
        return decode_stored(kind, value, revision)
    stored = decode_before_conversion(kind, value, revision)
    (obj,) = await kind.converter.convert([stored], kind.api_version)
    return kind.from_storage(obj) if kind.from_storage else obj


async def is_corrupt(kind: Kind, stored: Stored) -> bool:
    """True if an item of a list cannot be decrypted or decoded. As upstream, a failed conversion counts."""
    if stored.fault:
        return True
    try:
        make_entry(kind, "", await decode_converted(kind, stored.value, stored.revision), stored.revision)
    except (StatusError, UnknownKind, *MALFORMED):
        return True
    return False


async def encode_converted(kind: Kind, obj: Object) -> bytes:
    """The value to store for an object. Raises StatusError if the kind's webhook fails."""
    if kind.converter is not None and kind.api_version != kind.converter.storage_version:
        (obj,) = await kind.converter.convert([codec.clone(obj)], kind.converter.storage_version)
    if kind.to_storage:
        obj = kind.to_storage(obj)
        if not kind.is_custom:
            _check_schema(kind, obj)
    return codec.to_storage(obj)


def with_spec_of(kind: Kind, stored: Stored, value: bytes) -> bytes:
    """A value that is about to be written, with the spec of the stored one."""
    obj = codec.decode(value)
    obj["spec"] = _decode_in_storage_version(kind, stored.value, stored.revision)["spec"]
    return codec.encode(obj)


def _check_schema(kind: Kind, converted: Object) -> None:
    """Raises 400. A conversion can make fields from free text, and one of a wrong type would break lists."""
    group, _, version = kind.stored_version.rpartition("/")
    definition = definition_of(group, version, kind.kind)
    assert definition is not None
    decode(definition, {**converted, "metadata": {}}, strict="Ignore")


def make_entry(kind: Kind, key: str, obj: Object, revision: int) -> Entry:
    """Encode an object once for all its readers, and copy out what selectors compare."""
    metadata = obj["metadata"]
    name = metadata["name"]
    namespace = metadata.get("namespace", "")
    labels = metadata.get("labels") or NO_LABELS
    fields = {"metadata.name": name, "metadata.namespace": namespace, **kind.strategy.fields(obj)}
    # With these two fields in front, a list can leave them out of its items by cutting the bytes.
    if list(obj)[:2] != ["kind", "apiVersion"]:
        obj = {"kind": kind.kind, "apiVersion": kind.api_version, **obj}
    data = codec.encode(obj)
    head = _encode_head(obj["kind"], obj["apiVersion"])
    if not data.startswith(head):  # one of the two is no plain string
        head = b"{"
    return Entry(key, namespace, name, revision, head, data[len(head) :], labels, fields)


def make_entry_or_log(kind: Kind, key: str, obj: Object, revision: int) -> Entry | None:
    """Like `make_entry`, but a malformed object gives None and a line in the log."""
    try:
        return make_entry(kind, key, obj, revision)
    except MALFORMED as error:
        logger.error("cannot read stored object %s%s/%s: %r", PREFIX, kind.storage_prefix, key, error)
        return None


@lru_cache(1024)
def _encode_head(kind: str, version: str) -> bytes:
    """The first bytes of every object of a kind. All its entries share the one copy that is cached here."""
    return f'{{"kind":"{kind}","apiVersion":"{version}",'.encode()
