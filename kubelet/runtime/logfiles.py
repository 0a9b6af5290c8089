"""The paths of container logs on the node: a directory for each pod, and a link for each container.

Log agents read the links, `/var/log/containers/<pod>_<namespace>_<container>-<id>.log`, and take a line's
origin from that name.
"""

from __future__ import annotations

import asyncio
import logging
import shutil
from pathlib import Path

from apimachinery.api import Pod
from kubelet.pods.config import log_directory
from kubelet.pods.observed import ContainerView

log = logging.getLogger(__name__)

LONGEST_STEM = 251  # a file name has at most 255 bytes


class LogFiles:
    """The logs below `root`. Their links are in the directory `links`; "" means that there are none."""

    def __init__(self, root: str, links: str = "") -> None:
        self._root, self._links = root, Path(links) if links else None

    async def make_directory(self, pod: Pod) -> None:
        path = Path(log_directory(pod, self._root))
        await asyncio.to_thread(path.mkdir, mode=0o755, parents=True, exist_ok=True)

    async def link(self, pod: Pod, name: str, container_id: str, attempt: int) -> None:
        """Make the link to a container's log. A failure is only logged: the container runs anyway."""
        if self._links is None:
            return
        metadata = pod["metadata"]
        stem = f"{metadata['name']}_{metadata.get('namespace', 'default')}_{name}-{container_id}"
        target = Path(log_directory(pod, self._root), name, f"{attempt}.log")
        try:
            await asyncio.to_thread(_link, self._links / f"{stem[:LONGEST_STEM]}.log", target)
        except OSError as error:
            log.warning("no link to a container's log: %s", error, extra={"pod": metadata["name"]})

    async def remove_container(self, pod: Pod, container: ContainerView) -> None:
        """Remove a container's log, with its rotated parts and its link."""
        if container.log_path:
            await asyncio.to_thread(_remove_with_rotated, Path(container.log_path))
            await asyncio.to_thread(self._remove_dead_links, pod)

    async def remove_pod(self, pod: Pod) -> None:
        await asyncio.to_thread(shutil.rmtree, log_directory(pod, self._root), ignore_errors=True)
        await asyncio.to_thread(self._remove_dead_links, pod)

    def _remove_dead_links(self, pod: Pod) -> None:
        """Remove the links to logs of this pod that are gone. A log that is being rotated is not gone."""
        path = Path(log_directory(pod, self._root))
        for link in self._links.glob(f"{pod['metadata']['name'][:LONGEST_STEM]}*.log") if self._links else ():
            target = link.readlink() if link.is_symlink() else link
            if target.is_relative_to(path) and not any(target.parent.glob(f"{target.name}*")):
                link.unlink(missing_ok=True)


def _link(link: Path, target: Path) -> None:
    if link.is_symlink() and link.readlink() == target:
        return
    link.parent.mkdir(mode=0o755, parents=True, exist_ok=True)
    link.unlink(missing_ok=True)  # two long names can be cut to the same
    link.symlink_to(target)


def _remove_with_rotated(path: Path) -> None:
    for each in path.parent.glob(f"{path.name}*"):
        each.unlink(missing_ok=True)
