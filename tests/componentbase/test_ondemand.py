"""The first HTTP clients of a gRPC port wait for the import of the server."""

from __future__ import annotations

import asyncio
import subprocess
import sys
from typing import Any

import httpx
import pytest

from componentbase.grpcwire.server import Server
from componentbase.http import ondemand


async def count_bytes(scope: Any, receive: Any, send: Any) -> None:
    size, more = 0, True
    while more:
        message = await receive()
        size, more = size + len(message["body"]), message["more_body"]
    await send({"type": "http.response.start", "status": 200, "headers": []})
    await send({"type": "http.response.body", "body": b"%d" % size})


def test_waiting_clients_lose_no_byte_and_a_failed_import_is_repeated(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    async def test() -> None:
        web, sizes = ondemand.OnDemand(count_bytes), [3_000_000, 0, 10]
        async with (
            Server({}, other=web.protocol) as server,
            httpx.AsyncClient(trust_env=False, timeout=60) as client,
            asyncio.TaskGroup() as tasks,
        ):
            url = f"http://127.0.0.1:{await server.listen('127.0.0.1', 0)}/"
            running = tasks.create_task(web.run())
            with monkeypatch.context() as patch:
                patch.setattr(ondemand, "_SERVER", "componentbase.http.missing")
                with pytest.raises((httpx.NetworkError, httpx.RemoteProtocolError)):
                    await client.get(url)
            answers = await asyncio.gather(*(client.post(url, content=bytes(size)) for size in sizes))
            assert [int(each.text) for each in answers] == sizes
            running.cancel()
            await web.end(1.0)

    asyncio.run(test())


def test_a_store_member_starts_without_uvicorn() -> None:
    program = "import sys, etcdlite.app; print('uvicorn' in sys.modules)"
    assert subprocess.check_output([sys.executable, "-c", program], timeout=60) == b"False\n"
