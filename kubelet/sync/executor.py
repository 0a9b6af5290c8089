"""Executes the plan of a pod on the runtime: sandboxes, containers and lifecycle hooks."""

from __future__ import annotations

import asyncio
import logging
import shutil
from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any, Protocol

import orjson

from componentbase.clock import Clock
from kubelet.cri.pb import api_pb2 as pb
from kubelet.cri.port import Handler, Runtime, RuntimeFailure
from kubelet.objects.source import Objects
from kubelet.pods import observed, resources
from kubelet.pods.config import MESSAGE_PATH, NodeFacts, container_config, hosts_file, sandbox_config
from kubelet.pods.environment import ConfigError, Sources, environment, references
from kubelet.pods.observed import ContainerView, PodView
from kubelet.pods.plan import restartable
from kubelet.pods.resize import Given as Held
from kubelet.pods.resize import Resize
from kubelet.pods.spec import about_container, find_container, known_containers
from kubelet.pods.status import Waiting, pod_ips
from kubelet.sync.hooks import Outcome, act
from kubelet.sync.images import ImageError, ImagePuller, pull_secrets
from kubelet.sync.startlimit import Rank, Turns
from kubelet.volumes.claims import read_only
from kubelet.volumes.manager import SUB_PATHS
from kubelet.volumes.mounts import Given, bind_sub_path, mounts

log = logging.getLogger(__name__)

Pod = Mapping[str, Any]
POD = "pod"  # stands for the whole pod where otherwise a container id is used
MINIMUM_GRACE = 2.0  # a container has at least this many seconds after its preStop hook


class Recorder(Protocol):
    def event(self, obj: Any, type: str, reason: str, message: str) -> None: ...


class Host(Protocol):
    """Properties of the node and its runtime that pods need."""

    async def own_users(self, pod: Pod, handler: str) -> pb.UserNamespace | None:
        """The pod's own user namespace, if any. Raises `ConfigError`, OSError."""

    def handler(self, name: str) -> Handler:
        """The features of one runtime handler."""


class StartFailure(Exception):
    """A container did not start. Has its waiting state and the seconds until the next attempt."""

    def __init__(self, waiting: Waiting, retry: float) -> None:
        super().__init__(waiting.message)
        self.waiting = waiting
        self.retry = retry


@dataclass(frozen=True, slots=True)
class Place:
    """The paths of a pod's files."""

    pod_dir: Path

    def message_file(self, container: str, attempt: int) -> Path:
        return self.pod_dir / "containers" / container / str(attempt)

    def resources_file(self, container_id: str) -> Path:
        return self.pod_dir / "resources" / container_id

    @property
    def pod_resources(self) -> Path:
        """The file with the resources that the pod as a whole has."""
        return self.pod_dir / "resources" / "pod"

    @property
    def sub_paths(self) -> Path:
        return self.pod_dir / SUB_PATHS

    @property
    def hosts(self) -> Path:
        return self.pod_dir / "etc-hosts"


