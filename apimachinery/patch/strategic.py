"""Strategic merge patch: a merge patch that merges lists by the rules in the schema.

Directives: `$patch: replace|delete|merge` in maps and list items,
`$deleteFromPrimitiveList/<field>`, `$setElementOrder/<field>` and `$retainKeys`. The algorithm is
that of `k8s.io/apimachinery/pkg/util/strategicpatch`, without mutation.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any

from apimachinery import gotext
from apimachinery.errors import StatusError, bad_request, status
from apimachinery.objects import Object
from apimachinery.patch import failed, rejected
from apimachinery.schema.table import Field, Table, load, ref_of

DIRECTIVE = "$patch"
RETAIN_KEYS = "$retainKeys"
DELETE_PRIMITIVES = "$deleteFromPrimitiveList/"
ELEMENT_ORDER = "$setElementOrder/"


def apply(original: Object, patch: Any, schema_ref: str | None, table: Table | None = None) -> Object:
    """Merge `patch` into `original`, whose type is the definition `schema_ref`.

    A patch that is null changes nothing. Raises BadRequest for a malformed directive, 500 for an
    unknown one or an item without its key, and 415 for a type without a schema: custom resources do
    not support strategic merge.
    """
    if patch is None:
        return original
    if not isinstance(patch, dict):
        raise bad_request("invalid JSON document")
    if schema_ref is None:
        raise status(415, "UnsupportedMediaType", "strategic merge patch format is not supported")
    return _Merger(table or load()).merge(original, patch, schema_ref)


class _Merger:
    def __init__(self, table: Table) -> None:
        self._table = table

    def merge(self, original: Object, patch: Object, ref: str | None) -> Object:
        directive = patch.get(DIRECTIVE)
        if directive == "replace":
            return {key: value for key, value in patch.items() if key != DIRECTIVE}
        if directive == "delete":
            return {}
        if directive not in (None, "merge"):
            raise _unknown(directive, patch)
        out = _retain(dict(original), patch)
        for key, value in patch.items():
            if key in (DIRECTIVE, RETAIN_KEYS) or key.startswith(ELEMENT_ORDER):
                continue
            if key.startswith(DELETE_PRIMITIVES):
                _delete_primitives(out, key.removeprefix(DELETE_PRIMITIVES), value)
            else:
                self._member(out, key, value, self._field(ref, key), patch.get(ELEMENT_ORDER + key))
        self._reorder_untouched(out, patch, ref)
        return out

    def _field(self, ref: str | None, key: str) -> Field | None:
        definition = self._table.get(ref) if ref else None
        return definition.fields.get(key) if definition else None

    def _member(self, out: Object, key: str, value: Any, field: Field | None, order: Any) -> None:
        if value is None:
            out.pop(key, None)
            return
        present = out.get(key)
        if isinstance(present, dict) and isinstance(value, dict):
            if "replace" in _strategies(field):
                out[key] = _without_directives(value)
            else:
                # The values in a map of structs have the map's element type, so
                # `_field` finds nothing for them.
                out[key] = self.merge(present, value, _struct_of(field))
        elif isinstance(value, list) and "merge" in _strategies(field) and (present or order is not None):
            # A list that the object lacks is taken as it is, below. So its items need no merge key.
            out[key] = self._merge_list(present if isinstance(present, list) else [], value, field, order)
        elif isinstance(value, dict) and DIRECTIVE in value:
            out.pop(key, None)  # there is nothing to merge with
        else:
            out[key] = _without_directives(value)

    def _merge_list(
        self, original: list[Any], patch: list[Any], field: Field | None, order: Any
    ) -> list[Any]:
        assert field is not None
        key = field.merge_key
        if not key and any(isinstance(item, (dict, list)) for item in patch):
            raise rejected("lists of lists and of maps without a key cannot be merged")
        identity = _identity(key)
        if order is not None:
            _check_order(patch, order, identity)
        if not key:
            merged = list(dict.fromkeys([*original, *patch]))
            wanted = patch
        else:
            merged, wanted = self._merge_items(original, patch, key, ref_of(field.type))
        merged = _ordered(merged, wanted, original, identity)
        return _ordered(merged, order, original, identity) if order is not None else merged

    def _merge_items(
        self, original: list[Any], patch: list[Any], key: str, ref: str | None
    ) -> tuple[list[Any], list[Any]]:
        """The original list with the items of the patch merged in, and those items."""
        if any(not isinstance(item, dict) for item in patch):
            raise bad_request("invalid JSON document")
        items, gone = [item for item in patch if DIRECTIVE not in item], set()
        for item in patch:
            directive = item.get(DIRECTIVE)
            if directive == "replace":
                return [_without_directives(kept) for kept in items], items
            if directive == "delete":
                value = _key_of(item, key)
                gone.add(_hashable(value))
            elif directive == "merge":
                raise failed("merging lists cannot yet be specified in the patch")
            elif directive is not None:
                raise _unknown(directive, item)
        merged = [kept for kept in original if _hashable(kept.get(key)) not in gone]
        positions = {_hashable(kept.get(key)): at for at, kept in reversed(list(enumerate(merged)))}
        for item in items:
            at = positions.setdefault(_hashable(_key_of(item, key)), len(merged))
            if at == len(merged):
                merged.append(_without_directives(item))
            else:
                merged[at] = self.merge(merged[at], item, ref)
        return merged, items

    def _reorder_untouched(self, out: Object, patch: Object, ref: str | None) -> None:
        """Apply a `$setElementOrder` for a list without changed items."""
        for name, order in patch.items():
            if not name.startswith(ELEMENT_ORDER):
                continue
            if not isinstance(order, list):
                raise bad_request("invalid patch format of setElementOrder list")
            key = name.removeprefix(ELEMENT_ORDER)
            field, present = self._field(ref, key), out.get(key)
            if key in patch or field is None or not isinstance(present, list):
                continue
            out[key] = _ordered(present, order, present, _identity(field.merge_key))


Identity = Callable[[Any], Any]


def _identity(key: str) -> Identity:
    """Returns the identity of list items: the value of the merge key, or the scalar itself."""
    return lambda item: _hashable(item.get(key) if key and isinstance(item, dict) else item)


def _hashable(value: Any) -> Any:
    """A value as dictionary key. Lists and maps become text; valid objects have none here."""
    return str(value) if isinstance(value, (dict, list)) else value


def _strategies(field: Field | None) -> Sequence[str]:
    return field.patch_strategy.split(",") if field and field.patch_strategy else ()


def _struct_of(field: Field | None) -> str | None:
    """The definition of a field with a single struct, not a map of structs."""
    if field is None or not isinstance(field.type, list) or field.type[0] != "ref":
        return None
    return str(field.type[1])


def _key_of(item: Object, key: str) -> Any:
    if key not in item:
        raise no_merge_key(item, key)
    return item[key]


def no_merge_key(item: Object, key: str) -> StatusError:
    return failed(f"map: {gotext.plain(item)} does not contain declared merge key: {key}")


def _unknown(directive: Any, where: Object) -> StatusError:
    return failed(f"unknown patch type: {directive} in map: {gotext.plain(where)}")


def _retain(out: Object, patch: Object) -> Object:
    keys = patch.get(RETAIN_KEYS)
    if keys is None:
        return out
    changed = {key for key, value in patch.items() if not _is_directive(key) and value is not None}
    if not isinstance(keys, list) or not changed <= set(keys):
        raise bad_request("invalid patch format of retainKeys")
    return {key: value for key, value in out.items() if key in keys}


def _delete_primitives(out: Object, key: str, values: Any) -> None:
    if not isinstance(values, list) or any(isinstance(value, (dict, list)) for value in values):
        raise bad_request("invalid patch format of primitive list")
    present = out.get(key)
    if isinstance(present, list):
        gone = set(values)
        out[key] = [item for item in present if _hashable(item) not in gone]


def _check_order(patch: list[Any], order: Any, identity: Identity) -> None:
    """Check that the items of a patch are in the order that it sets. Raises 500 if not."""
    if not isinstance(order, list):
        raise bad_request("invalid patch format of setElementOrder list")
    given = [item for item in patch if not (isinstance(item, dict) and item.get(DIRECTIVE) == "delete")]
    wanted = iter([identity(item) for item in order])
    if not all(identity(item) in wanted for item in given):  # each search continues after the previous match
        name = ELEMENT_ORDER.rstrip("/")
        raise failed(
            f"The order in patch list:\n{gotext.plain(given)}\n"
            f" doesn't match {name} list:\n{gotext.plain(order)}\n"
        )


def _ordered(items: list[Any], wanted: list[Any], before: list[Any], identity: Identity) -> list[Any]:
    """The items in the wanted order.
    Each other item comes before the first wanted one that it preceded in `before`, or at the end.
    """
    rank = {identity(item): at for at, item in reversed(list(enumerate(wanted)))}  # the first place counts
    stood = {identity(item): at for at, item in enumerate(before)}
    named = sorted((item for item in items if identity(item) in rank), key=lambda item: rank[identity(item)])
    others = [item for item in items if identity(item) not in rank]
    out: list[Any] = []
    at = 0
    for item in named:
        position = stood.get(identity(item), -1)
        while at < len(others) and stood.get(identity(others[at]), position) < position:
            out.append(others[at])
            at += 1
        out.append(item)
    return [*out, *others[at:]]


def _without_directives(value: Any) -> Any:
    """A new value without its directives, which have no meaning there."""
    if isinstance(value, dict):
        kept = {key: item for key, item in value.items() if not _is_directive(key) and not _is_void(item)}
        return {key: _without_directives(item) for key, item in kept.items()}
    if isinstance(value, list):
        return [
            _without_directives(item) for item in value if not (isinstance(item, dict) and DIRECTIVE in item)
        ]
    return value


def _is_void(value: Any) -> bool:
    return value is None or (isinstance(value, dict) and DIRECTIVE in value)


def _is_directive(key: str) -> bool:
    """Other keys may begin with a dollar too, such as `$ref` in a schema."""
    return key in (DIRECTIVE, RETAIN_KEYS) or key.startswith((DELETE_PRIMITIVES, ELEMENT_ORDER))
