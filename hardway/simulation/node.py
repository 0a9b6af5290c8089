"""Runs the kubelet and kube-proxy of a simulated worker, without the parts that modify a real machine.

Unlike on a hollow node, each daemon has its own credentials, watches and loops. Neither listens on a port.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

from apimachinery import objects as o
from apimachinery.errors import StatusError
from apimachinery.persistentvolumes import claim_name
from componentbase import features, log, tasks
from componentbase.clock import RealClock
from componentbase.csi.pb.registration_pb2 import PluginInfo
from hardway.simulation.runtime import SimulatedRuntime
from hardway.simulation.storage.objects import DRIVER
from kubeclient.informer import InformerFactory
from kubeclient.rest import ConnectionFailed, RestClient
from kubeclient.transport import from_kubeconfig
from kubelet import app as kubelet_app
from kubelet.base.pluginmanager import SCAN, PluginManager
from kubelet.config import flags as kubelet_flags
from kubelet.config.settings import Settings
from kubelet.node.machine import Machine
from kubelet.objects import projectors
from kubelet.objects.payload import CONTENT_KINDS, files
from kubelet.objects.projectors import SourceKey
from kubelet.runtime.logfiles import LogFiles
from kubelet.simulated import hollow
from kubelet.simulated.model import ModelKubelet
from kubelet.sync.admitting import Admitter
from kubelet.sync.resizing import Resizer
from kubelet.volumes import claims
from kubelet.volumes.csi.volumes import CsiVolumes
from kubelet.volumes.manager import VolumeManager
from kubelet.volumes.mounter import Mounter
from kubeproxy import compiler
from kubeproxy import options as proxy_options
from kubeproxy.proxy import Proxy
from kubeproxy.rules import RuleSet


@dataclass(frozen=True)
class Hardware:
    """The simulated hardware of the workers and their disks."""

    cpus: int = hollow.MACHINE.cpus
    memory: int = hollow.MACHINE.memory
    rule_seconds: float = 0.02
    """How many seconds the kernel takes to apply kube-proxy's rules."""
    zones: Sequence[str] = ("default",)
    """The zones, which are assigned to the workers round-robin.

    A disk can be attached only within its own zone.
    """
    attach_seconds: float = 2.0


class _WithoutFiles:
    """A projector whose sources are ready at once. A signer is a pod's program, so it does not run here."""

    def follow(self, pod: Any, key: SourceKey, source: Any) -> None:
        return

    async def files(self, key: SourceKey, source: Any) -> Mapping[str, bytes]:
        return {}

    def forget_pod(self, uid: str) -> None:
        return


class _Volumes(VolumeManager):
    """A volume manager that writes no files and mounts only the simulated driver's disks.

    A volume still requires its ConfigMap, Secret, token or bound claim to exist.
    """

    def uids(self) -> set[str]:
        return set(self._held) | super().uids()

    async def _set_up(self, pod: Any, volume: Mapping[str, Any], held: Any, in_use: bool) -> tuple[Path, str]:
        if claim_name(pod, volume):
            return await self._claimed(pod, volume, held, in_use)
        if not in_use and any(kind in volume for kind in CONTENT_KINDS):
            await self._write(pod, volume, held)
        return self._path(pod, volume), "simulated"

    async def _persistent(
        self, pod: Any, volume: Mapping[str, Any], backing: claims.Backing, held: Any, in_use: bool
    ) -> tuple[Path, str]:
        if backing.kind == "csi" and backing.source["driver"] == DRIVER:
            return await super()._persistent(pod, volume, backing, held, in_use)
        return self._path(pod, volume), "simulated"

    async def _write(self, pod: Any, volume: Mapping[str, Any], held: Any) -> None:
        files(pod, volume, await self._material(pod, volume))  # raises if an object or a key is missing

    def _path(self, pod: Any, volume: Mapping[str, Any]) -> Path:
        return self.pod_dir(pod["metadata"]["uid"]) / "volumes" / str(volume["name"])

    async def tear_down(self, uid: str) -> None:
        self._held.pop(uid, None)
        assert self._reconciler is not None
        await self._reconciler.unmount(uid)

    async def remove(self, uid: str) -> None:
        await (super().remove(uid) if self.pod_dir(uid).exists() else self.tear_down(uid))


class _Plugins(PluginManager):
    """A plugin manager that registers the simulated CSI driver directly, because it has no socket."""

    async def run(self) -> None:
        about = PluginInfo(type="CSIPlugin", name=DRIVER, supported_versions=["1.0.0"])
        while True:
            if self._has_node():
                with contextlib.suppress(StatusError, ConnectionFailed, OSError):
                    await self._register(about, self._directory / DRIVER)
                    break
            await asyncio.sleep(SCAN)
        await asyncio.Event().wait()