class Executor:
    """Creates, starts, resizes and stops pods and containers."""

    def __init__(
        self,
        runtime: Runtime,
        images: ImagePuller,
        objects: Objects,
        recorder: Recorder,
        clock: Clock,
        node: NodeFacts,
        place: Callable[[str], Path],
        sources: Callable[[Pod], Sources],
        turns: Turns,
        host: Host,
    ) -> None:
        self._runtime = runtime
        self._images = images
        self._objects = objects
        self._events = recorder
        self._clock = clock
        self._node = node
        self._place = place
        self._sources = sources
        self._given: dict[str, dict[str, Mapping[str, Any]]] = {}
        self._turns = turns
        self._host = host

    def place(self, uid: str) -> Place:
        return Place(self._place(uid))

    async def create_sandbox(self, pod: Pod, attempt: int) -> str:
        """Create the pod's sandbox. On failure, record an event and raise `RuntimeFailure`."""
        try:
            handler = await self._handler(pod)
            config = sandbox_config(pod, self._node, attempt, await self._host.own_users(pod, handler))
            await self._make_log_directory(Path(config.log_directory))
            async with self._turns.turn(Rank.SANDBOX):
                return await self._runtime.run_sandbox(config, handler)
        except (RuntimeFailure, ConfigError, OSError) as error:
            text = f"Failed to create pod sandbox: {error}"
            self._events.event(pod, "Warning", "FailedCreatePodSandBox", text)
            raise RuntimeFailure(str(error)) from error

    async def _handler(self, pod: Pod) -> str:
        """The runtime handler of the pod's RuntimeClass. Raises `ConfigError`."""
        return await self._objects.runtime_handler(pod["spec"].get("runtimeClassName") or "")

    async def start_container(
        self, pod: Pod, name: str, attempt: int, view: PodView, volumes: Mapping[str, Path]
    ) -> str:
        """Pull the image, create and start the container, and run the postStart hook.

        Returns the container's id. Raises `StartFailure`.
        """
        sandbox = view.sandbox
        if sandbox is None:
            raise StartFailure(Waiting("ContainerCreating"), 0.5)
        container, uid = find_container(pod["spec"], name), pod["metadata"]["uid"]
        about = about_container(pod, name)
        try:
            handler = await self._handler(pod)
            users = await self._host.own_users(pod, handler)
            config = sandbox_config(pod, self._node, sandbox.attempt, users)
        except (ConfigError, OSError) as error:
            raise StartFailure(Waiting("CreateContainerConfigError", str(error)), 2.0) from error
        image = await self._image(pod, container, container, config)
        given = Given(
            volumes,
            await self._image_volumes(pod, container, config),
            read_only(pod["spec"]),
            self._host.handler(handler).recursive_read_only,
            [each for each, path in volumes.items() if path.is_relative_to(self.place(uid).pod_dir)],
        )
        container_id = await self._create(pod, container, attempt, view, given, image, config)
        try:
            async with self._turns.turn(Rank.CONTAINER):
                await self._runtime.start_container(container_id)
        except RuntimeFailure as error:
            self._events.event(about, "Warning", "Failed", f"Error: {error}")
            raise StartFailure(Waiting("RunContainerError", str(error)), 1.0) from error
        self._events.event(about, "Normal", "Started", "Container started")
        await self._post_start(pod, container, container_id, view)
        return container_id

    async def _image_volumes(
        self, pod: Pod, container: Mapping[str, Any], config: pb.PodSandboxConfig
    ) -> dict[str, pb.ImageSpec]:
        """The images that this container mounts as volumes, by volume name. Raises `StartFailure`."""
        mounted = {mount["name"] for mount in container.get("volumeMounts") or []}
        out = {}
        for volume in pod["spec"].get("volumes") or []:
            if volume["name"] in mounted and (source := volume.get("image")):
                wanted = {"image": source["reference"], "imagePullPolicy": source.get("pullPolicy")}
                image = await self._image(pod, container, wanted, config)
                out[volume["name"]] = pb.ImageSpec(image=image.id, user_specified_image=source["reference"])
        return out

    async def _image(
        self,
        pod: Pod,
        container: Mapping[str, Any],
        wanted: Mapping[str, Any],
        config: pb.PodSandboxConfig,
    ) -> pb.Image:
        """Pull the image of `wanted`, if necessary. Raises `StartFailure`.

        `wanted` is the container itself or an image volume. Events are recorded for the container.
        """
        about = about_container(pod, container["name"])
        secrets = await pull_secrets(pod, self._objects, partial(self._events.event, pod, "Warning"))
        try:
            text = f'Pulling image "{wanted["image"]}"'
            image, sentence = await self._images.ensure(
                pod["metadata"]["uid"],
                wanted,
                secrets,
                config,
                lambda: self._events.event(about, "Normal", "Pulling", text),
            )
        except ImageError as error:
            reason, text = error.event
            kind = "Normal" if reason == "BackOff" else "Warning"
            self._events.event(about, kind, reason, text)
            self._events.event(about, "Warning", "Failed", f"Error: {error.waiting.reason}")
            raise StartFailure(error.waiting, error.retry) from error
        self._events.event(about, "Normal", "Pulled", sentence)
        return image

    async def _create(
        self,
        pod: Pod,
        container: Mapping[str, Any],
        attempt: int,
        view: PodView,
        given: Given,
        image: pb.Image,
        config: pb.PodSandboxConfig,
    ) -> str:
        about = about_container(pod, container["name"])
        try:
            env = environment(pod, container, await self._env_sources(pod, view))
            places = await self._volume_mounts(pod, container, given, env)
            places += await self._managed_files(pod, container, attempt, view, places)
            _map_users(places, users_of(config))
            wanted = container_config(
                pod,
                container,
                attempt=attempt,
                env=env,
                mounts=places,
                image=image,
                node=self._node,
                target=_target(container, view),
                users=users_of(config),
            )
        except (ConfigError, OSError) as error:
            self._events.event(about, "Warning", "Failed", f"Error: {error}")
            raise StartFailure(Waiting("CreateContainerConfigError", str(error)), 2.0) from error
        sandbox = view.sandbox
        assert sandbox is not None
        try:
            async with self._turns.turn(Rank.CONTAINER):
                container_id = await self._runtime.create_container(sandbox.id, wanted, config)
        except RuntimeFailure as error:
            self._events.event(about, "Warning", "Failed", f"Error: {error}")
            raise StartFailure(Waiting("CreateContainerError", str(error)), 1.0) from error
        self._events.event(about, "Normal", "Created", "Container created")
        return container_id

    async def _volume_mounts(
        self, pod: Pod, container: Mapping[str, Any], given: Given, env: Mapping[str, str]
    ) -> list[pb.Mount]:
        bound = self.place(pod["metadata"]["uid"]).sub_paths

        def bind(volume: Path, sub: str, name: str) -> Path:
            return bind_sub_path(volume, sub, bound / name)

        return await asyncio.to_thread(mounts, container, given, env, bind)

    async def _env_sources(self, pod: Pod, view: PodView) -> Sources:
        namespace = pod["metadata"].get("namespace", "default")
        configmaps, secrets = references(pod["spec"])
        facts = self._sources(pod)
        return Sources(
            configmaps={name: await self._objects.configmap(namespace, name) for name in configmaps},
            secrets={name: await self._objects.secret(namespace, name) for name in secrets},
            services=facts.services,
            pod_ips=pod_ips(pod["spec"], view, facts.host_ips),
            host_ips=facts.host_ips,
            allocatable=facts.allocatable,
        )

    async def _make_log_directory(self, place: Path) -> None:
        await asyncio.to_thread(place.mkdir, mode=0o755, parents=True, exist_ok=True)

    async def _managed_files(
        self, pod: Pod, container: Mapping[str, Any], attempt: int, view: PodView, taken: Sequence[pb.Mount]
    ) -> list[pb.Mount]:
        return await asyncio.to_thread(self._own_files, pod, container, attempt, view, taken)

    def _own_files(
        self, pod: Pod, container: Mapping[str, Any], attempt: int, view: PodView, taken: Sequence[pb.Mount]
    ) -> list[pb.Mount]:
        """Create /etc/hosts and the termination message file, and return their mounts. Blocking."""
        place = self.place(pod["metadata"]["uid"])
        targets = {mount.container_path.rstrip("/") for mount in taken}
        out = []
        if "/etc/hosts" not in targets:
            host_file = Path("/etc/hosts").read_text() if pod["spec"].get("hostNetwork") else ""
            ips = pod_ips(pod["spec"], view, self._node.ips)
            place.pod_dir.mkdir(parents=True, exist_ok=True)
            place.hosts.write_text(hosts_file(pod, self._node, ips, host_file))
            place.hosts.chmod(0o644)
            out.append(
                pb.Mount(container_path="/etc/hosts", host_path=str(place.hosts), selinux_relabel=True)
            )
        message = place.message_file(container["name"], attempt)
        message.parent.mkdir(parents=True, exist_ok=True)
        message.touch()
        message.chmod(0o666)
        path = container.get("terminationMessagePath") or MESSAGE_PATH
        out.append(pb.Mount(container_path=path, host_path=str(message), selinux_relabel=True))
        return out

    async def _post_start(
        self, pod: Pod, container: Mapping[str, Any], container_id: str, view: PodView
    ) -> None:
        hook = (container.get("lifecycle") or {}).get("postStart")
        if not hook:
            return
        ips = pod_ips(pod["spec"], view, self._node.ips)
        outcome = await self._run_hook(container, container_id, ips[0] if ips else "", hook, 120.0)
        if not outcome.ok:
            text = f"PostStartHook failed: {outcome.detail}"
            about = about_container(pod, container["name"])
            # The event has no details, because they can contain secrets of the pod.
            self._events.event(about, "Warning", "FailedPostStartHook", "PostStartHook failed")
            current = ContainerView(container_id, container["name"], "", 0, observed.RUNNING)
            await self.kill_container(pod, current, 30.0, "FailedPostStartHook", ips[0] if ips else "")
            raise StartFailure(Waiting("PostStartHookError", text), 1.0)

    async def _run_hook(
        self,
        container: Mapping[str, Any],
        container_id: str,
        pod_ip: str,
        hook: Mapping[str, Any],
        seconds: float,
    ) -> Outcome:
        return await act(self._runtime, container, container_id, pod_ip, hook, seconds)

    def given(self, pod: Pod, view: PodView) -> Held:
        """The resources that the pod and its running containers have at present."""
        uid = pod["metadata"]["uid"]
        known, out = self._given.get(uid, {}), {}
        for container in view.containers:
            said = container.annotations.get(observed.RESOURCES)
            if container.state == observed.RUNNING and said is not None:
                file = self.place(uid).resources_file(container.id)
                out[container.id] = known.get(container.id) or _read_given(file, orjson.loads(said))
        asked = pod["spec"].get("resources") or {}
        whole_pod = known.get(POD) or (_read_given(self.place(uid).pod_resources, asked) if asked else {})
        self._given[uid] = {**out, POD: whole_pod}
        return Held(out, whole_pod)

    async def remember_pod(self, pod: Pod) -> None:
        """Store the pod-level resources after they were applied to the pod's cgroup. Raises OSError."""
        uid, asked = pod["metadata"]["uid"], pod["spec"].get("resources")
        if asked:
            await asyncio.to_thread(_write_whole, self.place(uid).pod_resources, orjson.dumps(asked))
            self._given.setdefault(uid, {})[POD] = asked

    def forget_pod(self, uid: str) -> None:
        self._given.pop(uid, None)

    async def resize_container(self, pod: Pod, resize: Resize) -> None:
        """Resize a running container and store its resources. Raises `RuntimeFailure`, OSError."""
        container = find_container(pod["spec"], resize.name)
        figures = resources.linux_resources(pod["spec"], container, self._node.rules)
        await self._runtime.update_container(resize.id, figures)
        file = self.place(pod["metadata"]["uid"]).resources_file(resize.id)
        await asyncio.to_thread(_write_whole, file, orjson.dumps(resize.resources))
        self._given.setdefault(pod["metadata"]["uid"], {})[resize.id] = resize.resources

    async def kill_container(
        self, pod: Pod, container: ContainerView, grace: float, message: str, pod_ip: str = ""
    ) -> None:
        """Run the preStop hook, then stop the container. Raises `RuntimeFailure`.

        Both share `grace` seconds, but after the hook the container has at least `MINIMUM_GRACE` seconds.
        """
        about = about_container(pod, container.name)
        self._events.event(about, "Normal", "Killing", message)
        began = self._clock.monotonic()
        hook = container.annotations.get(observed.PRE_STOP)
        if hook and grace > 0:
            declared = known_containers(pod["spec"])
            spec = next((c for c in declared if c["name"] == container.name), {"name": container.name})
            outcome = await self._run_hook(spec, container.id, pod_ip, orjson.loads(hook), grace)
            if not outcome.ok:
                log.warning("preStop hook failed: %s", outcome.detail, extra={"container": container.name})
                self._events.event(about, "Warning", "FailedPreStopHook", "PreStopHook failed")
            grace = max(MINIMUM_GRACE, grace - (self._clock.monotonic() - began))
        await self._runtime.stop_container(container.id, grace)

    async def kill_pod(self, pod: Pod, view: PodView, grace: float) -> None:
        """Stop containers, then sidecars in reverse order, then sandboxes. Raises `RuntimeFailure`."""
        began = self._clock.monotonic()
        ip = view.sandbox.ips[0] if view.sandbox and view.sandbox.ips else ""
        sidecars = [c["name"] for c in pod["spec"].get("initContainers", []) if restartable(c)]
        alive = [c for c in view.containers if c.alive or c.state == observed.CREATED]

        def kill(container: ContainerView) -> Awaitable[None]:
            left = max(0.0, grace - (self._clock.monotonic() - began)) if grace else 0.0
            text = f"Stopping container {container.name}"
            return self.kill_container(pod, container, left, text, ip)

        await _all_of(kill(container) for container in alive if container.name not in sidecars)
        for name in reversed(sidecars):
            await _all_of(kill(container) for container in alive if container.name == name)
        await _all_of(self._runtime.stop_sandbox(sandbox.id) for sandbox in view.sandboxes)

    async def remove_pod(self, view: PodView) -> None:
        """Remove the containers and sandboxes from the runtime. Idempotent. Raises `RuntimeFailure`."""
        await _all_of(self._runtime.remove_container(container.id) for container in view.containers)
        await _all_of(self._runtime.remove_sandbox(sandbox.id) for sandbox in view.sandboxes)

    async def remove_logs(self, namespace: str, name: str, uid: str) -> None:
        where = Path(self._node.log_root) / f"{namespace}_{name}_{uid}"
        await asyncio.to_thread(shutil.rmtree, where, ignore_errors=True)

    async def prune(self, view: PodView) -> None:
        """Remove old containers and sandboxes. The newest two containers of each name stay."""
        seen: dict[str, int] = {}
        surplus: list[ContainerView] = []
        for container in view.containers:
            seen[container.name] = seen.get(container.name, 0) + 1
            if seen[container.name] > 2 and not container.alive:
                surplus.append(container)
        for container in surplus:
            await self._runtime.remove_container(container.id)
            if container.log_path:
                await asyncio.to_thread(Path(container.log_path).unlink, missing_ok=True)
        gone = {container.id for container in surplus}
        held = {container.sandbox_id for container in view.containers if container.id not in gone}
        for sandbox in view.sandboxes[1:]:
            if not sandbox.ready and sandbox.id not in held:
                await self._runtime.remove_sandbox(sandbox.id)


