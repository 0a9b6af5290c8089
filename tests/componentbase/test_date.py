"""The Date header of the HTTP server."""

from __future__ import annotations

import asyncio
import time

import pytest

from tests.componentbase.httpapp import app, on_loop, serving, wait_closed


def test_each_response_has_the_time_of_its_request(monkeypatch: pytest.MonkeyPatch) -> None:
    async def test() -> None:
        async with serving(app) as port:
            reader, writer = await asyncio.open_connection("127.0.0.1", port)
            for second in (1, 7):
                monkeypatch.setattr(time, "time", lambda now=second: now)
                writer.write(b"GET / HTTP/1.1\r\nHost: x\r\n\r\n")
                assert b"date: Thu, 01 Jan 1970 00:00:0%d GMT" % second in await reader.readuntil(b"}")
            writer.close()
            await wait_closed(writer)

    on_loop(test)
