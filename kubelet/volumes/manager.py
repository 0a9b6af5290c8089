"""Creates the volumes of pods, updates their content, and removes them when the pod has ended.

There is no table of mounted volumes. Every step is idempotent and checks the disk, so a restarted kubelet
continues where the last one stopped.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable, Mapping
from pathlib import Path
from typing import Any, NamedTuple, Protocol

from componentbase.csi.pb import csi_pb2 as pb
from kubelet.linux import atomic
from kubelet.objects.payload import Material, TokenWish, VolumeError, files, needs
from kubelet.pods.environment import Sources
from kubelet.volumes import claims, host, selinux
from kubelet.volumes.csi import model
from kubelet.volumes.csi.volumes import CsiVolumes

log = logging.getLogger(__name__)

Pod = Mapping[str, Any]
SUPPORTED = (
    *("emptyDir", "hostPath", "configMap", "secret", "downwardAPI", "projected"),
    *("persistentVolumeClaim", "ephemeral", "csi"),
)
SUB_PATHS = "volume-subpaths"
"""The directory of a pod for subPath mounts. Each belongs to one container."""


class Usage(NamedTuple):
    """The usage of a pod's volume. `claim` is the name of its claim, "" for an inline volume."""

    volume: str
    claim: str
    figures: pb.NodeGetVolumeStatsResponse