def users_of(config: pb.PodSandboxConfig) -> pb.UserNamespace | None:
    """The user namespace of a sandbox, None if it uses the host's."""
    options = config.linux.security_context.namespace_options.userns_options
    return options if options.mode == pb.POD and options.uids else None


def _map_users(places: Sequence[pb.Mount], users: pb.UserNamespace | None) -> None:
    """Map the owners of mounted files, so that files have the same user ids in the pod as on the node."""
    if users is None:
        return
    for place in places:
        place.uidMappings.extend(users.uids)
        place.gidMappings.extend(users.gids)


def _target(container: Mapping[str, Any], view: PodView) -> str:
    """The id of the running container that an ephemeral container targets. Raises `ConfigError`."""
    name = container.get("targetContainerName")
    if not name:
        return ""
    found = view.latest(name)
    if found is None or found.state != observed.RUNNING:
        raise ConfigError(f'unable to find target container "{name}"')
    return found.id


def _read_given(file: Path, said: Mapping[str, Any]) -> Mapping[str, Any]:
    """The stored resources, or `said` (those at creation) if none were stored."""
    try:
        held: Mapping[str, Any] = orjson.loads(file.read_bytes())
    except (OSError, ValueError):
        return said
    return held


def _write_whole(file: Path, content: bytes) -> None:
    """Replace a file atomically: after a crash it has either the old or the new content."""
    file.parent.mkdir(parents=True, exist_ok=True)
    fresh = file.with_name(f".{file.name}")
    fresh.write_bytes(content)
    fresh.replace(file)


async def _all_of(work: Any) -> None:
    """Run all, then raise the first failure.

    One stuck container must not prevent the others from stopping.
    """
    results = await asyncio.gather(*work, return_exceptions=True)
    for result in results:
        if isinstance(result, BaseException):
            raise result
