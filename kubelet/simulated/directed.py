"""Directed nodes: hollow nodes whose pods follow their annotations (`kubelet.pods.behaviour`), for tests.

They also have the kubelet's real server, so that logs and exec work through the API. Each node has a loopback
address of its own. Sockets to pods do not exist: port-forward and attach are refused.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path

from apimachinery import atomicfile
from apimachinery.api import Namespace, Pod
from apimachinery.errors import StatusError
from apimachinery.podresources import is_sidecar
from componentbase.tasks import Background
from kubeclient.informer import Informer
from kubeclient.resources import NAMESPACES
from kubeclient.rest import RestClient
from kubelet.cri.interface import ExecResult, RuntimeFailure
from kubelet.cri.pb import api_pb2 as pb
from kubelet.embedded.crilog import Lines
from kubelet.embedded.streaming import StreamServer, exit_status
from kubelet.pods import observed
from kubelet.pods.behaviour import Behaviour, Exit, Result, behaviour, directions, faults
from kubelet.runtime.logfiles import LogFiles
from kubelet.server.remotecommand import Pipe, StreamOptions
from kubelet.simulated.hollow import (
    HollowKubelet,
    HollowRuntime,
    Shared,
)
from kubelet.sync.configuring import ContainerStart
from kubelet.sync.executor import Executor
from kubelet.sync.probeworkers import Probes


class Directions:
    """The behaviour of all pods, from their annotations and those of their namespaces."""

    def __init__(self, client: RestClient, shared: Shared) -> None:
        self._client, self._shared = client, shared
        self._namespaces: dict[str, Namespace] = {}
        self._informer = Informer(client, NAMESPACES)
        self._informer.add_handler(self._changed, lambda _, new: self._changed(new), self._gone)
        self._next = asyncio.Event()

    def of(self, namespace: str, pod: str, container: str = "") -> Behaviour:
        return behaviour(container, *self.annotations(self._shared.pods.store.get(f"{namespace}/{pod}")))

    def annotations(self, pod: Pod | None) -> tuple[dict[str, str], dict[str, str]]:
        """The annotations that direct this pod: those of its namespace, and its own."""
        if pod is None:
            return {}, {}
        metadata = pod["metadata"]
        namespace = self._namespaces.get(metadata["namespace"], {"metadata": {}})
        return (
            directions(namespace["metadata"].get("annotations") or {}),
            directions(metadata.get("annotations") or {}),
        )

    def is_init(self, namespace: str, pod: str, container: str) -> bool:
        """True if the container must exit before the pod's regular containers start."""
        held = self._shared.pods.store.get(f"{namespace}/{pod}") or {"spec": {}}
        initial = held["spec"].get("initContainers") or []
        return any(each["name"] == container and not is_sidecar(each) for each in initial)

    async def let_run(self, pod: Pod) -> None:
        """Wait until the pod may run.

        Its namespace is read first, because the informer may not have the latest annotations yet.
        """
        namespace, name = pod["metadata"]["namespace"], pod["metadata"]["name"]
        with contextlib.suppress(StatusError):
            self._keep(await self._client.get(NAMESPACES, namespace))
        while not self.of(namespace, name).run:
            await self._next.wait()

    def notify(self) -> None:
        """Notify the waiting pods of a change."""
        self._next.set()
        self._next = asyncio.Event()

    def _keep(self, namespace: Namespace) -> None:
        metadata = namespace["metadata"]
        known = self._namespaces.get(metadata["name"])
        if known is None or int(known["metadata"]["resourceVersion"]) < int(metadata["resourceVersion"]):
            self._namespaces[metadata["name"]] = namespace

    def _changed(self, namespace: Namespace) -> None:
        self._keep(namespace)
        for pod in self._shared.pods.store.list():
            if pod["metadata"]["namespace"] == namespace["metadata"]["name"]:
                self._shared.seen(pod)

    def _gone(self, namespace: Namespace) -> None:
        self._namespaces.pop(namespace["metadata"]["name"], None)

    async def run(self) -> None:
        await self._informer.run()


