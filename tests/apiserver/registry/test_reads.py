"""Lists and watches: resource versions, paging, selectors and formats."""

from __future__ import annotations

import asyncio
from typing import Any
from unittest import mock

import orjson
import pytest

from apimachinery.objects import Object
from apiserver.kinds import SCHEME
from apiserver.request import message
from apiserver.request.negotiate import MediaType
from apiserver.request.options import ListOptions
from apiserver.rest.frames import Framer
from apiserver.rest.watch import Watcher
from apiserver.storage.watchcache import ResourceCache
from tests.apiserver.harness import CONFIG_MAPS, Harness, config_map, run
from tests.apiserver.storage.memory import MemoryStore

KIND = SCHEME.resource("", "v1", "configmaps")
TABLE = "application/json;as=Table;v=v1;g=meta.k8s.io,application/json"


async def fill(api: Harness, count: int) -> None:
    for number in range(count):
        body = config_map(f"m{number:02}")
        body["metadata"]["labels"] = {"parity": "even" if number % 2 == 0 else "odd"}
        await api.ok("POST", CONFIG_MAPS, body)


def names(listing: dict[str, Any]) -> list[str]:
    return [item["metadata"]["name"] for item in listing["items"] if item["metadata"]["name"].startswith("m")]


def test_a_page_counts_only_the_rest_of_its_namespace() -> None:
    async def test(api: Harness) -> None:
        await fill(api, 4)
        await api.ok("POST", "/api/v1/namespaces/kube-system/configmaps", {"metadata": {"name": "other"}})
        for query, size, rest in [
            ("limit=1", 1, 3),
            ("limit=3", 3, 1),
            ("limit=4", 4, None),
            (f"limit={2**63 - 1}&labelSelector=parity", 4, None),
        ]:
            page = await api.ok("GET", f"{CONFIG_MAPS}?{query}")
            assert (len(page["items"]), page["metadata"].get("remainingItemCount")) == (size, rest)
            assert ("continue" in page["metadata"]) == bool(rest)

    run(test)


def test_paging_shows_one_snapshot_whatever_is_written_meanwhile() -> None:
    async def test(api: Harness) -> None:
        await fill(api, 7)
        first = await api.ok("GET", f"{CONFIG_MAPS}?limit=3")
        assert names(first) == ["m00", "m01", "m02"] and first["metadata"]["remainingItemCount"] == 4
        await api.ok("DELETE", f"{CONFIG_MAPS}/m05")
        await api.ok("POST", CONFIG_MAPS, config_map("m03a"))
        seen, token = names(first), first["metadata"]["continue"]
        while token:
            page = await api.ok("GET", f"{CONFIG_MAPS}?limit=3&continue={token}")
            assert page["metadata"]["resourceVersion"] == first["metadata"]["resourceVersion"]
            seen, token = seen + names(page), page["metadata"].get("continue", "")
        assert seen == [f"m{number:02}" for number in range(7)]

    run(test)


def test_a_compacted_token_is_expired_and_comes_with_a_fresh_one() -> None:
    async def test(api: Harness) -> None:
        await fill(api, 4)
        token = (await api.ok("GET", f"{CONFIG_MAPS}?limit=2"))["metadata"]["continue"]
        await api.ok("POST", CONFIG_MAPS, config_map("m09"))
        await api.server.registry.reader.reach("")
        await api.compact()
        status = await api.fails(410, "Expired", "GET", f"{CONFIG_MAPS}?limit=2&continue={token}")
        fresh = status["metadata"]["continue"]
        assert names(await api.ok("GET", f"{CONFIG_MAPS}?continue={fresh}")) == ["m02", "m03", "m09"]
        await api.fails(400, "BadRequest", "GET", f"{CONFIG_MAPS}?continue=nonsense")

    run(test)


