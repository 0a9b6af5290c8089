"""Every response, and every frame of a watch, has the media type that was negotiated."""

from __future__ import annotations

import asyncio
import struct
from collections.abc import Iterator
from typing import Any, NamedTuple

import httpx
import orjson
import pytest

from apimachinery import yamldoc
from apimachinery.objects import Object
from apimachinery.protobuf import decode, encode, wire
from apiserver.kinds import SCHEME
from apiserver.request import protobuf
from apiserver.request.negotiate import PARTIAL, TABLE, MediaType
from apiserver.rest.frames import Framer
from tests.apiserver.extensions.crds import WIDGETS, define
from tests.apiserver.harness import CONFIG_MAPS, Harness, config_map, run

JSON, YAML, BINARY = "application/json", "application/yaml", protobuf.MEDIA_TYPE
STREAMING = "&sendInitialEvents=true&resourceVersionMatch=NotOlderThan"


class Case(NamedTuple):
    media: str
    shape: str = ""
    version: str = "v1"

    def accept(self, *, many: bool = False) -> dict[str, str]:
        shape = f"{self.shape}List" if many and self.shape == PARTIAL else self.shape
        return {"accept": f"{self.media};as={shape};g=meta.k8s.io;v={self.version}" if shape else self.media}

    def type_of(self, plain: Object, *, many: bool = False) -> tuple[str, str]:
        kind = self.shape or plain["kind"]
        version = f"meta.k8s.io/{self.version}" if self.shape else plain["apiVersion"]
        return version, f"{kind}List" if many and kind != TABLE else kind


SHAPES = [(shape, version) for shape in (PARTIAL, TABLE) for version in ("v1", "v1beta1")]
CASES = [Case(media, *shape) for media in (JSON, YAML, BINARY) for shape in [("", "v1"), *SHAPES]]
SOURCES = {
    CONFIG_MAPS: {"kind": "ConfigMap", "apiVersion": "v1"},
    WIDGETS: {"kind": "Widget", "apiVersion": "stable.example.com/v1"},
}


def is_served(case: Case, path: str) -> bool:
    return case.media != BINARY or case.shape == PARTIAL or (not case.shape and path == CONFIG_MAPS)


def fields(data: Any) -> dict[int, Any]:
    return dict(wire.fields(data))


def unwrapped(data: bytes) -> Object:
    """An object in its envelope. The server itself never reads the kinds of `meta.k8s.io`."""
    assert data.startswith(protobuf.MAGIC)
    envelope = fields(data[4:])
    version, kind = (each.decode() for each in fields(envelope[1]).values())
    if not kind.startswith(PARTIAL):
        return protobuf.read(data)

    def partial(raw: Any) -> Object:
        return {"metadata": decode.message(fields(raw)[1], protobuf.META + "ObjectMeta")}

    if kind == PARTIAL:
        return {"apiVersion": version, "kind": kind, **partial(envelope[2])}
    of_metadata, of_items = (2, 1) if version.endswith("v1beta1") else (1, 2)
    items = [partial(raw) for number, raw in wire.fields(envelope[2]) if number == of_items]
    metadata = decode.message(fields(envelope[2])[of_metadata], protobuf.META + "ListMeta")
    return {"apiVersion": version, "kind": kind, "metadata": metadata, "items": items}


def document(response: httpx.Response, case: Case) -> Object:
    assert response.headers["content-type"] == case.media, (case, response.text)
    readers: dict[str, Any] = {JSON: orjson.loads, YAML: yamldoc.load, BINARY: unwrapped}
    return dict(readers[case.media](response.content))


def frames(response: httpx.Response, case: Case) -> Iterator[tuple[str, Object]]:
    assert response.headers["content-type"] == (protobuf.WATCH_MEDIA_TYPE if case.media == BINARY else JSON)
    data = response.content
    if case.media == JSON:
        yield from ((each["type"], each["object"]) for each in map(orjson.loads, data.splitlines()))
        return
    while data:
        (size,) = struct.unpack(">I", data[:4])
        event, data = fields(data[4 : 4 + size]), data[4 + size :]  # it has no envelope of its own
        yield event[1].decode(), unwrapped(fields(event[2])[1])


