"""Field ownership after random writes, compared with a reference model of one flat map."""

from __future__ import annotations

import copy
from dataclasses import dataclass, field, replace
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from apimachinery.errors import StatusError
from apimachinery.managedfields import fieldset, manager, owners, types, walk
from apimachinery.managedfields.manager import Write
from apimachinery.objects import Object

pytestmark = pytest.mark.medium

CONFIG_MAP = types.of_kind("", "v1", "ConfigMap")
NAMES = st.sampled_from(["a", "b", "c"])
DATA = st.dictionaries(st.sampled_from(["k1", "k2", "k3", "k4"]), st.sampled_from(["1", "2"]), max_size=4)
STEPS = st.lists(
    st.one_of(
        st.tuples(st.just("update"), NAMES, DATA, st.just(False)),
        st.tuples(st.just("apply"), NAMES, DATA, st.booleans()),
    ),
    max_size=8,
)


@dataclass
class Model:
    """The ownership rules for the keys of one map. `owned` maps (name, operation) to keys."""

    data: dict[str, str] = field(default_factory=dict)
    owned: dict[tuple[str, str], set[str]] = field(default_factory=dict)

    def update(self, name: str, data: dict[str, str]) -> None:
        changed = {key for key in data if self.data.get(key) != data[key]}
        self._settle(changed, data, spared=None)
        if changed:
            self.owned.setdefault((name, "Update"), set()).update(changed)

    def apply(self, name: str, config: dict[str, str], force: bool) -> bool:
        me = (name, "Apply")
        new = {**self.data, **config}
        others = [keys for who, keys in self.owned.items() if who != me]
        for key in self.owned.get(me, set()) - config.keys():
            if not any(key in keys for keys in others):
                del new[key]
        changed = {key for key in new if self.data.get(key) != new[key]}
        if not force and any(keys & changed for keys in others):
            return False
        self._settle(changed, new, spared=me)
        self.owned[me] = set(config)
        self.owned = {who: keys for who, keys in self.owned.items() if keys}
        return True

    def _settle(self, changed: set[str], new: dict[str, str], spared: tuple[str, str] | None) -> None:
        gone = self.data.keys() - new.keys()
        for who, keys in self.owned.items():
            keys -= gone if who == spared else changed | gone
        self.owned = {who: keys for who, keys in self.owned.items() if keys}
        self.data = dict(new)


def config_map(data: dict[str, str], **metadata: Any) -> Object:
    out: Object = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "c", **metadata}}
    return {**out, "data": data} if data else out


def start() -> Object:
    """An object with an owner that never writes again. Objects without any owner follow special rules."""
    made = manager.update(write("creator"), None, {**config_map({}, labels={"x": "y"}), "data": {}})
    assert made["metadata"]["managedFields"][0]["fieldsV1"]["f:data"] == {}
    return made


def write(name: str) -> Write:
    return Write(CONFIG_MAP, "v1", name, "2026-01-01T00:00:00Z")


def step(live: Object, operation: str, name: str, data: dict[str, str], force: bool) -> Object:
    """The object after one write. An apply that conflicts changes nothing."""
    if operation == "update":
        return manager.update(write(name), live, {**live, "data": data})
    try:
        new = manager.apply(write(name), live, config_map(data), force=force)
    except StatusError as error:
        assert error.code == 409
        return live
    return {**new, "data": new.get("data") or {}}


def owned_keys(obj: Object) -> dict[tuple[str, str], set[str]]:
    known = owners.decode(obj["metadata"]["managedFields"])
    assert known is not None
    found = {
        (who.name, who.operation): {element[2:] for element in own.fields.get("f:data", {}) if element != "."}
        for who, own in known.items()
    }
    return {who: keys for who, keys in found.items() if keys}


@settings(max_examples=400)
@given(STEPS)
def test_any_sequence_of_writes_agrees_with_the_model(
    steps: list[tuple[str, str, dict[str, str], bool]],
) -> None:
    live, model = start(), Model()
    for operation, name, data, force in steps:
        before = copy.deepcopy(live)
        after = step(live, operation, name, data, force)
        assert live == before
        if operation == "update":
            model.update(name, data)
        else:
            assert model.apply(name, data, force) == (after is not live)
        live = after
        assert live["data"] == model.data
        assert owned_keys(live) == model.owned


