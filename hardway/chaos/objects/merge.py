"""Implements the three-way merge that `helm upgrade` and `kubectl apply` perform.

    a field in the new manifest           is set, even if someone else has changed it since
    a field only in the old manifest      is removed
    a field only in the live object       is kept, because it is a default or was set by a controller

Those tools send the difference as a strategic merge patch, whereas this module computes the merged object so
that it can be sent as an update. A patch cannot distinguish two list items with the same merge key.
`ambiguous_items` finds such changes.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from typing import Any

from apimachinery.objects import Object
from apimachinery.schema import table
from apimachinery.schema.table import Field


def three_way(old: Object, new: Object, live: Object) -> Object:
    return _merge_mapping(old, new, live, _definition_of(new))


def _definition_of(obj: Object) -> str | None:
    group, _, version = obj["apiVersion"].rpartition("/")
    return table.load().definition_of(group, version, obj["kind"])


def _merge_mapping(old: Object, new: Object, live: Object, definition: str | None) -> Object:
    fields = table.load()[definition].fields if definition else {}
    merged = {key: value for key, value in live.items() if key not in old and key not in new}
    for key, value in new.items():
        if value is not None:
            merged[key] = _merge(old.get(key), value, live.get(key), fields.get(key))
    return merged


def _merge(old: Any, new: Any, live: Any, field: Field | None) -> Any:
    strategies = field.patch_strategy.split(",") if field and field.patch_strategy else []
    if isinstance(new, dict) and isinstance(live, dict) and "replace" not in strategies:
        if "retainKeys" in strategies:  # a union, such as a strategy: drop the other members
            live = {key: value for key, value in live.items() if key in new}
        definition = table.ref_of(field.type) if field else None
        return _merge_mapping(old if isinstance(old, dict) else {}, new, live, definition)
    if isinstance(new, list) and isinstance(live, list) and field and "merge" in strategies:
        return _merge_list(old or [], new, live, field)
    return new


def _merge_list(old: list[Any], new: list[Any], live: list[Any], field: Field) -> list[Any]:
    old_items, new_items, live_items = (_by_key(each, field) for each in (old, new, live))
    merged = [_merge(old_items.get(key), item, live_items.get(key), field) for key, item in new_items.items()]
    foreign = [item for key, item in live_items.items() if key not in old_items and key not in new_items]
    return merged + foreign


def _by_key(items: list[Any], field: Field) -> dict[tuple[object, int], Any]:
    """Index list items by merge key and occurrence number.

    A merge key can repeat, for example port 53 for both TCP and UDP.
    """
    seen: Counter[object] = Counter()
    found = {}
    for item in items:
        key = item.get(field.merge_key) if isinstance(item, dict) else item
        found[key, seen[key]] = item
        seen[key] += 1
    return found


def differences(old: Any, new: Any, path: str = "") -> dict[str, Any]:
    """Map each path at which two values differ to its new value, which is None for a removed field."""
    found: dict[str, Any] = {}
    if isinstance(old, dict) and isinstance(new, dict):
        for key in new | old:
            found |= differences(old.get(key), new.get(key), f"{path}.{key}" if path else key)
    elif isinstance(old, list) and isinstance(new, list) and len(old) == len(new):
        for index, (before, after) in enumerate(zip(old, new, strict=True)):
            found |= differences(before, after, f"{path}[{index}]")
    elif old != new:
        found[path] = new
    return found


def ambiguous_items(old: Object, new: Object) -> list[tuple[str, str]]:
    """Return (list path, merge key) for each changed list item that shares its key with an earlier item.

    A strategic merge patch for such an item changes the first item with that key instead, and deleting the
    item deletes all of them.
    """
    return list(dict.fromkeys(_ambiguous_in_mapping(old, new, _definition_of(new), "")))


def _ambiguous_in_mapping(
    old: Any, new: Any, definition: str | None, prefix: str
) -> Iterator[tuple[str, str]]:
    if not definition or not isinstance(old, dict) or not isinstance(new, dict):
        return
    for name, field in table.load()[definition].fields.items():
        before, after = old.get(name), new.get(name)
        if field.merge_key and isinstance(before, list) and isinstance(after, list):
            yield from _ambiguous_in_list(before, after, field, prefix + name)
        else:
            yield from _ambiguous_in_mapping(before, after, table.ref_of(field.type), f"{prefix}{name}.")


def _ambiguous_in_list(old: list[Any], new: list[Any], field: Field, path: str) -> Iterator[tuple[str, str]]:
    old_items, new_items = _by_key(old, field), _by_key(new, field)
    for index, (key, number) in enumerate(new_items | old_items):
        before, after = old_items.get((key, number)), new_items.get((key, number))
        if number == 0:
            yield from _ambiguous_in_mapping(before, after, table.ref_of(field.type), f"{path}[{index}].")
        elif before != after and (key, 0) in new_items:
            yield path, f"{field.merge_key} {key}"
