"""etcd members on the simulated machine: their flags, their processes, and a client's calls."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from etcdlite import app
from etcdlite.client import EtcdClient, EtcdError
from etcdlite.consensus.errors import ConfigurationError, Removed
from etcdlite.pb import rpc_pb2 as rpc
from etcdlite.server.server import EtcdServer
from hardway.simulation.machine.network import Undo
from hardway.simulation.machine.processes import Machine, Process


@dataclass(eq=False)
class Member:
    """A member as its operator knows it. A successor on the same host is another one."""

    machine: Machine
    name: str  # also that of its host
    data_dir: Path
    flags: dict[str, object]
    peer_port: int = 2380
    id: int = 0
    is_learner: bool = False
    is_removed: bool = False
    process: Process | None = None
    partition: list[Undo] = field(default_factory=list)

    @property
    def peer_url(self) -> str:
        return f"http://{self.name}:{self.peer_port}"

    @property
    def client_url(self) -> str:
        return f"http://{self.name}:2379"

    @property
    def is_running(self) -> bool:
        return self.process is not None and self.process.alive

    @property
    def server(self) -> EtcdServer | None:
        return self.process.state.get(EtcdServer) if self.process and self.is_running else None

    def set_initial_cluster(self, members: Sequence[Member], state: str) -> None:
        self.flags["initial-cluster"] = ",".join(f"{each.name}={each.peer_url}" for each in members)
        self.flags["initial-advertise-peer-urls"] = self.peer_url
        self.flags["initial-cluster-state"] = state

    def has_log(self) -> bool:
        return any(self.data_dir.glob("member/wal/*.wal"))

    def spawn(self, **other_flags: str) -> tuple[Process, asyncio.Task[None]]:
        """A new process, whether or not one runs. It ends with its task."""
        flags = {
            "name": self.name,
            "data-dir": self.data_dir,
            "listen-peer-urls": self.peer_url,
            "listen-client-urls": self.client_url,
            "advertise-client-urls": self.client_url,
            **self.flags,
            **other_flags,
        }
        given = app.declare_flags().parse([f"--{name}={value}" for name, value in flags.items()], {})
        process = Process(self.machine, self.machine.hosts[self.name], "etcdlite")

        async def main() -> None:
            async with app.opened(given) as server:
                process.state[EtcdServer] = server
                await server.run()

        return process, process.start(main)

    def start(self) -> None:
        if not self.is_running:
            self.process, self._task = self.spawn()
            self._task.add_done_callback(lambda task: self.machine.call_as_user(self._on_exit, task))

    def _on_exit(self, task: asyncio.Task[None]) -> None:
        """Fail the run, unless the member had a reason."""
        self.kill()
        if task.cancelled():
            return
        try:
            task.result()
        except* Removed:
            assert self.is_removed, f"{self.name} believes that it was removed"
        except* ConfigurationError:
            if self.has_log():  # otherwise it may have found no peer that knows it
                raise

    def kill(self) -> None:
        if self.process is not None:
            self.process.kill()

    def lose_power(self) -> None:
        self.machine.power_off(self.name)
        self.machine.power_on(self.name)

    async def terminate(self) -> None:
        if self.process is not None and self.is_running:
            self.process.loop.call_soon(self._task.cancel)
        async with asyncio.timeout(5):
            while self.is_running:  # noqa: ASYNC110 -- another process acts
                await asyncio.sleep(0.05)

    def cut_off(self, hosts: Sequence[str]) -> None:
        network = self.machine.network
        for host in hosts:
            self.partition += [network.block(self.name, host), network.block(host, self.name)]

    def reconnect(self) -> None:
        while self.partition:
            self.partition.pop()()

    async def call(self, method: str, *, seconds: float = 2.0, **fields: Any) -> Any:
        """Call a method such as `KV/Put`. Raises EtcdError."""
        name = method.partition("/")[2]
        request = getattr(rpc, f"{name}Request")(**fields)
        async with EtcdClient([self.client_url]) as client:
            return await client._write(method, request, getattr(rpc, f"{name}Response"), seconds)

    async def serves(self) -> bool:
        with contextlib.suppress(EtcdError):
            await self.call("KV/Range", key=b"health")
            return True
        return False

    async def content(self) -> dict[bytes, bytes]:
        """What this member has by itself, as soon as it responds."""
        response = await self.call("KV/Range", seconds=30, key=b"\0", range_end=b"\0", serializable=True)
        return {kv.key: kv.value for kv in response.kvs}