@dataclass
class DirectedRuntime(HollowRuntime):
    """A simulated runtime. Containers write logs, exit and run commands as they are directed."""

    directions: Directions = field(kw_only=True)
    tasks: Background = field(kw_only=True)
    followed: dict[str, tuple[dict[str, str], dict[str, str]]] = field(default_factory=dict)
    """The annotations that each pod follows already, by uid."""
    _logs: dict[str, str] = field(default_factory=dict)
    _streams: StreamServer | None = None

    def follow(self, uid: str) -> bool:
        """Make the running containers of a pod do what they are directed to do. True if one exited."""
        mine = [status for status in self._containers.values() if status.labels[observed.POD_UID] == uid]
        exited = [self._follow(status) for status in mine if status.state == pb.CONTAINER_RUNNING]
        return any(exited)

    def _follow(self, status: pb.ContainerStatus) -> bool:
        directed = self._behaviour(status)
        self._write_log(status, directed.logs)
        end = directed.exit
        if end is None and self.directions.is_init(*_names(status)):
            end = Exit(0)
        if end is not None:
            self.exit_container(status.id, end.code, end.reason)
        return end is not None

    def _behaviour(self, status: pb.ContainerStatus) -> Behaviour:
        return self.directions.of(*_names(status))

    def readiness(self) -> dict[str, bool]:
        """The readiness of those containers for which it is directed, by id."""
        message = {id: self._behaviour(status).ready for id, status in self._containers.items()}
        return {id: ready for id, ready in message.items() if ready is not None}

    def _write_log(self, status: pb.ContainerStatus, text: str) -> None:
        """Continue the log if the text does so. Replace it otherwise."""
        before, path = self._logs.get(status.id), Path(status.log_path)
        if text == before:
            return
        self._logs[status.id] = text
        continues = before is not None and text.startswith(before)
        now, lines = self._nanos(), Lines("stdout")
        added = text[len(before) :] if before is not None and continues else text
        content = b"".join([*lines.feed(added.encode(), now), *lines.finish(now)])
        if continues:
            with path.open("ab") as file:
                file.write(content)
            return
        atomicfile.write(path, content, durable=False)  # clients that follow the log notice the new file

    async def pull_image(
        self, reference: str, auth: pb.AuthConfig | None, sandbox: pb.PodSandboxConfig
    ) -> str:
        if error := self.directions.of(sandbox.metadata.namespace, sandbox.metadata.name).pull:
            raise RuntimeFailure(f'failed to pull and unpack image "{reference}": {error}')
        return await super().pull_image(reference, auth, sandbox)

    async def start_container(self, container_id: str) -> None:
        await super().start_container(container_id)
        status = self._container(container_id)
        if status.state == pb.CONTAINER_RUNNING:
            self._follow(status)
        else:
            self._write_log(status, self._behaviour(status).logs)

    async def remove_container(self, container_id: str) -> None:
        await super().remove_container(container_id)
        self._logs.pop(container_id, None)

    async def sandbox_status(self, sandbox_id: str, *, verbose: bool = False) -> pb.PodSandboxStatusResponse:
        if verbose:  # port-forward needs the network namespace
            raise RuntimeFailure("simulated pods have no ports")
        return await super().sandbox_status(sandbox_id)

    async def exec_sync(self, container_id: str, command: list[str], timeout: float) -> ExecResult:
        result = self._behaviour(self._container(container_id)).result(command)
        return ExecResult(result.stdout.encode(), result.stderr.encode(), result.code)

    async def exec_url(self, request: pb.ExecRequest) -> str:
        result = self._behaviour(self._container(request.container_id)).result(list(request.cmd))
        if self._streams is None:
            self._streams = StreamServer()
            await self._streams.start(self.tasks)
        wanted = StreamOptions(request.stdin, request.stdout, request.stderr, request.tty)
        return self._streams.register(wanted, lambda pipes: _respond(result, pipes))

    async def attach_url(self, request: pb.AttachRequest) -> str:
        raise RuntimeFailure("simulated containers have no input and output: use logs or exec")


def _names(status: pb.ContainerStatus) -> tuple[str, str, str]:
    """The namespace, pod and name of a container."""
    labels = status.labels
    return labels[observed.POD_NAMESPACE], labels[observed.POD_NAME], status.metadata.name


async def _respond(result: Result, pipes: Mapping[str, Pipe]) -> bytes:
    """Write the output of a command. A terminal shows errors as output."""
    for name, text in (("stdout", result.stdout), ("stderr", result.stderr)):
        pipe = pipes.get(name) or (pipes.get("stdout") if "resize" in pipes else None)
        if text and pipe is not None:
            await pipe.write(text.encode())
    return exit_status(result.code)


class DirectedProbes(Probes):
    """Probes that succeed, except where the readiness is directed."""

    def ready(self) -> dict[str, bool]:
        assert isinstance(self._runtime, DirectedRuntime)
        return super().ready() | self._runtime.readiness()


class DirectedExecutor(Executor):
    """An executor that starts pods when they may run."""

    runtime: DirectedRuntime

    async def create_sandbox(self, pod: Pod, attempt: int) -> None:
        await self.runtime.directions.let_run(pod)
        await super().create_sandbox(pod, attempt)

    async def _ensure_image(
        self, start: ContainerStart, reference: str, policy: str | None, sandbox_config: pb.PodSandboxConfig
    ) -> pb.Image:
        """Pull an image again if an error is directed, because another pod may have pulled it."""
        metadata = start.pod["metadata"]
        if self.runtime.directions.of(metadata["namespace"], metadata["name"]).pull:
            policy = "Always"
        return await super()._ensure_image(start, reference, policy, sandbox_config)


class DirectedKubelet(HollowKubelet):
    """The agent of one directed node."""

    executor_type = DirectedExecutor
    probes_type = DirectedProbes
    runtime: DirectedRuntime

    def _make_log_files(self) -> LogFiles:
        return LogFiles(self.settings.log_root)

    def handle_pod_update(self, pod: Pod) -> None:
        super().handle_pod_update(pod)
        uid, text = pod["metadata"]["uid"], self.runtime.directions.annotations(pod)
        before = self.runtime.followed.get(uid)
        if text == before:
            return
        self.runtime.followed[uid] = text
        for fault in (*faults(text[0]), *faults(text[1])):
            self.recorder.event(dict(pod), "Warning", "NotSimulated", fault)
        if message := behaviour("", text[1]).evict:
            self.workers.evict_pod(pod, message, 0.0)
        if before is not None:
            self.images.forget_pod(uid)
            self.workers.retry_failed_starts(uid)
            if self.runtime.follow(uid):
                self._tasks.spawn("relist", self.cache.relist())
        self.runtime.directions.notify()

    def handle_pod_removal(self, pod: Pod) -> None:
        super().handle_pod_removal(pod)
        self.runtime.followed.pop(pod["metadata"]["uid"], None)
