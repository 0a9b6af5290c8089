"""The manager's loops with the API in memory, a cloud in memory and a clock that only tests move."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator, Callable, Coroutine
from ipaddress import IPv4Network
from typing import Any

from apimachinery.objects import Object
from cloudcontroller.cloud import Instance
from cloudcontroller.runtime import Context, Options
from componentbase import virtualtime
from kubeclient.informer import InformerFactory
from kubeclient.manager.loops import Runnable
from kubeclient.resources import NODES, SERVICES
from kubeclient.rest import RestClient
from kubeclient.transport import Target
from tests.cloudcontroller.fakecloud import FakeCloud
from tests.controllers.world import Events
from tests.support.fakeapi.api import FakeApi

UNINITIALIZED = {
    "key": "node.cloudprovider.kubernetes.io/uninitialized",
    "value": "true",
    "effect": "NoSchedule",
}


def run(work: Coroutine[Any, Any, None]) -> None:
    """Run an asynchronous test on virtual time."""
    virtualtime.run(work)


def node(name: str, address: str = "10.240.0.20", *, ready: str = "True", **spec: Any) -> Object:
    """A node that is initialized, unless the arguments say otherwise."""
    conditions = [{"type": "Ready", "status": ready}]
    addresses = [{"type": "InternalIP", "address": address}, {"type": "Hostname", "address": name}]
    return {
        "metadata": {"name": name},
        "spec": {"providerID": f"lab://t/{name}", **spec},
        "status": {"conditions": conditions, "addresses": addresses},
    }


def instance(name: str, address: str = "10.240.0.20") -> Instance:
    addresses = (("InternalIP", address), ("Hostname", name))
    return Instance(f"lab://t/{name}", addresses, "host", "a")


def service(name: str = "web", **spec: Any) -> Object:
    ports = [{"port": 80, "protocol": "TCP", "nodePort": 30080}]
    return {
        "metadata": {"name": name, "namespace": "default"},
        "spec": {"type": "LoadBalancer", "clusterIP": "10.32.0.7", "ports": ports, **spec},
        "status": {},
    }


class World:
    """One API, one cloud, one clock, and one manager at a time."""

    def __init__(self) -> None:
        self.api, self.clock, self.events = FakeApi(), virtualtime.running_clock(), Events()
        self.cloud = FakeCloud(pool=tuple(IPv4Network("10.240.1.0/29").hosts()))

    def node(self, name: str) -> Object:
        found = self.api.get(NODES, name)
        assert found is not None
        return found

    def service(self, name: str = "web") -> Object:
        found = self.api.get(SERVICES, name, "default")
        assert found is not None
        return found

    @contextlib.asynccontextmanager
    async def running(self, *builders: Callable[[Context], Runnable]) -> AsyncIterator[None]:
        """Run loops. They are killed at the end of the block."""
        self.api.dead = False
        async with RestClient(Target("http://api"), transport=self.api, clock=self.clock) as client:
            informers = InformerFactory(client)
            options = Options(cloud=self.cloud, cluster_cidr="10.200.0.0/16")
            ctx = Context(client, informers, self.clock, options, lambda _: self.events)
            loops = [build(ctx) for build in builders]
            async with asyncio.TaskGroup() as group:
                tasks = [group.create_task(informers.run())]
                await informers.wait_synced(10)
                tasks += [group.create_task(loop.run()) for loop in loops]
                try:
                    yield
                finally:
                    for task in tasks:
                        task.cancel()

    async def settle(self) -> None:
        """Wait until nothing more happens without time passing."""
        await self.clock.settle()

    async def after(self, seconds: float) -> None:
        """Move the clock."""
        self.clock.advance(seconds)
        await self.settle()