def test_a_token_expires_with_its_revision_though_nothing_has_changed() -> None:
    async def test(api: Harness) -> None:
        await fill(api, 4)
        token = (await api.ok("GET", f"{CONFIG_MAPS}?limit=2"))["metadata"]["continue"]
        await api.ok("POST", "/api/v1/namespaces", {"metadata": {"name": "other"}})
        await api.server.registry.reader.reach("")
        assert names(await api.ok("GET", f"{CONFIG_MAPS}?continue={token}")) == ["m02", "m03"]
        await api.compact()
        await api.fails(410, "Expired", "GET", f"{CONFIG_MAPS}?continue={token}")

    run(test)


def test_selectors() -> None:
    async def test(api: Harness) -> None:
        await fill(api, 4)
        assert names(await api.ok("GET", f"{CONFIG_MAPS}?labelSelector=parity%20in%20(odd)")) == [
            "m01",
            "m03",
        ]
        assert names(await api.ok("GET", f"{CONFIG_MAPS}?fieldSelector=metadata.name%3Dm02")) == ["m02"]
        await api.fails(400, "BadRequest", "GET", f"{CONFIG_MAPS}?fieldSelector=data.x%3D1")
        await api.fails(400, "BadRequest", "GET", f"{CONFIG_MAPS}?labelSelector=a%3D%3D%3Db")

    run(test)


def test_the_pods_of_a_node_are_found_without_a_look_at_others(monkeypatch: pytest.MonkeyPatch) -> None:
    async def names(api: Harness, path: str, node: str) -> list[str]:
        query, found, token = f"{path}?fieldSelector=spec.nodeName={node}&limit=2", [], ""
        while token is not None:
            page = await api.ok("GET", f"{query}&continue={token}")
            found += [item["metadata"]["name"] for item in page["items"]]
            token = page["metadata"].get("continue")
        return found

    async def test(api: Harness) -> None:
        own, other = "/api/v1/namespaces/default/pods", "/api/v1/namespaces/kube-public/pods"
        for path, name, node in zip(
            [own] * 5 + [other], "edcbaf", ("x", "x", "y", "", "x", "x"), strict=True
        ):
            spec = {"nodeName": node, "containers": [{"name": "c", "image": "i"}]}
            await api.ok("POST", path, {"metadata": {"name": name}, "spec": spec})
        assert await names(api, own, "") == ["b"]
        await api.ok("POST", f"{own}/b/binding", {"metadata": {"name": "b"}, "target": {"name": "x"}})
        await api.ok("DELETE", f"{own}/c?gracePeriodSeconds=0")
        with monkeypatch.context() as patched:
            patched.delattr(ResourceCache, "scan")
            assert await names(api, "/api/v1/pods", "x") == ["a", "b", "d", "e", "f"]
            assert await names(api, own, "x") == ["a", "b", "d", "e"]
            assert await names(api, other, "x") == ["f"]
            assert await names(api, own, "y") == []

    run(test, "--disable-admission-plugins=ServiceAccount")


def test_versions_of_a_list() -> None:
    async def test(api: Harness) -> None:
        await fill(api, 2)
        before = (await api.ok("GET", CONFIG_MAPS))["metadata"]["resourceVersion"]
        await api.ok("DELETE", f"{CONFIG_MAPS}/m00")
        await api.server.registry.reader.reach("")
        exact = await api.ok("GET", f"{CONFIG_MAPS}?resourceVersion={before}&resourceVersionMatch=Exact")
        assert names(exact) == ["m00", "m01"]
        assert names(await api.ok("GET", f"{CONFIG_MAPS}?resourceVersion={before}")) == ["m01"]
        bad = f"{CONFIG_MAPS}?resourceVersionMatch=Exact"
        await api.fails(422, "Invalid", "GET", bad)
        await api.fails(400, "BadRequest", "GET", f"{CONFIG_MAPS}?resourceVersion=x")

    run(test)


