"""The fake API for controllers, used as a transport. It has discovery, and injects faults into writes.

faults/stage.py and tests/real/control run the controllers against the real server.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Any

import orjson

from apimachinery.objects import Object
from kubeclient.http1.message import Request, Response
from kubeclient.resources import GVR
from tests.support.fakeapi.server import Call, Server
from tests.support.fakeapi.store import Selection, path_of

VERBS = ["create", "delete", "deletecollection", "get", "list", "patch", "update", "watch"]


class Killed(Exception):
    """The fault that kills the process under test at this call."""


class MemoryApi(Server):
    """`before` and `after` get the method and the path of each write. They may raise to inject a fault."""

    def __init__(self) -> None:
        super().__init__()
        self.writes: list[tuple[str, str]] = []
        self.before: Callable[[str, str], None] = lambda method, path: None
        self.after: Callable[[str, str], None] = lambda method, path: None
        self.dead = False  # the process under test was killed: its requests get no response

    def put(self, gvr: GVR, obj: Object) -> Object:
        """Create or replace an object as another client would, without faults."""
        saved: Object = _copy(self._save(gvr, _copy(obj)))
        return saved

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

    async def send(self, request: Request) -> Response:
        if request.stream:
            return await super().send(request)
        await asyncio.sleep(0)
        if not self.dead:
            try:
                return await super().send(request)
            except Killed:
                self.dead = True
        never: asyncio.Future[Response] = asyncio.Future()
        return await never

    def _handle(self, call: Call) -> Object:
        if call.method == "GET":
            return self._discovery(call.path.rstrip("/")) or super()._handle(call)
        self.before(call.method, call.path)
        self.writes.append((call.method, call.path))
        result = super()._handle(call)
        self.after(call.method, call.path)
        return result

    def _discovery(self, path: str) -> Object | None:
        if path == "/api":
            return {"kind": "APIVersions", "versions": ["v1"]}
        if path == "/apis":
            served = sorted({(group, version) for group, version, _ in self.kinds if group})
            groups = [
                {"name": group, "versions": [{"version": version}], "preferredVersion": {"version": version}}
                for group, version in served
            ]
            return {"kind": "APIGroupList", "groups": groups}
        api_version = path.removeprefix("/api/").removeprefix("/apis/")
        kinds = [gvr for gvr in self.kinds.values() if gvr.api_version == api_version]
        resources = [
            {"name": gvr.resource, "namespaced": gvr.namespaced, "kind": gvr.kind, "verbs": VERBS}
            for gvr in kinds
            if not gvr.kind.endswith("Review")
        ]
        return {"kind": "APIResourceList", "resources": resources} if kinds else None


def _copy(value: Any) -> Any:
    return orjson.loads(orjson.dumps(value))
