"""What the server keeps for a CRD is small, and goes with it."""

import copy
import gc
import weakref

import pytest

from apimachinery import memo
from apiserver.extensions import structural
from apiserver.storage import watchcache
from apiserver.storage.watchcache import Entry, ResourceCache
from tests.apiserver.extensions.crds import CRDS, SCHEMA, define, new_crd, until
from tests.apiserver.harness import Harness, run

DOCUMENT = "apis/stable.example.com/v1"


def described(text: str) -> dict:
    schema = copy.deepcopy(SCHEMA)
    schema["properties"]["spec"]["description"] = text
    return new_crd(schema={"openAPIV3Schema": schema})


def test_a_compact_schema_lacks_only_the_descriptions() -> None:
    def schema(**more: str) -> dict:
        default = {"type": "object", "default": {"description": "data"}, **more}
        fields = {"description": {"type": "string", **more}, "a": {"type": "string"}, "b": default}
        numbers = {"one": {"default": 1}, "true": {"default": True}}
        below = {"items": {"properties": numbers, **more}, "additionalProperties": {"type": "string", **more}}
        return {"properties": fields, **below, **more}

    found = structural.compact(schema(description="long"))
    assert found == schema()
    assert found["properties"]["a"] is found["properties"]["description"]
    assert found["items"]["properties"]["true"]["default"] is True


def test_the_hash_of_a_document_changes_with_a_description() -> None:
    async def body(api: Harness) -> None:
        links = []
        for text in ("first", "second", "first"):
            await define(api, described(text))
            links.append((await api.ok("GET", "/openapi/v3"))["paths"][DOCUMENT]["serverRelativeURL"])
            response = await api.call("GET", links[-1])
            assert f'"description":"{text}"' in response.text
            assert response.headers["etag"].strip('"') in links[-1]
            await api.ok("DELETE", f"{CRDS}/widgets.stable.example.com")
            await until(api, 404, "GET", f"{CRDS}/widgets.stable.example.com")
        assert links[0] == links[2] != links[1]

    run(body)


def test_the_documents_do_not_keep_a_deleted_kind() -> None:
    async def body(api: Harness) -> None:
        await define(api)
        [kind] = api.server.scheme.kinds_of("stable.example.com", "v1")
        validator = weakref.ref(kind.strategy.validate.__self__)
        del kind
        await api.ok("GET", f"/openapi/v3/{DOCUMENT}")
        await api.ok("DELETE", f"{CRDS}/widgets.stable.example.com")
        await until(api, 404, "GET", f"{CRDS}/widgets.stable.example.com")
        await until(api, 404, "GET", "/apis/stable.example.com/v1")
        api.server._forget(0)
        gc.collect()
        assert validator() is None

    run(body)


@pytest.mark.parametrize(("size", "least", "most"), [(1, 1000, 1000), (50, 200, 401), (10_000, 100, 100)])
def test_the_log_is_limited_by_bytes(
    monkeypatch: pytest.MonkeyPatch, size: int, least: int, most: int
) -> None:
    monkeypatch.setattr(watchcache, "LOG_BYTES", 10_000)
    cache = ResourceCache()
    for revision in range(1, 1001):
        cache.apply("a", revision, Entry("a", "", "a", revision, b"", b"x" * size, {}, {}))
    events = cache.events_since(cache.position_after(cache.floor))
    assert least <= len(events) <= most
    assert [each.revision for each in events] == list(range(cache.floor + 1, 1001))


def test_long_texts_do_not_stay_in_a_cache() -> None:
    length = memo.remembered(1000)(len)
    for number in range(100):
        assert length(f"{number:02}" * (memo.MAX_BYTES // 20)) == memo.MAX_BYTES // 20 * 2
        assert length.cache_info().currsize <= 10
    assert (length("short"), length("short"), length.cache_info().hits) == (5, 5, 1)