def metadata_in(obj: Object) -> list[Object]:
    """The metadata of the objects in a Table, in a list, or of the object itself."""
    if "rows" in obj:
        assert all(row["object"]["apiVersion"] == obj["apiVersion"] for row in obj["rows"])
        return [row["object"]["metadata"] for row in obj["rows"]]
    return [each["metadata"] for each in obj.get("items", [obj])]


async def fill(api: Harness, path: str) -> str:
    """Create `a`, `b` and `c`, change `a` and delete `c`. Returns the version before all that."""
    since = (await api.ok("GET", path))["metadata"]["resourceVersion"]
    for name in "abc":
        await api.ok("POST", path, {**SOURCES[path], "metadata": {"name": name}})
    merge = {"content-type": "application/merge-patch+json"}
    await api.ok("PATCH", f"{path}/a", {"metadata": {"labels": {"k": "v"}}}, headers=merge)
    await api.ok("DELETE", f"{path}/c")
    await api.ok("GET", path)
    return str(since)


@pytest.mark.parametrize("path", SOURCES)
def test_objects_and_lists(path: str) -> None:
    async def test(api: Harness) -> None:
        await define(api)
        await fill(api, path)
        plain = await api.ok("GET", f"{path}?limit=1")
        for case in CASES:
            one = await api.call("GET", f"{path}/a", headers=case.accept())
            many = await api.call("GET", f"{path}?limit=1", headers=case.accept(many=True))
            assert (one.status_code, many.status_code) == (
                (200, 200) if is_served(case, path) else (406, 406)
            )
            for response, is_list in ((one, False), (many, True)) if is_served(case, path) else ():
                found = document(response, case)
                assert (found["apiVersion"], found["kind"]) == case.type_of(SOURCES[path], many=is_list)
                assert metadata_in(found) == metadata_in(plain), case
                assert not is_list or found["metadata"]["continue"]

    run(test)


@pytest.mark.parametrize("path", SOURCES)
def test_watches_and_streaming_lists(path: str) -> None:
    async def watched(api: Harness, case: Case, query: str) -> list[tuple[str, str]]:
        headers = case.accept() | {"accept-encoding": "identity"}  # httpx reads only one gzip member
        response = await api.call("GET", f"{path}?watch=1&allowWatchBookmarks=1{query}", headers=headers)
        found = []
        for at, (event_type, obj) in enumerate(frames(response, case)):
            if event_type == "ERROR":
                found.append((event_type, f"{obj['kind']} {obj['code']}"))
                continue
            assert (obj["apiVersion"], obj["kind"]) == case.type_of(SOURCES[path]), (case, event_type)
            assert bool(obj.get("columnDefinitions")) == (case.shape == TABLE and at == 0)
            (metadata,) = metadata_in(obj)
            assert metadata["resourceVersion"] == obj["metadata"]["resourceVersion"]
            found.append((event_type, metadata.get("name") or "".join(metadata.get("annotations", ()))))
        return found

    async def test(api: Harness) -> None:
        await define(api)
        since = await fill(api, path)
        api.server.watches.stopping = True  # a watch then closes when it has nothing more to send
        added, end = [("ADDED", name) for name in "abc"], ("BOOKMARK", "")
        for case in CASES:
            if case.media == YAML or not is_served(case, path):
                assert (await api.call("GET", f"{path}?watch=1", headers=case.accept())).status_code == 406
                continue
            changes = [*added, ("MODIFIED", "a"), ("DELETED", "c"), end]
            assert await watched(api, case, f"&resourceVersion={since}") == changes
            assert await watched(api, case, STREAMING) == [
                *added[:2],
                ("BOOKMARK", "k8s.io/initial-events-end"),
                end,
            ]
        api.server.cacher.forget_events_up_to(api.server.cacher.revision)
        for case in CASES:
            if case.media != YAML and is_served(case, path):
                assert await watched(api, case, f"&resourceVersion={since}") == [("ERROR", "Status 410")]

    run(test)


