"""The API server as a whole daemon, with a client and with the webhooks that it may call."""

from __future__ import annotations

import asyncio
import contextlib
import time
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import httpx
import orjson
import pytest

from apimachinery.objects import Object
from apiserver import app
from apiserver.registry import webhookconnections
from kubeclient.http1.message import Request, Response
from tests.apiserver import harness
from tests.apiserver.storage.memory import MemoryStore
from tests.support.polling import poll_async
from tests.support.ports import free_port
from tests.support.wholedaemon import clients
from tests.support.wholedaemon.daemon import Daemon

CONFIG = "apiserver.config.k8s.io/v1"
WHO_AM_I = "/apis/authentication.k8s.io/v1/selfsubjectreviews"


class Webhooks:
    """Stands for every webhook. It knows each token as a user, and lets only `ann` do anything."""

    def __init__(self) -> None:
        self.calls: list[tuple[float, str, Object]] = []  # the time, the host and the body
        self.is_down = False

    async def send(self, request: Request) -> Response:
        body = orjson.loads(request.body or b"{}")
        self.calls.append((time.monotonic(), request.header("host"), body))
        spec = body.get("spec", {})
        status = {"allowed": spec.get("user") == "ann"}
        if body["kind"] == "TokenReview":
            status = {"authenticated": True, "user": {"username": spec["token"]}}
            status["audiences"] = spec.get("audiences", [])

        async def content() -> AsyncIterator[bytes]:
            yield orjson.dumps(body | {"status": status})

        return Response(500 if self.is_down else 200, {"content-type": "application/json"}, stream=content())

    async def aclose(self) -> None:
        """It has no connections."""


class ApiServer(Daemon):
    """The token `admin` may do anything."""

    def __init__(self, folder: Path) -> None:
        super().__init__(app.main, folder)
        self.port, self.webhooks, self._app = free_port(), Webhooks(), None
        self._has_socket = True
        self.flags += [
            "--bind-address=127.0.0.1",
            f"--secure-port={self.port}",
            f"--cert-dir={folder}/certs",
            "--advertise-address=192.0.2.1",
            "--service-cluster-ip-range=10.32.0.0/24",
            f"--token-auth-file={self.files.write('tokens.csv', 'admin,admin,1,system:masters')}",
        ]

    def replace_etcd(self, patch: pytest.MonkeyPatch) -> None:
        """Use a store in memory that has the default objects. Each run gets a new one."""
        defaults = harness.store_after_first_start()

        def new_store(*_: object, **__: object) -> MemoryStore:
            self.store = defaults.copy()
            return self.store

        patch.setattr(app, "EtcdStore", type("NoEtcd", (), {"__new__": new_store}))  # it must be a class
        patch.setattr(app, "EtcdClient", lambda *_, **__: contextlib.nullcontext())
        self.flags.append("--etcd-servers=http://unused.test:2379")

    def replace_sockets(self, patch: pytest.MonkeyPatch) -> None:
        async def serve(served: Any, **_: object) -> None:
            self._app = served
            try:
                await asyncio.Event().wait()
            finally:
                self._app = None

        patch.setattr(app, "serve", serve)
        patch.setattr(webhookconnections, "open_transport", lambda *_: self.webhooks)
        self._has_socket = False

    async def call(
        self, method: str, path: str, body: Any = None, *, token: str = "admin", **options: Any
    ) -> httpx.Response:
        headers = options.pop("headers", {}) | ({"authorization": f"Bearer {token}"} if token else {})
        url = f"https://127.0.0.1:{self.port}{path}"
        if self._has_socket:
            return await clients.request(url, method, json=body, headers=headers, **options)
        await poll_async(lambda: self._app)
        async with httpx.AsyncClient(transport=httpx.ASGITransport(self._app)) as client:
            return await client.request(method, url, json=body, headers=headers)

    async def ok(self, method: str, path: str, body: Any = None, **options: Any) -> Object:
        response = await self.call(method, path, body, **options)
        assert response.is_success, response.text
        return response.json()

    async def ready(self) -> None:
        async def is_ready() -> bool:
            return (await self.call("GET", "/readyz")).is_success

        await poll_async(is_ready, pause=0.05)

    async def user_of(self, token: str = "", **options: Any) -> Object:
        """The user that the server sees in a request, or {} if it knows none."""
        response = await self.call("POST", WHO_AM_I, {}, token=token, **options)
        assert response.status_code in (201, 401), response.text
        return response.json()["status"]["userInfo"] if response.is_success else {}
