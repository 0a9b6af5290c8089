"""Responses of webhooks and other servers are read only up to a limit."""

from __future__ import annotations

import asyncio
import contextlib
import gzip
import random
import ssl
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest

from apimachinery.protobuf.wire import delimited, integer
from apiserver.admission.webhookreview import SCHEMA
from apiserver.kinds import SCHEME
from apiserver.registry import webhookresponses
from apiserver.registry.backends import Backends
from apiserver.registry.webhookclient import WebhookClient
from apiserver.registry.webhookresponses import Unusable
from tests.apiserver.admission.webhooks import credentials
from tests.apiserver.harness import Harness, run

CHUNK = b"x" * 1000
HEAD = b"HTTP/1.1 200 OK\r\ncontent-type: application/json\r\ntransfer-encoding: chunked\r\n\r\n"


class Chunks:
    """Counts how many of its chunks were read."""

    def __init__(self, *chunks: bytes) -> None:
        self.left = list(chunks)

    async def __aiter__(self) -> AsyncIterator[bytes]:
        while self.left:
            yield self.left.pop(0)


def read(stream: Chunks, limit: int, **headers: str) -> Any:
    body = asyncio.run(webhookresponses.read(headers, stream, limit))
    return webhookresponses.decode(body, {"a": "int32"})


def test_a_document_of_just_the_bound_is_read() -> None:
    stream = Chunks(b'{"a":', b"1}")
    assert read(stream, 7) == {"a": 1}


def test_reading_stops_at_the_bound() -> None:
    stream = Chunks(*[CHUNK] * 100)
    with pytest.raises(webhookresponses.Unusable, match="larger than 2500 bytes"):
        read(stream, 2500)
    assert len(stream.left) == 97


@pytest.mark.parametrize(
    ("body", "headers", "why"),
    [
        (b"{", {}, "unexpected end"),
        (b"[]", {}, "must be an object"),
        (b"\x1f\x8b", {"content-encoding": "gzip"}, "not valid gzip"),
        (gzip.compress(bytes(101), mtime=0), {"content-encoding": "gzip"}, "larger than 100 bytes"),
    ],
)
def test_what_is_no_document(body: bytes, headers: dict[str, str], why: str) -> None:
    with pytest.raises(webhookresponses.Unusable, match=why):
        read(Chunks(body), 100, **headers)


@pytest.mark.parametrize(
    ("encoding", "body"), [("GZip", gzip.compress(b'{"a":1}', mtime=0)), ("utf-8", b'{"a":1}')]
)
def test_only_gzip_is_an_encoding(encoding: str, body: bytes) -> None:
    assert read(Chunks(body[:3], body[3:]), 100, **{"content-encoding": encoding}) == {"a": 1}


REVIEW = {"apiVersion": "admission.k8s.io/v1", "kind": "AdmissionReview"}
TYPE = delimited(1, b"admission.k8s.io/v1") + delimited(2, b"AdmissionReview")
RESPONSE = delimited(1, b"u") + integer(2, 0) + delimited(3, delimited(3, b"never"))
REFUSAL = '{"response": {"uid": "u", "allowed": false, "status": {"message": "never"}}}'
REFUSALS = {
    "byte order mark": REFUSAL.encode("utf-8-sig"),
    "UTF-16": REFUSAL.encode("utf-16"),
    "YAML": b"response:\n  uid: u\n  allowed: no\n  status: {message: never}\n",
    "protobuf": b"k8s\0" + delimited(1, TYPE) + delimited(2, delimited(2, RESPONSE)),
}


@pytest.mark.parametrize("form", REFUSALS)
def test_a_refusal_is_read_in_each_format_of_kube_apiserver(form: str) -> None:
    response = asyncio.run(webhookresponses.decode_review(REFUSALS[form], SCHEMA, REVIEW))["response"]
    assert (response["uid"], response["allowed"], response["status"]["message"]) == ("u", False, "never")


@pytest.mark.parametrize(
    "number", ["1e999", "-1E+999", "9" * 5000, '[{"a": 1e999, "a": 1}]'], ids=lambda n: n[:9]
)
@pytest.mark.parametrize("before", ['"response"', '"uid"', '"message"'])
def test_a_refusal_holds_with_any_number_in_an_unknown_field(number: str, before: str) -> None:
    body = REFUSAL.replace("never", "1e999").replace(before, f'"score": {number}, {before}')
    response = asyncio.run(webhookresponses.decode_review(body.encode(), SCHEMA, REVIEW))["response"]
    assert (response["allowed"], response["status"]["message"]) == (False, "1e999")


@pytest.mark.parametrize("schema", ["int32", "number", "string", "quantity", "raw", {"b": "raw"}, ["raw"]])
def test_a_known_field_takes_no_number_that_is_out_of_range(schema: Any) -> None:
    with pytest.raises(webhookresponses.Unusable, match="json: a: "):
        webhookresponses.decode(b'{"a": 1e999}', {"a": schema})


@pytest.mark.parametrize("rest", ["NaN", "Infinity", "01e999", "[" * 300 + "]" * 300], ids=lambda n: n[:9])
def test_such_a_number_excuses_no_other_fault(rest: str) -> None:
    with pytest.raises(webhookresponses.Unusable):
        webhookresponses.decode(f'{{"b": 1e999, "c": {rest}}}'.encode(), {"a": "int32"})


@pytest.mark.parametrize("form", REFUSALS)
def test_a_damaged_review_is_read_or_unusable(form: str) -> None:
    rng = random.Random(1)

    async def test() -> None:
        for _ in range(200):
            body = bytearray(REFUSALS[form])
            body[rng.randrange(len(body))] = rng.randrange(256)
            with contextlib.suppress(Unusable):
                assert isinstance(await webhookresponses.decode_review(bytes(body), SCHEMA, REVIEW), dict)

    asyncio.run(test())


def test_a_webhook_that_never_stops_sending_is_cut_off(tmp_path: Path) -> None:
    """Without the limit, the call would last until its deadline."""
    cert, key, bundle = credentials(tmp_path)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(cert, key)
    left = asyncio.Event()

    async def endless(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await reader.readuntil(b"\r\n\r\n")
        writer.write(HEAD)
        try:
            while True:
                writer.write(b"%x\r\n" % len(CHUNK) + CHUNK + b"\r\n")
                await writer.drain()
        except OSError:
            left.set()
        finally:
            writer.transport.abort()

    async def test(api: Harness) -> None:
        server = await asyncio.start_server(endless, "127.0.0.1", 0, ssl=context)
        async with server, asyncio.timeout(60):
            url = f"https://127.0.0.1:{server.sockets[0].getsockname()[1]}/"
            client = WebhookClient(api.server.hooks, Backends(api.server.cacher, SCHEME), max_response=10_000)
            with pytest.raises(Unusable, match="the response is larger than 10000 bytes"):
                await client.post({"url": url, "caBundle": bundle}, {}, {}, 30)
            await left.wait()

    run(test)
