"""Opens the envelope around an object, which is the same in a request and in etcd.

It has the magic "k8s\\0", then a `runtime.Unknown` with the type and the encoded object.
"""

from __future__ import annotations

from typing import Any

from apimachinery.protobuf import decode, layout, wire
from apimachinery.schema import table

MAGIC = b"k8s\0"
META = "io.k8s.apimachinery.pkg.apis.meta.v1."
# Kinds that exist in every group version.
_COMMON = {"DeleteOptions": META + "DeleteOptions", "Status": META + "Status"}


class UnknownKind(ValueError):
    """The schema has no field numbers for this kind and version."""


def read(data: bytes) -> dict[str, Any]:
    """The object in bytes that begin with MAGIC, as JSON. Raises Malformed, UnknownKind."""
    version, kind, raw = unwrap(data)
    name = definition_of(version, kind)
    if name is None:
        raise UnknownKind(f"{kind} in version {version!r} is not supported as protobuf")
    return {"kind": kind, "apiVersion": version, **decode.message(raw, name)}


def definition_of(version: str, kind: str) -> str | None:
    """The definition of a kind, such as `apps/v1`, `Deployment`. None if it has no protobuf encoding."""
    group, _, short = version.rpartition("/")
    name = table.load().definition_of(group, short, kind) or _COMMON.get(kind)
    return name if name and layout.of(name) else None


def unwrap(data: bytes) -> tuple[str, str, bytes]:
    """The apiVersion, kind and bytes in an envelope. Raises Malformed."""
    fields = dict(wire.fields(data[len(MAGIC) :]))
    types = dict(wire.fields(_bytes(fields.get(1, b""))))
    if fields.get(3):
        raise wire.Malformed("content encodings are not supported")
    version, kind = (_bytes(types.get(number, b"")) for number in (1, 2))
    return version.decode(errors="replace"), kind.decode(errors="replace"), _bytes(fields.get(2, b""))


def _bytes(value: int | bytes) -> bytes:
    if not isinstance(value, bytes):
        raise wire.Malformed("expected length-delimited bytes")
    return value
