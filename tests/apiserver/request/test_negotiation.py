"""Content negotiation: the format for an Accept header, and headers that are refused."""

from __future__ import annotations

import pytest

from apimachinery.errors import StatusError
from apiserver.request import message
from apiserver.request.negotiate import PARTIAL, TABLE, MediaType, choose_media_type
from tests.apiserver.harness import CONFIG_MAPS, Harness, config_map, run

META = ";v=v1;g=meta.k8s.io"


@pytest.mark.parametrize(
    ("header", "media_type"),
    [
        ("", MediaType()),
        ("text/html,application/xhtml+xml,*/*;q=0.8", MediaType()),
        ("application/json;q=0.5,application/yaml", MediaType(yaml=True)),
        (f"application/yaml;as=Table{META}", MediaType(TABLE, yaml=True)),
        ("application/json;as=Table;v=v1beta1;g=meta.k8s.io", MediaType(TABLE, version="v1beta1")),
        (
            f"application/json;as=Odd{META},application/json;as=PartialObjectMetadata{META}",
            MediaType(PARTIAL),
        ),
        ("application/vnd.kubernetes.protobuf,application/json", MediaType(protobuf=True)),
        ("application/json,application/vnd.kubernetes.protobuf", MediaType()),
        ("*/*, application/vnd.kubernetes.protobuf", MediaType(protobuf=True)),
        (f"application/vnd.kubernetes.protobuf;as=Table{META},application/json", MediaType()),
        ("application/vnd.kubernetes.protobuf", MediaType(protobuf=True)),
    ],
)
def test_the_best_media_type_that_can_be_served(header: str, media_type: MediaType) -> None:
    assert choose_media_type(header) == media_type


@pytest.mark.parametrize(
    "header",
    ["application/*", "text/html", "bad accept", "application/json;as=Table;v=v2", "*/*;g=meta.k8s.io;v=v1"],
)
def test_nothing_that_can_be_served(header: str) -> None:
    with pytest.raises(StatusError):
        choose_media_type(header)


def test_items_of_a_list_leave_out_the_type_of_the_list() -> None:
    async def test(api: Harness) -> None:
        await api.ok("POST", CONFIG_MAPS, config_map("a", x="1"))
        merge = {"content-type": "application/merge-patch+json"}
        await api.ok("PATCH", f"{CONFIG_MAPS}/a", {"data": {"y": "2"}}, headers=merge)
        for verb in ("GET", "DELETE"):
            listed = await api.ok(verb, f"{CONFIG_MAPS}?limit=5")
            assert listed["kind"] == "ConfigMapList"
            (item,) = listed["items"]
            assert set(item) == {"metadata", "data"} and item["data"] == {"x": "1", "y": "2"}

    run(test)


def test_documents_are_negotiated_too() -> None:
    async def test(api: Harness) -> None:
        for path in ("/api", "/apis", "/apis/apps", "/apis/apps/v1"):
            refused = {"accept": f"application/json;as=Table{META}"}
            await api.fails(406, "NotAcceptable", "GET", path, headers=refused)
            await api.fails(405, "MethodNotAllowed", "POST", path, {})
            response = await api.call("GET", path, headers={"accept": "application/yaml"})
            assert response.headers["content-type"] == "application/yaml" and "kind: API" in response.text

    run(test)


def test_computed_objects_are_negotiated_too() -> None:
    async def test(api: Harness) -> None:
        path = "/apis/authorization.k8s.io/v1/selfsubjectaccessreviews"
        review = {"spec": {"nonResourceAttributes": {"path": "/x", "verb": "get"}}}
        for media in ("text/html", f"application/json;as=Table{META}"):
            await api.fails(406, "NotAcceptable", "POST", path, review, headers={"accept": media})
        for media in ("application/yaml", "application/vnd.kubernetes.protobuf"):
            response = await api.call("POST", path, review, headers={"accept": media})
            assert (response.status_code, response.headers["content-type"]) == (201, media)
            assert b"SelfSubjectAccessReview" in response.content
        partial = {"accept": f"application/json;as=PartialObjectMetadata{META}"}
        assert (await api.ok("POST", path, review, headers=partial))["kind"] == "PartialObjectMetadata"

    run(test)


@pytest.mark.parametrize(
    ("accepted", "status"),
    [("text/html", 406), ("text/html, */*;q=0.8", 200), ("application/json;as=Table", 200), ("", 200)],
)
def test_the_version_is_json(accepted: str, status: int) -> None:
    async def test(api: Harness) -> None:
        for path in ("/version", "/version/"):
            response = await api.call("GET", path, headers={"accept": accepted})
            assert response.status_code == status
            assert response.json()["major" if status == 200 else "reason"] in ("1", "NotAcceptable")

    run(test)


def test_warnings_are_bounded() -> None:
    assert message.bounded(["a", "b", "a"]) == ["a", "b"]
    many = [f"{number:04}" + "x" * 1000 for number in range(100)]
    assert message.bounded(many) == [text[:256] for text in many[:16]]
    assert message.bounded(["x" * 5000]) == ["x" * 256]
