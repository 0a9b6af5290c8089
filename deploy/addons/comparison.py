"""Decides whether a server-side apply would change a stored object. Does no I/O.

A dry run cannot answer this, because it goes through admission webhooks like any other write. The comparison
follows the object's `managedFields`, which tell the manager's fields from defaults and from the fields of
others. In case of doubt it reports a difference, which only costs a write.
"""

import json
from collections.abc import Mapping, Sequence
from typing import Any

from apimachinery.objects import Object

type Owned = Mapping[str, Any]  # a part of a `fieldsV1` set
# What the API server adds inside those values of our manifests that have only one owner.
DEFAULTS: Sequence[tuple[str, object]] = (
    ("matchPolicy", "Equivalent"),
    ("scope", "*"),
    ("namespaceSelector", {}),
    ("objectSelector", {}),
)


def differs(found: Object, manifest: Object, manager: str) -> bool:
    """Return True if applying `manifest` as `manager` would set or remove a field of `found`."""
    applied = (
        each["fieldsV1"]
        for each in found["metadata"].get("managedFields") or ()
        if (each["manager"], each["operation"], each.get("subresource", "")) == (manager, "Apply", "")
    )
    wanted = {key: value for key, value in manifest.items() if key not in ("apiVersion", "kind", "metadata")}
    metadata = {key: value for key, value in manifest["metadata"].items() if key not in ("name", "namespace")}
    return not _fields_agree(found, wanted | ({"metadata": metadata} if metadata else {}), next(applied, {}))


def _agrees(found: object, wanted: object, owned: Owned) -> bool:
    if not owned.keys() - {"."}:  # an apply replaces this value as a whole
        return _without_defaults(found) == _without_defaults(wanted) or (found is None and wanted in ({}, []))
    if isinstance(found, dict) and isinstance(wanted, dict):
        return _fields_agree(found, wanted, owned)
    return isinstance(found, list) and isinstance(wanted, list) and _items_agree(found, wanted, owned)


def _without_defaults(value: object) -> object:
    if isinstance(value, dict):
        return {key: _without_defaults(each) for key, each in value.items() if (key, each) not in DEFAULTS}
    return list(map(_without_defaults, value)) if isinstance(value, list) else value


def _fields_agree(found: Object, wanted: Object, owned: Owned) -> bool:
    return all(key == "." or key.removeprefix("f:") in wanted for key in owned) and all(
        _agrees(found.get(name), value, owned.get(f"f:{name}", {})) for name, value in wanted.items()
    )


def _items_agree(found: Sequence[Any], wanted: Sequence[Any], owned: Owned) -> bool:
    """Compare a list whose items have owners. A key is `k:` with some fields, or `v:` with a value."""
    items = {key: part for key, part in owned.items() if key != "."}
    return len(items) == len(wanted) and all(
        any(_agrees(one, other, part) for one in _with_key(found, key) for other in _with_key(wanted, key))
        for key, part in items.items()
    )


def _with_key(items: Sequence[Any], key: str) -> list[Any]:
    """Return the items that have this key. A manifest may omit a field of the key that has a default."""
    value = json.loads(key[2:])
    if key.startswith("v:"):
        return [item for item in items if item == value]
    return [item for item in items if all(item.get(name, part) == part for name, part in value.items())]