@given(DATA, DATA)
def test_appliers_of_disjoint_fields_never_conflict(one: dict[str, str], other: dict[str, str]) -> None:
    disjoint = {f"other-{key}": value for key, value in other.items()}
    live = manager.apply(write("a"), {}, config_map(one), force=False)
    live = manager.apply(write("b"), live, config_map(disjoint), force=False)
    assert (live.get("data") or {}) == {**one, **disjoint}
    again = manager.apply(write("a"), live, config_map(one), force=False)
    assert again.get("data") == live.get("data")


@given(STEPS, NAMES, DATA)
def test_a_forced_apply_sets_and_owns_its_fields_and_is_idempotent(
    steps: list[tuple[str, str, dict[str, str], bool]], name: str, data: dict[str, str]
) -> None:
    live = start()
    for taken in steps:
        live = step(live, *taken)
    new = manager.apply(write(name), live, config_map(data), force=True)
    assert {key: (new.get("data") or {}).get(key) for key in data} == data
    known = owners.decode(new["metadata"]["managedFields"]) or {}
    mine = [own.fields for who, own in known.items() if (who.name, who.operation) == (name, "Apply")]
    claimed = fieldset.difference(walk.fields_of(CONFIG_MAP, config_map(data)), manager.STRIPPED)
    assert mine == ([claimed] if claimed else [])
    assert manager.apply(write(name), new, config_map(data), force=False) == new


VALUES = st.recursive(
    st.none() | st.booleans() | st.integers(0, 2) | st.sampled_from(["", "x"]),
    lambda inner: st.lists(inner, max_size=3) | st.dictionaries(st.sampled_from("abc"), inner, max_size=3),
    max_leaves=12,
)
OBJECTS = st.dictionaries(st.sampled_from("abc"), VALUES, max_size=3).map(
    lambda spec: {"apiVersion": "e.io/v1", "kind": "X", "spec": spec}
)


@given(OBJECTS, OBJECTS)
def test_a_comparison_is_empty_exactly_when_two_objects_are_equal(old: Object, new: Object) -> None:
    found = walk.compare(types.custom(None), old, new)
    assert bool(found) == (not walk.same(old, new))
    back = walk.compare(types.custom(None), new, old)
    assert (back.added, back.removed) == (found.removed, found.added)
    assert back.modified == found.modified


@given(OBJECTS, OBJECTS)
def test_a_merge_holds_the_configuration_and_repeats_itself(live: Object, config: Object) -> None:
    kind = types.custom(None)
    merged = walk.merge(kind, live, config)
    assert walk.same(walk.merge(kind, merged, config), merged)
    claimed = walk.fields_of(kind, config, lenient=True)
    changed = walk.compare(kind, live, merged).changed
    assert fieldset.difference(fieldset.leaves(changed), _with_parents(claimed)) == {}


def _with_parents(fields: fieldset.FieldSet) -> fieldset.FieldSet:
    paths = {path[:end] for path in fieldset.paths(fields) for end in range(1, len(path) + 1)}
    return fieldset.of(paths)


@given(DATA)
def test_a_creation_without_entries_has_the_owner_that_an_update_would_give(data: dict[str, str]) -> None:
    sent = config_map(data, uid="1", labels=data)
    general = manager.update(write("a"), None, manager.with_entries(sent, [{}]))
    assert manager.update(write("a"), None, sent) == general


@pytest.mark.parametrize(("atomic", "owned"), [(False, {".": {}, "f:a": {}, "f:b": {}}), (True, {})])
def test_the_only_manager_adds_a_string(atomic: bool, owned: fieldset.FieldSet) -> None:
    spec = {"type": "object", "additionalProperties": {"type": "string"}}
    spec["x-kubernetes-map-type"] = "atomic" if atomic else "granular"
    first = replace(write("a"), kind=types.custom({"type": "object", "properties": {"spec": spec}}))
    live = manager.update(first, None, {"metadata": {"name": "c"}, "spec": {"b": "1"}})
    after = manager.update(first, live, {**live, "spec": {"b": "1", "a": "2"}})
    assert repr(after["metadata"]["managedFields"][0]["fieldsV1"]) == repr({"f:spec": owned})


def test_the_only_manager_takes_a_value_that_nobody_owned() -> None:
    live = {**manager.update(write("a"), None, config_map({"k1": "1"})), "data": {"k1": "1", "k2": "1"}}
    after = manager.update(write("a"), live, {**live, "data": {"k1": "2", "k2": "2"}})
    assert "f:k2" in after["metadata"]["managedFields"][0]["fieldsV1"]["f:data"]
