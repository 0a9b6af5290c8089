"""Chooses the devices of each container, and adds them to its configuration.

The scheduler only counts: it knows that a node has two GPUs left, but not which. The kubelet chooses when
it admits the pod. The plugin then says what the container needs: device files, mounts and variables.

Invariants:
- A device belongs to one pod at a time. Within the pod, later containers reuse those of init containers.
- A container keeps its devices over all restarts, even if they become unhealthy.
- An allocation is on disk before its container starts.

Upstream: cm/devicemanager/manager.go.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable
from pathlib import Path

from apimachinery import extendedresources
from apimachinery.api import Container, Pod, ResourceHealth, ResourceStatus
from apimachinery.kinds.resourcenames import is_extended
from apimachinery.podresources import is_sidecar
from componentbase.clock import Clock
from componentbase.log import V2, kobj
from componentbase.tasks import Background
from kubelet.base import metrics
from kubelet.cri.pb import api_pb2 as cri
from kubelet.devices import checkpoint
from kubelet.devices.checkpoint import Allocation, CheckpointFile
from kubelet.devices.plugin import DeviceError, Plugin
from kubelet.devices.registry import Registry
from kubelet.pb import deviceplugin_pb2 as pb
from kubelet.pods.resources import whole

log = logging.getLogger(__name__)

BETWEEN_REPORTS = 1.0  # seconds, so that a flapping device does not flood the API


class DeviceManager:
    """The devices of one node. `needs_devices(uid)` is false for a pod that will not run again."""

    def __init__(
        self, root: Path, clock: Clock, tasks: Background, needs_devices: Callable[[str], bool]
    ) -> None:
        self.registry = Registry(root, clock, tasks)
        self._checkpoint = CheckpointFile(root / checkpoint.FILE, empty=checkpoint.encode([], []))
        self._clock = clock
        self._needs_devices = needs_devices
        self._allocations: list[Allocation] = []
        self._is_restored = False
        # Workers run side by side, and a plugin is asked between choosing a device and recording it.
        self._lock = asyncio.Lock()

    async def run(self, report_node: Callable[[], Awaitable[None]], wake_pod: Callable[[str], None]) -> None:
        """Serve the plugins until cancelled. Raises `DeviceError`, OSError."""
        async with self._lock:
            await self._restore_once()
        async with asyncio.TaskGroup() as group:
            group.create_task(self.registry.serve(), name="device-plugins")
            while True:
                await self.registry.changed.wait()
                self.registry.changed.clear()
                for uid in {held.pod_uid for held in self._allocations}:
                    wake_pod(uid)  # its status has the health of its devices
                try:
                    await self._checkpoint.write(
                        checkpoint.encode(self.registry.resources, self._allocations)
                    )
                    await report_node()
                except Exception as error:  # the next allocation and the next heartbeat repeat these
                    log.error("Failed to record a change of devices", extra={"err": error})
                await self._clock.sleep(BETWEEN_REPORTS)

    async def _restore_once(self) -> None:
        if not self._is_restored:
            resources, self._allocations = await self._checkpoint.read(checkpoint.decode)
            self.registry.expect_plugins(resources)
            self._is_restored = True

    def allocations_of(self, pod_uid: str, container: str) -> list[Allocation]:
        return [held for held in self._allocations if held.pod_uid == pod_uid and held.container == container]

    def health_of(self, pod_uid: str, container: str) -> list[ResourceStatus]:
        """What the plugins last reported on the container's devices. As upstream, no report means healthy."""
        statuses: list[ResourceStatus] = []
        for held in self.allocations_of(pod_uid, container):
            resource = self.registry.resources.get(held.resource)
            known = resource.devices if resource else {}
            health: list[ResourceHealth] = [
                {
                    "resourceID": name,
                    "health": "Unhealthy" if name in known and known[name].health != "Healthy" else "Healthy",
                }
                for name in sorted(held.device_ids)
            ]
            statuses.append({"name": held.resource, "resources": health})
        return statuses

    async def allocate_pod(self, pod: Pod) -> None:
        """Give each container the devices that it still lacks. Raises `DeviceError`."""
        init_containers = pod["spec"].get("initContainers", [])
        containers = init_containers + pod["spec"]["containers"]
        if not any(_extended_limits(container) for container in containers):
            return
        async with self._lock:
            await self._restore_once()
            # Nobody gives devices back. They are collected here, when another pod could use them.
            self._allocations = [held for held in self._allocations if self._needs_devices(held.pod_uid)]
            # The scheduler counts an init container's devices as free again when it has exited.
            reusable: dict[str, set[str]] = {}
            for container in containers:
                await self._allocate_container(pod, container, reusable)
                exits_before_next = container in init_containers and not is_sidecar(container)
                for held in self.allocations_of(pod["metadata"]["uid"], container["name"]):
                    of_resource = reusable.setdefault(held.resource, set())
                    if exits_before_next:
                        of_resource.update(held.device_ids)
                    else:
                        of_resource.difference_update(held.device_ids)
            await self._checkpoint.write(checkpoint.encode(self.registry.resources, self._allocations))

    async def _allocate_container(
        self, pod: Pod, container: Container, reusable: dict[str, set[str]]
    ) -> None:
        uid = pod["metadata"]["uid"]
        done = {held.resource for held in self.allocations_of(uid, container["name"])}
        done |= extendedresources.from_claim(pod)  # even if a plugin has offered them here before
        for name, count in _extended_limits(container).items():
            resource = self.registry.resources.get(name)
            # An administrator can add a resource to the Node by hand. It is only a number.
            if resource is None or name in done:
                continue
            plugin = resource.plugin
            if plugin is None or not resource.healthy_ids():
                raise DeviceError(f"no healthy devices present; cannot allocate unhealthy devices {name}")
            device_ids = await self._choose_devices(name, plugin, count, reusable.get(name, set()))
            with metrics.DEVICE_ALLOCATION_SECONDS.labels(name).time():
                response = await plugin.allocate(device_ids)
            pre_start = plugin.options.pre_start_required
            self._allocations.append(
                Allocation(uid, container["name"], name, device_ids, response, pre_start)
            )
            fields = {"pod": kobj(pod), "containerName": container["name"], "devices": ",".join(device_ids)}
            log.log(V2, "Allocated devices", extra={**fields, "resourceName": name})

    async def _choose_devices(
        self, name: str, plugin: Plugin, count: int, reusable: set[str]
    ) -> tuple[str, ...]:
        """First the pod's own devices, then free ones that the plugin prefers, then any free ones."""
        chosen = sorted(reusable)[:count]
        missing = count - len(chosen)
        if not missing:
            return tuple(chosen)
        in_use = {device for held in self._allocations if held.resource == name for device in held.device_ids}
        free = [device for device in self.registry.resources[name].healthy_ids() if device not in in_use]
        if len(free) < missing:
            numbers = f"Requested: {missing}, Available: {len(free)}"
            raise DeviceError(f"requested number of devices unavailable for {name}. {numbers}")
        preferred = set(await plugin.ask_preference(free, chosen, count))
        free.sort(key=lambda device: device not in preferred)
        return (*chosen, *free[:missing])

    async def prepare_container(self, pod: Pod, container: Container, config: cri.ContainerConfig) -> None:
        """Add the container's devices to `config`, before each of its starts. Raises `DeviceError`."""
        if not _extended_limits(container):
            return
        # A pod that an earlier kubelet admitted has not passed `allocate_pod` in this one.
        await self.allocate_pod(pod)
        for held in self.allocations_of(pod["metadata"]["uid"], container["name"]):
            if held.needs_pre_start:
                resource = self.registry.resources.get(held.resource)
                if resource is None or resource.plugin is None:
                    raise DeviceError(f"the device plugin of {held.resource} is not registered")
                await resource.plugin.pre_start(held.device_ids)
            _add_to_config(config, held.response)


