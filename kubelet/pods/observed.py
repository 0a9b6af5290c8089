"""Describes a pod's sandboxes and containers as the runtime reports them: the pod's *view*. Pure.

The runtime knows only sandboxes and containers. The kubelet labels each with its pod's uid, and stores in
annotations what it must remember, such as the restart count. So the runtime is the kubelet's database: a
restarted kubelet lists it, and finds its pods again. The keys are Kubernetes' own, so crictl reads them too.

A view has the past as well. A restart creates a new container, and the old one stays for a while:

    containers: web (attempt 2, running), web (attempt 1, exited), setup (attempt 0, exited)

Invariant: a view never changes. A newer one replaces it, so a plan can rely on the view that it was given.

Upstream: `PodStatus` in container/runtime.go, and kuberuntime/labels.go.
"""

from __future__ import annotations

import hashlib
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field

import orjson

from apimachinery.objects import AnyObject
from kubelet.cri.pb import api_pb2 as pb

# Labels
POD_UID = "io.kubernetes.pod.uid"
POD_NAME = "io.kubernetes.pod.name"
POD_NAMESPACE = "io.kubernetes.pod.namespace"
CONTAINER_NAME = "io.kubernetes.container.name"

# Annotations of a container. They have the values of its creation.
HASH = "io.kubernetes.container.hash"
RESTART_COUNT = "io.kubernetes.container.restartCount"
MESSAGE_PATH = "io.kubernetes.container.terminationMessagePath"
MESSAGE_POLICY = "io.kubernetes.container.terminationMessagePolicy"
POD_GRACE = "io.kubernetes.pod.terminationGracePeriod"
PRE_STOP = "io.kubernetes.container.preStopHandler"
RESOURCES = "io.kubernetes.container.resources"
IMAGE = "hardway.dev/image"  # as the spec named it; a runtime may report any of the image's names
SUBSTITUTE = "hardway.dev/substitute"  # the identity of the substitute that runs in place of that image
POD_LIMITS = "hardway.dev/pod-limits"
ROUND = "hardway.dev/round"  # how often the pod had restarted all its containers before this one

# A container passes through the first three states once.
CREATED = "created"  # it has no process yet
RUNNING = "running"
EXITED = "exited"
UNKNOWN = "unknown"  # the runtime has lost track of its process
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
    """True if a probe had it killed. This and `outdated` are set by `restarts.mark_for_restart`."""
    outdated: bool = False
    """True if the pod has begun to restart all its containers since this one was created."""
    interrupted: bool = False
    """True if Hardway has begun to stop it (`apimachinery.interruptions`). It then runs again."""

    @property
    def alive(self) -> bool:
        """Return True if the container is or may be running, and so must be stopped before a
        new one starts.
        """
        return self.state in (RUNNING, UNKNOWN)


@dataclass(frozen=True, slots=True)
class SandboxView:
    """The runtime state of a pod sandbox, which holds the namespaces that the pod's containers share.

    A sandbox that has stopped never becomes ready again.
    """

    id: str
    attempt: int
    ready: bool
    created_at: float = 0.0
    ips: tuple[str, ...] = ()
    stopped: bool = False
    """True if the kubelet stopped the sandbox. The runtime does not distinguish this from a crash."""
    interrupted: bool = False
    """True if it was ready when Hardway began to stop the host."""


