"""The generated schema table, compared with the model sources and with the types of another client."""

from __future__ import annotations

import importlib
import re
from pathlib import Path
from typing import Any

import orjson
import pytest

from apimachinery.schema import enums, facts, generate
from apimachinery.schema.openapi import definitions_of, schemas
from apimachinery.schema.table import Field, Table, Type, load, ref_of
from componentbase import version

CORE = "io.k8s.api.core.v1"


@pytest.fixture(scope="module")
def table() -> Table:
    return load()


def test_every_field_of_the_document_is_in_the_table(table: Table) -> None:
    homes = {prefix for module, prefix in generate.PREFIXES.items() if "alpha" not in module}
    for name, schema in generate.read_document().items():
        if name.rpartition(".")[0] in homes and "properties" in schema:
            assert set(table[name].fields) == set(schema["properties"]), name


def test_the_table_has_the_version_that_the_daemons_report(table: Table) -> None:
    assert version.SOURCE_VERSION.startswith(f"{generate.LEVEL}+")
    assert _field(table, f"{CORE}.PodSpec.evictionResponders")


def _field(table: Table, path: str) -> Field | None:
    owner, _, name = path.rpartition(".")
    return table[owner].fields.get(name)


def test_every_reference_resolves(table: Table) -> None:
    refs = {ref_of(field.type) for definition in table.values() for field in definition.fields.values()}
    assert refs - {None} <= set(table)


def test_every_field_is_described(table: Table) -> None:
    core = [table[f"{CORE}.{name}"] for name in ("Pod", "PodSpec", "Container", "ServiceSpec")]
    assert [field.name for item in core for field in item.fields.values() if not field.description] == []
    assert all(item.description for item in core)
    assert "**" not in table[f"{CORE}.PodSpec"].fields["containers"].description


def test_every_fact_is_one_that_the_rule_does_not_give(table: Table) -> None:
    known = facts.parse((Path(facts.__file__).parent / "facts.txt").read_text())
    for sort, found in known.items():
        for module, owner, name in found:
            field = table[f"{generate.PREFIXES[module]}.{owner}"].fields[name]
            where = f"{module} {owner}.{name} is {sort}"
            if sort == "pointer":
                assert field.type == "string" or field.type[0] == "array" or field.required, where
            elif sort == "omitted":
                assert field.required or field.type in ("int32", "int64", "boolean"), where
            elif sort == "written":
                assert not field.required, where


@pytest.mark.parametrize(
    "text",
    [
        "PodSpec hostPID",
        "[core_v1 odd]\nPodSpec hostPID",
        "[core_v1 pointer]\nA",
        "[core_v1 pointer]\nA b\nA b",
    ],
)
def test_what_is_no_fact_is_refused(text: str) -> None:
    with pytest.raises(ValueError, match=r"no fact|twice"):
        facts.parse(text)


def test_merge_keys_are_fields_of_their_elements(table: Table) -> None:
    for definition in table.values():
        for field in definition.fields.values():
            ref = ref_of(field.type)
            for key in {field.merge_key, *field.list_keys} - {""}:
                assert ref is not None and key in table[ref].fields, (definition.name, field.name)


def _map_value(kind: Type) -> str | None:
    return str(kind[1]) if isinstance(kind, list) and kind[0] == "map" else None


def test_maps_agree_with_the_python_client(table: Table) -> None:
    """The Python client declares the value type of every map. It uses strings for quantities."""
    models: Any = importlib.import_module("kubernetes.client.models")
    expected = {"Dict[str, str]": {"string", "quantity"}, "Dict[str, bytes]": {"bytes"}}
    expected |= {"Dict[str, List[str]]": {"['array', 'string']"}, "Dict[str, datetime]": {"date-time"}}
    compared = 0
    for name in (item for item in table if item.startswith((CORE, "io.k8s.api.apps", "io.k8s.api.policy"))):
        short = name.rpartition(".")[2]
        model: Any = getattr(models, f"V1{short}", None)
        for attribute, type_name in (getattr(model, "openapi_types", None) or {}).items():
            field = table[name].fields.get(model.attribute_map[attribute])
            if field is not None and type_name in expected:
                assert _map_value(field.type) in expected[type_name], (short, field.name)
                compared += 1
    assert compared > 30


@pytest.mark.parametrize(
    ("path", "expected"),
    [
        ("PodSpec.activeDeadlineSeconds", "int64"),
        ("PodSpec.priority", "int32"),
        ("NodeSwapStatus.capacity", "int64"),
        ("SleepAction.seconds", "int64"),
        ("ContainerPort.containerPort", "int32"),
        ("ServicePort.targetPort", "int-or-string"),
        ("Secret.data", ["map", "bytes"]),
        ("ResourceRequirements.limits", ["map", "quantity"]),
        ("EmptyDirVolumeSource.sizeLimit", "quantity"),
        ("Event.eventTime", "micro-time"),
        ("Event.firstTimestamp", "date-time"),
        ("PodSpec.containers", ["array", ["ref", f"{CORE}.Container"]]),
        ("NodeStatus.capacity", ["map", "quantity"]),
    ],
)
def test_types(table: Table, path: str, expected: Type) -> None:
    owner, name = path.split(".")
    assert table[f"{CORE}.{owner}"].fields[name].type == expected


