"""Every invalid request gets the code and the Status of Kubernetes, and changes nothing."""

from __future__ import annotations

import threading
from typing import Any

import pytest

from apimachinery import codec
from apiserver import options
from apiserver.admission import plugins
from apiserver.request import info, negotiate, protobuf
from apiserver.request.message import MAX_BODY
from tests.apiserver.harness import CONFIG_MAPS, PODS, Harness, config_map, run

JSON = {"content-type": "application/json"}


@pytest.mark.parametrize(
    ("body", "media", "code", "reason"),
    [
        (b"{", "application/json", 400, "BadRequest"),
        (b"", "application/json", 400, "BadRequest"),
        (b"[]", "application/json", 400, "BadRequest"),
        (b'{"metadata":{"name":"a"},"data":{"k":1}}', "application/json", 400, "BadRequest"),
        (b'{"metadata":5}', "application/json", 400, "BadRequest"),
        (b'{"metadata":{"name":"Not_A_Name"}}', "application/json", 422, "Invalid"),
        (b'{"metadata":{}}', "application/json", 422, "Invalid"),
        (b'{"kind":"Secret","metadata":{"name":"a"}}', "application/json", 400, "BadRequest"),
        (b'{"apiVersion":"v2","metadata":{"name":"a"}}', "application/json", 400, "BadRequest"),
        (b'{"metadata":{"name":"a","namespace":"other"}}', "application/json", 400, "BadRequest"),
        (b"a: [", "application/yaml", 400, "BadRequest"),
        (b"x", "text/csv", 415, "UnsupportedMediaType"),
        (b"k8s\0\xff\xff", protobuf.MEDIA_TYPE, 400, "BadRequest"),
        (b"[" * 100_000, "application/json", 400, "BadRequest"),
        (b"x" * (MAX_BODY + 1), "application/json", 413, "RequestEntityTooLarge"),
    ],
)
def test_bodies(body: bytes, media: str, code: int, reason: str) -> None:
    async def test(api: Harness) -> None:
        before = await objects(api)
        await api.fails(code, reason, "POST", CONFIG_MAPS, body, headers={"content-type": media})
        assert await objects(api) == before

    run(test)


@pytest.mark.parametrize("method", ["POST", "PATCH"])
def test_long_yaml_is_parsed_beside_other_requests(method: str, monkeypatch: pytest.MonkeyPatch) -> None:
    parsers: list[int] = []
    parse = codec.parse_yaml

    def noting(body: bytes) -> Any:
        parsers.append(threading.get_ident())
        return parse(body)

    monkeypatch.setattr(codec, "parse_yaml", noting)
    media = "application/yaml" if method == "POST" else "application/apply-patch+yaml"

    async def test(api: Harness) -> None:
        for name, size in (("short", 10), ("long", 100_000)):
            where = CONFIG_MAPS if method == "POST" else f"{CONFIG_MAPS}/{name}?fieldManager=me"
            body = f"apiVersion: v1\nkind: ConfigMap\nmetadata: {{name: {name}}}\ndata: {{a: {'x' * size}}}"
            made = await api.ok(method, where, body.encode(), headers={"content-type": media})
            assert len(made["data"]["a"]) == size
        assert parsers[0] == threading.get_ident()
        assert threading.get_ident() not in parsers[1:]

    run(test)


async def objects(api: Harness) -> list[tuple[str, str]]:
    """Names and versions of the stored ConfigMaps and Secrets.

    The revision of etcd is no use here: on a shared etcd it moves when the leases of other tests
    expire.
    """
    found = [await api.ok("GET", f"/api/v1/{kind}") for kind in ("configmaps", "secrets")]
    metadata = [each["metadata"] for response in found for each in response["items"]]
    return [(f"{each['namespace']}/{each['name']}", each["resourceVersion"]) for each in metadata]


def test_paths_and_methods() -> None:
    async def test(api: Harness) -> None:
        for path in (
            "/api/v1/nothing",
            "/apis/apps/v9/deployments",
            "/api/v2/pods",
            "/api/v1/namespaces/default/nodes",
        ):
            await api.fails(404, "NotFound", "GET", path)
        await api.fails(405, "MethodNotAllowed", "POST", "/api/v1/pods", {})
        await api.fails(405, "MethodNotAllowed", "PUT", PODS, {})
        await api.fails(404, "NotFound", "GET", f"{PODS}/x/nosuch")
        await api.fails(404, "NotFound", "GET", "/api/v1/namespaces/default/configmaps/%2e%2e")
        await api.fails(404, "NotFound", "GET", "/api/v1/namespaces/default/configmaps/a%2fb")
        for path in ("/nowhere", "/apis/v1/namespaces/default/configmaps", "/apis/no.test/v1/things"):
            response = await api.call("GET", path)
            assert (response.status_code, response.text) == (404, "404 page not found\n")

    run(test)


