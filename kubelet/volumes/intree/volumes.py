"""Sets up and removes the NFS, iSCSI and block volumes of pods.

Each pod has a mount of its own, `<root>/pods/<uid>/volumes/kubernetes.io~<plugin>/<volume>`. A server or a
disk may stop answering at any time, so all work runs apart from the kubelet's other threads.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import threading
from collections.abc import Mapping
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any
from weakref import WeakValueDictionary

from kubelet.base.apart import Apart
from kubelet.objects.payload import VolumeError
from kubelet.volumes import host
from kubelet.volumes.claims import Backing
from kubelet.volumes.expansion import Grow
from kubelet.volumes.intree import disks, iscsi, nfs, tools

Object = Mapping[str, Any]
PLUGINS = {"nfs": "nfs", "iscsi": "iscsi", "local": "local-volume"}
"""The sources of these volumes, with the names of their plugins in Kubernetes."""
MACHINE_ID = Path("/etc/machine-id")


@dataclass(frozen=True, slots=True)
class Wanted:
    """A volume `name` of the pod `uid`. `security` is the pod's context, `secret` has the keys of CHAP."""

    uid: str
    name: str
    backing: Backing
    read_only: bool
    security: Object
    secret: Mapping[str, str]

    @property
    def options(self) -> tuple[str, ...]:
        """The options of its mount. One option of a PersistentVolume may hold several."""
        named = [each.strip() for option in self.backing.options for each in option.split(",")]
        return (*named, "ro") if self.read_only or self.backing.source.get("readOnly") else tuple(named)


class InTreeVolumes:
    """These volumes of all pods on the node `node`."""

    def __init__(self, root: Path, node: str) -> None:
        self._root, self._node = root, node
        self._sessions = root / "plugins/kubernetes.io/iscsi"
        self._apart = Apart(tools.LONGEST)
        self._locks: WeakValueDictionary[str, threading.Lock] = WeakValueDictionary()
        self._guard = threading.Lock()
        self._local: dict[tuple[str, str], Grow] = {}  # by pod and PersistentVolume

    async def set_up(self, wanted: Wanted) -> Path:
        """The directory of a volume; for a raw one, its device. Raises `VolumeError`, OSError."""
        backing = wanted.backing
        if backing.block and backing.source.get("readOnly") and not wanted.read_only:
            raise VolumeError("a read-only raw block volume needs `readOnly: true` in the pod too")
        place = await self._apart.call(wanted.uid, f"mount of {wanted.name}", partial(self._set_up, wanted))
        if backing.kind == "local":
            self._local[wanted.uid, backing.name] = partial(self._grow, wanted, place)
        return place

    def _set_up(self, wanted: Wanted) -> Path:
        backing = wanted.backing
        place = self._folder(wanted.uid, backing.kind) / wanted.name
        if backing.kind == "nfs":
            nfs.mount(backing.source, wanted.options, place)
            return place
        device = self._connect(wanted) if backing.kind == "iscsi" else _local_device(backing)
        if backing.block:
            return device
        fresh = not tools.is_mounted(place)
        if fresh:
            with self._lock(str(device)):
                kind = backing.source.get("fsType") or ""
                disks.mount(device, kind, wanted.options, place, self._mounts("*", backing.kind))
        group, policy = wanted.security.get("fsGroup"), wanted.security.get("fsGroupChangePolicy")
        if group is not None and "ro" not in wanted.options:
            host.give_to_group(place, group, always=fresh and policy != "OnRootMismatch")
        return place

    def _connect(self, wanted: Wanted) -> Path:
        machine = MACHINE_ID.read_text() if MACHINE_ID.exists() else ""
        iface = iscsi.iface_of(wanted.backing.source, f"{machine}{self._node}")
        with self._lock(iface):
            return iscsi.connect(wanted.backing.source, wanted.secret, self._sessions / iface / wanted.uid)

    def _lock(self, name: str) -> threading.Lock:
        """The lock for a device or a session, which pods share."""
        with self._guard:
            return self._locks.setdefault(name, threading.Lock())

    def _folder(self, uid: str, kind: str) -> Path:
        return self._root / "pods" / uid / "volumes" / f"kubernetes.io~{PLUGINS[kind]}"

    def _places(self, uid: str, kind: str) -> list[Path]:
        """The mount points of a pod, or with "*" of all. Listing their folder does not touch them."""
        folders = self._root.glob(str(self._folder(uid, kind).relative_to(self._root)))
        found = []
        for folder in folders:
            with contextlib.suppress(FileNotFoundError):
                found += [folder / name for name in os.listdir(folder)]  # noqa: PTH208
        return found

    def _mounts(self, uid: str, kind: str) -> list[Path]:
        return [place for place in self._places(uid, kind) if tools.is_mounted(place)]

    def growers(self) -> dict[str, Grow]:
        """The functions that expand local volumes, by the names of their PersistentVolumes."""
        return {name: grow for (_, name), grow in self._local.items()}

    async def _grow(self, wanted: Wanted, place: Path, volume: Object, size: int) -> None:
        if not wanted.backing.block:
            work = partial(disks.grow, Path(wanted.backing.source["path"]), place)
            await self._apart.call(wanted.uid, f"expansion of {wanted.name}", work)

    async def tear_down(self, uid: str) -> None:
        """Unmount the volumes of a pod, and end sessions that no other needs. Idempotent. Raises OSError."""
        self._local = {key: grow for key, grow in self._local.items() if key[0] != uid}
        if self._apart.is_busy(uid):
            raise OSError("a volume of the pod is still being mounted or unmounted")
        if await asyncio.to_thread(self._has_any, uid):
            await self._apart.call(uid, "unmounting", partial(self._tear_down, uid))

    def _has_any(self, uid: str) -> bool:
        return any(self._places(uid, kind) for kind in PLUGINS) or any(self._sessions.glob(f"*/{uid}"))

    def _tear_down(self, uid: str) -> None:
        for kind in PLUGINS:
            for place in self._mounts(uid, kind):
                nfs.unmount(place) if kind == "nfs" else tools.run("umount", place)
            for place in self._places(uid, kind):
                place.rmdir()  # it fails where a volume is still mounted, so no data is deleted
        for mark in list(self._sessions.glob(f"*/{uid}")):
            with self._lock(mark.parent.name):
                iscsi.disconnect(mark)


def _local_device(backing: Backing) -> Path:
    path = Path(backing.source["path"])
    if not path.is_block_device():
        raise VolumeError(f'path "{path}" {"is not a block device" if path.exists() else "does not exist"}')
    return path.resolve()