def test_a_list_of_the_past_is_not_read_at_once(monkeypatch: pytest.MonkeyPatch) -> None:
    async def test(api: Harness) -> None:
        await fill(api, 5)
        before = (await api.ok("GET", CONFIG_MAPS))["metadata"]["resourceVersion"]
        await api.ok("DELETE", f"{CONFIG_MAPS}/m04")
        with mock.patch.object(api.store, "stream", wraps=api.store.stream) as stream:
            exact = await api.ok("GET", f"{CONFIG_MAPS}?resourceVersion={before}&resourceVersionMatch=Exact")
        assert names(exact) == ["m00", "m01", "m02", "m03", "m04"]
        assert "continue" not in exact["metadata"] and stream.call_count == 1

    monkeypatch.setattr("apiserver.registry.reading.PAGE", 2)
    run(test)


@pytest.mark.parametrize(
    ("query", "code", "parts"),
    [
        ("resourceVersionMatch=Near&continue=x", 422, ["unless resourceVersion", "when continue", '"Near"']),
        ("resourceVersionMatch=Near&resourceVersion=x", 422, ['"Near"']),
        ("continue=x&resourceVersion=1", 400, ["continue key is not valid"]),
        ("continue=TOKEN&resourceVersion=x", 400, ["not allowed when using continue"]),
    ],
)
def test_a_list_with_several_wrong_options(query: str, code: int, parts: list[str]) -> None:
    async def test(api: Harness) -> None:
        await fill(api, 2)
        token = (await api.ok("GET", f"{CONFIG_MAPS}?limit=1"))["metadata"]["continue"]
        response = await api.call("GET", f"{CONFIG_MAPS}?{query.replace('TOKEN', token)}")
        assert response.status_code == code
        assert [part for part in parts if part not in response.json()["message"]] == []

    run(test)


def test_a_version_from_the_future_is_a_retriable_timeout() -> None:
    async def test(api: Harness) -> None:
        status = await api.fails(504, "Timeout", "GET", f"{CONFIG_MAPS}?resourceVersion=999999")
        assert status["details"]["causes"][0]["reason"] == "ResourceVersionTooLarge"

    run(test)


def test_media_types() -> None:
    async def test(api: Harness) -> None:
        await fill(api, 1)
        table = await api.ok("GET", CONFIG_MAPS, headers={"accept": TABLE})
        assert table["kind"] == "Table" and table["rows"][0]["object"]["kind"] == "PartialObjectMetadata"
        partial = "application/json;as=PartialObjectMetadataList;v=v1;g=meta.k8s.io"
        assert (await api.ok("GET", CONFIG_MAPS, headers={"accept": partial}))[
            "kind"
        ] == "PartialObjectMetadataList"
        response = await api.call("GET", f"{CONFIG_MAPS}/m00", headers={"accept": "application/yaml"})
        assert response.text.startswith("apiVersion: v1\n")
        await api.fails(406, "NotAcceptable", "GET", CONFIG_MAPS, headers={"accept": "image/png"})

    run(test)


async def collect(api: Harness, options: ListOptions, namespace: str = "default") -> list[tuple[str, str]]:
    """The type and name of all events of a watch."""
    out = []
    for event in await watched(api, options, namespace):
        fields = event["object"].get("metadata", {})
        out.append((event["type"], fields.get("name", event["object"].get("reason", ""))))
    return out


async def watched(api: Harness, options: ListOptions, namespace: str = "default") -> list[Object]:
    """All events of a watch that closes when it has nothing more to send."""
    assert KIND is not None
    server = api.server
    watcher = Watcher(
        KIND,
        namespace,
        options,
        Framer(KIND, MediaType()),
        reader=server.registry.reader,
        cacher=server.cacher,
        watches=server.watches,
    )
    stream = await watcher.start()
    server.watches.stopping = True
    out = [orjson.loads(line) async for chunk in stream for line in chunk.splitlines()]
    server.watches.stopping = False
    return out


