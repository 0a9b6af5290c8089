"""A client for CRI v1 over gRPC. The runtime is another process behind a Unix socket.

Every call but `announce` and `pull_image` has a deadline. A pull may take hours on a slow line, and only the
runtime sees its progress: containerd 1.7 gives up after five minutes without any.

gRPC status codes become the exceptions of `interface`. The first call opens the channel, so creating a client
starts nothing.
"""

from __future__ import annotations

import contextlib
import json
import re
from collections.abc import Awaitable, Callable, Mapping, Sequence
from pathlib import Path
from typing import Any

from kubelet.base import defaults
from kubelet.cri import pinlabels
from kubelet.cri.channel import StubChannel
from kubelet.cri.imagevolumes import NAMESPACE, TIMEOUT, ImageVolumes, chain_in
from kubelet.cri.interface import (
    ExecResult,
    Features,
    Filesystems,
    FirstProcess,
    Handler,
    NotFound,
    Unimplemented,
    instrumented,
    stop_signal,
)
from kubelet.cri.pb import api_pb2 as pb
from kubelet.cri.pb import api_pb2_grpc as stubs
from kubelet.cri.pb import snapshots_pb2_grpc as snapshot_stubs
from ociimage import ownimages

EVENTS = "/containerd.services.events.v1.Events/Subscribe"
RUNC = "io.containerd.runc.v2"
MOUNTS_IMAGES = (2, 1)  # the first version of containerd that mounts images into containers
MOUNTS_SUB_PATHS = (2, 2)  # the first one that does not ignore the `subPath` of such a mount


