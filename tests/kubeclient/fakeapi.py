"""The fake API for tests of clients. It speaks real HTTP on loopback.

Tests request faults: `compact` deletes the history, `cut` breaks all watches, and `responses` are sent before
anything else. The client meets the real server in test_kubeclient_apiserver.py.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections import deque
from collections.abc import AsyncIterator
from typing import Any

import orjson

from apimachinery.objects import Object, name, uid
from componentbase.http import server
from kubeclient.http1.message import Request, Response
from kubeclient.rest import RestClient
from kubeclient.transport import Target
from tests.support.fakeapi.server import Server
from tests.support.fakeapi.store import Selection


class FakeApi(Server):
    def __init__(self) -> None:
        super().__init__()
        self.requests: list[tuple[str, str]] = []
        self.responses: deque[tuple[int, dict[str, str], Any]] = deque()
        self.lists = 0
        self.port = 0

    @property
    def watchers(self) -> int:
        return len(self.open_watches)

    def put(self, collection: str, obj: Object) -> Object:
        """Store an object below a collection path such as /api/v1/namespaces/a/pods."""
        path = f"{collection}/{name(obj)}"
        default_uid = uid(self.objects.get(path, {})) or f"uid-{next(self._numbers)}"
        return self.record(path, {**obj, "metadata": {"uid": default_uid, **obj["metadata"]}})

    def compact(self) -> None:
        self.compacted = self.revision
        self.forget_history()

    def cut(self) -> None:
        for watch in self.open_watches:
            watch.is_open = False
        self.wake_watches()

    async def send(self, request: Request) -> Response:
        self.requests.append((request.method, request.path))
        if not self.responses:
            return await super().send(request)
        status, headers, body = self.responses.popleft()
        return Response(status, headers, body if isinstance(body, bytes) else orjson.dumps(body))

    def _list(self, selection: Selection, query: dict[str, str]) -> Object:
        self.lists += 1
        return super()._list(selection, query)


@contextlib.asynccontextmanager
async def running(api: FakeApi | None = None) -> AsyncIterator[tuple[FakeApi, RestClient]]:
    api = api or FakeApi()
    listening: asyncio.Future[int] = asyncio.get_running_loop().create_future()
    async with asyncio.TaskGroup() as group:
        serving = group.create_task(server.serve(api, on_listening=listening.set_result, shutdown_grace=0.2))
        api.port = await listening
        try:
            async with RestClient(Target(f"http://127.0.0.1:{api.port}")) as client:
                yield api, client
        finally:
            serving.cancel()
