"""Directed nodes: hollow nodes whose pods follow their annotations (`model.py`), for tests.

They also have the kubelet's real server, so that logs and exec work through the API. Each node has a loopback
address of its own. Sockets to pods do not exist: port-forward and attach are refused.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from apimachinery import atomicfile
from apimachinery import objects as o
from apimachinery.api import Namespace, Pod
from apimachinery.errors import StatusError
from componentbase.tasks import Background
from kubeclient.informer import Informer
from kubeclient.resources import NAMESPACES
from kubeclient.rest import RestClient
from kubelet.cri.interface import ExecResult, RuntimeFailure
from kubelet.cri.pb import api_pb2 as pb
from kubelet.embedded.crilog import Lines
from kubelet.embedded.streaming import StreamServer, exit_status
from kubelet.pods.behaviour import Annotations, Result
from kubelet.runtime.logfiles import LogFiles
from kubelet.server.remotecommand import Pipe, StreamOptions
from kubelet.simulated.hollow import HollowKubelet, Shared
from kubelet.simulated.model import ModelExecutor, ModelKubelet, ModelRuntime


class Directions:
    """The annotations of all namespaces, which their pods inherit."""

    def __init__(self, client: RestClient, shared: Shared) -> None:
        self._client, self._shared = client, shared
        self._namespaces: dict[str, Namespace] = {}
        self._informer = Informer(client, NAMESPACES)
        self._informer.add_handler(self._changed, lambda _, new: self._changed(new), self._gone)

    def of(self, namespace: str) -> Annotations:
        return o.annotations_of(self._namespaces.get(namespace, {}))

    async def refresh(self, namespace: str) -> None:
        """Read a namespace, because the informer may not have its latest annotations yet."""
        with contextlib.suppress(StatusError):
            self._keep(await self._client.get(NAMESPACES, namespace))

    def _keep(self, namespace: Namespace) -> None:
        metadata = namespace["metadata"]
        known = self._namespaces.get(metadata["name"])
        if known is None or int(known["metadata"]["resourceVersion"]) < int(metadata["resourceVersion"]):
            self._namespaces[metadata["name"]] = namespace

    def _changed(self, namespace: Namespace) -> None:
        self._keep(namespace)
        for pod in self._shared.pods.store.list():
            if pod["metadata"]["namespace"] == namespace["metadata"]["name"]:
                self._shared.seen(pod)

    def _gone(self, namespace: Namespace) -> None:
        self._namespaces.pop(namespace["metadata"]["name"], None)

    async def run(self) -> None:
        await self._informer.run()


@dataclass
class DirectedRuntime(ModelRuntime):
    """Its containers also write logs and run commands as they are directed."""

    directions: Directions = field(kw_only=True)
    tasks: Background = field(kw_only=True)
    relist: Callable[[], Awaitable[object]] = field(init=False)
    """Lets the kubelet notice an exit. A hollow node looks only rarely by itself."""
    _logs: dict[str, str] = field(default_factory=dict)
    _streams: StreamServer | None = None

    def namespace_annotations(self, namespace: str) -> Annotations:
        return self.directions.of(namespace)

    def _call_later(self, seconds: float, function: Callable[[], None]) -> None:
        async def wait_and_call() -> None:
            await asyncio.sleep(seconds)
            function()
            await self.relist()

        self.tasks.spawn("container", wait_and_call())

    def _follow(self, container_id: str) -> None:
        self._write_log(container_id)
        super()._follow(container_id)

    def _write_log(self, container_id: str) -> None:
        """Continue the log if the text does so. Replace it otherwise."""
        status, text = self._container(container_id), self._behaviour(container_id).logs
        before, path = self._logs.get(status.id), Path(status.log_path)
        if text == before:
            return
        self._logs[status.id] = text
        continues = before is not None and text.startswith(before)
        now, lines = self._nanos(), Lines("stdout")
        added = text[len(before) :] if before is not None and continues else text
        if added and not added.endswith("\n"):
            added += "\n"
        content = b"".join(lines.feed(added.encode(), now))
        if continues:
            with path.open("ab") as file:
                file.write(content)
            return
        atomicfile.write(path, content, durable=False)  # clients that follow the log notice the new file

    async def start_container(self, container_id: str) -> None:
        await super().start_container(container_id)
        self._write_log(container_id)  # also if it has exited at once

    async def remove_container(self, container_id: str) -> None:
        await super().remove_container(container_id)
        self._logs.pop(container_id, None)

    async def sandbox_status(self, sandbox_id: str, *, verbose: bool = False) -> pb.PodSandboxStatusResponse:
        if verbose:  # port-forward needs the network namespace
            raise RuntimeFailure("simulated pods have no ports")
        return await super().sandbox_status(sandbox_id)

    async def exec_sync(self, container_id: str, command: list[str], timeout: float) -> ExecResult:
        result = self._behaviour(container_id).result(command)
        return ExecResult(result.stdout.encode(), result.stderr.encode(), result.code)

    async def exec_url(self, request: pb.ExecRequest) -> str:
        result = self._behaviour(request.container_id).result(list(request.cmd))
        if self._streams is None:
            self._streams = StreamServer()
            await self._streams.start(self.tasks)
        wanted = StreamOptions(request.stdin, request.stdout, request.stderr, request.tty)
        return self._streams.register(wanted, lambda pipes: _respond(result, pipes))

    async def attach_url(self, request: pb.AttachRequest) -> str:
        raise RuntimeFailure("simulated containers have no input and output: use logs or exec")


async def _respond(result: Result, pipes: Mapping[str, Pipe]) -> bytes:
    """Write the output of a command. A terminal shows errors as output."""
    for name, text in (("stdout", result.stdout), ("stderr", result.stderr)):
        pipe = pipes.get(name) or (pipes.get("stdout") if "resize" in pipes else None)
        if text and pipe is not None:
            await pipe.write(text.encode())
    return exit_status(result.code)


class DirectedExecutor(ModelExecutor):
    runtime: DirectedRuntime

    async def create_sandbox(self, pod: Pod, attempt: int) -> None:
        await self.runtime.directions.refresh(o.namespace(pod))
        await super().create_sandbox(pod, attempt)


class DirectedKubelet(ModelKubelet, HollowKubelet):
    """The agent of one directed node."""

    executor_type = DirectedExecutor
    runtime: DirectedRuntime

    def __init__(self, *parts: Any) -> None:
        super().__init__(*parts)
        self.runtime.relist = self.cache.relist

    def _make_log_files(self) -> LogFiles:
        return LogFiles(self.settings.log_root)
