"""Pairs the values of an update with the stored ones, and tells which have not changed (KEP-4008). Pure.

A schema may become stricter while objects exist. These must stay writable, so an error in an unchanged value
does not count. Upstream: `CorrelatedObject` in `apiserver/pkg/cel/common`.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from apimachinery.managedfields.walk import same
from apiserver.extensions.structural import MISSING, Schema, schema_of_field

# The stored object was converted to the request's version, so at the root these never look changed.
NEVER_RATCHETED = ("apiVersion", "kind")


def old_items(items: list[Any], old: Any, schema: Schema) -> list[Any]:
    """The old item for each new one, or MISSING. Only the keys of a list map can pair them."""
    if schema.get("x-kubernetes-list-type") != "map" or not isinstance(old, list):
        return [MISSING] * len(items)
    names = schema.get("x-kubernetes-list-map-keys") or ()
    by_key = {_key_of(item, names): item for item in reversed(old)}  # of duplicates, the first counts
    by_key.pop(None, None)
    return [by_key.get(_key_of(item, names), MISSING) for item in items]


def _key_of(item: Any, names: Sequence[str]) -> tuple[Any, ...] | None:
    if not isinstance(item, dict):
        return None
    key = tuple(map(item.get, names))
    return key if all(isinstance(part, (str, int, float)) for part in key) else None


def is_unchanged(value: Any, old: Any, schema: Schema) -> bool:
    """True if a value equals the old one. The order of a list map does not matter.

    Fields without a schema cannot be paired, so an object that has one always counts as changed. The root
    is such an object, by its metadata.
    """
    if isinstance(value, dict):
        if not isinstance(old, dict) or value.keys() != old.keys():
            return False
        for name, item in value.items():
            member = schema_of_field(schema, name)
            if member is None or not is_unchanged(item, old[name], member):
                return False
        return True
    if isinstance(value, list) and schema.get("x-kubernetes-list-type") == "map":
        if not isinstance(old, list) or len(value) != len(old):
            return False
        pairs = zip(value, old_items(value, old, schema), strict=True)
        return all(is_unchanged(item, old_item, schema.get("items") or {}) for item, old_item in pairs)
    return same(value, old)
