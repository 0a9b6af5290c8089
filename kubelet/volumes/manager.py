"""Creates the volumes of pods, updates their content, and removes them when the pod has terminated.

A volume is set up once. After that only its content is refreshed, and a failure there leaves it as it is.
Every step is idempotent and checks the disk, so a restarted kubelet continues where the last one stopped.
Volumes with storage of their own go to the `Reconciler`. `states.py` shows their life.
"""

from __future__ import annotations

import asyncio
import logging
import os
import threading
import time
from collections.abc import Awaitable, Callable, Iterator, Mapping
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from typing import Any, NamedTuple

from apimachinery import objects as o
from apimachinery import strictpath
from apimachinery.api import Pod
from apimachinery.persistentvolumes import claim_name
from componentbase import tracing
from componentbase.log import V2, kobj
from kubelet.base import metrics
from kubelet.linux import atomicwriter
from kubelet.objects.payload import (
    CONTENT_KINDS,
    AttachLimitExceeded,
    Material,
    VolumeError,
    WrongVolumeMode,
    files,
    needs,
    projections,
)
from kubelet.objects.projectors import Projector, SourceKey
from kubelet.objects.source import Objects
from kubelet.pods.environment import Sources
from kubelet.pods.resources import pod_limit, whole
from kubelet.pods.spec import mount_points_in, used_volumes
from kubelet.volumes import claims, host, selinux
from kubelet.volumes.intree.plugins import PLUGINS
from kubelet.volumes.mounter import PodVolume
from kubelet.volumes.reconciler import Reconciler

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
HOST_PATH = "kubernetes.io/host-path"
SUB_PATHS = "volume-subpaths"
"""The directory of a pod for subPath mounts. Each belongs to one container."""


class Usage(NamedTuple):
    """The usage of a pod's volume. `claim` is the name of its claim, "" for an inline volume.

    `stats` have the names of the Summary, such as `usedBytes`.
    """

    volume: str
    claim: str
    stats: Mapping[str, int]
    on_disk: bool = False
    """True if it counts as ephemeral storage of the pod."""


