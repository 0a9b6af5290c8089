"""pods/log with a kubelet that does not finish its response."""

from __future__ import annotations

import asyncio
from pathlib import Path
from typing import Any

import httpx
import pytest

from tests.apiserver.harness import PODS, Harness, client_of
from tests.apiserver.rest import fakekubelet

pytestmark = pytest.mark.medium


def unfinished(status: int, text: str, *, hangs: bool) -> Any:
    """A kubelet that sends the start of a body. Then it hangs, or drops the connection."""

    async def kubelet(scope: Any, receive: Any, send: Any) -> None:
        await send({"type": "http.response.start", "status": status, "headers": []})
        await send({"type": "http.response.body", "body": text.encode(), "more_body": True})
        while hangs and (await receive())["type"] != "http.disconnect":
            pass

    return kubelet


@pytest.mark.parametrize("version", ["1.1", "2"])
def test_the_client_learns_that_a_log_is_incomplete(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture, version: str
) -> None:
    async def test(api: Harness, port: int) -> None:
        async with client_of(api.server.app, version) as client:
            with pytest.raises(httpx.TransportError):
                await client.get(f"{PODS}/p/log")

    monkeypatch.setattr(fakekubelet, "kubelet", unfinished(200, "line\n", hangs=False))
    asyncio.run(fakekubelet.with_node(tmp_path, test))
    assert "error 503 during the response" in caplog.text
    assert [record for record in caplog.records if record.exc_info] == []


@pytest.mark.parametrize(
    ("text", "hangs", "seconds", "message"),
    [
        pytest.param("no such con", False, 60, "no such con", id="cut off"),
        pytest.param("x" * 5000, True, 60, "x" * 4096, id="too long"),
        pytest.param(" ", True, 0, "the kubelet refused the request", id="too slow"),
    ],
)
def test_an_unfinished_error_keeps_the_status_of_the_kubelet(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, text: str, hangs: bool, seconds: int, message: str
) -> None:
    async def test(api: Harness, port: int) -> None:
        async with asyncio.timeout(20):
            status = await api.fails(404, "NotFound", "GET", f"{PODS}/p/log")
        assert status["message"] == message

    monkeypatch.setattr("apiserver.rest.kubelet.DIAL_TIMEOUT", seconds)
    monkeypatch.setattr(fakekubelet, "kubelet", unfinished(404, text, hangs=hangs))
    asyncio.run(fakekubelet.with_node(tmp_path, test))