class _Kubelet(ModelKubelet):
    config_builder_type = hollow.HollowConfigBuilder
    claim_manager_type = hollow.HollowClaims

    def __init__(self, machine: Machine, *parts: Any) -> None:
        self._simulated_machine = machine
        super().__init__(*parts)
        self.runtime.pods.clear()  # pods may have been deleted while the kubelet was down

    def _inspect_machine(self) -> Machine:
        return self._simulated_machine

    def _make_mounters(self, csi: CsiVolumes) -> list[Mounter]:
        return [csi]

    def _make_plugin_manager(self, csi: CsiVolumes) -> PluginManager:
        handlers = {"CSIPlugin": csi.drivers}
        return _Plugins(self.settings.root, handlers, lambda: bool(self.node.object), self.clock)

    def _make_volumes(self) -> VolumeManager:
        return _Volumes(
            self.settings.root,
            self.objects,
            self.downward_sources,
            lambda: o.labels(self.node.object),
            self.volume_reconciler,
            projectors=projectors.enabled(_WithoutFiles(), _WithoutFiles()),
        )

    def _make_log_files(self) -> LogFiles:
        return hollow.NoLogFiles(self.settings.log_root)

    def _make_resizer(self, admitter: Admitter, pod_dir: Callable[[str], Path] | None) -> Resizer:
        return super()._make_resizer(admitter, None)

    async def _relieve_pressure(self) -> None:
        """Skip pressure eviction.

        Simulated containers use no memory or disk, and the real machine's resources must not affect a run.
        """


def kubelet_main(argv: Sequence[str], runtime: SimulatedRuntime, boot_id: str, hardware: Hardware) -> int:
    machine = replace(hollow.MACHINE, boot_id=boot_id, cpus=hardware.cpus, memory=hardware.memory)
    values = kubelet_app.declare_flags().parse(argv)
    log.setup("kubelet", values.v)
    config = kubelet_flags.configuration(values)
    root = Path(values.root_dir)
    settings = Settings(config, values.hostname_override, (values.node_ip,), root, str(root / "logs"))

    async def serve() -> None:
        target, agent = from_kubeconfig(values.kubeconfig), f"kubelet/{settings.node_name}"
        async with (
            RestClient(target, user_agent=agent, qps=config.api_qps, burst=config.api_burst) as client,
            RestClient(target, user_agent=agent, qps=config.event_qps, burst=config.event_burst) as events,
            RestClient(target, user_agent=agent) as heartbeats,
            tasks.Background("kubelet") as background,
        ):
            kubelet = _Kubelet(
                machine, settings, client, runtime, RealClock(), background, events, heartbeats
            )
            await kubelet.run()

    with features.configured(config.feature_gates):
        return tasks.run(serve)


class PacketFilter:
    """The kube-proxy rules in a simulated worker's kernel.

    They survive a restart of kube-proxy, but not a power loss.
    """

    def __init__(self, seconds: float) -> None:
        self._seconds = seconds
        self.rules: RuleSet | None = None

    async def program(self, old: RuleSet | None, new: RuleSet) -> bool:
        await asyncio.sleep(self._seconds)
        if old is not None and old != self.rules:
            raise AssertionError("kube-proxy based its update on rules that are not the installed ones")
        self.rules = new
        return old != new

    async def differences(self, programmed: RuleSet) -> list[str]:
        return [] if self.rules == programmed else ["table"]


def proxy_main(argv: Sequence[str], packet_filter: PacketFilter) -> int:
    values = proxy_options.declare_flags().parse(argv)
    log.setup("kubeproxy", values.v)
    config = proxy_options.configuration(values)
    settings = compiler.Settings(config.cluster_cidrs, config.node_port_addresses, config.masquerade_all)

    async def serve() -> None:
        target = from_kubeconfig(config.kubeconfig)
        async with RestClient(target, user_agent="kube-proxy", qps=config.qps, burst=config.burst) as client:
            factory = InformerFactory(client)
            proxy = Proxy(
                factory,
                values.hostname_override,
                settings,
                backend=packet_filter,
                tracked=False,
                min_sync_period=config.min_sync_period,
                sync_period=config.sync_period,
            )
            await tasks.all_of([factory.run(), proxy.run()])

    with features.configured([*config.feature_gates, *values.feature_gates]):
        return tasks.run(serve)
