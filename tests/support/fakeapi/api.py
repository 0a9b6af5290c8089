"""The fake API as tests use it: direct access to its objects, a record of its requests, and faults."""

from __future__ import annotations

import asyncio
import contextlib
from collections import deque
from collections.abc import AsyncIterator, Callable
from typing import Any

import orjson

from apimachinery import objects as o
from apimachinery.objects import Object
from componentbase.http import server
from kubeclient.http1.message import Request, Response
from kubeclient.resources import GVR
from kubeclient.rest import RestClient
from kubeclient.transport import Target
from tests.support.fakeapi.server import Call, Server
from tests.support.fakeapi.store import Selection, path_of


class Killed(Exception):
    """The fault that kills the process under test at this call."""


class FakeApi(Server):
    """`before` and `after` get the method and the path of each write. They may raise to inject a fault."""

    def __init__(self) -> None:
        super().__init__()
        self.requests: list[tuple[str, str]] = []  # the method and the path
        self.writes: list[tuple[str, str]] = []
        self.lists = 0
        self.port = 0  # see `running`
        self.before: Callable[[str, str], None] = lambda method, path: None
        self.after: Callable[[str, str], None] = lambda method, path: None
        self.responses: deque[tuple[int, dict[str, str], Any]] = deque()  # for the next requests
        self.dead = False  # the process under test was killed: its requests get no response

    @property
    def watchers(self) -> int:
        return len(self.open_watches)

    def put(self, gvr: GVR, obj: Object) -> Object:
        """Create or replace an object as another client would, without faults."""
        saved: Object = _copy(self._save(gvr, _copy(obj)))
        return saved

    def store(self, collection: str, obj: Object) -> Object:
        """Store an object below a path such as /api/v1/namespaces/a/pods. Only a missing uid is added."""
        path = f"{collection}/{o.name(obj)}"
        default_uid = o.uid(self.objects.get(path, {})) or f"uid-{next(self._numbers)}"
        return self.record(path, {**obj, "metadata": {"uid": default_uid, **obj["metadata"]}})

    def get(self, gvr: GVR, name: str, namespace: str = "") -> Object | None:
        found: Object | None = _copy(self.objects.get(path_of(gvr, namespace, name)))
        return found

    def all(self, gvr: GVR, namespace: str = "") -> list[Object]:
        return [_copy(obj) for obj in self.select(Selection(gvr, namespace, {})).values()]

    def drop(self, gvr: GVR, name: str, namespace: str = "") -> None:
        """Remove an object completely, as when a kubelet has terminated a pod."""
        path = path_of(gvr, namespace, name)
        if path in self.objects:
            self.remove(path)

    async def until(self, condition: Callable[[], object], timeout: float = 10.0) -> None:
        """Wait until a condition on the objects is true. Raises TimeoutError."""
        async with asyncio.timeout(timeout):
            while not condition():
                await self._changed.wait()

    def compact(self) -> None:
        """Delete the history, so that clients must list again."""
        self.compacted = self.revision
        self.forget_history()

    def cut(self) -> None:
        """End all watches."""
        for watch in self.open_watches:
            watch.is_open = False
        self.wake_watches()

    async def send(self, request: Request) -> Response:
        self.requests.append((request.method, request.path))
        if self.responses:
            status, headers, body = self.responses.popleft()
            return Response(status, headers, body if isinstance(body, bytes) else orjson.dumps(body))
        if request.stream:
            return await super().send(request)
        await asyncio.sleep(0)  # as over a network, others run in between
        if not self.dead:
            try:
                return await super().send(request)
            except Killed:
                self.dead = True
        never: asyncio.Future[Response] = asyncio.Future()
        return await never

    def _handle(self, call: Call) -> Object:
        if call.method == "GET":
            return super()._handle(call)
        self.before(call.method, call.path)
        self.writes.append((call.method, call.path))
        result = super()._handle(call)
        self.after(call.method, call.path)
        return result

    def _list(self, selection: Selection, query: dict[str, str]) -> Object:
        self.lists += 1
        return super()._list(selection, query)


@contextlib.asynccontextmanager
async def running(api: FakeApi | None = None) -> AsyncIterator[tuple[FakeApi, RestClient]]:
    """Serve the API over HTTP on loopback, for a test that needs a real connection."""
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


def _copy(value: Any) -> Any:
    return orjson.loads(orjson.dumps(value))
