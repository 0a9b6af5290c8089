"""The OpenAPI v2 document in JSON and in protobuf."""

from __future__ import annotations

import base64
import hashlib
from typing import Any

import pytest

from apiserver.extensions.serving import OBJECT_META
from apiserver.rest import swagger
from tests.apiserver.extensions.crds import define
from tests.apiserver.harness import Harness, run

pytestmark = pytest.mark.medium

REF = {"$ref": "#/definitions/a.B"}


OPEN = {"x-kubernetes-preserve-unknown-fields": True}
EITHER = {"x-kubernetes-int-or-string": True}
GVK = {"x-kubernetes-group-version-kind": [{"group": "g", "version": "v1", "kind": "K"}]}


@pytest.mark.parametrize(
    ("schema", "expected"),
    [
        ({"allOf": [REF], "description": "d", "default": {}}, {**REF, "description": "d", "default": {}}),
        ({"allOf": [REF, REF]}, {"allOf": [REF, REF]}),
        (
            {"oneOf": [{"type": "integer"}, {"type": "string"}], "format": "f"},
            {"format": "f", "type": "string"},
        ),
        (
            {
                "properties": {
                    "oneOf": {"items": {"allOf": [REF]}},
                    "m": {"additionalProperties": {"allOf": [REF]}},
                }
            },
            {"properties": {"oneOf": {"items": REF}, "m": {"additionalProperties": REF}}},
        ),
        ({"additionalProperties": True, "nullable": True}, {"additionalProperties": True}),
        ({"type": "array", "items": {}, "nullable": True}, {}),
        ({"type": "object", "properties": {"a": {}}, **OPEN}, {"type": "object", **OPEN}),
        ({"type": "object", "required": ["a"], **OPEN, **GVK}, {"type": "object", **GVK}),
        ({"anyOf": [{"type": "integer"}, {"type": "string"}], **EITHER}, EITHER),
        (
            {"type": "object", "not": {}, "allOf": [{"required": ["a"]}], "oneOf": [{}]},
            {"type": "object"},
        ),
    ],
)
def test_words_of_v2(schema: dict[str, Any], expected: dict[str, Any]) -> None:
    assert swagger.to_v2(schema) == expected


def fields(data: bytes) -> list[tuple[int, Any]]:
    """The fields of a protobuf message, as numbers and values. Only the wire format is used."""
    out: list[tuple[int, Any]] = []
    position = 0
    while position < len(data):
        key, position = varint(data, position)
        number, wire = key >> 3, key & 7
        if wire == 0:
            value, position = varint(data, position)
            out.append((number, value))
        else:
            size, position = varint(data, position) if wire == 2 else (8, position)
            out.append((number, data[position : position + size]))
            position += size
    return out


def varint(data: bytes, position: int) -> tuple[int, int]:
    value = shift = 0
    while True:
        byte = data[position]
        value, shift, position = value | (byte & 0x7F) << shift, shift + 7, position + 1
        if byte < 0x80:
            return value, position


def test_a_document_as_protobuf() -> None:
    schema = {
        "type": "object",
        "required": ["a", "b"],
        "properties": {"a": {"$ref": "#/definitions/x"}},
        "additionalProperties": False,
        "minLength": 300,
        "x-kubernetes-group-version-kind": [{"kind": "K"}],
    }
    info = {"title": "t", "version": "v"}
    made = dict(fields(swagger.encode(info, [], [swagger.definition_entry("name", schema)])))
    assert made[1] == b"2.0" and fields(made[2]) == [(1, b"t"), (2, b"v")]
    [(_, pair)] = fields(made[9])
    (_, name), (_, encoded) = fields(pair)
    assert name == b"name"
    found = fields(encoded)
    assert found[:3] == [(22, b"\x0a\x06object"), (19, b"a"), (19, b"b")]
    assert found[4:6] == [(21, b"\x10\x00"), (12, 300)]
    [(_, entry)] = fields(found[3][1])
    assert fields(entry)[0] == (1, b"a") and fields(fields(entry)[1][1]) == [(1, b"#/definitions/x")]
    (_, extension), (_, value) = fields(found[6][1])
    assert (found[6][0], extension) == (31, b"x-kubernetes-group-version-kind")
    assert fields(value) == [(2, b"- kind: K\n")]


