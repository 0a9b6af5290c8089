"""Our schema table is that of Go's types, as a kube-apiserver of our API level has them.

This checks the fields that are too new for client-go, and finds each type that has a protobuf or JSON form of
its own. If the real server is older, Helm has the newest types. Then only what both know is compared.
"""

from __future__ import annotations

import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest

from apimachinery.protobuf import layout as layouts
from apimachinery.schema import table
from apimachinery.schema.table import Type
from tests.real import servers
from tests.real.protobuf.gotypes import Field, GoType, Program

pytestmark = pytest.mark.needs("helm>=4.2", "kube-apiserver")

SCALARS = {"string": "string", "bool": "boolean", "int32": "int32", "int64": "int64", "float64": "number"}
OWN_JSON = {
    "Time": "date-time",
    "MicroTime": "micro-time",
    "Quantity": "quantity",
    "IntOrString": "int-or-string",
    "RawExtension": "raw",
    "FieldsV1": "raw",
    "JSON": "any",
    "JSONSchemaPropsOrArray": table.OR_ARRAY,
    "JSONSchemaPropsOrBool": table.OR_BOOLEAN,
    "JSONSchemaPropsOrStringArray": table.OR_STRINGS,
}
"""Our names for the structs with a method MarshalJSON. The other tests of this folder check their bytes."""


def definition_of(go: GoType) -> str:
    return go.name.replace("k8s.io/", "io.k8s.").replace("/", ".")


@pytest.fixture(scope="module")
def structs() -> dict[str, GoType]:
    """The Go type of each definition in the table."""
    program = Path(shutil.which("helm" if servers.is_older() else "kube-apiserver") or "")
    found = {definition_of(each): each for each in Program(program).structs().values()}
    known = {name: found[name] for name in table.load() if name in found or not servers.is_older()}
    assert len(known) > 0.9 * len(table.load())
    return known


def type_of(go: GoType) -> Type:
    short = go.name.rpartition(".")[2]
    if go.kind == "pointer":
        return type_of(go.element)
    if "MarshalJSON" in go.methods and go.kind == "struct":
        return OWN_JSON.get(short, f"{short} has a JSON form of its own")
    if go.kind == "struct":
        return ["ref", definition_of(go)] if any(go.fields()) else layouts.EMPTY
    if "Marshal" in go.methods:
        return layouts.STRINGS if go.element.kind == "string" else f"{short} is a message of its own"
    if go.kind == "slice":
        return "bytes" if go.element.kind == "uint8" else ["array", type_of(go.element)]
    return ["map", type_of(go.element)] if go.kind == "map" else SCALARS[go.kind]


def layout_of(go: GoType) -> layouts.Layout:
    out: layouts.Layout = {}
    for field in go.fields():
        if "protobuf" in field.tags:
            name, number = field.tags["json"][0], int(field.tags["protobuf"][1])
            out[number] = layouts.Slot(name, type_of(field.type)) if name else layout_of(field.type)
    return out


def json_fields(go: GoType) -> Iterator[tuple[str, Field]]:
    for field in go.fields():
        name = field.tags["json"][0]
        yield from [(name, field)] if name else json_fields(field.type)


def test_numbers_and_shapes(structs: dict[str, GoType]) -> None:
    wrong = []
    for name, go in structs.items():
        ours, theirs = layouts.of(name), layout_of(go)
        compared = ours.keys() & theirs if servers.is_older() else ours.keys() | theirs
        numbers = [each for each in compared if ours.get(each) != theirs.get(each)]
        wrong += [f"{name} {each}: {ours.get(each)}, in Go {theirs.get(each)}" for each in numbers]
    assert not wrong, "\n".join(wrong)


def test_pointers_and_omitempty(structs: dict[str, GoType]) -> None:
    """Protobuf has a zero for each unset field that is no pointer. Only these facts tell it from a value."""
    wrong = []
    for name, go in structs.items():
        for key, field in json_fields(go):
            ours, kind = table.load()[name].fields.get(key), type_of(field.type)
            if ours is None:  # removed since, or else a finding of the other test
                continue
            if kind not in (*SCALARS.values(), "quantity", "int-or-string") and kind[0] != "ref":
                continue
            pointer, options = field.type.kind == "pointer", field.tags["json"][1:]
            omitted = "omitzero" in options or ("omitempty" in options and field.type.kind != "struct")
            theirs = "pointer" if pointer else "omitted" if omitted else "written"
            if theirs != ("pointer" if ours.keeps_zero else "written" if ours.written else "omitted"):
                wrong.append(f"{name}.{key}: {theirs}")
    assert not wrong, "\n".join(wrong)
