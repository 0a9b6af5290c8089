"""Serves a runtime that lives inside the kubelet over CRI v1, as far as `crictl` needs it.

Other programs can inspect, enter, stop and remove. Only the kubelet creates pods.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Any

from componentbase.grpcwire.server import Caller, Method, Server, Unary
from componentbase.grpcwire.status import Code, RpcError
from kubelet.cri.pb import api_pb2 as pb
from kubelet.cri.port import NotFound, Runtime, RuntimeFailure
from kubelet.server.podresources import listen

PLACE = "embedded.sock"  # in the kubelet's root directory
Call = Callable[[Any], Awaitable[Any]]


def _method(name: str, call: Call, field: str | None) -> Unary:
    """The result of `call` is the response, or its `field`. With the field "", the response is empty."""
    request, response = getattr(pb, f"{name}Request"), getattr(pb, f"{name}Response")

    async def handle(message: bytes, _: Caller) -> bytes:
        asked = request.FromString(message)
        if name.startswith("List") and asked.filter.ByteSize():
            raise RpcError(Code.UNIMPLEMENTED, f"{name}: the embedded runtime has no filters")
        try:
            result = await call(asked)
        except RuntimeFailure as error:
            raise RpcError(
                Code.NOT_FOUND if isinstance(error, NotFound) else Code.UNKNOWN, str(error)
            ) from error
        answer = result if field is None else response(**({field: result} if field else {}))
        return bytes(answer.SerializeToString())

    return Unary(handle)


def methods(runtime: Runtime) -> dict[str, Method]:
    """The methods by path."""
    table: dict[str, tuple[Call, str | None]] = {
        "Version": (lambda _: runtime.version(), None),
        "Status": (lambda _: runtime.status(), "status"),
        "ListPodSandbox": (lambda _: runtime.list_sandboxes(), "items"),
        "PodSandboxStatus": (lambda asked: runtime.sandbox_status(asked.pod_sandbox_id), None),
        "StopPodSandbox": (lambda asked: runtime.stop_sandbox(asked.pod_sandbox_id), ""),
        "RemovePodSandbox": (lambda asked: runtime.remove_sandbox(asked.pod_sandbox_id), ""),
        "ListContainers": (lambda _: runtime.list_containers(), "containers"),
        "ContainerStatus": (lambda asked: runtime.container_status(asked.container_id), "status"),
        "ListContainerStats": (lambda _: runtime.container_stats(), "stats"),
        "StopContainer": (lambda asked: runtime.stop_container(asked.container_id, asked.timeout), ""),
        "RemoveContainer": (lambda asked: runtime.remove_container(asked.container_id), ""),
        "Exec": (runtime.exec_url, "url"),
        "ListImages": (lambda _: runtime.list_images(), "images"),
    }
    return {
        f"/runtime.v1.{'Image' if name == 'ListImages' else 'Runtime'}Service/{name}": _method(name, *entry)
        for name, entry in table.items()
    }


async def serve(runtime: Runtime, root: Path) -> None:
    """Serve until cancelled. Only the kubelet's user may connect. Raises OSError."""
    async with Server(methods(runtime)) as server:
        listener = listen(root / PLACE)
        (root / PLACE).chmod(0o600)
        await server.listen_on(listener)
        await asyncio.Event().wait()
