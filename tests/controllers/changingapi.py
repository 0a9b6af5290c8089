"""The API in memory, with CRDs that come and go, and with restores of its store."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator, Callable, Iterator

from apimachinery.objects import Object
from componentbase.tasks import Background
from controllers.options import Options
from controllers.runtime import Context, Runnable
from kubeclient.http1.message import Request, Response
from kubeclient.manager.loops import run_controllers
from kubeclient.resources import CUSTOMRESOURCEDEFINITIONS, GVR
from kubeclient.rest import RestClient
from kubeclient.transport import Target
from tests.support.fakeapi.api import FakeApi
from tests.support.fakeapi.store import Watch

Snapshot = tuple[int, dict[str, Object]]


def shops(version: str, number: int = 0) -> GVR:
    return GVR(f"g{number}.example.com", version, "shops", True, "Shop")


class ChangingApi(FakeApi):
    def __init__(self) -> None:
        super().__init__()
        self.failing_groups: set[str] = set()  # as with a dead APIService
        self.lagging: set[GVR] = set()  # their watches deliver nothing

    @property
    def watches(self) -> list[GVR]:
        return [watch.selection.gvr for watch in self.open_watches]

    def serve(self, gvr: GVR, *, with_crd: bool = True) -> None:
        """Serve a resource in this version only."""
        self.stop_serving(gvr)
        self.kinds[gvr[:3]] = gvr
        if with_crd:
            versions = [{"name": gvr.version, "served": True}]
            spec = {"group": gvr.group, "names": {"kind": gvr.kind}, "versions": versions}
            status = {"conditions": [{"type": "Established", "status": "True"}]}
            self.put(
                CUSTOMRESOURCEDEFINITIONS,
                {"metadata": {"name": gvr.qualified}, "spec": spec, "status": status},
            )

    def stop_serving(self, gvr: GVR) -> None:
        self.kinds = {key: other for key, other in self.kinds.items() if other.qualified != gvr.qualified}
        self.wake_watches()

    def delete_crd(self, gvr: GVR) -> None:
        for obj in self.all(gvr):
            self.drop(gvr, obj["metadata"]["name"], obj["metadata"]["namespace"])
        self.stop_serving(gvr)
        self.drop(CUSTOMRESOURCEDEFINITIONS, gvr.qualified)

    def snapshot(self) -> Snapshot:
        return self.revision, dict(self.objects)

    def restore(self, snapshot: Snapshot) -> None:
        self.revision, objects = snapshot
        self.objects = dict(objects)
        self.forget_history()

    async def send(self, request: Request) -> Response:
        if any(request.target.startswith(f"/apis/{group}/".encode()) for group in self.failing_groups):
            self.requests.append((request.method, request.path))
            return Response(503, content=b"service unavailable")
        return await super().send(request)

    def _new_events(self, watch: Watch) -> Iterator[Object]:
        if watch.selection.gvr not in self.lagging:
            yield from super()._new_events(watch)


@contextlib.asynccontextmanager
async def managing(api: FakeApi, *builders: Callable[[Context], Runnable]) -> AsyncIterator[None]:
    """Run controllers as the manager does. It is meant for virtual time."""
    async with RestClient(Target("http://api"), transport=api) as client, Background("test") as background:
        background.spawn("manager", run_controllers(client, Options(), builders))
        await asyncio.sleep(2)
        yield
