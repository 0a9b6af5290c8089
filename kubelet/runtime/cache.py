"""The state of all pods in the runtime, read periodically and after every action of the kubelet.

The relist (PLEG in Kubernetes) compares only ids and states. If those of a pod have changed, the whole pod is
read again and its worker is woken. Views are always replaced, never patched, so they cannot drift.
Each list has a number, and a view is never replaced by one from an earlier list.
"""

from __future__ import annotations

import asyncio
import itertools
import logging
from collections import defaultdict
from collections.abc import Callable, Mapping
from dataclasses import replace
from pathlib import Path
from typing import NamedTuple

from componentbase.clock import Clock
from componentbase.log import Lasting
from kubelet.base.directories import read_tail
from kubelet.base.supervisor import reason
from kubelet.cri.interface import NotFound, Runtime, RuntimeFailure, Unavailable
from kubelet.cri.pb import api_pb2 as pb
from kubelet.pods import observed
from kubelet.pods.behaviour import OOM_KILLED
from kubelet.pods.observed import ContainerView, PodView, SandboxView
from kubelet.runtime.interrupted import Interrupted

log = logging.getLogger(__name__)

MESSAGE_LIMIT = 4096
HEALTHY_WITHIN = 180.0  # the node becomes NotReady when the last relist is older (seconds)
KILLED = 128 + 9  # exit code after SIGKILL
REASON_WITHIN = 5.0  # seconds after which the reason for a killed container is final


class Listed(NamedTuple):
    """One list of the runtime's sandboxes and containers, by the uid of their pod."""

    number: int
    sandboxes: dict[str, list[pb.PodSandbox]]
    containers: dict[str, list[pb.Container]]

    def mark(self, uid: str) -> object:
        """The ids and states of a pod. If they differ from the last relist, the pod has changed."""
        return (
            frozenset((sandbox.id, sandbox.state) for sandbox in self.sandboxes.get(uid, ())),
            frozenset((container.id, container.state) for container in self.containers.get(uid, ())),
        )


