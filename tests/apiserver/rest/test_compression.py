"""Large responses are compressed by Kubernetes' rule, in both versions of HTTP."""

from __future__ import annotations

import asyncio
import gzip
import zlib
from typing import Any

import orjson
import pytest

from apiserver.rest.chain import Describe
from apiserver.rest.compression import THRESHOLD, Compress
from tests.apiserver.harness import CONFIG_MAPS, Harness, client_of, config_map, run

TEXT = "hardway " * 40_000


@pytest.mark.parametrize("version", ["1.1", "2"])
def test_which_responses_are_compressed(version: str) -> None:
    cases = [
        ("GET", "", "gzip", "gzip"),
        ("GET", "/large", "deflate, gzip", "gzip"),
        ("GET", "/small", "gzip", None),
        ("GET", "", "identity", None),
        ("GET", "", "gzip;q=0", None),
        ("HEAD", "/large", "gzip", None),
        ("GET", "?watch=1&timeoutSeconds=1&fieldSelector=metadata.name=large", "gzip", None),
    ]

    async def test(api: Harness) -> None:
        await api.ok("POST", CONFIG_MAPS, config_map("large", text=TEXT))
        await api.ok("POST", CONFIG_MAPS, config_map("small"))
        async with client_of(api.server.app, version) as client:
            requested = (
                client.request(method, CONFIG_MAPS + rest, headers={"accept-encoding": accepted})
                for method, rest, accepted, _ in cases
            )
            for response, (method, rest, _, encoding) in zip(
                await asyncio.gather(*requested), cases, strict=True
            ):
                assert response.http_version == f"HTTP/{version}"
                assert response.headers.get("content-encoding") == encoding, (method, rest)
                assert method == "HEAD" or (
                    orjson.loads(response.content) and (TEXT in response.text) != (rest == "/small")
                )
                if encoding:
                    assert (
                        response.headers["vary"] == "Accept-Encoding"
                        and response.num_bytes_downloaded < 10_000
                    )

    run(test)


STREAMING = "sendInitialEvents=true&resourceVersionMatch=NotOlderThan"


@pytest.mark.parametrize(
    ("version", "query", "flags", "compressed"),
    [
        ("1.1", f"{STREAMING}&allowWatchBookmarks=true", [], True),
        ("2", f"{STREAMING}&allowWatchBookmarks=true", [], True),
        ("2", "allowWatchBookmarks=true", [], True),
        ("2", STREAMING, [], False),
        ("2", f"{STREAMING}&allowWatchBookmarks=true", ["--emulated-version=1.36"], False),
    ],
)
def test_a_watch_that_replaces_a_list(version: str, query: str, flags: list[str], compressed: bool) -> None:
    async def test(api: Harness) -> None:
        await api.ok("POST", CONFIG_MAPS, config_map("first"))
        async with (
            client_of(api.server.app, version) as client,
            client.stream("GET", f"{CONFIG_MAPS}?watch=1&{query}") as response,
        ):
            assert response.headers.get("content-encoding") == ("gzip" if compressed else None)
            chunks = response.aiter_raw()
            for name, following in (("first", "second"), ("second", "third")):
                chunk = await anext(chunks)  # each is whole, so its client need not wait for the next
                assert f'"name":"{name}"'.encode() in (gzip.decompress(chunk) if compressed else chunk)
                if compressed:  # Go's reader hands over only what was flushed before the member's end
                    flushed = chunk[: chunk.rindex(b"\x00\x00\xff\xff") + 4]
                    assert zlib.decompressobj(31).decompress(flushed) == gzip.decompress(chunk)
                await api.ok("POST", CONFIG_MAPS, config_map(following))

    run(test, *flags)


@pytest.mark.parametrize(
    ("sizes", "headers", "compressed"),
    [
        ([0], [], False),
        ([THRESHOLD - 1, 1, 0], [], False),
        ([THRESHOLD, 1], [], True),
        ([0, 1 << 20, 0, 5, 0], [], True),
        ([1 << 20], [(b"content-encoding", b"br")], False),
    ],
)
def test_a_response_of_unknown_length(sizes: list[int], headers: list[Any], compressed: bool) -> None:
    pieces, sent = [bytes([number]) * size for number, size in enumerate(sizes)], []

    async def app(scope: Any, receive: Any, send: Any) -> None:
        await send({"type": "http.response.start", "status": 200, "headers": headers})
        for number, piece in enumerate(pieces, 1):
            await send({"type": "http.response.body", "body": piece, "more_body": number < len(pieces)})

    async def note(message: Any) -> None:
        sent.append(message)

    scope = {"type": "http", "method": "GET", "raw_path": b"/", "query_string": b""}
    asyncio.run(Describe(Compress(app))({**scope, "headers": [(b"accept-encoding", b"gzip")]}, None, note))
    head, *parts = sent
    body = b"".join(part["body"] for part in parts)
    assert ((b"content-encoding", b"gzip") in head["headers"]) == compressed
    assert (gzip.decompress(body) if compressed else body) == b"".join(pieces)
    assert [bool(part.get("more_body")) for part in parts] == [True] * (len(parts) - 1) + [False]
