"""Static pods: reads the manifest directory, runs its pods, and keeps a mirror pod in the API for each.

The directory decides; mirror pods only show the state. A mirror that someone deletes or changes is created
again. One without a manifest is deleted when its pod has stopped. Static pods run without an apiserver too.
The pods of `manifesturl.py` count as if they were in the directory.

A manifest that leaves the directory stops its pod, however soon it is back. That is how users restart one.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any

from apimachinery import objects as o
from apimachinery import strictpath
from apimachinery.api import Pod
from apimachinery.errors import StatusError
from componentbase.log import Lasting, kobj
from kubeclient.resources import PODS
from kubeclient.rest import ConnectionFailed, RestClient
from kubelet.base.directories import holds_nothing
from kubelet.base.supervisor import reason
from kubelet.linux.removals import Removals
from kubelet.pods.static import (
    CONFIG_MIRROR,
    ManifestError,
    can_show_another_run,
    is_static,
    mirror_of,
    mirrors,
    static_pod,
    with_earlier_runs,
)
from kubelet.sync.manifesturl import ManifestUrl

log = logging.getLogger(__name__)

CHECK = 1.0  # seconds between two reads of the directory
Name = tuple[str, str]


class Manifests:
    """The static pods of one node."""

    def __init__(
        self,
        directory: str,
        node: str,
        client: RestClient,
        node_object: Callable[[], Mapping[str, Any]],
        on_pod: Callable[[Pod], None],
        on_gone: Callable[[Pod], None],
        on_mirror: Callable[[str], None],
        terminating: Callable[[Pod], bool] = lambda pod: False,
        url: ManifestUrl | None = None,
    ) -> None:
        """Prepare to follow the manifests of `directory`.

        `terminating` is true while an earlier pod with the same name has not left the node yet.
        """
        self._directory, self._node, self._client = directory, node, client
        self._node_object = node_object
        self.url = url
        self._on_pod, self._on_gone, self._on_mirror = on_pod, on_gone, on_mirror
        self._terminating = terminating
        self._started: set[str] = set()
        self._stopping: dict[str, Pod] = {}  # by uid: those that we have ended, until they have left the node
        self._removals = Removals()
        self._problems = Lasting(log)
        self._pods: dict[Name, Pod] = {}
        self._mirrors: dict[Name, Pod] = {}
        # The uids of the mirrors that show an earlier run of their pod.
        self._outdated_mirrors: dict[Name, str] = {}
        self._files: dict[Path, tuple[bytes | str, Pod | None]] = {}  # as last read
        self._refused: dict[str, int] = {}  # uid -> passes since the API first refused its mirror
        self._mirrors_due = asyncio.Event()
        self.mirrors_known = False
        self.scanned = not directory and url is None

    def address(self, pod: Pod) -> Pod | None:
        """Return the API object for a pod: the pod itself, or for a static pod its mirror pod or None."""
        if not is_static(pod):
            return pod
        mirror = self._mirrors.get(_name(pod))
        if mirror is None or o.uid(mirror) == self._outdated_mirrors.get(_name(pod)):
            return None
        return mirror if mirrors(mirror, pod) else None

    def wanted_pods(self) -> list[Pod]:
        return list(self._pods.values())

    def count_mirrors(self) -> int:
        return len(self._mirrors)

    def close(self) -> None:
        self._removals.close()

    def mirror_changed(self, mirror: Pod) -> None:
        before = self._mirrors.get(_name(mirror))
        self._mirrors[_name(mirror)] = mirror
        if before is None or before["metadata"]["uid"] != mirror["metadata"]["uid"]:
            self._on_mirror(mirror["metadata"]["annotations"][CONFIG_MIRROR])

    def mirror_gone(self, mirror: Pod) -> None:
        held = self._mirrors.get(_name(mirror))
        if held is not None and held["metadata"]["uid"] == mirror["metadata"]["uid"]:
            del self._mirrors[_name(mirror)]
            self._outdated_mirrors.pop(_name(mirror), None)

    async def once(self) -> None:
        """Read the directory once, start and stop its pods, and wake `keep_mirrors`."""
        found = {_name(pod): pod for pod in self.url.pods or ()} if self.url else {}
        has_url_responded = self.url is None or self.url.pods is not None
        if self._directory:
            self._stop_removed_pods()
            if self._files or not holds_nothing(self._directory):
                found |= await asyncio.to_thread(self._read)
        self._take(found)
        self._watch_removals()
        self.scanned = has_url_responded
        if self.mirrors_known and self._node_object() and (self._pods or self._mirrors):
            self._mirrors_due.set()

    async def keep_mirrors(self) -> None:
        """Correct the mirror pods after each read of the directory. Runs until cancelled.

        This is a separate task because requests hang while the API server is down,
        and a changed manifest may be what brings the API server back.
        """
        while True:
            await self._mirrors_due.wait()
            self._mirrors_due.clear()
            await self._reconcile()

    def _watch_removals(self) -> None:
        if not self._files:
            self._removals.close()
            return
        try:
            self._removals.watch(next(iter(self._files)).parent)
        except OSError as error:
            self._problems.warning("Unable to watch the manifests, so they are only polled", err=error)

    def _stop_removed_pods(self) -> None:
        removed = self._removals.take_names()
        for path, (_, pod) in self._files.items():
            if pod is not None and path.name in removed:
                self._stop(pod)

    def _read(self) -> dict[Name, Pod]:
        """Read the pods of all manifests. Invalid files are skipped and logged once. Blocking."""
        found: dict[Name, Pod] = {}
        before, self._files = self._files, {}
        root = Path(self._directory)
        for path in sorted(root.iterdir()) if strictpath.is_dir(root) else [root]:
            if path.name.startswith(".") or not strictpath.is_file(path):
                continue
            try:
                content: bytes | str = path.read_bytes()
            except OSError as error:
                content = str(error)
            known = before.get(path)
            is_current = known is not None and known[0] == content and known[1] is not None
            self._files[path] = known if known and is_current else (content, self._pod_in(path, content))
            if (pod := self._files[path][1]) is not None:
                found[_name(pod)] = pod
        return found

    def _pod_in(self, path: Path, content: bytes | str) -> Pod | None:
        """Parse a manifest into a static pod, or log the error and return None.

        A str `content` is a read error.
        """
        try:
            if isinstance(content, str):
                raise ManifestError(content)
            pod, warnings = static_pod(content, path.name, self._node)
        except Exception as error:  # one broken file must not hide the others
            problem = str(error) if isinstance(error, ManifestError) else reason(error)
            self._problems.error("Could not process manifest file", path=str(path), err=problem)
            return None
        for warning in warnings:
            log.warning("manifest: %s", warning, extra={"file": str(path)})
        return pod

    def _take(self, found: dict[Name, Pod]) -> None:
        """Start and stop static pods. A changed manifest stops the old pod and starts a new one.

        The new pod waits until the old one is gone, because both may need the same port or data.
        """
        before, self._pods = self._pods, found
        uids = {pod["metadata"]["uid"] for pod in found.values()}
        self._refused = {uid: passes for uid, passes in self._refused.items() if uid in uids}
        for pod in before.values():
            if o.uid(pod) not in uids:
                self._stop(pod)
        still_stopping = {uid: pod for uid, pod in self._stopping.items() if self._terminating(pod)}
        for pod in found.values():
            if o.uid(pod) not in self._started and not self._terminating(pod):
                self._start(pod)
        self._stopping = still_stopping

    def _start(self, pod: Pod) -> None:
        self._started.add(o.uid(pod))
        if o.uid(pod) in self._stopping and (mirror := self.address(pod)):
            if can_show_another_run(mirror):
                pod = with_earlier_runs(pod, mirror)
            else:
                self._outdated_mirrors[_name(pod)] = o.uid(mirror)
        self._on_pod(pod)

    def _stop(self, pod: Pod) -> None:
        if o.uid(pod) in self._started:
            self._started.remove(o.uid(pod))
            self._stopping[o.uid(pod)] = pod
            self._on_gone(pod)

    async def _reconcile(self) -> None:
        """Delete stale mirrors and create missing ones. The manifests can change during each request."""
        for name in list(self._mirrors):
            if name in self._mirrors and self._has_stale_mirror(name):
                await self._delete(self._mirrors[name])
        for name, pod in list(self._pods.items()):
            if name not in self._mirrors and o.uid(pod) in self._started:
                await self._create(pod)

    def _has_stale_mirror(self, name: Name) -> bool:
        on_node = {_name(pod): pod for pod in (*self._pods.values(), *self._stopping.values())}
        # Until the URL has responded, a mirror without a manifest may be of one of its pods.
        return self.address(on_node[name]) is None if name in on_node else self.scanned

    async def _delete(self, mirror: Pod) -> None:
        try:
            await self._client.delete_object(PODS, mirror, gracePeriodSeconds=0)
        except (StatusError, ConnectionFailed) as error:
            log.warning("Failed deleting a mirror pod", extra={"pod": kobj(mirror), "err": error})

    async def _create(self, pod: Pod) -> None:
        """Create a mirror pod. If the API server rejects it, retry with increasing back-off."""
        metadata = pod["metadata"]
        passes = self._refused.pop(metadata["uid"], 0)
        if passes not in (0, 1, 2, 4, 8) and passes % 16:
            self._refused[metadata["uid"]] = passes + 1
            return
        try:
            await self._client.create(PODS, mirror_of(pod, self._node_object()), metadata["namespace"])
        except ConnectionFailed as error:
            log.warning("Failed creating a mirror pod", extra={"pod": kobj(pod), "err": error})
        except StatusError as error:
            if error.code != 409:
                self._refused[metadata["uid"]] = passes + 1
                log.warning("Failed creating a mirror pod", extra={"pod": kobj(pod), "err": error})


def _name(pod: Pod) -> Name:
    return pod["metadata"]["namespace"], pod["metadata"]["name"]
