"""Image volumes for containerd before 2.2, which cannot mount an image, or a part of one, into a container.

containerd's own API provides a read-only snapshot of an image's files. It is mounted in a directory of the
pod's sandbox below `root`, and the container gets this directory as a normal mount. Removing the sandbox
removes the mount and the snapshot.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
import logging
from collections.abc import Awaitable, Callable, Iterable
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

from apimachinery import strictpath
from componentbase import linux
from componentbase.mountinfo import mounted_below, unmount
from kubelet.base import safepaths
from kubelet.cri.interface import NotFound, RuntimeFailure
from kubelet.cri.pb import api_pb2 as pb
from kubelet.cri.pb import snapshots_pb2 as snapshots

log = logging.getLogger(__name__)

NAMESPACE = (("containerd-namespace", "k8s.io"),)
"""containerd's namespace for CRI images, as gRPC metadata."""
TIMEOUT = 60.0

Find = Callable[[str], Awaitable[str]]
"""Returns an image's chain id, which is the name of its snapshot. Raises `RuntimeFailure`."""
Call = Callable[[str, Any], Awaitable[Any]]
"""Calls a method of containerd's Snapshots service. Raises `RuntimeFailure`."""


def chain_in(info: str) -> str:
    """The chain id in containerd's verbose image status. Raises `RuntimeFailure`."""
    try:
        return str(json.loads(info)["chainID"])
    except (ValueError, LookupError, TypeError) as error:
        raise RuntimeFailure(
            "image volumes: the runtime does not report where the image's files are"
        ) from error


class ImageVolumes:
    """The mounted images of one containerd's sandboxes."""

    def __init__(self, root: Path, snapshotter: Callable[[], Awaitable[str]], find: Find, call: Call) -> None:
        self._root, self._snapshotter, self._find, self._call = root, snapshotter, find, call
        self._making = asyncio.Lock()

    async def replaced(self, sandbox: str, config: pb.ContainerConfig) -> pb.ContainerConfig:
        """Replace images by directories in a container's mounts. Raises `RuntimeFailure`."""
        made = pb.ContainerConfig()
        made.CopyFrom(config)
        for mount in made.mounts:
            if mount.HasField("image"):
                path = await self._mounted(sandbox, mount.image.image)
                try:
                    mount.host_path = await asyncio.to_thread(part_of, path, mount.image_sub_path)
                except OSError as error:
                    raise RuntimeFailure(f"image volume {mount.container_path}: {error}") from error
                mount.ClearField("image")
                mount.ClearField("image_sub_path")
        return made

    async def _mounted(self, sandbox: str, image: str) -> Path:
        chain = await self._find(image)
        path = self._root / sandbox / chain.replace(":", "-")
        async with self._making:
            if str(path) not in await asyncio.to_thread(mounted_below, self._root):
                await self._remove(path)  # left by a kubelet that was interrupted here
                labels = {"containerd.io/gc.root": datetime.now(UTC).strftime("%Y-%m-%dT%H:%M:%SZ")}
                request = snapshots.ViewSnapshotRequest(
                    snapshotter=await self._snapshotter(), key=_key(path), parent=chain, labels=labels
                )
                log.info(
                    "containerd is too old for this image volume, so the kubelet mounts it",
                    extra={"image": image, "sandbox": sandbox, "snapshotter": request.snapshotter},
                )
                view = await self._call("View", request)
                try:
                    await asyncio.to_thread(_mount, view.mounts, path)
                except OSError as error:
                    raise RuntimeFailure(f"image volumes: {error}") from error
        return path

    async def _remove(self, path: Path) -> None:
        request = snapshots.RemoveSnapshotRequest(snapshotter=await self._snapshotter(), key=_key(path))
        with contextlib.suppress(NotFound):
            await self._call("Remove", request)

    async def release(self, sandbox: str) -> None:
        """Unmount the images of a sandbox that is being removed. Idempotent. Raises `RuntimeFailure`."""
        directory = self._root / sandbox
        try:
            for path in await asyncio.to_thread(strictpath.glob, directory, "*"):
                await asyncio.to_thread(unmount, path)
                await self._remove(path)
                await asyncio.to_thread(path.rmdir)
            if directory.exists():
                await asyncio.to_thread(directory.rmdir)
        except OSError as error:
            raise RuntimeFailure(f"image volumes not released: {error}") from error


def part_of(path: Path, sub: str) -> str:
    """The path of `sub` inside an image's files. Links cannot lead outside. Blocking; raises OSError.

    The result stays valid because nobody writes to these files.
    """
    with safepaths.resolved(path, sub, as_root=True) as found:
        return str(found.readlink())


def _key(path: Path) -> str:
    return f"image-volume/{path.parent.name}/{path.name}"


def _mount(mounts: Iterable[snapshots.SnapshotMount], path: Path) -> None:
    """Mount a snapshot read-only. Blocking."""
    path.mkdir(parents=True, exist_ok=True)
    for mount in mounts:
        options = [each for each in mount.options if each not in ("ro", "rw", "bind", "rbind")]
        if mount.type == "bind":
            linux.bind(mount.source, path)
            linux.mount("none", path, flags=linux.MS_REMOUNT | linux.MS_BIND | linux.MS_RDONLY)
        else:
            linux.mount(mount.source, path, mount.type, linux.MS_RDONLY, ",".join(options))