def test_a_watch_resumes_after_any_version_and_follows_its_selector() -> None:
    async def test(api: Harness) -> None:
        start = (await api.ok("GET", CONFIG_MAPS))["metadata"]["resourceVersion"]
        await fill(api, 2)
        merge = {"content-type": "application/merge-patch+json"}
        await api.ok(
            "PATCH", f"{CONFIG_MAPS}/m00", b'{"metadata":{"labels":{"parity":"odd"}}}', headers=merge
        )
        await api.ok(
            "PATCH", f"{CONFIG_MAPS}/m01", b'{"metadata":{"labels":{"parity":"even"}}}', headers=merge
        )
        await api.ok("DELETE", f"{CONFIG_MAPS}/m00")
        await api.server.registry.reader.reach("")
        every = await collect(api, ListOptions(resource_version=start))
        assert every == [
            ("ADDED", "m00"),
            ("ADDED", "m01"),
            ("MODIFIED", "m00"),
            ("MODIFIED", "m01"),
            ("DELETED", "m00"),
        ]
        odd = await collect(api, ListOptions(resource_version=start, label_selector="parity=odd"))
        assert odd == [("ADDED", "m01"), ("ADDED", "m00"), ("DELETED", "m01"), ("DELETED", "m00")]
        assert await collect(api, ListOptions(resource_version=start), "other") == []

    run(test)


def test_initial_events_end_with_a_marked_bookmark() -> None:
    async def test(api: Harness) -> None:
        await fill(api, 2)
        options = ListOptions(bookmarks=True, send_initial_events=True, match="NotOlderThan")
        first, second, mark, *_ = await watched(api, options)
        assert [event["object"]["metadata"]["name"] for event in (first, second)] == ["m00", "m01"]
        version = second["object"]["metadata"]["resourceVersion"]
        fields = {"resourceVersion": version, "annotations": {"k8s.io/initial-events-end": "true"}}
        marked = {"kind": "ConfigMap", "apiVersion": "v1", "metadata": fields}  # without creationTimestamp
        assert mark == {"type": "BOOKMARK", "object": marked}

    run(test)


def test_only_the_first_table_of_a_watch_names_its_columns() -> None:
    async def test(api: Harness) -> None:
        for name in ("a", "b"):
            await api.ok("POST", CONFIG_MAPS, config_map(name))
        path = f"{CONFIG_MAPS}?watch=1&timeoutSeconds=1"
        response = await api.call("GET", path, headers={"accept": TABLE})
        tables = [orjson.loads(line)["object"] for line in response.text.splitlines()]
        assert [table["rows"][0]["cells"][0] for table in tables] == ["a", "b"]
        assert [bool(table["columnDefinitions"]) for table in tables] == [True, False]

    run(test)


@pytest.mark.parametrize(
    ("query", "code", "reason"),
    [
        ("resourceVersion=x", 500, None),
        ("continue=x", 422, "Invalid"),
        ("resourceVersionMatch=NotOlderThan", 422, "Invalid"),
        ("sendInitialEvents=true", 422, "Invalid"),
    ],
)
def test_watches_that_cannot_begin(query: str, code: int, reason: str | None) -> None:
    async def test(api: Harness) -> None:
        response = await api.call("GET", f"{CONFIG_MAPS}?watch=1&{query}")
        assert (response.status_code, response.json().get("reason")) == (code, reason)

    run(test)


def test_a_watch_from_before_the_window_gets_an_expired_event() -> None:
    async def test(api: Harness) -> None:
        assert KIND is not None
        api.server.cacher.of(KIND).floor = 10**6
        assert await collect(api, ListOptions(resource_version="5")) == [("ERROR", "Expired")]

    run(test)


@pytest.mark.needs("store-in-memory")
def test_reads_fail_in_time_without_etcd_and_the_cache_still_serves() -> None:
    async def test(api: Harness) -> None:
        await fill(api, 1)
        await api.server.registry.reader.reach("")
        assert isinstance(api.store, MemoryStore)
        api.store.available = False
        await api.fails(503, "ServiceUnavailable", "GET", f"{CONFIG_MAPS}/m00")
        await api.fails(503, "ServiceUnavailable", "POST", CONFIG_MAPS, config_map("x"))
        assert names(await api.ok("GET", f"{CONFIG_MAPS}?resourceVersion=0")) == ["m00"]
        api.store.available = True

    run(test)