def test_a_patch_cannot_change_what_is_the_systems() -> None:
    async def test(api: Harness) -> None:
        made = await api.ok("POST", CONFIG_MAPS, config_map("a"))
        merge = {"content-type": "application/merge-patch+json"}
        path = f"{CONFIG_MAPS}/a"
        await api.fails(422, "Invalid", "PATCH", path, b'{"metadata":{"uid":"x"}}', headers=merge)
        await api.fails(400, "BadRequest", "PATCH", path, b'{"metadata":{"name":"b"}}', headers=merge)
        kept = await api.ok(
            "PATCH", path, b'{"metadata":{"creationTimestamp":"2000-01-01T00:00:00Z"}}', headers=merge
        )
        assert kept == made
        await api.fails(400, "BadRequest", "PATCH", path, b"{", headers=merge)

    run(test)


@pytest.mark.parametrize(
    ("line", "expected"),
    [
        (("GET", "/api/v1/pods"), ("list", "", "pods", "", "", "")),
        (("GET", "/api/v1/namespaces/a/pods/b/log"), ("get", "", "pods", "a", "b", "log")),
        (("GET", "/api/v1/namespaces/a"), ("get", "", "namespaces", "a", "a", "")),
        (("PUT", "/api/v1/namespaces/a/finalize"), ("update", "", "namespaces", "a", "a", "finalize")),
        (
            ("DELETE", "/apis/apps/v1/namespaces/a/deployments"),
            ("deletecollection", "apps", "deployments", "a", "", ""),
        ),
        (
            ("PATCH", "/apis/apps/v1/namespaces/a/deployments/d/scale"),
            ("patch", "apps", "deployments", "a", "d", "scale"),
        ),
        (("GET", "/api/v1/nodes/n/proxy/a/b"), ("get", "", "nodes", "", "n", "proxy")),
        (("GET", "/api/v1/namespaces/a/pods/b/proxy/proxy/x"), ("get", "", "pods", "a", "b", "proxy")),
        (("PUT", "/api/v1/namespaces/a/pods/proxy/status"), ("update", "", "pods", "a", "proxy", "status")),
        (("POST", "/api/v1/namespaces/proxy/pods"), ("create", "", "pods", "proxy", "", "")),
        (("DELETE", "/api/v1/namespaces/proxy/pods/b"), ("delete", "", "pods", "proxy", "b", "")),
        (("GET", "/api/v1/namespaces/proxy/status"), ("get", "", "namespaces", "proxy", "proxy", "status")),
        (("GET", "/apis/x/v1/proxy/y"), ("get", "x", "proxy", "", "y", "")),
    ],
)
def test_request_info(line: tuple[str, str], expected: tuple[str, ...]) -> None:
    found = info.parse(*line, b"")
    assert (
        found.verb,
        found.group,
        found.resource,
        found.namespace,
        found.name,
        found.subresource,
    ) == expected


def test_watch_and_names_in_selectors() -> None:
    found = info.parse("GET", "/api/v1/nodes", b"watch=true&fieldSelector=metadata.name%3Dn1")
    assert (found.verb, found.name) == ("watch", "n1")
    assert info.parse("GET", "/api/v1/nodes/n/proxy/a%20/..//b/", b"").tail == "a%20/..//b/"
    assert not info.parse("GET", "/apis/proxy/", b"").is_resource
    assert not info.parse("GET", "/apis/apps", b"").is_resource


def test_protobuf_bodies_are_read_by_field_numbers() -> None:
    def field(number: int, data: bytes) -> bytes:
        return bytes([number << 3 | 2, len(data)]) + data

    meta = field(1, field(1, b"a") + field(3, b"default"))
    pair = field(2, field(1, b"k") + field(2, b"v"))
    unknown = field(1, field(1, b"v1") + field(2, b"ConfigMap")) + field(2, meta + pair)
    media = {"content-type": protobuf.MEDIA_TYPE}
    obj, _ = negotiate.parse_object(protobuf.MAGIC + unknown, media["content-type"])
    expected = {
        "kind": "ConfigMap",
        "apiVersion": "v1",
        "metadata": {"name": "a", "namespace": "default"},
        "data": {"k": "v"},
    }
    assert obj == expected


def test_flags_are_checked_together(capsys: pytest.CaptureFixture[str]) -> None:
    values = options.parse(["--authorization-mode=RBAC,Magic", "--service-cluster-ip-range=nonsense"])
    wrong = "\n".join(options.check(values))
    assert (
        "--etcd-servers must be specified" in wrong
        and "Magic" in wrong
        and "--service-cluster-ip-range" in wrong
    )
    assert plugins.unknown(["NoSuch"], []) == [
        '--enable-admission-plugins: unknown admission plugin "NoSuch"'
    ]
    with pytest.raises(SystemExit) as left:
        options.parse(["--no-such-flag"])
    assert left.value.code == 2 and "unknown flag: --no-such-flag" in capsys.readouterr().err
    assert options.node_ports("30000-30002") == range(30000, 30003)
