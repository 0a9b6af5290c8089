"""The three-way merge of `helm upgrade` and `kubectl apply`.

    a field of the new manifest           is set, whoever has changed it since
    a field of only the old manifest      is removed
    a field of only the live object       stays: it is a default, or a controller has set it

Those tools send the difference as a strategic merge patch. We compute its result, and send an update.
"""

from __future__ import annotations

from collections import Counter
from typing import Any

from apimachinery.objects import Object
from apimachinery.schema import table
from apimachinery.schema.table import Field


def three_way(old: Object, new: Object, live: Object) -> Object:
    group, _, version = new["apiVersion"].rpartition("/")
    return _merge_mapping(old, new, live, table.load().definition_of(group, version, new["kind"]))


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
        if "retainKeys" in strategies:  # a union, such as a strategy: the other members must go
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
    """A key can appear twice, as port 53 does for TCP and UDP. So each gets a number."""
    seen: Counter[object] = Counter()
    found = {}
    for item in items:
        key = item.get(field.merge_key) if isinstance(item, dict) else item
        found[key, seen[key]] = item
        seen[key] += 1
    return found
