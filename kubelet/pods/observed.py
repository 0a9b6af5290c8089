"""The state of a pod in the runtime, and the labels and annotations that the kubelet stores there.

Everything that the kubelet must remember about a running pod is stored on its sandbox and containers, under
the names that Kubernetes uses. So a restarted kubelet finds its pods and needs no files of its own for this.
"""

from __future__ import annotations

import hashlib
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field, replace
from typing import Any

import orjson

from kubelet.cri.pb import api_pb2 as pb

POD_UID = "io.kubernetes.pod.uid"
POD_NAME = "io.kubernetes.pod.name"
POD_NAMESPACE = "io.kubernetes.pod.namespace"
CONTAINER_NAME = "io.kubernetes.container.name"
HASH = "io.kubernetes.container.hash"
RESTART_COUNT = "io.kubernetes.container.restartCount"
MESSAGE_PATH = "io.kubernetes.container.terminationMessagePath"
MESSAGE_POLICY = "io.kubernetes.container.terminationMessagePolicy"
POD_GRACE = "io.kubernetes.pod.terminationGracePeriod"
PRE_STOP = "io.kubernetes.container.preStopHandler"
RESOURCES = "io.kubernetes.container.resources"
POD_LIMITS = "hardway.dev/pod-limits"  # the pod-level limits when the container was created
ROUND = "hardway.dev/round"  # how often the pod had restarted all its containers before this one

CREATED, RUNNING, EXITED, UNKNOWN = "created", "running", "exited", "unknown"
_STATES = {
    pb.CONTAINER_CREATED: CREATED,
    pb.CONTAINER_RUNNING: RUNNING,
    pb.CONTAINER_EXITED: EXITED,
    pb.CONTAINER_UNKNOWN: UNKNOWN,
}


@dataclass(frozen=True, slots=True)
class User:
    """The identity with which the runtime started a container's first process."""

    uid: int
    gid: int
    groups: tuple[int, ...]


@dataclass(frozen=True, slots=True)
class ContainerView:
    """A container's state in the runtime. Times are in epoch seconds; 0 means that it has not happened."""

    id: str
    name: str
    sandbox_id: str
    attempt: int
    state: str
    hash: str = ""
    created_at: float = 0.0
    started_at: float = 0.0
    finished_at: float = 0.0
    exit_code: int = 0
    reason: str = ""
    message: str = ""
    image: str = ""
    image_ref: str = ""
    log_path: str = ""
    annotations: Mapping[str, str] = field(default_factory=dict)
    user: User | None = None
    """None if the runtime does not report it, like containerd before 2.0."""
    unhealthy: bool = False
    """True if a probe had it killed. This and `outdated` are set by `restarts.marked`."""
    outdated: bool = False
    """True if the pod has begun to restart all its containers since this one was created."""

    @property
    def alive(self) -> bool:
        """True if the container is or may be running. It must be stopped before a new one can start."""
        return self.state in (RUNNING, UNKNOWN)


@dataclass(frozen=True, slots=True)
class SandboxView:
    """A sandbox's state in the runtime."""

    id: str
    attempt: int
    ready: bool
    created_at: float = 0.0
    ips: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class PodView:
    """All sandboxes and containers of one pod, newest first."""

    uid: str
    name: str = ""
    namespace: str = ""
    sandboxes: tuple[SandboxView, ...] = ()
    containers: tuple[ContainerView, ...] = ()
    round: int = 0
    """The number of restarts of all its containers. Set by `restarts.marked`."""

    def latest(self, name: str) -> ContainerView | None:
        """The newest container of that name, in any state."""
        return next((container for container in self.containers if container.name == name), None)

    def previous(self, name: str) -> ContainerView | None:
        """The second newest container of that name."""
        found = [container for container in self.containers if container.name == name]
        return found[1] if len(found) > 1 else None

    @property
    def sandbox(self) -> SandboxView | None:
        """The newest sandbox that is ready, if any."""
        return next((sandbox for sandbox in self.sandboxes if sandbox.ready), None)

    @property
    def alive(self) -> bool:
        return any(c.alive for c in self.containers) or any(s.ready for s in self.sandboxes)

    @property
    def empty(self) -> bool:
        return not self.sandboxes and not self.containers


def fingerprint(container: Mapping[str, Any]) -> str:
    """A hash of the container's spec. If it changes, the container is replaced.

    It covers only name and image, as in Kubernetes since 1.31: of a running container, only the image can be
    changed in this way.
    """
    what = orjson.dumps([container["name"], container.get("image", "")])
    return hashlib.blake2b(what, digest_size=4).hexdigest()


def container_view(sandbox_id: str, status: pb.ContainerStatus) -> ContainerView:
    """Convert a CRI container status."""
    annotations = dict(status.annotations)
    return ContainerView(
        id=status.id,
        name=status.labels.get(CONTAINER_NAME, status.metadata.name),
        sandbox_id=sandbox_id,
        attempt=int(annotations.get(RESTART_COUNT, status.metadata.attempt)),
        state=_STATES[status.state],
        hash=annotations.get(HASH, ""),
        created_at=status.created_at / 1e9,
        started_at=max(0, status.started_at) / 1e9,
        finished_at=max(0, status.finished_at) / 1e9,
        exit_code=status.exit_code,
        reason=status.reason,
        message=status.message,
        image=status.image.image,
        image_ref=status.image_ref,
        log_path=status.log_path,
        annotations=annotations,
        user=_reported_user(status),
    )


def _reported_user(status: pb.ContainerStatus) -> User | None:
    if not status.user.HasField("linux"):
        return None
    linux = status.user.linux
    return User(linux.uid, linux.gid, tuple(linux.supplemental_groups))


def sandbox_view(status: pb.PodSandboxStatus) -> SandboxView:
    """Convert a CRI sandbox status."""
    ips = [status.network.ip, *(extra.ip for extra in status.network.additional_ips)]
    return SandboxView(
        id=status.id,
        attempt=status.metadata.attempt,
        ready=status.state == pb.SANDBOX_READY,
        created_at=status.created_at / 1e9,
        ips=tuple(ip for ip in ips if ip),
    )


def assemble(uid: str, name: str, namespace: str, parts: Iterable[SandboxView | ContainerView]) -> PodView:
    """Combine the sandboxes and containers of a pod, newest first."""
    held = list(parts)
    sandboxes = sorted(
        (p for p in held if isinstance(p, SandboxView)), key=lambda s: (-s.attempt, -s.created_at)
    )
    containers = sorted(
        (p for p in held if isinstance(p, ContainerView)), key=lambda c: (-c.created_at, -c.attempt)
    )
    return PodView(uid, name, namespace, tuple(sandboxes), tuple(containers))


def with_message(view: ContainerView, message: str) -> ContainerView:
    """The container with its termination message."""
    return replace(view, message=message)
