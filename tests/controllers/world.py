"""Controllers with the API in memory, virtual time, and a simulated kubelet and scheduler."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator, Callable, Sequence
from typing import Any

from apimachinery.objects import Object
from componentbase import virtualtime
from controllers.options import Options
from controllers.runtime import Context, Runnable
from kubeclient.fence import Fence
from kubeclient.informer import InformerFactory
from kubeclient.resources import PODS
from kubeclient.rest import RestClient
from kubeclient.transport import Target
from tests.support.fakeapi.api import FakeApi


class Events:
    """Recorded events: (type, reason, message)."""

    def __init__(self) -> None:
        self.seen: list[tuple[str, str, str]] = []

    def event(self, obj: Object, type: str, reason: str, message: str) -> None:
        assert obj["kind"] and obj["metadata"]["name"]
        self.seen.append((type, reason, message))

    @property
    def reasons(self) -> list[str]:
        return [reason for _, reason, _ in self.seen]


class World:
    """One API, one clock, and the controllers of one manager."""

    def __init__(self, api: FakeApi | None = None) -> None:
        self.api = api or FakeApi()
        self.events = Events()

    @property
    def clock(self) -> virtualtime.VirtualClock:
        return virtualtime.running_clock()

    @contextlib.asynccontextmanager
    async def running(
        self,
        *builders: Callable[[Context], Runnable],
        options: Options | None = None,
        fence: Fence | None = None,
    ) -> AsyncIterator[Sequence[Runnable]]:
        """Run the controllers. They are killed at the end of the block, without a graceful shutdown."""
        self.api.dead = False
        async with RestClient(Target("http://api"), transport=self.api, clock=self.clock) as client:
            informers = InformerFactory(client)
            ctx = Context(
                client=client,
                informers=informers,
                clock=self.clock,
                options=options or Options(),
                recorder=lambda _: self.events,
                fence=fence,
            )
            controllers = [build(ctx) for build in builders]
            async with asyncio.TaskGroup() as group:
                tasks = [group.create_task(informers.run())]
                await informers.wait_synced(10)
                tasks += [group.create_task(c.run()) for c in controllers]
                try:
                    yield controllers
                finally:
                    for task in tasks:
                        task.cancel()

    async def settle(self) -> None:
        """Wait until nothing more happens without time passing."""
        await self.clock.settle()

    async def pass_time(self, seconds: float, step: float = 0.5) -> None:
        """Move the clock in small steps, and let the controllers react after each."""
        while seconds > 0:
            self.clock.advance(min(step, seconds))
            seconds -= step
            await self.settle()

    async def until(
        self, true: Callable[[], Any], *, seconds: float = 60.0, each: Callable[[], Any] = int
    ) -> None:
        """Wait until the condition is true. `each` simulates the rest of the cluster.

        After `seconds` it fails and shows the state.
        """
        for _ in range(int(seconds / 0.5)):
            each()
            await self.settle()
            if true():
                return
            self.clock.advance(0.5)
            await self.settle()
        assert true(), f"not reached; writes so far: {self.api.writes[-20:]}"

    # -- the rest of the cluster -----------------------------------------------------------------------------

    def kubelets(self, *, ready: bool = True, nodes: Sequence[str] = ("n1", "n2", "n3")) -> None:
        """Bind and run every new pod, and finish every terminating one."""
        for number, pod in enumerate(self.api.all(PODS)):
            name, namespace = pod["metadata"]["name"], pod["metadata"]["namespace"]
            if pod["metadata"].get("deletionTimestamp"):
                self.api.drop(PODS, name, namespace)
            elif pod.get("status", {}).get("phase", "Pending") == "Pending":
                pod["spec"].setdefault("nodeName", _pinned(pod) or nodes[number % len(nodes)])
                self.api.put(PODS, {**pod, "status": running_status(self.now(), ready=ready, number=number)})

    def now(self) -> str:
        from apimachinery.objects import format_time

        return format_time(self.clock.now())


def running_status(stamp: str, *, ready: bool = True, number: int = 1) -> Object:
    condition = {"type": "Ready", "status": "True" if ready else "False", "lastTransitionTime": stamp}
    address = f"10.200.0.{number + 1}"
    return {"phase": "Running", "podIP": address, "podIPs": [{"ip": address}], "conditions": [condition]}


def _pinned(pod: Object) -> str:
    from controllers.daemonset.plan import target_node

    return target_node(pod)
