"""Creates the volumes of pods, updates their content, and removes them when the pod has terminated.

A volume is set up once. After that only its content is refreshed, and a failure there leaves it as it is.
Every step is idempotent and checks the disk, so a restarted kubelet continues where the last one stopped.
"""

from __future__ import annotations

import asyncio
import logging
import os
import threading
import time
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from typing import Any, NamedTuple, Protocol

from apimachinery.api import Pod
from componentbase import tracing
from componentbase.log import V2, kobj
from kubelet.base import metrics
from kubelet.base.blocking import BlockingCalls
from kubelet.linux import atomicwriter
from kubelet.objects.payload import (
    CONTENT_KINDS,
    AttachLimitExceeded,
    Material,
    TokenRequest,
    VolumeError,
    WrongVolumeMode,
    files,
    needs,
)
from kubelet.pods.environment import Sources
from kubelet.pods.resources import pod_limit, whole
from kubelet.pods.spec import mount_points_in, used_volumes
from kubelet.volumes import claims, host, selinux
from kubelet.volumes.csi import model
from kubelet.volumes.csi.volumes import CsiVolumes
from kubelet.volumes.expansion import Grow
from kubelet.volumes.intree.plugins import PLUGINS
from kubelet.volumes.intree.volumes import InTreeVolumes, PodVolume

log = logging.getLogger(__name__)

OWN_DIRECTORIES = {
    "emptyDir": "empty-dir",
    "configMap": "configmap",
    "secret": "secret",
    "downwardAPI": "downward-api",
    "projected": "projected",
}
"""The volumes that live in the pod's directory, with the names that Kubernetes gives them there."""
IN_TREE = tuple(kind for kind, plugin in PLUGINS.items() if plugin.inline)
SUPPORTED = (*OWN_DIRECTORIES, *IN_TREE, "hostPath", "persistentVolumeClaim", "ephemeral", "csi")
CSI, HOST_PATH, LOCAL = "kubernetes.io/csi", "kubernetes.io/host-path", "kubernetes.io/local-volume"
SUB_PATHS = "volume-subpaths"
"""The directory of a pod for subPath mounts. Each belongs to one container."""
DEVICES = "volumeDevices"
"""The directory of a pod with a link to each of its raw block volumes."""
USAGE_SECONDS = 2.0  # after which a volume's server counts as silent


class Usage(NamedTuple):
    """The usage of a pod's volume. `claim` is the name of its claim, "" for an inline volume.

    `stats` have the names of the Summary, such as `usedBytes`.
    """

    volume: str
    claim: str
    stats: Mapping[str, int]
    on_disk: bool = False
    """True if it counts as ephemeral storage of the pod."""


class Objects(Protocol):
    """The API objects that volumes need."""

    async def configmap(self, namespace: str, name: str) -> Mapping[str, Any] | None: ...

    async def secret(self, namespace: str, name: str) -> Mapping[str, Any] | None: ...

    async def claim(self, namespace: str, name: str) -> Mapping[str, Any] | None: ...

    async def volume(self, name: str) -> Mapping[str, Any] | None: ...

    async def token(self, pod: Pod, request: TokenRequest) -> str: ...


@dataclass
class _Held:
    """The volumes of one pod that are set up, by name."""

    paths: dict[str, Path] = field(default_factory=dict)
    plugins: dict[str, str] = field(default_factory=dict)
    devices: dict[str, Path] = field(default_factory=dict)
    """The raw block volumes. Their `paths` are links to these paths."""
    lock: threading.Lock = field(default_factory=threading.Lock)
    removed: bool = False

    async def change(self, work: Callable[[], object]) -> None:
        """Change the pod's files in a thread, unless they are being removed.

        A thread outlives a cancelled caller. Without the lock it could write a Secret to the disk, at the
        path of a tmpfs that was just unmounted.
        """

        def locked() -> None:
            with self.lock:
                if not self.removed:
                    work()

        await asyncio.to_thread(locked)

    def close(self) -> None:
        """Wait for the last change. Blocking."""
        with self.lock:
            self.removed = True