def _extended_limits(container: Container) -> dict[str, int]:
    """The number of each extended resource. The API makes sure that the request equals the limit."""
    resources = container.get("resources") or {}
    limits = resources.get("limits") or {}
    return {name: whole(amount) for name, amount in limits.items() if is_extended(name) and whole(amount)}


def _add_to_config(config: cri.ContainerConfig, response: pb.ContainerAllocateResponse) -> None:
    """In a conflict the pod's own setting wins, and after that the first plugin's."""
    for key, value in response.envs.items():
        if all(variable.key != key for variable in config.envs):
            config.envs.add(key=key, value=value)
    for key, value in response.annotations.items():
        if key not in config.annotations:
            config.annotations[key] = value
    for mount in response.mounts:
        if all(other.container_path != mount.container_path for other in config.mounts):
            config.mounts.add(
                container_path=mount.container_path, host_path=mount.host_path, readonly=mount.read_only
            )
    for device in response.devices:
        if all(other.container_path != device.container_path for other in config.devices):
            config.devices.add(
                container_path=device.container_path,
                host_path=device.host_path,
                permissions=device.permissions,
            )
    for cdi_device in response.cdi_devices:
        if all(other.name != cdi_device.name for other in config.CDI_devices):
            config.CDI_devices.add(name=cdi_device.name)