class RuntimeCache:
    """A view of each pod that the runtime has. `on_change(uid)` is called after a view has changed."""

    def __init__(
        self,
        runtime: Runtime,
        clock: Clock,
        on_change: Callable[[str], None],
        message_file: Callable[[str, str, int], Path],
        interrupted: Interrupted,
    ) -> None:
        self._interrupted = interrupted
        self._runtime = runtime
        self._clock = clock
        self._on_change = on_change
        self._message_file = message_file
        self._views: dict[str, PodView] = {}
        self._marks: dict[str, object] = {}
        self._numbers = itertools.count(1)
        self._read_from: dict[str, int] = {}  # the number of the list, by pod
        self._exited: dict[str, ContainerView] = {}
        self._killed_at: dict[str, float] = {}
        self._unread: dict[str, str] = {}
        self._problems = Lasting(log, clock.monotonic)
        self.relisted_at: float | None = None

    def view(self, uid: str) -> PodView:
        return self._views.get(uid) or PodView(uid)

    def uids(self) -> set[str]:
        """The pods that the runtime has, including those whose state cannot be read."""
        return {uid for uid, view in self._views.items() if not view.empty} | set(self._unread)

    def find_container(self, uid: str, name: str) -> ContainerView | None:
        return self.view(uid).latest(name)

    @property
    def healthy(self) -> bool:
        return self.relisted_at is not None and self._clock.monotonic() - self.relisted_at < HEALTHY_WITHIN

    @property
    def settled(self) -> bool:
        """False if a pod must be read again, although the runtime's list may stay the same."""
        return not self._unread and None not in self._marks.values()

    async def _list(self, labels: Mapping[str, str] | None = None) -> Listed:
        number = next(self._numbers)
        sandboxes: dict[str, list[pb.PodSandbox]] = defaultdict(list)
        containers: dict[str, list[pb.Container]] = defaultdict(list)
        for sandbox in await self._runtime.list_sandboxes(labels):
            if uid := sandbox.labels.get(observed.POD_UID):
                sandboxes[uid].append(sandbox)
        for container in await self._runtime.list_containers(labels):
            if uid := container.labels.get(observed.POD_UID):
                containers[uid].append(container)
        return Listed(number, sandboxes, containers)

    async def relist(self) -> None:
        """Read the pods that have changed since the last relist. Raises `RuntimeFailure`."""
        number, sandboxes, containers = listed = await self._list()
        for uid in {*sandboxes, *containers, *self._marks}:
            if self._read_from.get(uid, 0) < number and self._marks.get(uid) != listed.mark(uid):
                await self._inspect(uid, listed)
        self._read_from = {
            uid: at for uid, at in self._read_from.items() if uid in self._views or at > number
        }
        self._unread = {
            uid: why for uid, why in self._unread.items() if uid in sandboxes or uid in containers
        }
        self.relisted_at = self._clock.monotonic()
        known = {container.id for found in containers.values() for container in found}
        self._exited = {key: view for key, view in self._exited.items() if key in known}
        self._killed_at = {key: when for key, when in self._killed_at.items() if key in known}

    async def _inspect(self, uid: str, listed: Listed) -> None:
        """Read one pod that has changed. Raises `Unavailable`.

        If the pod cannot be read, the next relist tries again. The other pods are read in any case.
        """
        try:
            await self._read(uid, listed)
        except Unavailable:
            raise
        except Exception as error:
            self._problems.warning(f"pod cannot be read: {reason(error)}", uid=uid)
            self._unread[uid] = reason(error)
            return
        self._on_change(uid)

    def raise_if_unreadable(self, uid: str) -> None:
        """Raise `RuntimeFailure` if the runtime has this pod but its state cannot be read."""
        if uid in self._unread:
            raise RuntimeFailure(self._unread[uid])

    async def refresh(self, uid: str) -> PodView:
        """Read one pod now. Raises `RuntimeFailure`."""
        await self._read(uid, await self._list({observed.POD_UID: uid}))
        return self.view(uid)

    async def interrupt(self, view: PodView) -> None:
        """Record that Hardway is the cause if the pod's living containers exit from now on."""
        ids = [each.id for each in view.containers if each.alive and not each.interrupted]
        known = {part.id for pod in self._views.values() for part in pod.containers + pod.sandboxes}
        try:
            await asyncio.to_thread(self._interrupted.add, ids, known)
        except OSError as error:  # the pod must stop on a full disk too, and this kubelet remembers the ids
            log.warning("interrupted containers are not recorded: %s", error, extra={"uid": view.uid})

    async def _read(self, uid: str, listed: Listed) -> None:
        sandboxes, containers = listed.sandboxes.get(uid, []), listed.containers.get(uid, [])
        parts: list[SandboxView | ContainerView] = []
        labels: Mapping[str, str] = {}
        for sandbox in sandboxes:
            labels = sandbox.labels
            try:
                status = (await self._runtime.sandbox_status(sandbox.id)).status
                parts.append(self._interrupted.mark_sandbox(observed.sandbox_view(status)))
            except NotFound:
                continue
        for container in containers:
            labels = container.labels
            try:
                parts.append(self._interrupted.mark_container(await self._container(uid, container)))
            except NotFound:
                continue
        if self._read_from.get(uid, 0) > listed.number:
            return
        self._read_from[uid] = listed.number
        self._unread.pop(uid, None)
        if not parts:
            self._views.pop(uid, None)
            self._marks.pop(uid, None)
            return
        name, namespace = labels.get(observed.POD_NAME, ""), labels.get(observed.POD_NAMESPACE, "")
        self._views[uid] = observed.assemble_view(uid, name, namespace, parts)
        unsettled = any(item.id in self._killed_at and item.id not in self._exited for item in containers)
        self._marks[uid] = None if unsettled else listed.mark(uid)

    async def _container(self, uid: str, listed: pb.Container) -> ContainerView:
        if listed.id in self._exited:
            return self._exited[listed.id]
        status = await self._runtime.container_status(listed.id)
        view = observed.container_view(listed.pod_sandbox_id, status)
        if view.state == observed.EXITED:
            view = await asyncio.to_thread(self._with_message, uid, view)
            if self._settled(view):
                self._exited[view.id] = view
        return view

    def _settled(self, view: ContainerView) -> bool:
        """False while a killed container's reason may still become `OOMKilled`.

        The runtime learns of the exit and of the missing memory in two events, which may come in any order.
        """
        if view.exit_code != KILLED or view.reason == OOM_KILLED:
            return True
        now = self._clock.monotonic()
        return now - self._killed_at.setdefault(view.id, now) >= REASON_WITHIN

    def _with_message(self, uid: str, view: ContainerView) -> ContainerView:
        """Add the termination message: from its file, or with FallbackToLogsOnError from the log's end."""
        path = self._message_file(uid, view.name, view.attempt)
        # The container may have written any amount: its end counts.
        text = read_tail(path, MESSAGE_LIMIT).decode("utf-8", "replace")
        fallback = view.annotations.get(observed.MESSAGE_POLICY) == "FallbackToLogsOnError"
        if not text and fallback and view.exit_code != 0 and view.log_path:
            text = _log_tail(Path(view.log_path))
        return replace(view, message=text or view.message)


def _log_tail(path: Path) -> str:
    """The last 80 lines of a log, but at most 2048 bytes, as in Kubernetes."""
    tail = read_tail(path, 16 * 1024).splitlines()[-80:]
    text = b"\n".join(line.split(b" ", 3)[-1] for line in tail)
    return text[-2048:].decode("utf-8", "replace")