class VolumeManager:
    """The volumes of all pods, in `<root>/pods/<uid>/volumes`."""

    def __init__(
        self,
        root: Path,
        objects: Objects,
        sources: Callable[[Pod], Sources],
        labels: Callable[[], Mapping[str, str]] = dict,
        csi: CsiVolumes | None = None,
        file_context: str = "",
        node: str = "",
    ) -> None:
        """`file_context` is the machine's SELinux label for containers' files; "" without SELinux."""
        self._csi, self._file_context = csi, file_context
        self._labels = labels
        self.root = root / "pods"
        self._objects = objects
        self._sources = sources
        self._held: dict[str, _Held] = {}
        self._in_tree = InTreeVolumes(root, node)
        self._measuring = BlockingCalls(USAGE_SECONDS)

    def pod_dir(self, uid: str) -> Path:
        return self.root / uid

    def uids(self) -> set[str]:
        """The pods that have a directory on this node."""
        return {entry.name for entry in self.root.iterdir()} if self.root.exists() else set()

    async def ensure(self, pod: Pod, *, in_use: bool = False) -> dict[str, Path]:
        """Set up the volumes that a pod lacks. Returns the paths of all by name. Raises `VolumeError`.

        With `in_use`, containers of the pod run already: they keep the content that an earlier kubelet wrote.
        Image volumes are left out, because the runtime mounts them.
        """
        held = self._held.setdefault(pod["metadata"]["uid"], _Held())

        async def set_up(volume: Mapping[str, Any]) -> None:
            name, began, status, plugin = volume["name"], time.perf_counter(), "fail-unknown", "n/a"
            try:
                with tracing.span("MountVolume", volume=name):
                    held.paths[name], plugin = await self._set_up(pod, volume, held, in_use)
                held.plugins[name], status = plugin, "success"
                log.log(V2, "MountVolume.SetUp succeeded", extra={"pod": kobj(pod), "volume": name})
            finally:
                timer = metrics.VOLUME_SECONDS.labels("false", "volume_mount", status, plugin)
                timer.observe(time.perf_counter() - began)

        wanted = [volume for volume in used_volumes(pod["spec"]) if "image" not in volume]
        await _for_each([volume for volume in wanted if volume["name"] not in held.paths], set_up)
        return dict(held.paths)

    async def refresh(self, pod: Pod) -> None:
        """Bring the content of the volumes that are set up to the present state. Raises `VolumeError`."""
        held = self._held.get(pod["metadata"]["uid"], _Held())

        async def renew(volume: Mapping[str, Any]) -> None:
            if _kind(volume) in CONTENT_KINDS:
                await self._write(pod, volume, held)
            elif self._csi is not None:
                await self._csi.republish(pod, (held.paths | held.devices)[volume["name"]])

        await _for_each([v for v in pod["spec"].get("volumes") or () if v["name"] in held.paths], renew)

    async def _set_up(
        self, pod: Pod, volume: Mapping[str, Any], held: _Held, in_use: bool
    ) -> tuple[Path, str]:
        """Set up one volume. Returns its path and its plugin."""
        kind = _kind(volume)
        if kind == "hostPath":
            return await asyncio.to_thread(host.check_host_path, volume["hostPath"]), HOST_PATH
        if kind in ("persistentVolumeClaim", "ephemeral"):
            return await self._claimed(pod, volume, held)
        if kind in IN_TREE:
            return await self._without_driver(pod, volume, claims.Backing(kind, volume[kind]))
        if kind == "csi":
            return await self._mount(pod, model.inline(pod, volume)), CSI
        path = self._directory(pod, volume)
        if not (in_use and await asyncio.to_thread(atomicwriter.is_written, path)):
            await held.change(self._maker(pod, volume, path))
            if kind in CONTENT_KINDS:
                await self._write(pod, volume, held)
        return path, f"kubernetes.io/{OWN_DIRECTORIES[kind]}"

    def _directory(self, pod: Pod, volume: Mapping[str, Any]) -> Path:
        volumes = self.pod_dir(pod["metadata"]["uid"]) / "volumes"
        return volumes / f"kubernetes.io~{OWN_DIRECTORIES[_kind(volume)]}" / str(volume["name"])

    def _maker(self, pod: Pod, volume: Mapping[str, Any], path: Path) -> Callable[[], None]:
        """The function that creates a volume's directory. Only ConfigMaps and plain emptyDirs are on disk."""
        kind, group = _kind(volume), (pod["spec"].get("securityContext") or {}).get("fsGroup")
        source = volume.get("emptyDir") or {}
        if (medium := source.get("medium") or "") not in ("", "Memory"):
            raise VolumeError(f"emptyDir medium {medium!r} is not supported")
        if kind == "configMap" or (kind == "emptyDir" and not medium):
            return lambda: host.make_directory(path, group)
        limits = (
            whole(source.get("sizeLimit") or 0),
            (pod_limit(pod["spec"], "memory") or 0) // 1000,
            whole(self._sources(pod).allocatable.get("memory") or 0),
        )
        size = min((limit for limit in limits if limit), default=0)
        make = host.make_in_memory if kind == "emptyDir" else host.make_for_secrets
        return lambda: make(path, size, group)

    async def _write(self, pod: Pod, volume: Mapping[str, Any], held: _Held) -> None:
        content = files(pod, volume, await self._material(pod, volume))
        path, nested = self._directory(pod, volume), mount_points_in(pod["spec"], volume["name"])
        group = (pod["spec"].get("securityContext") or {}).get("fsGroup")
        await held.change(lambda: atomicwriter.write(path, content, group=group, mount_points=nested))

    async def _claimed(self, pod: Pod, volume: Mapping[str, Any], held: _Held) -> tuple[Path, str]:
        """The path and the plugin of a bound claim's volume."""
        namespace = pod["metadata"].get("namespace", "default")
        claim = await self._objects.claim(namespace, claims.claim_name(pod, volume))
        name = claims.bound_volume(pod, volume, claim)
        assert claim is not None
        persistent = await self._objects.volume(name)
        found = claims.backing(claim, persistent, name, self._labels())
        assert persistent is not None
        claims.check_volume_mode(pod["spec"], volume["name"], block=found.block)
        path, plugin = await self._persistent(pod, volume, persistent, found)
        if found.block:
            device, path = path, self.pod_dir(pod["metadata"]["uid"]) / DEVICES / volume["name"]
            await held.change(partial(host.link_device, device, path))
            held.devices[volume["name"]] = device
        return path, plugin

    async def _persistent(
        self, pod: Pod, volume: Mapping[str, Any], persistent: Mapping[str, Any], found: claims.Backing
    ) -> tuple[Path, str]:
        if found.kind == "csi":
            read_only = bool((volume.get("persistentVolumeClaim") or {}).get("readOnly"))
            modes = persistent["spec"].get("accessModes") or []
            label = selinux.mount_label(pod["spec"], volume["name"], modes, self._file_context)
            return await self._mount(pod, model.persistent(persistent, read_only=read_only, label=label)), CSI
        if found.kind == "hostPath":
            return await asyncio.to_thread(host.check_host_path, found.source), HOST_PATH
        if (name_of := PLUGINS[found.kind].unique_name) and self._csi is not None:
            unique = name_of(found.source)
            await self._csi.attachments.until_attached(pod["metadata"]["uid"], found.name, unique)
        path = Path(found.source.get("path", ""))
        if found.kind != "local" or found.block or await asyncio.to_thread(path.is_block_device):
            return await self._without_driver(pod, volume, found)
        group = (pod["spec"].get("securityContext") or {}).get("fsGroup")
        directory = await asyncio.to_thread(host.check_local, found.source, group)
        self._in_tree.use_directory(pod["metadata"]["uid"], found.name)
        return directory, LOCAL

    async def _without_driver(
        self, pod: Pod, volume: Mapping[str, Any], found: claims.Backing
    ) -> tuple[Path, str]:
        secret: Mapping[str, str] = {}
        if (ref := found.source.get("secretRef")) and found.source.get("chapAuthSession"):
            namespace = ref.get("namespace") or pod["metadata"].get("namespace", "default")
            if (named := await self._objects.secret(namespace, ref["name"])) is None:
                raise VolumeError(f'secret "{namespace}/{ref["name"]}" not found')
            secret = model.secret_values(named)
        name, security = volume["name"], pod["spec"].get("securityContext") or {}
        wanted = PodVolume(
            pod["metadata"]["uid"], name, found, name in claims.read_only(pod["spec"]), security, secret
        )
        return await self._in_tree.set_up(wanted), f"kubernetes.io/{PLUGINS[found.kind].name}"

    async def growers(self) -> dict[str, Grow]:
        """The functions that expand volumes in use, by the names of their PersistentVolumes."""
        return self._in_tree.growers() | (await self._csi.growers() if self._csi else {})

    async def _mount(self, pod: Pod, volume: model.CsiVolume) -> Path:
        if self._csi is None:
            raise VolumeError("CSI volumes are not supported on this node")
        return await self._csi.mount(pod, volume)

    async def _material(self, pod: Pod, volume: Mapping[str, Any]) -> Material:
        wanted, namespace = needs(volume), pod["metadata"].get("namespace", "default")

        async def fetch(
            names: frozenset[str], get: Callable[[str, str], Awaitable[Mapping[str, Any] | None]]
        ) -> dict[str, Mapping[str, Any] | None]:
            return {name: await get(namespace, name) for name in names}

        facts = self._sources(pod)
        return Material(
            Sources(
                configmaps=await fetch(wanted.configmaps, self._objects.configmap),
                secrets=await fetch(wanted.secrets, self._objects.secret),
                pod_ips=facts.pod_ips,
                host_ips=facts.host_ips,
                allocatable=facts.allocatable,
            ),
            {request: await self._objects.token(pod, request) for request in wanted.tokens},
        )

    def devices(self, uid: str) -> set[str]:
        """The names of the pod's raw block volumes that are set up."""
        return set(self._held[uid].devices) if uid in self._held else set()

    def plugins(self) -> list[str]:
        """The plugin of each volume that is set up, as Kubernetes names it."""
        return [plugin for held in self._held.values() for plugin in held.plugins.values()]

    async def usage(self, pod: Pod, *, only_claims: bool = False) -> list[Usage]:
        """The usage of the pod's volumes. As in Kubernetes, a hostPath has none."""
        held = self._held.get(pod["metadata"]["uid"], _Held())
        drivers = await self._csi.usage(pod) if self._csi and CSI in held.plugins.values() else {}
        out = []
        for volume in pod["spec"].get("volumes") or ():
            name, claim = volume["name"], claims.claim_name(pod, volume)
            if name not in held.paths or held.plugins[name] == HOST_PATH or (only_claims and not claim):
                continue
            path, own = held.paths[name], _kind(volume) in OWN_DIRECTORIES
            if held.plugins[name] == CSI:
                stats = drivers.get(held.devices.get(name, path).parent.name)
            elif own:
                own = not await asyncio.to_thread(os.path.ismount, path)
                stats = await asyncio.to_thread(host.usage, path, walk=own)
            else:
                stats = {} if name in held.devices else await self._measured(pod, name, path)
            if stats:
                out.append(Usage(name, claim, stats, own))
        return out

    async def _measured(self, pod: Pod, name: str, path: Path) -> dict[str, int]:
        try:
            return await self._measuring.call(pod["metadata"]["uid"], name, partial(host.usage, path))
        except TimeoutError:
            return {}

    async def tear_down(self, uid: str) -> None:
        """Unmount and delete the volumes of a pod that has terminated. Idempotent. Raises OSError."""
        if uid in self._held:
            await asyncio.to_thread(self._held[uid].close)
            self._held.pop(uid, None)
        await asyncio.to_thread(host.remove_tree, self.pod_dir(uid) / SUB_PATHS)
        await self._in_tree.tear_down(uid)
        await self._unmount(uid)
        await asyncio.to_thread(host.remove_tree, self.pod_dir(uid) / "volumes")

    async def remove(self, uid: str) -> None:
        """Unmount and delete the pod's whole directory. Idempotent. Raises OSError."""
        await self.tear_down(uid)
        await asyncio.to_thread(host.remove_tree, self.pod_dir(uid))

    async def _unmount(self, uid: str) -> None:
        if self._csi is not None:
            await self._csi.unmount(uid)


def _kind(volume: Mapping[str, Any]) -> str:
    """The source of a volume. Raises `VolumeError`."""
    kind = next((kind for kind in SUPPORTED if kind in volume), None)
    if kind is None:
        raise VolumeError(f"volume source {sorted(key for key in volume if key != 'name')} is not supported")
    return kind


async def _for_each(
    volumes: list[Mapping[str, Any]], work: Callable[[Mapping[str, Any]], Awaitable[None]]
) -> None:
    """Work on all volumes at once. Raises `VolumeError` for the first that failed.

    It waits for all. Otherwise the next attempt could run at the same time as a slow one.
    """
    results = await asyncio.gather(*map(work, volumes), return_exceptions=True)
    if full := next((each for each in results if isinstance(each, AttachLimitExceeded)), None):
        raise full
    for volume, error in zip(volumes, results, strict=True):
        if isinstance(error, WrongVolumeMode):
            raise VolumeError(f"Unable to attach or mount volumes: {error}") from error
        if error is not None:
            raise VolumeError(f'MountVolume.SetUp failed for volume "{volume["name"]}" : {error}') from error
