"""What a check makes of the documents of an extension server."""

from __future__ import annotations

import json
from unittest.mock import Mock

import pytest

from apimachinery.objects import Object
from apiserver.aggregation import extension, openapi
from apiserver.aggregation.documents import AGGREGATED
from apiserver.registry.webhookresponses import Unusable
from apiserver.rest import swagger
from componentbase import virtualtime
from kubeclient.http1.message import Response

ROOT = "/apis/a.test/v1"
GROUPS = {
    "items": [
        {"metadata": {"name": group}, "versions": [{"version": "v1", "resources": [{"resource": resource}]}]}
        for group, resource in (("a.test", "jobs"), ("b.test", "others"))
    ]
}


@pytest.mark.parametrize(
    ("pages", "available", "stale", "resources"),
    [
        ({ROOT: {"resources": [{"name": "things"}]}}, "True", False, ["things"]),
        ({ROOT: {"resources": [{"name": "pods/requests"}]}}, "True", False, ["pods"]),
        ({ROOT: {"resources": ["things"]}}, "True", True, []),
        ({ROOT: {"resources": [{"name": "things", "namespaced": "false"}]}}, "True", True, []),
        ({ROOT: {}, "/openapi/v2": {"definitions": []}, "/openapi/v3": {"paths": 1}}, "True", False, []),
        ({ROOT: "", "/apis": GROUPS}, "True", False, ["jobs"]),
        ({"/apis": GROUPS}, "False", False, ["jobs"]),
        ({}, "False", True, []),
    ],
)
def test_a_check(
    pages: Object, available: str, stale: bool, resources: list[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    async def fetch(path: str, _accept: str = "") -> Response:
        headers = {"content-type": f"application/json;{AGGREGATED}"}
        return Response(200, headers, json.dumps(pages[path]).encode()) if path in pages else Response(404)

    monkeypatch.setattr(extension, "Remote", lambda *_: Mock(fetch=fetch, group_version=("a.test", "v1")))
    server = extension.Extension({"metadata": {"name": "v1.a.test"}, "spec": {}}, Mock(), Mock())
    assert (virtualtime.run(server.check())["status"], server.is_stale) == (available, stale)
    assert [each["resource"] for each in server.documents.resources] == resources


def test_openapi_keeps_own_paths_and_known_fields() -> None:
    pretty = {"name": "pretty", "in": "query", "type": "string"}
    item = {"get": {"parameters": [{"$ref": "#/parameters/p"}, {"in": "body"}], "responses": {"401": {}}}}
    thing = {"additionalProperties": {"additionalProperties": True}, "x-kubernetes-map-type": "atomic"}
    sent = {"paths": {f"{ROOT}/a": item, "/api/v1/pods": item}, "parameters": {"p": pretty}}
    sent["definitions"] = {"Thing": thing | {"odd": 1, "items": None}}
    part = openapi.v2_part(json.dumps(sent).encode(), ("a.test", "v1"))
    assert part["definitions"] == {"Thing": thing}
    assert part["paths"] == {f"{ROOT}/a": {"get": {"parameters": [pretty], "responses": {"401": {}}}}}
    assert b"pretty" in swagger.path_entry(ROOT, part["paths"][f"{ROOT}/a"])
    with pytest.raises(Unusable, match=r"Thing\.items\.required"):
        openapi.v2_part(b'{"definitions": {"Thing": {"items": {"required": true}}}}', ("a.test", "v1"))
