"""client-go gets the same from the responses of our server in protobuf as in JSON."""

from __future__ import annotations

import struct
from pathlib import Path

import orjson
import pytest

from apimachinery.objects import Object
from apiserver.kinds import SCHEME
from apiserver.request import protobuf
from tests.apiserver.auth.signingkey import signing
from tests.apiserver.extensions.crds import WIDGETS, define, widget
from tests.apiserver.harness import CONFIG_MAPS, DEFAULT_ACCOUNT, PODS, Harness, config_map, pod, run
from tests.real.protobuf.comparing import ClientGo
from tests.real.protobuf.gap import is_in_client_go

pytestmark = [pytest.mark.needs("client-go"), pytest.mark.fork_group("client-go"), pytest.mark.minutes(5)]

MEDIA = ("application/json", protobuf.MEDIA_TYPE)
ACCOUNTS = "/api/v1/namespaces/default/serviceaccounts"
DEPLOYMENTS = "/apis/apps/v1/namespaces/default/deployments"
TEMPLATE = {"metadata": {"labels": {"a": "b"}}, "spec": {"containers": [{"name": "c", "image": "i"}]}}
ASKED = {"resourceAttributes": {"namespace": "default", "verb": "get", "resource": "pods"}}
AUTHORIZATION, AUTHENTICATION = "/apis/authorization.k8s.io/v1", "/apis/authentication.k8s.io/v1"
REQUESTS: list[tuple[str, str, Object | None, str]] = [
    ("GET", f"{PODS}/p", None, "Pod"),
    ("GET", f"{PODS}/p/status", None, "Pod"),
    ("GET", f"{PODS}/p/resize", None, "Pod"),
    ("GET", f"{PODS}/p/ephemeralcontainers", None, "Pod"),
    ("GET", f"{DEPLOYMENTS}/d/scale", None, "Scale"),
    ("GET", "/api/v1/namespaces?limit=1", None, "NamespaceList"),
    ("GET", f"{PODS}/missing", None, "Status"),
    ("GET", "/api/v1/nothing", None, "Status"),
    ("POST", PODS, {"metadata": {"name": "Invalid"}}, "Status"),
    ("POST", f"{PODS}/p/binding?dryRun=All", {"metadata": {"name": "p"}, "target": {"name": "n"}}, "Status"),
    ("POST", f"{PODS}/p/eviction?dryRun=All", {"metadata": {"name": "p"}}, "Status"),
    ("DELETE", f"{CONFIG_MAPS}/a?dryRun=All", None, "Status"),
    ("DELETE", f"{CONFIG_MAPS}?dryRun=All", None, "ConfigMapList"),
    ("POST", f"{AUTHENTICATION}/tokenreviews", {"spec": {"token": "t"}}, "TokenReview"),
    ("POST", f"{AUTHORIZATION}/selfsubjectaccessreviews", {"spec": ASKED}, "SelfSubjectAccessReview"),
    (
        "POST",
        f"{AUTHORIZATION}/subjectaccessreviews",
        {"spec": {**ASKED, "user": "u", "extra": {"k": ["a", "b"]}}},
        "SubjectAccessReview",
    ),
    (
        "POST",
        f"{AUTHORIZATION}/namespaces/default/localsubjectaccessreviews",
        {"spec": {**ASKED, "user": "u"}},
        "LocalSubjectAccessReview",
    ),
    (
        "POST",
        f"{AUTHORIZATION}/selfsubjectrulesreviews",
        {"spec": {"namespace": "default"}},
        "SelfSubjectRulesReview",
    ),
]


async def fill(api: Harness) -> None:
    await api.ok("POST", ACCOUNTS, DEFAULT_ACCOUNT)
    await api.ok("POST", PODS, pod("p"))
    await api.ok("POST", CONFIG_MAPS, config_map("a", key="value"))
    spec = {"selector": {"matchLabels": {"a": "b"}}, "template": TEMPLATE}
    await api.ok("POST", DEPLOYMENTS, {"metadata": {"name": "d"}, "spec": spec})
    await define(api)
    await api.ok("POST", WIDGETS, widget())


async def both(
    api: Harness, method: str, path: str, body: Object | None = None, shape: str = ""
) -> list[bytes]:
    responses = [await api.call(method, path, body, headers={"accept": each + shape}) for each in MEDIA]
    assert responses[0].status_code == responses[1].status_code
    assert responses[1].headers["content-type"].startswith(protobuf.MEDIA_TYPE), path
    return [each.content for each in responses]


