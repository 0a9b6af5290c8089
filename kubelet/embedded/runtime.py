"""The embedded runtime: implements the kubelet's runtime interface with runc.

A sandbox is a container that keeps namespaces (`holder`). Any other container is a bundle (`bundle`, `spec`)
that runs below a shim (`shim`). An image is a directory. All processes outlive the kubelet.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import os
import signal
import time
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any

from componentbase import installed
from componentbase.tasks import Background
from componentbase.version import VERSION
from kubelet.base.blocking import in_own_thread
from kubelet.cri.interface import (
    ExecResult,
    Features,
    Filesystems,
    FirstProcess,
    Handler,
    NotFound,
    RuntimeFailure,
    TimedOut,
    has_labels,
    instrumented,
    stop_signal,
)
from kubelet.cri.pb import api_pb2 as pb
from kubelet.embedded import bundle, holder, isolation, runc, spec, views
from kubelet.embedded.accounts import wanted_user
from kubelet.embedded.endpoint import NAME
from kubelet.embedded.images import ImageStore
from kubelet.embedded.local import LocalImage
from kubelet.embedded.network import PodNetwork
from kubelet.embedded.programs import ShimGone, connect_shim, find_runc, read_output, send_to_shim, start_shim
from kubelet.embedded.pulling import Puller
from kubelet.embedded.records import FORMAT, NETWORK, Container, Record, Records, Sandbox
from kubelet.embedded.relay import STDERR, STDOUT
from kubelet.embedded.streaming import StreamServer
from kubelet.embedded.usage import Group, Usage, by_processes

log = logging.getLogger(__name__)

HANDLERS = ("", "runc")
OUTPUT_LIMIT = 16 << 20
KILL_TIMEOUT = 30.0


@instrumented
class EmbeddedRuntime:
    """A `Runtime` inside the kubelet.

    It needs runc, busybox, and for the network either the CNI plugins or `ip` and `nsenter`.
    """

    def __init__(
        self, root: Path, archives: Path, network: PodNetwork | None = None, *, node: str = ""
    ) -> None:
        self.root = root.resolve()  # runc refuses a root file system behind a link
        self.root.mkdir(parents=True, exist_ok=True)
        self.records = Records(self.root)
        self.records.load()
        self.privileges = isolation.examine()
        self.images = ImageStore(
            self.root / "images", archives, self.records.trees_in_use, self.privileges.ids, node
        )
        self._puller = Puller(self.images)
        self.network = network or PodNetwork()
        self._tasks = Background(NAME)
        self._streams: StreamServer | None = None
        self._names: set[str] = set()
        self._killing_orphans = asyncio.Lock()
        self._unkillable: set[str] = set()

    # -- version and status

    async def version(self) -> pb.VersionResponse:
        own = {"runtime_name": NAME, "runtime_version": VERSION}
        return pb.VersionResponse(version="0.1.0", runtime_api_version="v1", **own)

    async def features(self) -> Features:
        return Features(
            handlers=dict.fromkeys(HANDLERS, Handler(user_namespaces=self.privileges.user_namespaces)),
            supplemental_groups_policy=True,
            security_modules=False,
            default_seccomp=self.privileges.seccomp,
        )

    async def set_pod_cidr(self, ranges: str) -> None:
        """Like containerd without a template for CNI, this runtime takes the range from its own settings."""

    async def status(self) -> pb.RuntimeStatus:
        network = pb.RuntimeCondition(type="NetworkReady", status=True)
        try:
            configured = self.network.configuration() is not None
        except (OSError, ValueError) as error:
            configured, network.message = False, str(error)
        if not configured:
            network.status, network.reason = False, "NetworkPluginNotReady"
            network.message = network.message or "cni plugin not initialized"
        ready = pb.RuntimeCondition(type="RuntimeReady", status=True)
        if installed.runc() is None:
            ready.status, ready.reason, ready.message = False, "RuncNotFound", installed.NO_RUNC
        return pb.RuntimeStatus(conditions=[ready, network])

    def lacking(self) -> list[str]:
        """The missing isolation, one message for each kind."""
        return list(isolation.lacking(self.privileges))

    async def close(self) -> None:
        """Close the streaming server. Pods keep running."""
        if self._streams is not None:
            self._streams = None
            await self._tasks.__aexit__(None, None, None)

    # -- sandboxes

    async def list_sandboxes(self, labels: Mapping[str, str] | None = None) -> list[pb.PodSandbox]:
        return [
            pb.PodSandbox(
                id=sandbox.id,
                metadata=sandbox.config.metadata,
                state=views.sandbox_state(sandbox),
                created_at=sandbox.created_at,
                labels=sandbox.config.labels,
                annotations=sandbox.config.annotations,
            )
            for sandbox in self.records.sandboxes.values()
            if has_labels(sandbox.config.labels, labels)
        ]

    async def sandbox_status(self, sandbox_id: str, *, verbose: bool = False) -> pb.PodSandboxStatusResponse:
        sandbox = self._sandbox(sandbox_id)
        addresses = sandbox.read(NETWORK).get("addresses", [])
        status = pb.PodSandboxStatus(
            id=sandbox.id,
            metadata=sandbox.config.metadata,
            state=views.sandbox_state(sandbox),
            created_at=sandbox.created_at,
            labels=sandbox.config.labels,
            annotations=sandbox.config.annotations,
        )
        if addresses:
            status.network.ip = addresses[0]
            status.network.additional_ips.extend(pb.PodIP(ip=each) for each in addresses[1:])
        status.linux.namespaces.options.CopyFrom(sandbox.config.linux.security_context.namespace_options)
        return pb.PodSandboxStatusResponse(status=status, info=views.info(sandbox) if verbose else {})

    async def run_sandbox(self, config: pb.PodSandboxConfig, handler: str = "") -> str:
        if handler not in HANDLERS:
            raise RuntimeFailure(
                f'no runtime for "{handler}" is configured: the embedded runtime has only runc'
            )
        about = config.metadata
        name = f"{about.name}_{about.namespace}_{about.uid}_{about.attempt}"
        taken = next((s for s in self.records.sandboxes.values() if s.config.metadata == about), None)
        if taken is not None or name in self._names:
            held = taken.id if taken else "another call"
            raise RuntimeFailure(f'failed to reserve sandbox name "{name}": name is reserved for "{held}"')
        self._names.add(name)
        try:
            return await self._run_sandbox(config)
        finally:
            self._names.discard(name)

    async def _run_sandbox(self, config: pb.PodSandboxConfig) -> str:
        made: dict[str, Any] = {"format": FORMAT, "created_at": time.time_ns()}
        sandbox = self.records.add_sandbox(os.urandom(32).hex(), config, made)
        try:
            await _to_its_end(
                holder.start, sandbox, self.root / "pause", self.privileges, self._runc(sandbox)
            )
            addresses: list[str] = []
            held: dict[str, Any] = {}
            if not sandbox.host_network:
                held, addresses = await self.network.connect(views.link(sandbox))
            sandbox.write(NETWORK, {"addresses": addresses, "held": held})
        except BaseException:
            await asyncio.shield(self._abandon(sandbox))
            raise
        return sandbox.id

    async def _abandon(self, sandbox: Sandbox) -> None:
        with contextlib.suppress(RuntimeFailure):
            await self.remove_sandbox(sandbox.id)

    def _runc(self, record: Record) -> runc.Runc:
        return runc.Runc(find_runc(), str(record.directory), has_cgroups=self.privileges.limits)

    async def _delete(self, record: Record) -> None:
        """Let runc kill and remove what is left of a container or holder. Raises OSError if it may run on."""
        if not record.is_known_to_runc:
            return
        try:
            await asyncio.to_thread(self._runc(record).delete)
        except runc.RuncFailed as error:
            if record.is_known_to_runc and _process_exists(record.pid):
                raise
            # A crash of the machine can damage runc's state. The kubelet removes the pod's cgroups anyway.
            log.warning("runc could not clean up after %s: %s", record.id, error)

    async def stop_sandbox(self, sandbox_id: str) -> None:
        sandbox = self.records.sandboxes.get(sandbox_id)
        if sandbox is None:
            return
        for container in self.records.of_sandbox(sandbox_id):
            await self.stop_container(container.id, 0)
        held = sandbox.read(NETWORK)
        if held.get("held"):
            await self.network.disconnect(views.link(sandbox), held["held"])
            # On a full disk `disconnect` is repeated later, which does no harm.
            with contextlib.suppress(OSError):
                sandbox.write(NETWORK, {**held, "held": {}})
        sandbox.stop()
        await self._stop_holder(sandbox)
        await asyncio.to_thread(holder.free_shared_memory, sandbox)

    async def _stop_holder(self, sandbox: Sandbox) -> None:
        if sandbox.alive and sandbox.pid:
            with contextlib.suppress(ProcessLookupError):
                os.kill(sandbox.pid, signal.SIGKILL)
        elif sandbox.alive:  # the last kubelet was killed while it started the holder
            await self._delete(sandbox)
        if not await _until(lambda: not sandbox.alive, KILL_TIMEOUT):
            raise RuntimeFailure(f"sandbox {sandbox.id}: its process survives SIGKILL")

    async def remove_sandbox(self, sandbox_id: str) -> None:
        sandbox = self.records.sandboxes.get(sandbox_id)
        if sandbox is None:
            return
        await self.stop_sandbox(sandbox_id)
        for container in self.records.of_sandbox(sandbox_id):
            await self.remove_container(container.id)
        await self._delete(sandbox)
        self.records.sandboxes.pop(sandbox_id, None)
        await asyncio.to_thread(sandbox.forget)

    def _sandbox(self, sandbox_id: str) -> Sandbox:
        if sandbox_id not in self.records.sandboxes:
            raise NotFound(f'sandbox "{sandbox_id}": not found')
        return self.records.sandboxes[sandbox_id]

    # -- containers

    async def list_containers(self, labels: Mapping[str, str] | None = None) -> list[pb.Container]:
        for container in list(self.records.containers.values()):
            await self._check_shim(container)
        return [
            pb.Container(
                id=container.id,
                pod_sandbox_id=container.sandbox,
                metadata=container.config.metadata,
                image=container.config.image,
                image_ref=container.about["image"],
                state=container.state,
                created_at=container.created_at,
                labels=container.config.labels,
                annotations=container.config.annotations,
            )
            for container in self.records.containers.values()
            if has_labels(container.config.labels, labels)
        ]

    async def container_status(self, container_id: str) -> pb.ContainerStatus:
        container = self._container(container_id)
        await self._check_shim(container)
        status = pb.ContainerStatus(
            id=container.id,
            metadata=container.config.metadata,
            state=container.state,
            created_at=container.created_at,
            started_at=container.started_at,
            image=container.config.image,
            image_ref=container.about["image"],
            labels=container.config.labels,
            annotations=container.config.annotations,
            mounts=container.config.mounts,
            log_path=container.log,
            user=container.user if container.started else None,
        )
        if (exited := container.exited) is not None:
            status.exit_code, status.finished_at = exited.code, exited.at
            status.reason, status.message = exited.reason, exited.message
            if exited.code and not exited.message and not self.privileges.identities:
                user = wanted_user(container.config.linux.security_context)
                status.message = await asyncio.to_thread(isolation.cause_in, Path(container.log), user)
        return status

    async def _check_shim(self, container: Container) -> None:
        """Kill a container whose shim has died. If that fails, it stays unknown until it is stopped."""
        if container.state == pb.CONTAINER_UNKNOWN and container.id not in self._unkillable:
            try:
                await self._kill_orphan(container)
            except (OSError, RuntimeFailure) as error:
                self._unkillable.add(container.id)
                log.warning("container %s has lost its shim, and cannot be killed: %s", container.id, error)

    async def _kill_orphan(self, container: Container) -> None:
        async with self._killing_orphans:
            if container.state == pb.CONTAINER_UNKNOWN:
                await self._delete(container)
                container.mark_lost()

    async def create_container(
        self, sandbox_id: str, config: pb.ContainerConfig, sandbox_config: pb.PodSandboxConfig
    ) -> str:
        sandbox = self._sandbox(sandbox_id)
        if not sandbox.ready:
            raise RuntimeFailure(f"sandbox container {sandbox_id} is not running")
        target_pid = self._target_pid(config.linux.security_context.namespace_options)
        images = await asyncio.to_thread(self._images_of, config)
        image = images[config.image.image]
        about = {
            "format": FORMAT,
            "created_at": time.time_ns(),
            "sandbox": sandbox_id,
            "log": f"{sandbox_config.log_directory}/{config.log_path}" if config.log_path else "",
            "image": image.id,
            # The image may be removed while the container runs. So the record has all that it needs of it.
            "stop_signal": stop_signal(image.settings),
            "trees": {name: str(self.images.directory(each)) for name, each in images.items()},
        }
        container = self.records.add_container(os.urandom(32).hex(), config, about)
        try:
            for each in images.values():
                await in_own_thread(self.images.tree, each)
            await asyncio.to_thread(
                bundle.write, container, sandbox, image.settings, self.privileges, target_pid
            )
        except (RuntimeFailure, OSError) as error:
            await self.remove_container(container.id)
            raise RuntimeFailure(str(error)) from error
        return container.id

    def _images_of(self, config: pb.ContainerConfig) -> dict[str, LocalImage]:
        """A container's own image and those of its volumes, by the names in the request. Blocking."""
        images = {}
        volumes = [mount.image.image for mount in config.mounts if mount.HasField("image")]
        for name in (config.image.image, *volumes):
            image = self.images.find(name)
            if image is None:
                raise NotFound(f'image "{name}": not found')
            images[name] = image
        return images

    def _target_pid(self, options: pb.NamespaceOption) -> int:
        """The process of the container whose PID namespace a debug container joins; 0 for any other."""
        return self._running(options.target_id).pid if options.pid == pb.TARGET else 0

    async def start_container(self, container_id: str) -> None:
        container = self._container(container_id)
        if container.state != pb.CONTAINER_CREATED:
            raise RuntimeFailure(f"container is in {pb.ContainerState.Name(container.state)} state")
        # The bundle names namespaces by process ids. Those of exited processes may be in use again.
        if not self._sandbox(container.sandbox).ready:
            raise RuntimeFailure(f"sandbox container {container.sandbox} is not running")
        self._target_pid(container.config.linux.security_context.namespace_options)
        try:
            await start_shim(container.directory)
        except RuntimeFailure as error:
            raise RuntimeFailure(f"failed to start container: {error}") from error

    async def stop_container(self, container_id: str, grace: float) -> None:
        container = self.records.containers.get(container_id)
        if container is None:
            return
        # A shim goes on with a start whose caller was cancelled, or whose kubelet has exited.
        if not await _until(
            lambda: container.state != pb.CONTAINER_CREATED or not container.alive, KILL_TIMEOUT
        ):
            raise RuntimeFailure(f"container {container_id} is still being started")
        if grace > 0 and container.state == pb.CONTAINER_RUNNING:
            await self._signal(container, container.about["stop_signal"], grace)
        if container.state == pb.CONTAINER_RUNNING:
            await self._signal(container, signal.SIGKILL, KILL_TIMEOUT)
        if container.state == pb.CONTAINER_RUNNING:
            raise RuntimeFailure(f"container {container_id}: its process survives SIGKILL")
        if container.state == pb.CONTAINER_UNKNOWN:
            await self._kill_orphan(container)

    async def first_process(self, container_id: str) -> FirstProcess | None:
        container = self._container(container_id)
        is_running = container.state == pb.CONTAINER_RUNNING
        return FirstProcess(container.pid, container.about["stop_signal"]) if is_running else None

    async def _signal(self, container: Container, number: int, wait: float) -> None:
        """Send a signal through the shim, and wait at most `wait` seconds for the container's exit.

        Only the shim can be sure that the process id still belongs to the container.
        """
        try:
            reader, writer = await connect_shim(container.directory, {"signal": number})
        except ShimGone:
            return
        try:
            async with asyncio.timeout(wait):
                await reader.read()
                # A shim that is killed may close the connection before it releases its lock.
                await _until(lambda: not container.alive, wait)
        except TimeoutError, ConnectionError:
            pass
        finally:
            writer.close()

    async def remove_container(self, container_id: str) -> None:
        container = self.records.containers.get(container_id)
        if container is None:
            return
        await self.stop_container(container_id, 0)
        await self._delete(container)
        self.records.containers.pop(container_id, None)
        self._unkillable.discard(container_id)
        await asyncio.to_thread(container.forget)
        await asyncio.to_thread(self.images.sweep)

    async def update_container(self, container_id: str, resources: pb.LinuxContainerResources) -> None:
        container = self._container(container_id)
        if container.state == pb.CONTAINER_EXITED:
            raise RuntimeFailure("cannot update a container that has exited")
        if not self.privileges.limits:
            raise RuntimeFailure(isolation.NO_LIMITS)
        limits = spec.resources(resources, self.privileges)
        try:
            if container.started:
                await asyncio.to_thread(self._runc(container).update, limits)
            else:
                config = container.read(runc.CONFIG)
                config["linux"]["resources"] |= limits
                container.write(runc.CONFIG, config)
        except OSError as error:
            raise RuntimeFailure(f"failed to update resources: {error}") from error

    async def reopen_log(self, container_id: str) -> None:
        with contextlib.suppress(ShimGone):
            await send_to_shim(self._container(container_id).directory, {"reopen": True})

    def _container(self, container_id: str) -> Container:
        if container_id not in self.records.containers:
            raise NotFound(f'container "{container_id}": not found')
        return self.records.containers[container_id]

    def _running(self, container_id: str) -> Container:
        container = self._container(container_id)
        if container.state != pb.CONTAINER_RUNNING:
            raise RuntimeFailure(f"container is not running: {container_id}")
        return container

    async def container_stats(self) -> list[pb.ContainerStats]:
        running = [each for each in self.records.containers.values() if each.state == pb.CONTAINER_RUNNING]
        return await asyncio.to_thread(self._stats, running)

    def _stats(self, running: list[Container]) -> list[pb.ContainerStats]:
        counted = {} if self.privileges.limits else by_processes()
        out = []
        for container in running:
            usage = self._usage(container, counted)
            if usage is None:
                continue
            made = pb.ContainerStats()
            made.attributes.id = container.id
            made.attributes.metadata.CopyFrom(container.config.metadata)
            made.attributes.labels.update(container.config.labels)
            made.cpu.timestamp = made.memory.timestamp = time.time_ns()
            made.cpu.usage_core_nano_seconds.value = usage.cpu
            made.memory.working_set_bytes.value = usage.memory
            out.append(made)
        return out

    def _usage(self, container: Container, counted: Mapping[str, Usage]) -> Usage | None:
        try:
            if self.privileges.limits:
                return Group(spec.cgroup_path(self._sandbox(container.sandbox).config, container.id)).usage()
            return counted.get(str(Path(f"/proc/{container.pid}/ns/mnt").readlink()))
        except OSError, NotFound:
            return None

    # -- commands and streams

    async def exec_sync(self, container_id: str, command: list[str], timeout: float) -> ExecResult:
        directory = self._running(container_id).directory
        output = {STDOUT: bytearray(), STDERR: bytearray()}

        async def collect(channel: int, data: bytes) -> None:
            room = OUTPUT_LIMIT - len(output[channel])
            output[channel] += data[:room]

        try:
            async with asyncio.timeout(timeout or None):  # in CRI, 0 means no limit
                reader, writer = await connect_shim(
                    directory, {"exec": command, "tty": False, "stdin": False}
                )
                with contextlib.closing(writer):  # the shim then kills a command that still runs
                    code = await read_output(reader, collect)
        except TimeoutError as error:
            raise TimedOut(f"command {command!r} timed out after {timeout:g}s") from error
        return ExecResult(bytes(output[STDOUT]), bytes(output[STDERR]), code)

    async def _stream_server(self) -> StreamServer:
        if self._streams is None:
            await self._tasks.__aenter__()
            self._streams = StreamServer()
            await self._streams.start(self._tasks)
        return self._streams

    async def exec_url(self, request: pb.ExecRequest) -> str:
        container = self._running(request.container_id)
        return (await self._stream_server()).register_command(request, container.directory)

    async def attach_url(self, request: pb.AttachRequest) -> str:
        container = self._running(request.container_id)
        return (await self._stream_server()).register_attach(request, container.directory)

    # -- images

    async def list_images(self) -> list[pb.Image]:
        return [views.image(image) for image in await asyncio.to_thread(self.images.sweep_and_list)]

    async def filesystems(self) -> Filesystems:
        return Filesystems(str(self.images.root), str(self.images.root))

    async def image_status(self, reference: str) -> pb.Image | None:
        found = await asyncio.to_thread(self.images.find, reference)
        return views.image(found) if found else None

    async def image_labels(self, reference: str) -> Mapping[str, str]:
        found = await asyncio.to_thread(self.images.find, reference)
        return dict(found.settings.get("Labels") or {}) if found else {}

    async def pull_image(
        self, reference: str, auth: pb.AuthConfig | None, sandbox: pb.PodSandboxConfig
    ) -> str:
        return (await self._puller.pull(reference, auth)).id

    async def remove_image(self, reference: str) -> None:
        await asyncio.to_thread(self.images.remove, reference)


async def _until(condition: Callable[[], bool], wait: float) -> bool:
    """True if the condition holds within `wait` seconds."""
    deadline = time.monotonic() + wait
    while not condition() and time.monotonic() < deadline:  # noqa: ASYNC110 - a lock has no event
        await asyncio.sleep(0.005)
    return condition()


async def _to_its_end(work: Callable[..., None], *arguments: object) -> None:
    """Do work in a thread. A cancelled caller waits for it too, and so can undo all of it."""
    running = asyncio.get_running_loop().run_in_executor(None, work, *arguments)
    try:
        await asyncio.shield(running)
    finally:
        await asyncio.gather(running, return_exceptions=True)


def _process_exists(pid: int) -> bool:
    return Path(f"/proc/{pid}").exists()
