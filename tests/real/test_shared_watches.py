"""Our client's watches over HTTP/2, with Go's server."""

from __future__ import annotations

import asyncio
import contextlib
from pathlib import Path

import pytest

from kubeclient.resources import CONFIGMAPS
from kubeclient.rest import RestClient
from tests.real import servers

pytestmark = [pytest.mark.slow, pytest.mark.needs("etcd", "kube-apiserver")]
NAMES = ["a", "b", "c"]


def test_each_watch_gets_more_than_its_window(tmp_path: Path) -> None:
    async def seen(client: RestClient) -> list[str]:
        events = client.watch(CONFIGMAPS, "default", resource_version="0", bookmarks=False)
        async with contextlib.aclosing(events):
            return sorted([(await anext(events)).object["metadata"]["name"] for _ in NAMES])

    async def main(kubeconfig: Path) -> None:
        async with RestClient.from_kubeconfig(kubeconfig) as client:
            for name in NAMES:
                body = {"metadata": {"name": name}, "data": {"key": "x" * 700_000}}
                await client.create(CONFIGMAPS, body, "default")
            assert await asyncio.gather(*(seen(client) for _ in range(5))) == [NAMES] * 5

    with servers.real(tmp_path) as running:
        asyncio.run(main(running.admin))