@pytest.mark.parametrize(
    ("accepted", "returned"),
    [
        ("", "application/json"),
        ("*/*", "application/json"),
        ("application/json", "application/json"),
        (swagger.PROTOBUF, swagger.PROTOBUF_RESPONSE),
        (f"{swagger.PROTOBUF},*/*", swagger.PROTOBUF_RESPONSE),
        (f"application/json;q=0.9, {swagger.PROTOBUF}", "application/json"),
    ],
)
def test_the_requested_media_type(accepted: str, returned: str) -> None:
    async def test(api: Harness) -> None:
        response = await api.call("GET", "/openapi/v2", headers={"accept": accepted})
        assert response.headers["content-type"] == returned
        if returned == swagger.PROTOBUF_RESPONSE:
            assert dict(fields(response.content))[1] == b"2.0"

    run(test)


def test_every_reference_leads_somewhere_and_stands_alone() -> None:
    async def test(api: Harness) -> None:
        document = await api.ok("GET", "/openapi/v2")
        definitions, operations = document["definitions"], [*operations_of(document)]
        bodies = [each["schema"] for one in operations for each in one["parameters"] if each["in"] == "body"]
        responses = [response["schema"] for one in operations for response in one["responses"].values()]
        for schema in [*definitions.values(), *bodies, *responses]:
            for each in below(schema):
                if "$ref" in each:
                    assert each["$ref"].removeprefix("#/definitions/") in definitions
                    assert not {"type", "properties"} & set(each)
        await api.fails(406, "NotAcceptable", "GET", "/openapi/v2", headers={"accept": "text/html"})

    run(test)


def operations_of(document: dict[str, Any]) -> list[dict[str, Any]]:
    items = document["paths"].values()
    return [found for item in items for name, found in item.items() if name != "parameters"]


def test_operations_have_the_ids_that_clients_are_generated_from() -> None:
    async def test(api: Harness) -> None:
        document = await api.ok("GET", "/openapi/v2")
        ids = [operation["operationId"] for operation in operations_of(document)]
        assert len(ids) == len(set(ids)) > 700
        assert {
            *("listCoreV1NamespacedPod", "listCoreV1PodForAllNamespaces", "readCoreV1Node"),
            *("deleteAppsV1CollectionNamespacedDeployment", "replaceCoreV1NamespaceFinalize"),
            *("patchAppsV1NamespacedDeploymentScale", "createCoreV1NamespacedPodEviction"),
            *(
                "connectCoreV1GetNamespacedPodExec",
                "connectCoreV1PutNodeProxyWithPath",
                "readCoreV1NamespacedPodLog",
            ),
            *("watchRbacAuthorizationV1NamespacedRoleList", "watchCoreV1PodListForAllNamespaces"),
            *("createCoreV1NamespacedServiceAccountToken", "createAuthorizationV1SelfSubjectAccessReview"),
        } <= set(ids)

    run(test)


def test_every_path_of_a_named_object_is_served() -> None:
    """No path in the document gets a 405, or a 404 for an unknown resource."""

    async def test(api: Harness) -> None:
        document = await api.ok("GET", "/openapi/v2")
        for path in document["paths"]:
            if "get" not in document["paths"][path] or "/watch/" in path:
                continue
            response = await api.call("GET", path.format(name="x", namespace="default", path="p"))
            found = response.json()
            assert response.status_code != 405, path
            assert "requested resource" not in found.get("message", ""), path

    run(test)