def test_a_write_outside_the_prefix_does_not_stall_consistent_reads() -> None:
    async def test(api: Harness) -> None:
        await api.write_elsewhere()
        written = await api.store.current_revision()
        listed = await api.ok("GET", CONFIG_MAPS)
        assert listed["metadata"]["resourceVersion"] == str(written), "the read waited for a later write"

    run(test)


@pytest.mark.parametrize("count", [0, 1, 2, 7, 1000])
def test_a_list_in_pieces_is_the_list(monkeypatch: pytest.MonkeyPatch, count: int) -> None:
    monkeypatch.setattr(message, "PIECE", 50)
    items = [b'{"n":%d}' % number for number in range(count)]
    body = message.Joined(b'{"items":[', items, b"]}")
    pieces = list(body)
    assert b"".join(pieces) == b'{"items":[' + b",".join(items) + b"]}"
    assert len(body) == sum(map(len, pieces))
    assert all(len(piece) < 100 for piece in pieces)


def test_a_large_list_arrives_whole() -> None:
    async def test(api: Harness) -> None:
        for number in range(8):
            await api.ok("POST", CONFIG_MAPS, config_map(f"large-{number}", x="y" * 60_000))
        response = await api.call("GET", CONFIG_MAPS, headers={"Accept-Encoding": "identity"})
        assert int(response.headers["content-length"]) == len(response.content) > message.PIECE
        names = [each["metadata"]["name"] for each in response.json()["items"]]
        assert [name for name in names if name.startswith("large-")] == [f"large-{n}" for n in range(8)]

    run(test)


def test_the_old_watch_paths_are_watches() -> None:
    """Old clients (Ruby's kubeclient, generated ones) use `/watch/` and not `?watch=true`."""

    async def first(api: Harness, path: str) -> dict[str, Any]:
        async with asyncio.timeout(20), api.client.stream("GET", path) as response:
            assert response.status_code == 200
            async for line in response.aiter_lines():
                event: dict[str, Any] = orjson.loads(line)
                return event
        raise AssertionError("no event")

    async def test(api: Harness) -> None:
        await fill(api, 2)
        old = CONFIG_MAPS.replace("/api/v1/", "/api/v1/watch/")
        paths = [
            f"{old}/m01?timeoutSeconds=2",
            f"{old}/m01?timeoutSeconds=2&fieldSelector=metadata.name%3Dm01",
            f"{old}?timeoutSeconds=2&labelSelector=parity=odd",
            "/api/v1/watch/namespaces/default?timeoutSeconds=2",
        ]
        *events, everywhere = await asyncio.gather(*(first(api, path) for path in paths))
        assert [(each["type"], each["object"]["metadata"]["name"]) for each in events] == [
            ("ADDED", "m01")
        ] * 3
        assert everywhere["object"]["kind"] == "Namespace"
        await api.fails(400, "BadRequest", "GET", f"{old}/m01?fieldSelector=metadata.name%3Dm00")
        await api.fails(403, "Forbidden", "GET", f"{old}/m01", user="nobody")
        await api.fails(404, "NotFound", "GET", "/api/v1/watch/nothings")

    run(test)


def test_a_status_has_its_code_last() -> None:
    async def test(api: Harness) -> None:
        status = await api.fails(404, "NotFound", "GET", "/api/v1/namespaces/absent")
        assert list(status)[-3:] == ["reason", "details", "code"]

    run(test)


def test_the_removed_parameter_export_is_refused_unless_it_is_false() -> None:
    async def body(api: Harness) -> None:
        await api.fails(400, "BadRequest", "GET", "/api/v1/namespaces/default?export=true")
        await api.ok("GET", "/api/v1/namespaces/default?export=False")  # as Python's client spells it

    run(body)


def test_shared_caches_may_not_keep_openapi_without_its_hash() -> None:
    async def body(api: Harness) -> None:
        response = await api.call("GET", "/openapi/v3/apis/scheduling.k8s.io/v1")
        assert response.headers["cache-control"] == "no-cache, private"

    run(body)