def test_every_kind_has_a_bookmark_in_every_media_type() -> None:
    for kind in SCHEME:
        obj = {"kind": kind.kind, "apiVersion": kind.api_version, "metadata": {"resourceVersion": "77"}}
        for media_type in (
            MediaType(),
            MediaType(TABLE),
            MediaType(PARTIAL),
            MediaType(protobuf=True),
            MediaType(PARTIAL, protobuf=True),
        ):
            assert b"77" in Framer(kind, media_type).of_object("BOOKMARK", obj)


def test_a_list_in_pieces_is_the_text_of_the_whole_list() -> None:
    texts = {"kept": "ends\n\n", "lines": "a\n...\nb\n", "long": "word " * 60, "zz": "last\n\n\n"}

    async def test(api: Harness) -> None:
        for name in "ab":
            await api.ok("POST", CONFIG_MAPS, config_map(name, **texts))
        await api.ok("POST", CONFIG_MAPS, config_map("large", k="x " * 30_000))
        for case in (Case(JSON), Case(JSON, PARTIAL)):
            whole = await api.ok("GET", CONFIG_MAPS, headers=case.accept(many=True))
            as_yaml = await api.call("GET", CONFIG_MAPS, headers=case._replace(media=YAML).accept(many=True))
            assert as_yaml.content == yamldoc.write(whole)
            indented = await api.call("GET", f"{CONFIG_MAPS}?pretty=1", headers=case.accept(many=True))
            assert indented.content == orjson.dumps(whole, option=orjson.OPT_INDENT_2)
        binary = await api.call("GET", CONFIG_MAPS, headers={"accept": BINARY})
        assert binary.content == protobuf.write(await api.ok("GET", CONFIG_MAPS))

    run(test)


def test_an_object_is_encoded_once_for_all_readers(monkeypatch: pytest.MonkeyPatch) -> None:
    encoded, message = [], encode.message

    def counted(obj: Object, definition: str) -> bytes:
        encoded.append(definition)
        return message(obj, definition)

    async def test(api: Harness) -> None:
        since = (await api.ok("GET", CONFIG_MAPS))["metadata"]["resourceVersion"]
        await api.ok("POST", CONFIG_MAPS, config_map("a"))
        await api.ok("GET", CONFIG_MAPS)
        api.server.watches.stopping = True
        monkeypatch.setattr(encode, "message", counted)
        paths = [f"{CONFIG_MAPS}{end}" for end in ("", "/a", "?watch=1", f"?watch=1&resourceVersion={since}")]
        responses = await asyncio.gather(
            *(api.call("GET", path, headers={"accept": BINARY}) for path in paths)
        )
        assert all(b"default" in response.content for response in responses)
        assert encoded.count("io.k8s.api.core.v1.ConfigMap") == 1

    run(test)


def test_other_responses_are_protobuf_if_the_client_prefers_it() -> None:
    async def test(api: Harness) -> None:
        await api.ok("POST", CONFIG_MAPS, config_map("a"))
        for method, path, kind in [
            ("GET", "/api", "APIVersions"),
            ("GET", "/api/v1", "APIResourceList"),
            ("GET", "/apis", "APIGroupList"),
            ("GET", "/apis/apps", "APIGroup"),
            ("GET", f"{CONFIG_MAPS}/absent", "Status"),
            ("DELETE", CONFIG_MAPS, "ConfigMapList"),
        ]:
            response = await api.call(method, path, headers={"accept": f"{BINARY}, */*"})
            assert document(response, Case(BINARY))["kind"] == kind

    run(test)
