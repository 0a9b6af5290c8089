"""Serves a runtime that lives inside the kubelet over CRI v1, as far as `crictl` needs it.

Other programs can inspect, enter, pull, stop and remove. Only the kubelet creates pods.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Any

import grpc
import grpc.aio

from kubelet.base import unixgrpc
from kubelet.base.directories import tree_size
from kubelet.cri.interface import NotFound, Runtime, RuntimeFailure
from kubelet.cri.pb import api_pb2 as pb

SOCKET = "embedded.sock"  # in the kubelet's root directory
Call = Callable[[Any], Awaitable[Any]]


def _method(name: str, call: Call, field: str | None) -> grpc.RpcMethodHandler[bytes, bytes]:
    """The result of `call` is the response, or its `field`. With the field "", the response is empty."""
    request, response = getattr(pb, f"{name}Request"), getattr(pb, f"{name}Response")

    async def handle(message: bytes, context: grpc.aio.ServicerContext[bytes, bytes]) -> bytes:
        wanted = request.FromString(message)
        if name.startswith("List") and wanted.filter.ByteSize():
            await context.abort(grpc.StatusCode.UNIMPLEMENTED, f"{name}: the embedded runtime has no filters")
        try:
            result = await call(wanted)
        except RuntimeFailure as error:
            code = grpc.StatusCode.NOT_FOUND if isinstance(error, NotFound) else grpc.StatusCode.UNKNOWN
            await context.abort(code, str(error))
        reply = result if field is None else response(**({field: result} if field else {}))
        return bytes(reply.SerializeToString())

    return grpc.unary_unary_rpc_method_handler(handle)


async def _pull_image(runtime: Runtime, request: pb.PullImageRequest) -> str:
    auth = request.auth if request.HasField("auth") else None
    return await runtime.pull_image(request.image.image, auth, request.sandbox_config)


async def _image_filesystems(runtime: Runtime) -> list[pb.FilesystemUsage]:
    usage = pb.FilesystemUsage(timestamp=time.time_ns())
    usage.fs_id.mountpoint = (await runtime.filesystems()).images
    usage.used_bytes.value = await asyncio.to_thread(tree_size, Path(usage.fs_id.mountpoint))
    return [usage]


async def _refuse_to_create(_: object) -> None:
    raise RuntimeFailure("in the embedded runtime, only the kubelet creates pods and containers")


def services(runtime: Runtime) -> list[grpc.GenericRpcHandler]:
    """The two services of CRI."""
    table: dict[str, tuple[Call, str | None]] = {
        "Version": (lambda _: runtime.version(), None),
        "Status": (lambda _: runtime.status(), "status"),
        "ListPodSandbox": (lambda _: runtime.list_sandboxes(), "items"),
        "PodSandboxStatus": (
            lambda request: runtime.sandbox_status(request.pod_sandbox_id, verbose=request.verbose),
            None,
        ),
        "StopPodSandbox": (lambda request: runtime.stop_sandbox(request.pod_sandbox_id), ""),
        "RemovePodSandbox": (lambda request: runtime.remove_sandbox(request.pod_sandbox_id), ""),
        "ListContainers": (lambda _: runtime.list_containers(), "containers"),
        "ContainerStatus": (lambda request: runtime.container_status(request.container_id), "status"),
        "ListContainerStats": (lambda _: runtime.container_stats(), "stats"),
        "StopContainer": (lambda request: runtime.stop_container(request.container_id, request.timeout), ""),
        "RemoveContainer": (lambda request: runtime.remove_container(request.container_id), ""),
        "RunPodSandbox": (_refuse_to_create, ""),
        "CreateContainer": (_refuse_to_create, ""),
        "StartContainer": (_refuse_to_create, ""),
        "Exec": (runtime.exec_url, "url"),
        "ListImages": (lambda _: runtime.list_images(), "images"),
        "ImageStatus": (lambda request: runtime.image_status(request.image.image), "image"),
        "PullImage": (lambda request: _pull_image(runtime, request), "image_ref"),
        "RemoveImage": (lambda request: runtime.remove_image(request.image.image), ""),
        "ImageFsInfo": (lambda _: _image_filesystems(runtime), "image_filesystems"),
    }
    methods = {name: _method(name, *entry) for name, entry in table.items()}
    images = {name: methods.pop(name) for name in table if "Image" in name}
    return [
        grpc.method_handlers_generic_handler("runtime.v1.RuntimeService", methods),
        grpc.method_handlers_generic_handler("runtime.v1.ImageService", images),
    ]


async def serve(runtime: Runtime, root: Path) -> None:
    """Serve until cancelled. Only the kubelet's user may connect. Raises OSError."""
    await unixgrpc.serve(services(runtime), root / SOCKET, 0o600)