@dataclass(frozen=True, slots=True)
class PodView:
    """All sandboxes and containers of one pod, newest first."""

    uid: str
    name: str = ""
    namespace: str = ""
    sandboxes: tuple[SandboxView, ...] = ()
    containers: tuple[ContainerView, ...] = ()
    round: int = 0
    """The number of restarts of all its containers. Set by `restarts.mark_for_restart`."""

    def latest(self, name: str) -> ContainerView | None:
        """Return the newest container with this name, in any state."""
        return next((container for container in self.containers if container.name == name), None)

    def current(self, name: str) -> ContainerView | None:
        """Return the newest container with this name, unless the pod has a new sandbox or has restarted
        since.
        """
        last = self.latest(name)
        sandbox = self.sandbox
        if last is None or sandbox is None or last.sandbox_id != sandbox.id or last.outdated:
            return None
        return last

    def previous(self, name: str) -> ContainerView | None:
        """Return the second newest container with this name, which the newest one replaced, or None."""
        with_name = [container for container in self.containers if container.name == name]
        return with_name[1] if len(with_name) > 1 else None

    def latest_exited(self, name: str) -> ContainerView | None:
        for container in self.containers:
            if container.name == name and container.state == EXITED:
                return container
        return None

    @property
    def sandbox(self) -> SandboxView | None:
        """Return the newest ready sandbox, in which containers can start, or None."""
        return next((sandbox for sandbox in self.sandboxes if sandbox.ready), None)

    @property
    def alive(self) -> bool:
        """Return True if a container or a sandbox of the pod is still running."""
        return self.sandbox is not None or any(container.alive for container in self.containers)

    @property
    def needs_stop(self) -> bool:
        """Return True if anything is left to stop. A dead sandbox keeps its IP and host ports
        until stopped.
        """
        return self.alive or not all(sandbox.stopped for sandbox in self.sandboxes)

    @property
    def empty(self) -> bool:
        """Return True if the runtime has no sandbox or container for this pod."""
        return not self.sandboxes and not self.containers


def hash_container(container: AnyObject) -> str:
    """Return a hash of a container's spec. A running container whose hash differs is replaced.

    The hash covers only the name and image, so that a resize or a new API default does not restart
    containers.
    """
    covered = orjson.dumps([container["name"], container.get("image", "")])
    return hashlib.blake2b(covered, digest_size=4).hexdigest()


def _epoch_seconds(nanoseconds: int) -> float:
    # Runtimes send Go's zero time, a negative number, for what has not happened.
    return max(0, nanoseconds) / 1e9


def container_view(sandbox_id: str, status: pb.ContainerStatus) -> ContainerView:
    """Convert a CRI ContainerStatus to a ContainerView. The status does not include the sandbox ID."""
    annotations = dict(status.annotations)
    return ContainerView(
        id=status.id,
        name=status.labels.get(CONTAINER_NAME, status.metadata.name),
        sandbox_id=sandbox_id,
        attempt=int(annotations.get(RESTART_COUNT, status.metadata.attempt)),
        state=_STATES[status.state],
        hash=annotations.get(HASH, ""),
        created_at=_epoch_seconds(status.created_at),
        started_at=_epoch_seconds(status.started_at),
        finished_at=_epoch_seconds(status.finished_at),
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
    """Convert a CRI PodSandboxStatus to a SandboxView. A sandbox on the host network has no address."""
    ips = [status.network.ip, *(extra.ip for extra in status.network.additional_ips)]
    return SandboxView(
        id=status.id,
        attempt=status.metadata.attempt,
        ready=status.state == pb.SANDBOX_READY,
        created_at=_epoch_seconds(status.created_at),
        ips=tuple(ip for ip in ips if ip),
    )


def assemble_view(
    uid: str, name: str, namespace: str, parts: Sequence[SandboxView | ContainerView]
) -> PodView:
    """Build a PodView from the runtime's unordered sandboxes and containers, sorting them newest first."""
    # The attempt decides which of two is newer, because the node's clock may have been set back in between.
    sandboxes = [part for part in parts if isinstance(part, SandboxView)]
    sandboxes.sort(key=lambda sandbox: (sandbox.attempt, sandbox.created_at), reverse=True)
    containers = [part for part in parts if isinstance(part, ContainerView)]
    containers.sort(key=lambda container: (container.attempt, container.created_at), reverse=True)
    return PodView(uid, name, namespace, tuple(sandboxes), tuple(containers))