def test_older_kubectl_finds_in_protobuf_that_a_dry_run_is_known() -> None:
    """kubectl looks for a PATCH that has the extension with the kind and a query parameter `dryRun`."""

    async def test(api: Harness) -> None:
        response = await api.call("GET", "/openapi/v2", headers={"accept": swagger.PROTOBUF})
        supported = set()
        for _, entry in fields(dict(fields(response.content))[8]):
            patch = dict(fields(dict(fields(entry))[2])).get(8)
            if patch is None:
                continue
            extensions = [fields(value) for number, value in fields(patch) if number == 13]
            kinds = [
                fields(value)[0][1] for (_, name), (_, value) in extensions if name.endswith(b"version-kind")
            ]
            if b"dryRun" in [query_name(value) for number, value in fields(patch) if number == 8]:
                supported |= {bytes(kind) for kind in kinds}
        assert b"group: ''\nkind: ConfigMap\nversion: v1\n" in supported and len(supported) > 40

    run(test)


def query_name(parameter: bytes) -> bytes:
    """The name in a ParametersItem: parameter (1), non-body form (2), query form (3), name (4)."""
    for number in (1, 2, 3, 4):
        found = dict(fields(parameter)).get(number)
        if found is None:
            return b""
        parameter = found
    return parameter


def below(schema: dict[str, Any]) -> list[dict[str, Any]]:
    inner = [*schema.get("properties", {}).values()]
    inner += [schema[key] for key in ("items", "additionalProperties") if isinstance(schema.get(key), dict)]
    return [schema, *(found for each in inner for found in below(each))]


def empty_members(value: Any, path: str = "") -> list[str]:
    """The paths of empty lists, and of `properties` without any."""
    if value == [] or (value == {} and path.endswith("/properties")):
        return [path]
    items = value.items() if isinstance(value, dict) else enumerate(value) if isinstance(value, list) else ()
    return [found for key, item in items for found in empty_members(item, f"{path}/{key}")]


def test_v3_has_nothing_that_the_types_of_client_go_would_drop() -> None:
    async def test(api: Harness) -> None:
        await define(api)
        for path in (await api.ok("GET", "/openapi/v3"))["paths"]:
            assert empty_members(await api.ok("GET", f"/openapi/v3/{path}")) == []

    run(test)


def test_the_common_fields_of_custom_kinds_are_described_like_built_in_ones() -> None:
    async def test(api: Harness) -> None:
        await define(api)
        custom = (await api.ok("GET", "/openapi/v3/apis/stable.example.com/v1"))["components"]["schemas"]
        core = (await api.ok("GET", "/openapi/v3/api/v1"))["components"]["schemas"]
        own, pod = custom["com.example.stable.v1.Widget"], core["io.k8s.api.core.v1.Pod"]
        for name in ("apiVersion", "kind", "metadata"):
            assert own["properties"][name] == pod["properties"][name]
        assert custom[OBJECT_META] == core[OBJECT_META]

    run(test)


def test_discovery_has_the_hash_of_the_stored_type() -> None:
    async def hash_of(api: Harness, path: str, name: str) -> Any:
        found = {each["name"]: each for each in (await api.ok("GET", path))["resources"]}
        return found[name].get("storageVersionHash")

    async def test(api: Harness) -> None:
        await define(api)
        assert await hash_of(api, "/apis/apps/v1", "daemonsets") == "dd7pWHUlMKQ="  # as in kube-apiserver
        assert await hash_of(api, "/apis/apps/v1", "daemonsets/status") is None
        assert await hash_of(api, "/api/v1", "events") == await hash_of(
            api, "/apis/events.k8s.io/v1", "events"
        )
        digest = hashlib.sha256(b"stable.example.com/v1/Widget").digest()[:8]
        assert (
            await hash_of(api, "/apis/stable.example.com/v1", "widgets") == base64.b64encode(digest).decode()
        )

    run(test)