class Objects(Protocol):
    """The API objects that volumes need."""

    async def configmap(self, namespace: str, name: str) -> Mapping[str, Any] | None: ...

    async def secret(self, namespace: str, name: str) -> Mapping[str, Any] | None: ...

    async def claim(self, namespace: str, name: str) -> Mapping[str, Any] | None: ...

    async def volume(self, name: str) -> Mapping[str, Any] | None: ...

    async def token(self, pod: Pod, wish: TokenWish) -> str: ...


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
    ) -> None:
        """`file_context` is the machine's SELinux label for containers' files; "" without SELinux."""
        self._csi, self._file_context = csi, file_context
        self._labels = labels
        self.root = root / "pods"
        self._objects = objects
        self._sources = sources

    def pod_dir(self, uid: str) -> Path:
        return self.root / uid

    def uids(self) -> set[str]:
        """The pods that have a directory on this node."""
        return {entry.name for entry in self.root.iterdir()} if self.root.exists() else set()

    async def ensure(self, pod: Pod) -> dict[str, Path]:
        """Create or update all volumes of a pod. Returns their paths by name. Raises `VolumeError`.

        Image volumes are left out, because the runtime mounts them.
        """
        wanted = [volume for volume in pod["spec"].get("volumes") or [] if "image" not in volume]
        # Wait for all, even if one fails. Otherwise the next attempt could run at the
        # same time as a slow one.
        places = await asyncio.gather(*(self._one(pod, volume) for volume in wanted), return_exceptions=True)
        out = {}
        for volume, place in zip(wanted, places, strict=True):
            if isinstance(place, BaseException):
                raise place
            out[volume["name"]] = place
        return out

    async def _one(self, pod: Pod, volume: Mapping[str, Any]) -> Path:
        name = volume["name"]
        try:
            kind = next((kind for kind in SUPPORTED if kind in volume), None)
            if kind is None:
                asked = sorted(key for key in volume if key != "name")
                raise VolumeError(f"volume source {asked} is not supported")
            return await self._set_up(kind, pod, volume)
        except Exception as error:
            raise VolumeError(f'MountVolume.SetUp failed for volume "{name}" : {error}') from error

    async def _set_up(self, kind: str, pod: Pod, volume: Mapping[str, Any]) -> Path:
        if kind == "hostPath":
            return await asyncio.to_thread(host.check_host_path, volume["hostPath"])
        if kind in ("persistentVolumeClaim", "ephemeral"):
            return await self._claimed(pod, volume)
        if kind == "csi":
            return await self._mount(pod, model.inline(pod, volume))
        directory = kind.replace("configMap", "configmap").replace("emptyDir", "empty-dir")
        directory = directory.replace("downwardAPI", "downward-api")
        volumes = self.pod_dir(pod["metadata"]["uid"]) / "volumes"
        place: Path = volumes / f"kubernetes.io~{directory}" / volume["name"]
        group = (pod["spec"].get("securityContext") or {}).get("fsGroup")
        if kind == "emptyDir":
            await asyncio.to_thread(host.make_empty_dir, place, volume["emptyDir"] or {}, group)
            return place
        owner = _common_user(pod["spec"])
        material = await self._material(pod, volume)
        content = files(pod, volume, material, private_tokens=group is not None or owner is not None)
        if group is not None:
            content = {path: atomic.File(f.content, f.mode | 0o440) for path, f in content.items()}
        token_owner = owner if group is None and needs(volume).tokens else None
        await asyncio.to_thread(atomic.write, place, content, group=group, owner=token_owner)
        return place

    async def _claimed(self, pod: Pod, volume: Mapping[str, Any]) -> Path:
        """The directory of a bound claim's volume."""
        namespace = pod["metadata"].get("namespace", "default")
        claim = await self._objects.claim(namespace, claims.claim_name(pod, volume))
        name = claims.bound_volume(pod, volume, claim)
        assert claim is not None
        persistent = await self._objects.volume(name)
        found = claims.backing(claim, persistent, name, self._labels())
        if found.kind == "csi":
            assert persistent is not None
            read_only = bool((volume.get("persistentVolumeClaim") or {}).get("readOnly"))
            modes = persistent["spec"].get("accessModes") or []
            label = selinux.mount_label(pod["spec"], volume["name"], modes, self._file_context)
            return await self._mount(pod, model.persistent(persistent, read_only=read_only, label=label))
        if found.kind == "hostPath":
            return await asyncio.to_thread(host.check_host_path, found.source)
        group = (pod["spec"].get("securityContext") or {}).get("fsGroup")
        return await asyncio.to_thread(host.check_local, found.source, group)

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
            {wish: await self._objects.token(pod, wish) for wish in wanted.tokens},
        )

    async def usage(self, pod: Pod) -> list[Usage]:
        """The usage of the pod's CSI volumes, as far as their drivers report it."""
        found = await self._csi.usage(pod) if self._csi is not None else {}
        out, namespace = [], pod["metadata"].get("namespace", "default")
        for volume in (pod["spec"].get("volumes") or []) if found else ():
            name, held = claims.claim_name(pod, volume), volume["name"]
            if name:
                claim = await self._objects.claim(namespace, name)
                held = ((claim or {}).get("spec") or {}).get("volumeName")
            if held in found:
                out.append(Usage(volume["name"], name, found[held]))
        return out

    async def tear_down(self, uid: str) -> None:
        """Unmount and delete the volumes of a pod that has ended. Idempotent. Raises OSError."""
        await asyncio.to_thread(host.remove_tree, self.pod_dir(uid) / SUB_PATHS)
        await self._unmount(uid)
        await asyncio.to_thread(host.remove_tree, self.pod_dir(uid) / "volumes")

    async def remove(self, uid: str) -> None:
        """Unmount and delete the pod's whole directory. Idempotent. Raises OSError."""
        await self.tear_down(uid)
        await asyncio.to_thread(host.remove_tree, self.pod_dir(uid))

    async def _unmount(self, uid: str) -> None:
        if self._csi is not None:
            await self._csi.unmount(uid)


def _common_user(spec: Mapping[str, Any]) -> int | None:
    """The user that all containers run as; None if they differ or the spec does not say.

    If there is one, token files can be readable for this user only.
    """
    of_pod = (spec.get("securityContext") or {}).get("runAsUser")
    users = {
        (container.get("securityContext") or {}).get("runAsUser", of_pod)
        for container in [*spec.get("initContainers", []), *spec.get("containers", [])]
    }
    return int(user) if len(users) == 1 and (user := users.pop()) is not None else None
