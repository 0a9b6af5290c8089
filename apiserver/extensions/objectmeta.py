"""Drops the malformed metadata of stored custom resources. Pure.

Another program may have written an object into etcd. Or its CRD has changed, and free JSON has become an
embedded resource. One number among the annotations would then fail a whole list in a typed client.
A value of the right type stays, even if it is invalid.

Upstream: `schema/objectmeta` of apiextensions-apiserver, with `DropInvalidFields`.
"""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Mapping

from apimachinery.errors import StatusError
from apimachinery.objects import Object
from apimachinery.schema.decode import META, decode
from apiserver.extensions import embedded
from apiserver.extensions.structural import EMBEDDED, Schema, subschemas


def coercer(schemas: Mapping[str, Schema]) -> Callable[[Object], None]:
    """The function that repairs a stored object in place. `schemas` are those of a CRD, by apiVersion."""
    # Few CRDs embed resources. The objects of the others need no walk.
    embedding = {version: schema for version, schema in schemas.items() if _embeds_resources(schema)}

    def coerce(stored: Object) -> None:
        stored["metadata"] = _well_typed_fields(stored["metadata"])
        stored["metadata"].setdefault("generation", 1)  # very old objects have none
        if schema := embedding.get(stored.get("apiVersion", "")):
            for resource, _ in embedded.find(stored, schema):
                _coerce_embedded(resource)

    return coerce


def _embeds_resources(schema: Schema) -> bool:
    return any(each.get(EMBEDDED) for each in subschemas(schema))


def _coerce_embedded(resource: Object) -> None:
    for name in ("apiVersion", "kind"):
        if not isinstance(resource.get(name), str):
            resource.pop(name, None)
    if isinstance(resource.get("metadata"), dict):
        resource["metadata"] = _well_typed_fields(resource["metadata"])


def _well_typed_fields(metadata: Object) -> Object:
    with contextlib.suppress(StatusError):
        whole, _ = decode(META, metadata, strict="Ignore")
        return whole
    # The decoder stops at the first malformed field, so it now gets one at a time.
    kept: Object = {}
    for name, value in metadata.items():
        with contextlib.suppress(StatusError):
            decoded, _ = decode(META, {name: value}, strict="Ignore")
            kept |= decoded
    return kept
