"""Hollow nodes: the real agent on a simulated runtime, many nodes in one process, for scale tests.

Workers, plans, statuses, leases and events are real. Everything that changes the machine is left out:
containers, volumes, cgroups and files. The nodes of a process share one client and one watch of all pods and
Services. So each node costs only its Node object, its Lease and its pods.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import Path

from apimachinery.api import Pod, Service
from apimachinery.objects import AnyObject
from apimachinery.podresources import containers_of
from componentbase.backoff import Backoff
from componentbase.clock import TimerClock
from componentbase.tasks import Background, forever
from kubeclient.informer import Informer, Store
from kubeclient.resources import PODS, SERVICES
from kubeclient.rest import RestClient
from kubelet.agent import Kubelet
from kubelet.base.supervisor import supervise
from kubelet.config.file import KubeletConfig
from kubelet.config.settings import Settings
from kubelet.cri.fake import FakeRuntime
from kubelet.cri.interface import Runtime
from kubelet.cri.pb import api_pb2 as pb
from kubelet.dra.manager import ClaimManager
from kubelet.node.machine import Machine
from kubelet.pods.observed import ContainerView
from kubelet.runtime.logfiles import LogFiles
from kubelet.sync.admitting import Admitter
from kubelet.sync.configuring import ConfigBuilder, ContainerStart
from kubelet.sync.images import ImagePuller
from kubelet.sync.prober import Outcome, RunAction
from kubelet.sync.resizing import Resizer
from kubelet.sync.statuses import StatusManager
from kubelet.volumes.host import DEVICES
from kubelet.volumes.manager import VolumeManager
from kubelet.volumes.mounts import PodVolumes, mounts
from kubelet.wiring import PodSource

RELIST = 30.0  # seconds; rare, because each pod is also read again after every action
BETWEEN_STARTS = 0.01  # seconds, so that the nodes do not all register at the same moment
IMAGE_USER = 65532  # `nonroot` in distroless images
MACHINE = Machine(
    cpus=8,
    memory=32 << 30,
    disk=100 << 30,
    inodes=1 << 20,
    machine_id="hollow",
    boot_id="hollow",
    kernel="hollow",
    os_image="Hollow",
    architecture="amd64",
)


async def _healthy(*_: object) -> Outcome:
    """The result of every probe and lifecycle hook."""
    return Outcome(True)


class HollowRuntime(FakeRuntime):
    """A simulated runtime that has every image and keeps no record of calls."""

    async def pull_image(
        self, reference: str, auth: pb.AuthConfig | None, sandbox: pb.PodSandboxConfig
    ) -> str:
        self.add_images([reference])
        image = await self.image_status(reference)
        assert image is not None
        image.uid.value = IMAGE_USER  # the true user is unknown, and root would fail `runAsNonRoot`
        return image.id


class HollowVolumes(VolumeManager):
    """Volumes that are ready at once and have no files."""

    def uids(self) -> set[str]:
        return set()

    async def ensure(self, pod: AnyObject, *, in_use: bool = False) -> dict[str, Path]:
        path, spec = self.pod_dir(pod["metadata"]["uid"]), pod["spec"]
        block = {each["name"] for one in containers_of(spec) for each in one.get("volumeDevices") or ()}
        names = (volume["name"] for volume in spec.get("volumes", []))
        return {name: path / (DEVICES if name in block else "volumes") / name for name in names}

    async def refresh(self, pod: AnyObject) -> None:
        return

    async def tear_down(self, uid: str) -> None:
        return

    async def remove(self, uid: str) -> None:
        return


class HollowClaims(ClaimManager):
    """Devices that need no driver."""

    async def prepare_pod(self, pod: Pod) -> None:
        return


class HollowConfigBuilder(ConfigBuilder):
    """Builds configurations without writing files."""

    async def _allocate_user_namespace(self, pod: Pod, handler: str) -> pb.UserNamespace | None:
        return None

    async def _make_volume_mounts(
        self, start: ContainerStart, volumes: PodVolumes, env: Mapping[str, str]
    ) -> list[pb.Mount]:
        return mounts(start.container, volumes, env, lambda volume, sub, _: volume / sub)

    async def _make_managed_mounts(
        self, start: ContainerStart, volume_mounts: Sequence[pb.Mount]
    ) -> list[pb.Mount]:
        return []


class NoLogFiles(LogFiles):
    """The logs of containers that write none."""

    async def make_directory(self, pod: AnyObject) -> None:
        return

    async def remove_container(self, pod: AnyObject, container: ContainerView) -> None:
        return

    async def remove_pod(self, pod: AnyObject) -> None:
        return


class Slice:
    """The pods of one node, taken from a shared informer. `Shared` calls `deliver` for each change."""

    def __init__(self, shared: Informer[Pod]) -> None:
        self._shared = shared
        self._handlers: list[tuple[Callable[[Pod], None], Callable[[Pod], None]]] = []
        self._held: dict[str, Pod] = {}

    @property
    def synced(self) -> bool:
        return self._shared.synced

    @property
    def store(self) -> Store[Pod]:
        return self._shared.store

    def add_handler(
        self,
        on_add: Callable[[Pod], None],
        on_update: Callable[[Pod, Pod], None],
        on_delete: Callable[[Pod], None],
    ) -> None:
        def changed(obj: Pod) -> None:
            on_update(obj, obj)

        self._handlers.append((changed, on_delete))
        for obj in self._held.values():
            on_add(obj)

    def deliver(self, obj: Pod, *, gone: bool) -> None:
        if gone:
            self._held.pop(obj["metadata"]["uid"], None)
        else:
            self._held[obj["metadata"]["uid"]] = obj
        for changed, deleted in self._handlers:
            (deleted if gone else changed)(obj)

    async def run(self) -> None:
        return


class Shared:
    """The parts that all hollow nodes of a process share."""

    def __init__(self, client: RestClient, clock: TimerClock) -> None:
        self.pods: Informer[Pod] = Informer(client, PODS)
        self.services: Informer[Service] = Informer(client, SERVICES)
        self.statuses = StatusManager(client, clock)
        self._clock = clock
        self._slices: dict[str, Slice] = {}
        self.pods.add_index("node", lambda pod: [pod["spec"].get("nodeName", "")])
        self.pods.add_handler(self.seen, lambda _, new: self.seen(new), self._gone)

    def slice_of(self, node: str) -> Slice:
        """The pods of one node, including those already known."""
        made = self._slices[node] = Slice(self.pods)
        for pod in self.pods.store.by_index("node", node):
            made.deliver(pod, gone=False)
        return made

    def remove_node(self, node: str) -> None:
        self._slices.pop(node, None)

    def seen(self, pod: Pod) -> None:
        if (node := pod["spec"].get("nodeName")) in self._slices:
            self._slices[node].deliver(pod, gone=False)

    def _gone(self, pod: Pod) -> None:
        if (node := pod["spec"].get("nodeName")) in self._slices:
            self._slices[node].deliver(pod, gone=True)

    async def run(self) -> None:
        async with asyncio.TaskGroup() as group:
            works = {"pods": self.pods.run, "services": self.services.run, "statuses": self.statuses.run}
            for name, work in works.items():
                group.create_task(supervise(name, work, self._clock), name=name)


class HollowKubelet(Kubelet):
    """The agent of one hollow node."""

    config_builder_type = HollowConfigBuilder
    claim_manager_type = HollowClaims
    run_action: RunAction = staticmethod(_healthy)

    def __init__(
        self,
        settings: Settings,
        client: RestClient,
        runtime: Runtime,
        clock: TimerClock,
        tasks: Background,
        shared: Shared,
    ) -> None:
        self._shared = shared
        super().__init__(settings, client, runtime, clock, tasks)

    def _inspect_machine(self) -> Machine:
        return MACHINE

    def _make_csi(self) -> None:
        return None

    def _make_volumes(self) -> VolumeManager:
        return HollowVolumes(self.settings.root, self.objects, self.downward_sources)

    def _make_statuses(self) -> StatusManager:
        return self._shared.statuses

    def _make_log_files(self) -> LogFiles:
        return NoLogFiles(self.settings.log_root)

    def _make_resizer(self, admitter: Admitter, pod_dir: Callable[[str], Path] | None) -> Resizer:
        return super()._make_resizer(admitter, None)

    def _make_image_puller(self, records_directory: Path | None) -> ImagePuller:
        return super()._make_image_puller(None)

    def _make_informers(self) -> tuple[PodSource, Informer[Service]]:
        return self._shared.slice_of(self.settings.node_name), self._shared.services

    async def run(self) -> None:
        """Run until cancelled. `Shared.run` must run at the same time."""
        async with asyncio.TaskGroup() as group:
            group.create_task(supervise("events", self.recorder.run, self.clock), name="events")
            group.create_task(
                forever("relist", self.cache.relist, RELIST, jitter=0.2, backoff=Backoff(0.2, 3.0)),
                name="relist",
            )
            group.create_task(supervise("node", self.node.run, self.clock), name="node")
            await self._wait_for_runtime()
            while not self.service_informer.synced:
                await self.clock.sleep(0.1)
            self._add_pod_handlers()


@dataclass(frozen=True, slots=True)
class HollowNodes:
    """The number of hollow nodes, their configuration and the prefix of their names: `<prefix><number>`."""

    nodes: int
    prefix: str
    config: KubeletConfig
    directed: bool = False
    """Directed nodes (`kubelet.simulated.directed`) have servers, so their addresses are on loopback."""
    adopts: bool = False
    """All other Nodes of the cluster become directed nodes too."""

    def settings(self, number: int) -> Settings:
        network = "127" if self.directed else "10"
        address = f"{network}.{128 + number // 65536}.{number // 256 % 256}.{number % 256}"
        config = replace(
            self.config,
            cgroups_per_qos=False,
            change_detection="Cache",
            static_pod_path="",
            eviction_hard={},
            address=address,
        )
        logs = config.log_root if self.directed else "/nowhere"
        return Settings(config, f"{self.prefix}{number}", (address,), Path("/nowhere"), logs)

    def subnet(self, number: int) -> str:
        """The network of a node's pods."""
        return f"10.{64 + number // 256 % 64}.{number % 256}"


async def run_hollow_nodes(hollow_nodes: HollowNodes, client: RestClient, clock: TimerClock) -> None:
    """Run all hollow nodes until cancelled."""
    shared = Shared(client, clock)
    async with Background("hollow") as tasks, asyncio.TaskGroup() as group:
        group.create_task(shared.run(), name="shared")
        for number in range(hollow_nodes.nodes):
            settings = hollow_nodes.settings(number)
            runtime = HollowRuntime(clock.now, calls=deque(maxlen=0), subnet=hollow_nodes.subnet(number))
            kubelet = HollowKubelet(settings, client, runtime, clock, tasks, shared)
            group.create_task(kubelet.run(), name=settings.node_name)
            await clock.sleep(BETWEEN_STARTS)