@dataclass
class _Held:
    """The volumes of one pod that are set up, by name."""

    paths: dict[str, Path] = field(default_factory=dict)
    plugins: dict[str, str] = field(default_factory=dict)
    devices: dict[str, Path] = field(default_factory=dict)
    """The raw block volumes. Their `paths` are links to these paths."""
    groups: set[int] = field(default_factory=set)
    keep_labels: set[str] = field(default_factory=set)
    """The volumes on a file server, and those that are mounted with an SELinux label."""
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
        reconciler: Reconciler | None = None,
        file_context: str = "",
        projectors: Mapping[str, Projector] | None = None,
    ) -> None:
        """`file_context` is the machine's SELinux label for containers' files; "" without SELinux.

        `projectors` has the projected sources as its keys, such as `podCertificate`.
        """
        self._projectors = projectors or {}
        self._reconciler = reconciler
        self._file_context = file_context
        self._labels = labels
        self.root = root / "pods"
        self._objects = objects
        self._sources = sources
        self._held: dict[str, _Held] = {}

    def pod_dir(self, uid: str) -> Path:
        return self.root / uid

    def uids(self) -> set[str]:
        """The pods that have a directory on this node. Blocking."""
        return {entry.name for entry in self.root.iterdir()} if strictpath.exists(self.root) else set()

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
            elif self._reconciler is not None:
                await self._reconciler.republish(pod["metadata"]["uid"], volume["name"])

        await _for_each([v for v in pod["spec"].get("volumes") or () if v["name"] in held.paths], renew)

    async def _set_up(
        self, pod: Pod, volume: Mapping[str, Any], held: _Held, in_use: bool
    ) -> tuple[Path, str]:
        """Set up one volume. Returns its path and its plugin."""
        kind = _kind(volume)
        if kind == "hostPath":
            return await asyncio.to_thread(host.check_host_path, volume["hostPath"]), HOST_PATH
        if kind in ("persistentVolumeClaim", "ephemeral"):
            return await self._claimed(pod, volume, held, in_use)
        if kind in (*IN_TREE, "csi"):
            return await self._persistent(pod, volume, claims.Backing(kind, volume[kind]), held, in_use)
        path = self._directory(pod, volume)
        for projector, key, source in self._projected_sources(pod, volume):
            projector.follow(pod, key, source)
        if not (in_use and await asyncio.to_thread(atomicwriter.is_written, path)):
            await held.change(self._maker(pod, volume, path))
            if kind in CONTENT_KINDS:
                await self._write(pod, volume, held)
        return path, f"kubernetes.io/{OWN_DIRECTORIES[kind]}"

    def _projected_sources(
        self, pod: Pod, volume: Mapping[str, Any]
    ) -> Iterator[tuple[Projector, SourceKey, Mapping[str, Any]]]:
        for position, (kind, source) in enumerate(projections(volume) if "projected" in volume else ()):
            if kind in self._projectors:
                yield (
                    self._projectors[kind],
                    SourceKey(pod["metadata"]["uid"], volume["name"], position),
                    source,
                )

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
        # Unlike a Secret, a pod's private key must not fall back to the disk.
        needs_memory = kind == "emptyDir" or "podCertificate" in dict(projections(volume))
        make = host.make_in_memory if needs_memory else host.make_for_secrets
        return lambda: make(path, size, group)

    async def _write(self, pod: Pod, volume: Mapping[str, Any], held: _Held) -> None:
        content = files(pod, volume, await self._material(pod, volume))
        path, nested = self._directory(pod, volume), mount_points_in(pod["spec"], volume["name"])
        group = (pod["spec"].get("securityContext") or {}).get("fsGroup")
        await held.change(lambda: atomicwriter.write(path, content, group=group, mount_points=nested))

    async def _claimed(
        self, pod: Pod, volume: Mapping[str, Any], held: _Held, in_use: bool
    ) -> tuple[Path, str]:
        """The path and the plugin of a bound claim's volume."""
        namespace = pod["metadata"].get("namespace", "default")
        claim = await self._objects.claim(namespace, claim_name(pod, volume))
        name = claims.bound_volume(pod, volume, claim)
        assert claim is not None
        persistent = await self._objects.volume(name)
        found = claims.backing(claim, persistent, name, self._labels())
        claims.check_volume_mode(pod["spec"], volume["name"], block=found.block)
        path, plugin = await self._persistent(pod, volume, found, held, in_use)
        if found.group is not None:
            held.groups.add(found.group)
        if found.block:
            pod_dir, device = self.pod_dir(pod["metadata"]["uid"]), path
            path = pod_dir / host.DEVICES / plugin.replace("/", "~") / name
            await held.change(partial(host.link_device, device, path, pod_dir))
            held.devices[volume["name"]] = device
        return path, plugin

    async def _persistent(
        self, pod: Pod, volume: Mapping[str, Any], backing: claims.Backing, held: _Held, in_use: bool
    ) -> tuple[Path, str]:
        """The path and the plugin of a volume whose storage is not in the pod's directory."""
        if backing.kind == "hostPath":
            return await asyncio.to_thread(host.check_host_path, backing.source), HOST_PATH
        if self._reconciler is None:
            raise VolumeError(f"{backing.kind} volumes are not supported on this node")
        name = volume["name"]
        label = await self._mount_label(pod, name, backing)
        if label or backing.kind == "nfs":
            held.keep_labels.add(name)
        # A volume for an ephemeral container can be new to a pod that runs.
        has_started = in_use and volume in used_volumes({**pod["spec"], "ephemeralContainers": []})
        path = await self._reconciler.mount(PodVolume(pod, name, backing, has_started, label))
        return path, f"kubernetes.io/{backing.plugin}"

    async def _mount_label(self, pod: Pod, name: str, backing: claims.Backing) -> str:
        """The SELinux label with which a volume is mounted, or "". Raises `VolumeError`."""
        if not backing.volume or backing.block or backing.kind not in ("csi", "iscsi"):
            return ""
        label = selinux.mount_label(pod["spec"], name, backing.access_modes, self._file_context)
        if label and backing.kind == "csi":
            driver = await self._objects.csi_driver(backing.source["driver"])
            return label if o.spec(driver or {}).get("seLinuxMount") else ""
        return label

    async def _material(self, pod: Pod, volume: Mapping[str, Any]) -> Material:
        wanted, namespace = needs(volume), pod["metadata"].get("namespace", "default")

        async def fetch(
            names: frozenset[str], get: Callable[[str, str], Awaitable[Mapping[str, Any] | None]]
        ) -> dict[str, Mapping[str, Any] | None]:
            return {name: await get(namespace, name) for name in names}

        facts, projected = self._sources(pod), self._projected_sources(pod, volume)
        return Material(
            Sources(
                configmaps=await fetch(wanted.configmaps, self._objects.configmap),
                secrets=await fetch(wanted.secrets, self._objects.secret),
                pod_ips=facts.pod_ips,
                host_ips=facts.host_ips,
                allocatable=facts.allocatable,
            ),
            {request: await self._objects.token(pod, request) for request in wanted.tokens},
            {key.position: await each.files(key, source) for each, key, source in projected},
        )

    def devices(self, uid: str) -> set[str]:
        """The names of the pod's raw block volumes that are set up."""
        return set(self._held[uid].devices) if uid in self._held else set()

    def groups(self, uid: str) -> list[int]:
        """The supplemental groups that the pod's PersistentVolumes ask for."""
        return sorted(self._held[uid].groups) if uid in self._held else []

    def keeps_labels(self, uid: str) -> set[str]:
        """The names of the pod's volumes whose files the runtime must not give an SELinux label."""
        return set(self._held[uid].keep_labels) if uid in self._held else set()

    def plugins(self) -> list[str]:
        """The plugin of each volume that is set up, as Kubernetes names it."""
        return [plugin for held in self._held.values() for plugin in held.plugins.values()]

    async def usage(self, pod: Pod, *, only_claims: bool = False) -> list[Usage]:
        """The usage of the pod's volumes. As in Kubernetes, a hostPath has none."""
        held = self._held.get(pod["metadata"]["uid"], _Held())
        volumes = [
            volume
            for volume in pod["spec"].get("volumes") or ()
            if held.plugins.get(volume["name"], HOST_PATH) != HOST_PATH
            and (claim_name(pod, volume) or not only_claims)
        ]
        found = await asyncio.gather(
            *(self._usage_of(pod, each, held.paths[each["name"]]) for each in volumes)
        )
        return [usage for usage in found if usage.stats]

    async def _usage_of(self, pod: Pod, volume: Mapping[str, Any], path: Path) -> Usage:
        name = volume["name"]
        if _kind(volume) in OWN_DIRECTORIES:
            on_disk = not await asyncio.to_thread(os.path.ismount, path)
            return Usage(name, "", await asyncio.to_thread(host.usage, path, walk=on_disk), on_disk)
        stats = await self._reconciler.usage(pod["metadata"]["uid"], name) if self._reconciler else {}
        return Usage(name, claim_name(pod, volume), stats)

    async def tear_down(self, uid: str) -> None:
        """Unmount and delete the volumes of a pod that has terminated. Idempotent. Raises OSError."""
        for projector in self._projectors.values():
            projector.forget_pod(uid)
        if uid in self._held:
            await asyncio.to_thread(self._held[uid].close)
            self._held.pop(uid, None)
        await asyncio.to_thread(host.remove_tree, self.pod_dir(uid) / SUB_PATHS)
        if self._reconciler is not None:
            await self._reconciler.unmount(uid)
        for part in ("volumes", host.DEVICES):
            await asyncio.to_thread(host.remove_tree, self.pod_dir(uid) / part)

    async def remove(self, uid: str) -> None:
        """Unmount and delete the pod's whole directory. Idempotent. Raises OSError."""
        await self.tear_down(uid)
        await asyncio.to_thread(host.remove_tree, self.pod_dir(uid))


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