def test_paths_lead_through_arrays(table: Table) -> None:
    found = table.field(f"{CORE}.Pod", ["spec", "containers", "ports", "protocol"])
    assert found is not None and found.type == "string"
    assert table.field(f"{CORE}.Pod", ["spec", "nothing", "ports"]) is None


def test_python_keywords_have_their_wire_names(table: Table) -> None:
    assert "from" in table["io.k8s.api.networking.v1.NetworkPolicyIngressRule"].fields
    assert "except" in table["io.k8s.api.networking.v1.IPBlock"].fields
    assert "continue" in table["io.k8s.apimachinery.pkg.apis.meta.v1.ListMeta"].fields


def test_the_table_is_written_into_the_given_folder(tmp_path: Path) -> None:
    path = generate.write_table(tmp_path)
    assert path.parent == tmp_path
    assert set(orjson.loads(path.read_bytes())) == set(load())


def test_openapi_is_closed_over_references() -> None:
    found = schemas([f"{CORE}.Pod", "io.k8s.api.apps.v1.Deployment"])
    text = orjson.dumps(found).decode()
    refs = set(re.findall(r'"\$ref":"#/components/schemas/([^"]+)"', text))
    assert refs <= set(found)
    assert f"{CORE}.Volume" in found and "io.k8s.api.apps.v1.StatefulSet" not in found


def test_openapi_has_merge_rules_and_kinds() -> None:
    found = schemas([f"{CORE}.Pod"])
    ports = found[f"{CORE}.Container"]["properties"]["ports"]
    assert ports["x-kubernetes-patch-merge-key"] == "containerPort"
    assert ports["x-kubernetes-list-map-keys"] == ["containerPort", "protocol"]
    assert found[f"{CORE}.Pod"]["x-kubernetes-group-version-kind"] == [
        {"group": "", "kind": "Pod", "version": "v1"}
    ]
    assert found[f"{CORE}.PodSpec"]["required"] == ["containers"]
    assert found[f"{CORE}.PodSpec"]["properties"]["priority"]["format"] == "int32"


def test_definitions_of_a_group_version() -> None:
    apps = definitions_of("apps", "v1")
    assert "io.k8s.api.apps.v1.Deployment" in apps and "io.k8s.api.apps.v1.DeploymentList" in apps
    assert "io.k8s.api.apps.v1.DeploymentSpec" not in apps


def test_openapi_has_the_values_of_each_enumeration() -> None:
    owners = {path: path.rpartition(".")[0] for path in enums.load()}
    found = schemas(owners.values())
    for path, owner in owners.items():
        field = found[owner]["properties"][path.rpartition(".")[2]]
        element = field.get("items") or field.get("additionalProperties") or field
        assert (element["type"], element["enum"]) == ("string", enums.load()[path])
    assert "client auth" in enums.load()["io.k8s.api.certificates.v1.CertificateSigningRequestSpec.usages"]


def test_openapi_marks_only_atomic_structs() -> None:
    found = schemas([f"{CORE}.NodeSelector", f"{CORE}.ContainerPort"])
    assert found[f"{CORE}.NodeSelector"]["x-kubernetes-map-type"] == "atomic"
    assert set(found[f"{CORE}.ContainerPort"]) == {"description", "type", "properties", "required"}


def reference(name: str) -> dict[str, object]:
    return {"allOf": [{"$ref": f"#/components/schemas/{CORE}.{name}"}]}


STRING = {"type": "string", "default": ""}


@pytest.mark.parametrize(
    ("owner", "name", "expected"),
    [
        ("EnvVar", "name", STRING),
        ("EnvVar", "value", {"type": "string"}),
        ("EnvVar", "valueFrom", reference("EnvVarSource")),
        ("Namespace", "spec", reference("NamespaceSpec") | {"default": {}}),
        (
            "HTTPGetAction",
            "httpHeaders",
            {
                "type": "array",
                "items": reference("HTTPHeader") | {"default": {}},
                "x-kubernetes-list-type": "atomic",
            },
        ),
        ("ContainerPort", "containerPort", {"type": "integer", "format": "int32", "default": 0}),
        ("ExecAction", "command", {"type": "array", "items": STRING, "x-kubernetes-list-type": "atomic"}),
        (
            "ServiceSpec",
            "selector",
            {"type": "object", "additionalProperties": STRING, "x-kubernetes-map-type": "atomic"},
        ),
    ],
)
def test_openapi_of_a_field(owner: str, name: str, expected: dict[str, object]) -> None:
    found = schemas([f"{CORE}.{owner}"])[f"{CORE}.{owner}"]["properties"][name]
    assert {key: value for key, value in found.items() if key != "description"} == expected