def test_discovery(client_go: ClientGo) -> None:
    async def test(api: Harness) -> None:
        await define(api)
        paths = {"/api": "APIVersions", "/api/v1": "APIResourceList", "/apis": "APIGroupList"}
        for group in (await api.ok("GET", "/apis"))["groups"]:
            paths[f"/apis/{group['name']}"] = "APIGroup"
            paths |= {f"/apis/{each['groupVersion']}": "APIResourceList" for each in group["versions"]}
        for path, kind in paths.items():
            found = client_go.same(*await both(api, "GET", path))["FromProtobuf"]
            assert found["kind"] == kind
            assert all(each["verbs"] for each in found.get("resources", ()))

    run(test)


def test_objects_subresources_reviews_and_errors(client_go: ClientGo) -> None:
    async def test(api: Harness) -> None:
        await fill(api)
        for method, path, body, kind in REQUESTS:
            assert client_go.same(*await both(api, method, path, body))["FromProtobuf"]["kind"] == kind, path

    run(test)


def test_responses_with_the_time_or_a_new_token(client_go: ClientGo, tmp_path: Path) -> None:
    async def test(api: Harness) -> None:
        await fill(api)
        for path, field in (
            (f"{ACCOUNTS}/default/token", "token"),
            (f"{AUTHENTICATION}/selfsubjectreviews", "userInfo"),
        ):
            _, body = await both(api, "POST", path, {"metadata": {}})
            assert client_go.same(orjson.dumps(protobuf.read(body)), body)["FromProtobuf"]["status"][field]

    run(test, *signing(tmp_path))


def test_the_list_of_every_kind(client_go: ClientGo) -> None:
    async def test(api: Harness) -> None:
        await fill(api)
        for kind in SCHEME:
            if "list" in kind.verbs and is_in_client_go(kind.api_version, kind.kind):
                path = f"/{'apis' if kind.group else 'api'}/{kind.api_version}/{kind.resource}"
                assert client_go.same(*await both(api, "GET", path))["FromProtobuf"]["kind"] == kind.list_kind

    run(test)


@pytest.mark.parametrize("version", ["v1", "v1beta1"])
def test_metadata_alone(client_go: ClientGo, version: str) -> None:
    async def test(api: Harness) -> None:
        await fill(api)
        for path in (PODS, WIDGETS, f"{PODS}/p", f"{WIDGETS}/w"):
            kind = "PartialObjectMetadata" + "List" * (path in (PODS, WIDGETS))
            bodies = await both(api, "GET", path, shape=f";as={kind};g=meta.k8s.io;v={version}")
            found = client_go.same(*bodies)["FromProtobuf"]
            assert found["kind"] == kind and found.get("items", [found])[0]["metadata"]["uid"]

    run(test)


def frames(data: bytes) -> list[bytes]:
    out = []
    while data:
        end = 4 + struct.unpack_from(">I", data)[0]
        out.append(data[:end])
        data = data[end:]
    return out


@pytest.mark.parametrize("shape", ["", ";as=PartialObjectMetadata;g=meta.k8s.io;v=v1"])
def test_watch_events(client_go: ClientGo, shape: str) -> None:
    async def watched(api: Harness, query: str) -> list[str]:
        lines, binary = await both(
            api, "GET", f"{CONFIG_MAPS}?watch=1&allowWatchBookmarks=1&{query}", None, shape
        )
        pairs = zip(lines.splitlines(), frames(binary), strict=True)
        types = [client_go.same(*pair, event=True)["Types"] for pair in pairs]
        assert all(one == other for one, other in types)
        return [one for one, _ in types]

    async def test(api: Harness) -> None:
        since = "resourceVersion=" + (await api.ok("GET", CONFIG_MAPS))["metadata"]["resourceVersion"]
        await api.ok("POST", CONFIG_MAPS, config_map("a"))
        await api.ok("PUT", f"{CONFIG_MAPS}/a", config_map("a", key="value"))
        await api.ok("DELETE", f"{CONFIG_MAPS}/a")
        await api.ok("GET", CONFIG_MAPS)
        api.server.watches.stopping = True  # a watch then closes when it has nothing more to send
        assert await watched(api, since) == ["ADDED", "MODIFIED", "DELETED", "BOOKMARK"]
        api.server.cacher.forget_events_up_to(api.server.cacher.revision)
        assert await watched(api, since) == ["ERROR"]

    run(test)
