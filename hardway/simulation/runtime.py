"""The container runtime of a simulated worker. Like containerd, it keeps running when the kubelet restarts.

Every operation takes time, so the kubelet can die between any two of them. `kubelet/simulated/model.py`
defines how containers behave.
"""

from __future__ import annotations

import asyncio
import itertools
from collections import deque
from collections.abc import Callable
from dataclasses import dataclass
from typing import Final

from apimachinery import objects as o
from apimachinery.api import Pod
from apimachinery.objects import Object
from componentbase.virtualtime import EPOCH
from hardway.simulation.images import annotations_of_image
from hardway.simulation.machine.processes import Host, Machine
from kubelet.cri.interface import RuntimeFailure
from kubelet.cri.pb import api_pb2 as pb
from kubelet.pods.behaviour import Annotations, serving_container
from kubelet.simulated.model import ModelRuntime

CALL_SECONDS: Final = (0.01, 0.1)
_POD_NUMBERS: Final = range(2, 255)  # the last byte of an address


@dataclass(frozen=True, slots=True)
class Container:
    """A running container."""

    namespace: str
    pod: str
    pod_uid: str
    name: str
    id: str
    image: str


class SimulatedRuntime(ModelRuntime):
    def __init__(self, machine: Machine, host: Host, subnet: str, host_address: str) -> None:
        self._timeline = timeline = machine.timeline
        super().__init__(lambda: EPOCH + host.clock_skew + timeline.now, calls=deque(maxlen=0), subnet=subnet)
        self._machine = machine
        self._chance = timeline.random(f"runtime of {host.name}")
        self._pod_numbers = itertools.cycle(_POD_NUMBERS)
        self._host_address = host_address
        self._started: dict[str, dict[str, Pod]] = {}  # pods by IP address and container ID
        self._subscribers: list[Callable[[], None]] = []
        self.read_key: Callable[[bytes], Object | None] = lambda key: None
        """Reads an object directly from etcd, because a kubelet is not allowed to read namespaces.

        The cluster sets this.
        """

    def running(self) -> list[Container]:
        found = []
        for status in self._containers.values():
            if status.state == pb.CONTAINER_RUNNING:
                pod = self._sandboxes[self._parents[status.id]].metadata
                name, image = status.metadata.name, self._image_name(status.id)
                found.append(Container(pod.namespace, pod.name, pod.uid, name, status.id, image))
        return found

    def ready_sandboxes(self) -> list[str]:
        """Return the pod UID of each ready sandbox."""
        return [each.metadata.uid for each in self._sandboxes.values() if each.state == pb.SANDBOX_READY]

    def has_container_at(self, address: str) -> bool:
        """Return True if the pod with this IP address has a container that is serving requests."""
        return any(
            self._sandboxes[self._parents[container_id]].network.ip == address
            for container_id, process in self.processes.items()
            if process.is_serving and not process.behaviour.is_init
        )

    def serves(self, address: str, port: int) -> bool:
        """Return True if the container that owns this port is serving requests.

        The state of the pod's other containers does not matter.
        """
        for container_id, pod in self._started.get(address, {}).items():
            process = self.processes.get(container_id)
            name = serving_container(pod, port)["name"]
            if process and process.is_serving and self._container(container_id).metadata.name == name:
                return True
        return False

    def _note_start(self, container_id: str) -> None:
        sandbox = self._sandboxes[self._parents[container_id]]
        if pod := self.pods.get(sandbox.metadata.uid):
            address = self._host_address if pod["spec"].get("hostNetwork") else sandbox.network.ip
            earlier = self._started.get(address, {})
            self._started[address] = {each: earlier[each] for each in earlier if each in self.processes}
            self._started[address][container_id] = pod

    def namespace_annotations(self, namespace: str) -> Annotations:
        return o.annotations_of(self.read_key(f"/registry/namespaces/{namespace}".encode()) or {})

    def _image_annotations(self, container_id: str) -> Annotations:
        return annotations_of_image(self._image_name(container_id))

    def _call_later(self, seconds: float, function: Callable[[], None]) -> None:
        self._timeline.call_later(seconds, function)

    def _image_name(self, container_id: str) -> str:
        reference = self._container(container_id).image_ref
        return next((name for name, image in self.images.items() if image.id == reference), "")

    async def announce(self, heard: Callable[[], None]) -> None:
        self._subscribers.append(heard)
        try:
            heard()
            await asyncio.Event().wait()
        finally:
            self._subscribers.remove(heard)

    def _announce_change(self) -> None:
        for heard in self._subscribers:
            heard()

    async def _take_time(self) -> None:
        if not self._machine.current.alive:
            raise RuntimeFailure("the caller is dead")
        await asyncio.sleep(self._chance.uniform(*CALL_SECONDS))
        self._announce_change()

    def exit_container(self, container_id: str, code: int = 0, reason: str = "") -> None:
        super().exit_container(container_id, code, reason)
        self._announce_change()

    def _free_address(self) -> str:
        """Return the next free pod IP address, in round-robin order like the host-local CNI plugin."""
        used = {each.network.ip for each in self._sandboxes.values() if each.state == pb.SANDBOX_READY}
        for number in itertools.islice(self._pod_numbers, len(_POD_NUMBERS)):
            if f"{self.subnet}.{number}" not in used:
                return f"{self.subnet}.{number}"
        raise RuntimeFailure("no IP addresses available in range set")

    async def run_sandbox(self, config: pb.PodSandboxConfig, handler: str = "") -> str:
        await self._take_time()
        address = self._free_address()
        sandbox_id = await super().run_sandbox(config, handler)
        self._sandboxes[sandbox_id].network.ip = address
        return sandbox_id

    async def stop_sandbox(self, sandbox_id: str) -> None:
        await self._take_time()
        await super().stop_sandbox(sandbox_id)

    async def create_container(
        self, sandbox_id: str, config: pb.ContainerConfig, sandbox_config: pb.PodSandboxConfig
    ) -> str:
        await self._take_time()
        return await super().create_container(sandbox_id, config, sandbox_config)

    async def start_container(self, container_id: str) -> None:
        await self._take_time()
        await super().start_container(container_id)
        self._note_start(container_id)

    async def stop_container(self, container_id: str, grace: float) -> None:
        await self._take_time()
        await super().stop_container(container_id, grace)

    async def remove_container(self, container_id: str) -> None:
        await self._take_time()
        await super().remove_container(container_id)