@instrumented
class CriRuntime:
    """A `Runtime` behind the CRI endpoint `unix:///path`.

    If the runtime cannot mount images as volumes, they are mounted below `images`.
    """

    def __init__(
        self,
        endpoint: str,
        images: Path = Path("/run/kubelet/image-volumes"),
        image_endpoint: str = "",
        timeout: float = defaults.RUNTIME_TIMEOUT,
    ) -> None:
        for each in (endpoint, image_endpoint or endpoint):
            if not each.startswith("unix://"):
                raise ValueError(f"container runtime endpoint {each!r}: only unix:// is supported")
        self.endpoint, self._image_endpoint, self._timeout = endpoint, image_endpoint or endpoint, timeout
        self._image_channel: StubChannel | None = None
        self._images = ImageVolumes(images, self._snapshotter, self._chain, self._snapshots)
        self._channel: StubChannel | None = None
        self._stubs: tuple[Any, Any] | None = None

    def _connect(self) -> tuple[Any, Any]:
        if self._stubs is None:
            self._channel = self._image_channel = StubChannel(self.endpoint)
            if self._image_endpoint != self.endpoint:
                self._image_channel = StubChannel(self._image_endpoint)
            generated: Any = stubs  # the generated stubs have no types
            self._stubs = (
                generated.RuntimeServiceStub(self._channel),
                generated.ImageServiceStub(self._image_channel),
            )
        return self._stubs

    async def _call[Response](self, method: str, request: object, timeout: float | None = None) -> Response:
        """Call a method of either service. The default of `timeout` is from the configuration."""
        runtime, images = self._connect()
        call: Callable[..., Awaitable[Response]] = getattr(runtime, method, None) or getattr(images, method)
        return await call(request, timeout=timeout or self._timeout)

    async def _snapshots(self, method: str, request: object) -> Any:
        self._connect()
        generated: Any = snapshot_stubs
        stub = generated.SnapshotsStub(self._channel)
        return await getattr(stub, method)(request, timeout=TIMEOUT, metadata=NAMESPACE)

    async def image_in_full(self, image: str) -> pb.ImageStatusResponse:
        request = pb.ImageStatusRequest(image=pb.ImageSpec(image=image), verbose=True)
        return await self._call("ImageStatus", request)

    async def _chain(self, image: str) -> str:
        response = await self.image_in_full(image)
        if not response.HasField("image"):
            raise NotFound(f'image "{image}": not found')
        return chain_in(response.info.get("info", ""))

    async def _snapshotter(self) -> str:
        return snapshotter_of((await self.filesystems()).images)

    async def _can_mount(self, images: Sequence[pb.Mount]) -> bool:
        """False if the runtime is a containerd that is too old for these image volumes."""
        needed = MOUNTS_SUB_PATHS if any(mount.image_sub_path for mount in images) else MOUNTS_IMAGES
        about = await self.version()
        return about.runtime_name != "containerd" or version_of(about.runtime_version) >= needed

    async def announce(self, heard: Callable[[], None]) -> None:
        """Follow containerd's own events. Those of CRI are missing before version 1.7."""
        self._connect()
        assert self._channel is not None
        await self._channel.follow(EVENTS, heard)

    async def close(self) -> None:
        if self._channel is not None:
            for channel in {self._channel, self._image_channel or self._channel}:
                await channel.close()
            self._channel, self._image_channel, self._stubs = None, None, None

    async def version(self) -> pb.VersionResponse:
        return await self._call("Version", pb.VersionRequest(version="v1"), 10)

    async def status_in_full(self) -> pb.StatusResponse:
        return await self._call("Status", pb.StatusRequest(verbose=True), 10)

    async def features(self) -> Features:
        message = await self.status_in_full()
        return Features(
            handlers={
                each.name: Handler(each.features.user_namespaces, each.features.recursive_read_only_mounts)
                for each in message.runtime_handlers
            },
            supplemental_groups_policy=message.features.supplemental_groups_policy,
            cdi=cdi_in(message.info.get("config", "")),
            systemd_cgroups=await self._wants_systemd(message.info.get("config", "")),
        )

    async def _wants_systemd(self, settings: str) -> bool:
        """True if the runtime uses the systemd cgroup driver.

        containerd before 2.0 has no call for this, so its settings are read instead.
        """
        try:
            response: pb.RuntimeConfigResponse = await self._call(
                "RuntimeConfig", pb.RuntimeConfigRequest(), 10
            )
        except Unimplemented:
            return systemd_in(settings)
        return response.HasField("linux") and response.linux.cgroup_driver == pb.SYSTEMD

    async def status(self) -> pb.RuntimeStatus:
        response: pb.StatusResponse = await self._call("Status", pb.StatusRequest(), 10)
        return response.status

    async def set_pod_cidr(self, ranges: str) -> None:
        config = pb.RuntimeConfig(network_config=pb.NetworkConfig(pod_cidr=ranges))
        request = pb.UpdateRuntimeConfigRequest(runtime_config=config)
        await self._call("UpdateRuntimeConfig", request, 10)

    async def list_sandboxes(self, labels: Mapping[str, str] | None = None) -> list[pb.PodSandbox]:
        request = pb.ListPodSandboxRequest(filter=pb.PodSandboxFilter(label_selector=labels))
        response: pb.ListPodSandboxResponse = await self._call("ListPodSandbox", request)
        return list(response.items)

    async def list_containers(self, labels: Mapping[str, str] | None = None) -> list[pb.Container]:
        request = pb.ListContainersRequest(filter=pb.ContainerFilter(label_selector=labels))
        response: pb.ListContainersResponse = await self._call("ListContainers", request)
        return list(response.containers)

    async def sandbox_status(self, sandbox_id: str, *, verbose: bool = False) -> pb.PodSandboxStatusResponse:
        request = pb.PodSandboxStatusRequest(pod_sandbox_id=sandbox_id, verbose=verbose)
        return await self._call("PodSandboxStatus", request)

    async def container_status(self, container_id: str) -> pb.ContainerStatus:
        response: pb.ContainerStatusResponse = await self._call(
            "ContainerStatus", pb.ContainerStatusRequest(container_id=container_id)
        )
        return response.status

    async def container_in_full(self, container_id: str) -> pb.ContainerStatusResponse:
        """The status with all that the runtime adds for debugging, such as the process id."""
        request = pb.ContainerStatusRequest(container_id=container_id, verbose=True)
        return await self._call("ContainerStatus", request)

    async def first_process(self, container_id: str) -> FirstProcess | None:
        """None unless containerd runs the container with runc. Other runtimes may have their own kernel."""
        response = await self.container_in_full(container_id)
        about = json.loads(response.info.get("info", "{}"))
        is_running = response.status.state == pb.CONTAINER_RUNNING and about.get("pid")
        if not is_running or about.get("runtimeType") != RUNC:
            return None
        image = json.loads((await self.image_in_full(response.status.image_ref)).info.get("info", "{}"))
        settings = image.get("imageSpec", {}).get("config")  # the image may have been removed
        return FirstProcess(about["pid"], None if settings is None else stop_signal(settings))

    async def run_sandbox(self, config: pb.PodSandboxConfig, handler: str = "") -> str:
        request = pb.RunPodSandboxRequest(config=config, runtime_handler=handler)
        response: pb.RunPodSandboxResponse = await self._call("RunPodSandbox", request, 2 * self._timeout)
        return response.pod_sandbox_id

    async def stop_sandbox(self, sandbox_id: str) -> None:
        await self._gone_is_fine("StopPodSandbox", pb.StopPodSandboxRequest(pod_sandbox_id=sandbox_id))

    async def remove_sandbox(self, sandbox_id: str) -> None:
        # The mounts go first, because only a sandbox that the runtime still lists leads to another attempt.
        await self._images.release(sandbox_id)
        await self._gone_is_fine("RemovePodSandbox", pb.RemovePodSandboxRequest(pod_sandbox_id=sandbox_id))

    async def create_container(
        self, sandbox_id: str, config: pb.ContainerConfig, sandbox_config: pb.PodSandboxConfig
    ) -> str:
        images = [mount for mount in config.mounts if mount.HasField("image")]
        if images and not await self._can_mount(images):
            config = await self._images.replaced(sandbox_id, config)
        request = pb.CreateContainerRequest(
            pod_sandbox_id=sandbox_id, config=config, sandbox_config=sandbox_config
        )
        response: pb.CreateContainerResponse = await self._call("CreateContainer", request)
        return response.container_id

    async def start_container(self, container_id: str) -> None:
        await self._call("StartContainer", pb.StartContainerRequest(container_id=container_id))

    async def stop_container(self, container_id: str, grace: float) -> None:
        request = pb.StopContainerRequest(container_id=container_id, timeout=max(0, round(grace)))
        await self._gone_is_fine("StopContainer", request, self._timeout + grace)

    async def remove_container(self, container_id: str) -> None:
        await self._gone_is_fine("RemoveContainer", pb.RemoveContainerRequest(container_id=container_id))

    async def update_container(self, container_id: str, resources: pb.LinuxContainerResources) -> None:
        request = pb.UpdateContainerResourcesRequest(container_id=container_id, linux=resources)
        await self._call("UpdateContainerResources", request)

    async def _gone_is_fine(self, method: str, request: object, timeout: float | None = None) -> None:
        with contextlib.suppress(NotFound):
            await self._call(method, request, timeout)

    async def exec_sync(self, container_id: str, command: list[str], timeout: float) -> ExecResult:
        request = pb.ExecSyncRequest(container_id=container_id, cmd=command, timeout=max(1, round(timeout)))
        response: pb.ExecSyncResponse = await self._call("ExecSync", request, timeout + 10)
        return ExecResult(response.stdout, response.stderr, response.exit_code)

    async def exec_url(self, request: pb.ExecRequest) -> str:
        response: pb.ExecResponse = await self._call("Exec", request)
        return response.url

    async def attach_url(self, request: pb.AttachRequest) -> str:
        response: pb.AttachResponse = await self._call("Attach", request)
        return response.url

    async def reopen_log(self, container_id: str) -> None:
        await self._call("ReopenContainerLog", pb.ReopenContainerLogRequest(container_id=container_id))

    async def container_stats(self) -> list[pb.ContainerStats]:
        response: pb.ListContainerStatsResponse = await self._call(
            "ListContainerStats", pb.ListContainerStatsRequest()
        )
        return list(response.stats)

    async def list_images(self) -> list[pb.Image]:
        response: pb.ListImagesResponse = await self._call("ListImages", pb.ListImagesRequest())
        labelled: set[str] = set()
        if response.images and not any(image.pinned for image in response.images):
            assert self._image_channel is not None
            labelled = await pinlabels.pinned_names(self._image_channel, self._timeout)
        for image in response.images:
            image.pinned |= not labelled.isdisjoint([*image.repo_tags, *image.repo_digests])
            image.pinned |= any(map(ownimages.is_essential, image.repo_tags))  # a pulled copy has no label
        return list(response.images)

    async def filesystems_in_full(self) -> pb.ImageFsInfoResponse:
        return await self._call("ImageFsInfo", pb.ImageFsInfoRequest())

    async def filesystems(self) -> Filesystems:
        response = await self.filesystems_in_full()
        images = next((each.fs_id.mountpoint for each in response.image_filesystems), "")
        return Filesystems(
            images, next((each.fs_id.mountpoint for each in response.container_filesystems), images)
        )

    async def image_status(self, reference: str) -> pb.Image | None:
        for name in ownimages.lookup_order(reference):
            request = pb.ImageStatusRequest(image=pb.ImageSpec(image=name))
            response: pb.ImageStatusResponse = await self._call("ImageStatus", request)
            if response.HasField("image"):
                return response.image
        return None

    async def image_labels(self, reference: str) -> Mapping[str, str]:
        response = await self.image_in_full(reference)
        try:  # CRI does not define this JSON, but containerd and CRI-O agree on it
            return dict(json.loads(response.info.get("info", ""))["imageSpec"]["config"]["Labels"])
        except ValueError, LookupError, TypeError:
            return {}

    async def pull_image(
        self, reference: str, auth: pb.AuthConfig | None, sandbox: pb.PodSandboxConfig
    ) -> str:
        image = pb.ImageSpec(image=ownimages.current_name(reference))
        request = pb.PullImageRequest(image=image, auth=auth, sandbox_config=sandbox)
        _, images = self._connect()
        response: pb.PullImageResponse = await images.PullImage(request)
        return response.image_ref

    async def remove_image(self, reference: str) -> None:
        request = pb.RemoveImageRequest(image=pb.ImageSpec(image=reference))
        await self._gone_is_fine("RemoveImage", request)


def systemd_in(settings: str) -> bool:
    """True if containerd's settings select the systemd cgroup driver for the default handler."""
    try:
        held = json.loads(settings)["containerd"]
        return bool(held["runtimes"][held["defaultRuntimeName"]]["options"]["SystemdCgroup"])
    except ValueError, LookupError, TypeError:
        return False


def cdi_in(settings: str) -> bool:
    """False if these are the settings of a containerd that would ignore CDI devices."""
    try:
        held = json.loads(settings)
        return "containerd" not in held or bool(held.get("enableCDI"))
    except ValueError, TypeError:
        return True


def snapshotter_of(folder: str) -> str:
    """The name of containerd's snapshotter, from its folder. The status of version 2 lacks that setting."""
    _, is_default_folder, name = folder.rpartition("/io.containerd.snapshotter.v1.")
    return name if is_default_folder else "overlayfs"


def version_of(text: str) -> tuple[int, ...]:
    """The major and minor version of a text like `v2.1.0` or `1.6.20~ds1`."""
    return tuple(int(number) for number in re.findall(r"\d+", text)[:2])
