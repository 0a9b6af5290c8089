"""Mounts and unmounts the volumes of `plugins`. They are not staged: each pod has a mount of its own.

    <root>/pods/<uid>/volumes/kubernetes.io~<plugin>/<name>         the mount
    <root>/pods/<uid>/plugins/kubernetes.io~<plugin>/<name>.json    its record, which names the disk

The name is `PodVolume.directory_name`. A mount that an earlier kubelet made under another name stays until
its pod terminates, because containers may use it.

A server or a disk may stop responding at any time, so all work runs in threads of its own.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import threading
from collections.abc import Callable, Mapping
from functools import partial
from pathlib import Path
from typing import Any
from weakref import WeakValueDictionary

import orjson

from apimachinery import atomicfile, strictpath
from apimachinery import objects as o
from componentbase import mountinfo
from componentbase.csi.volumes import State
from kubelet.base.blocking import BlockingCalls
from kubelet.objects.payload import VolumeError
from kubelet.objects.source import Objects
from kubelet.volumes import claims, host, ownership, selinux
from kubelet.volumes.attachments import Attachment, Attachments
from kubelet.volumes.intree import disks, local, tools
from kubelet.volumes.intree.plugins import PLUGINS
from kubelet.volumes.mounter import Description, PodVolume, read_secret
from kubelet.volumes.states import Disk, Mount, Target, unidentified_name

log = logging.getLogger(__name__)

RECORD_VERSION = 1
OWNERSHIP_SECONDS = 86_400.0  # millions of files take long, and a second attempt would begin anew
USAGE_SECONDS = 2.0  # after which a volume's server counts as silent


class InTreeVolumes:
    """The `Mounter` of NFS, iSCSI and local volumes on the node `node`.

    `may_run` tells whether the pod with this uid has a running container, or may still get one.
    """

    def __init__(
        self,
        root: Path,
        node: str,
        attachments: Attachments,
        objects: Objects,
        may_run: Callable[[str], bool],
    ) -> None:
        self.plugins = {plugin.name: plugin for plugin in PLUGINS.values()}
        self._root = root
        self._node = node
        self._attachments = attachments
        self._objects = objects
        self._may_run = may_run
        self._blocking = BlockingCalls(tools.LONGEST)
        self._owning = BlockingCalls(OWNERSHIP_SECONDS)
        self._measuring = BlockingCalls(USAGE_SECONDS)
        self._locks: WeakValueDictionary[str, threading.Lock] = WeakValueDictionary()
        self._guard = threading.Lock()
        self._paths: dict[Target, Path] = {}

    async def describe(self, volume: PodVolume) -> Description:
        backing = volume.backing
        pod_can_write = volume.name not in claims.read_only(volume.pod["spec"])
        if backing.block and backing.source.get("readOnly") and pod_can_write:
            raise VolumeError("a read-only raw block volume needs `readOnly: true` in the pod too")
        return _describe(volume)

    def path(self, volume: PodVolume) -> Path:
        return self._paths[_target_of(volume)]

    async def needs_republish(self, volume: PodVolume) -> bool:
        return False

    # -- the way up ------------------------------------------------------------------------------------------

    async def wait_for_attachment(self, volume: PodVolume) -> Attachment:
        return await self._attachments.wait(_describe(volume).disk, volume.backing.name)

    async def stage(self, volume: PodVolume, attachment: Attachment) -> None:
        return

    async def publish(self, volume: PodVolume, attachment: Attachment) -> None:
        source, target = volume.backing.source, _target_of(volume)
        secret: Mapping[str, str] = {}
        if (reference := source.get("secretRef")) and source.get("chapAuthSession"):
            namespace = reference.get("namespace") or o.namespace(volume.pod)
            secret = await read_secret(self._objects, namespace, reference["name"])
        path = await self._in_thread(target, "mount", partial(self._publish, volume, secret))
        self._paths[target] = path
        if ownership.decide(volume) is None:
            return
        # The API shows the end of a pod before its volumes are unmounted, so its successor can find them.
        others = await asyncio.to_thread(self._pods_with_same_files, path) - {volume.uid}
        if change := ownership.decide(volume, other_pod_has_it=any(map(self._may_run, others))):
            await self._owning.call(volume.uid, volume.name, partial(ownership.apply, path, change))

    def _publish(self, volume: PodVolume, secret: Mapping[str, str]) -> Path:
        backing, plugin = volume.backing, PLUGINS[volume.backing.kind]
        self._write_record(_describe(volume))
        use = tools.Use(volume.uid, self._node, self._plugin_directory(plugin.name), secret, self._lock)
        device = plugin.device(backing.source, use) if plugin.device else None
        if backing.block:
            if device is None:
                raise tools.ToolError(f'path "{backing.source["path"]}" is not a block device')
            return device
        return self._mount(volume, device)

    def _mount(self, volume: PodVolume, device: Path | None) -> Path:
        source, plugin = volume.backing.source, PLUGINS[volume.backing.kind]
        options = [*volume.backing.single_options, *(["ro"] if volume.read_only else [])]
        options += selinux.mount_options(volume.selinux_label)
        path = self._mount_point(_target_of(volume))
        is_mounted = tools.is_mounted(path)
        if not is_mounted:
            path.mkdir(mode=0o750, parents=True, exist_ok=True)
        if device is not None:
            if not is_mounted:
                with self._lock(str(device)):
                    disks.mount(device, source.get("fsType") or "", options, path, self._mounts(plugin.name))
        elif plugin.mount is None:
            return _bind_directory(volume, options, path, is_mounted=is_mounted)
        elif not is_mounted:
            plugin.mount(source, options, path)
        return path

    def _pods_with_same_files(self, path: Path) -> set[str]:
        """The uids of the pods that have mounted what is at `path`, also through another PersistentVolume."""
        pods = (self._root / "pods").resolve()
        table = [mount for mount in mountinfo.read() if pods in mount.place.parents]
        place = path.parent.resolve() / path.name  # the mount itself may hang
        ours = {(mount.device, mount.root) for mount in table if mount.place == place}
        return {
            mount.place.relative_to(pods).parts[0] for mount in table if (mount.device, mount.root) in ours
        }

    async def expand(self, volume: PodVolume, size: int) -> None:
        def grow() -> None:
            device = Path(volume.backing.source["path"])
            # A directory and a raw volume have no file system of their own.
            if device.is_block_device() and not volume.backing.block:
                disks.grow(device, self.path(volume))

        await self._in_thread(_target_of(volume), "expansion", grow)

    async def usage(self, volume: PodVolume) -> dict[str, int]:
        path = self._paths.get(_target_of(volume))
        if path is None or volume.backing.block:
            return {}
        try:
            return await self._measuring.call(volume.uid, volume.name, partial(host.usage, path))
        except TimeoutError:
            return {}

    # -- the way down ----------------------------------------------------------------------------------------

    async def unpublish(self, disk: str, target: Target) -> None:
        if self._blocking.is_busy(f"{target.uid}/{target.name}"):
            raise OSError("the volume is still being mounted or unmounted")
        await self._in_thread(target, "unmount", partial(self._unpublish, target))
        self._paths.pop(target, None)

    def _unpublish(self, target: Target) -> None:
        plugin, path = self.plugins[target.plugin], self._mount_point(target)
        if tools.is_mounted(path):
            plugin.unmount(path)
        with contextlib.suppress(FileNotFoundError):
            path.rmdir()  # it fails where a volume is still mounted, so no data is deleted
        with self._lock(target.uid):
            # The volumes of a pod can share a session, so the last of them gives it up.
            if plugin.release is not None and self._targets(target.uid, plugin.name) <= {target}:
                for mark in self._marks(target.uid, plugin.name):
                    with self._lock(mark.parent.name):
                        plugin.release(mark)
            self._record_file(target).unlink(missing_ok=True)

    async def unstage(self, disk: str) -> None:
        return

    # -- records ---------------------------------------------------------------------------------------------

    def _write_record(self, description: Description) -> None:
        record = {
            "version": RECORD_VERSION,
            "disk": description.disk,
            "attached": description.needs_attachment,
        }
        # No mount outlives a power loss, so its record need not.
        atomicfile.write(self._record_file(description.target), orjson.dumps(record), durable=False)

    def _read_record(self, target: Target) -> Mapping[str, Any]:
        """Empty if it is damaged or missing. Releases up to 0.5.0 wrote none."""
        with contextlib.suppress(OSError, ValueError):
            record = orjson.loads(self._record_file(target).read_bytes())
            if isinstance(record, dict) and record.get("version") == RECORD_VERSION:
                return record
        return {}

    def reconstruct(self) -> list[Disk]:
        """All mounts are uncertain, because it needs no driver to check them again."""
        found: dict[str, Disk] = {}
        for plugin in self.plugins:
            targets = {each for uid in _names_in(self._root / "pods") for each in self._targets(uid, plugin)}
            # Without a record, a raw volume has left only its share of a session.
            only_marked = {mark.name for mark in self._marks("*", plugin)} - {each.uid for each in targets}
            for uid in only_marked:
                names = _names_in(self._pod_directory(uid, host.DEVICES, plugin)) or ["session"]
                targets |= {Target(uid, plugin, name) for name in names}
            for target in sorted(targets):
                record = self._read_record(target)
                name = record.get("disk") or unidentified_name(plugin)
                disk = found.setdefault(name, Disk(name, is_reconstructed=True))
                disk.mounts[target] = Mount(State.UNCERTAIN)
                if record.get("attached"):
                    disk.attached = State.UNCERTAIN
        return list(found.values())

    # -- places ----------------------------------------------------------------------------------------------

    def _pod_directory(self, uid: str, part: str, plugin: str) -> Path:
        return self._root / "pods" / uid / part / f"kubernetes.io~{plugin}"

    def _mount_point(self, target: Target) -> Path:
        return self._pod_directory(target.uid, "volumes", target.plugin) / target.name

    def _record_file(self, target: Target) -> Path:
        return self._pod_directory(target.uid, "plugins", target.plugin) / f"{target.name}.json"

    def _plugin_directory(self, plugin: str) -> Path:
        return self._root / "plugins" / "kubernetes.io" / plugin

    def _targets(self, uid: str, plugin: str) -> set[Target]:
        """The volumes of a pod that have a mount point or a record."""
        names = _names_in(self._pod_directory(uid, "volumes", plugin))
        names += [
            file.stem for file in strictpath.glob(self._pod_directory(uid, "plugins", plugin), "*.json")
        ]
        return {Target(uid, plugin, name) for name in names}

    def _mounts(self, plugin: str) -> list[Path]:
        """The mounts of all pods."""
        paths = map(Path, mountinfo.mounted_below(self._root / "pods"))
        return [path for path in paths if path.parent.name == f"kubernetes.io~{plugin}"]

    def _marks(self, uid: str, plugin: str) -> list[Path]:
        marks = self._plugin_directory(plugin)
        return strictpath.glob(marks, f"*/{uid}") if self.plugins[plugin].release else []

    def _lock(self, name: str) -> threading.Lock:
        """The lock for a device, a session or a pod."""
        with self._guard:
            return self._locks.setdefault(name, threading.Lock())

    async def _in_thread[Result](self, target: Target, purpose: str, work: Callable[[], Result]) -> Result:
        return await self._blocking.call(f"{target.uid}/{target.name}", f"{purpose} of {target.name}", work)


def _target_of(volume: PodVolume) -> Target:
    return Target(volume.uid, volume.backing.plugin, volume.directory_name)


def _describe(volume: PodVolume) -> Description:
    backing, plugin = volume.backing, PLUGINS[volume.backing.kind]
    if plugin.unique_name is not None:
        disk = plugin.unique_name(backing.source)
    elif plugin.device is not None and backing.name:
        disk = f"kubernetes.io/{plugin.name}/{backing.name}"
    else:
        # The mounts of a file server share nothing, so one that hangs need not hold up another pod's.
        disk = f"kubernetes.io/{plugin.name}/{volume.uid}-{volume.directory_name}"
    needs_attachment = plugin.unique_name is not None and bool(backing.name)
    return Description(disk, _target_of(volume), needs_attachment, plugin.grows)


def _bind_directory(volume: PodVolume, options: list[str], path: Path, *, is_mounted: bool) -> Path:
    """Returns the path for the containers. A kubelet that may not mount gives them the directory itself."""
    try:
        if not is_mounted:
            local.bind(volume.backing.source, path)
    except PermissionError as error:
        if volume.backing.options:
            raise
        log.warning("local volume is used without a mount: %s", error, extra={"volume": volume.backing.name})
        return Path(volume.backing.source["path"])
    local.set_options(options, path)
    return path


def _names_in(directory: Path) -> list[str]:
    """Listing a directory does not touch the mounts in it, which may hang."""
    return [entry.name for entry in strictpath.glob(directory, "*")]
