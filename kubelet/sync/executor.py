"""Starts sandboxes and containers. Here a pod of the API becomes calls to the runtime (CRI).

    step                      call              event      reason in the status if it fails
    the sandbox, once         RunPodSandbox     -          ContainerCreating
    its NetworkPolicies, once -                 -          ContainerCreating
    1. the image              PullImage         Pulled     ErrImagePull, ImagePullBackOff
    2. variables and mounts   -                 -          CreateContainerConfigError
    3. the container          CreateContainer   Created    CreateContainerError
    4. its process            StartContainer    Started    RunContainerError
    5. the postStart hook     ExecSync or HTTP  -          PostStartHookError

Invariants:
- Whatever goes wrong becomes an event and a `StartFailure`. The caller decides when to try again.
- A call that creates or starts something is never cancelled. A pull or a hook can be.

Upstream: `createPodSandbox` and `startContainer` in kuberuntime/.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path

from apimachinery import objects as o
from apimachinery.api import Container, Pod
from componentbase import policygate
from componentbase.log import V2
from componentbase.tasks import Background
from kubelet.base import supervisor
from kubelet.cri.interface import Runtime, RuntimeFailure
from kubelet.cri.pb import api_pb2 as pb
from kubelet.cri.sandboxes import network_namespace
from kubelet.devices.plugin import DeviceError
from kubelet.dra.manager import ClaimManager
from kubelet.linux import capabilities, neighbours
from kubelet.objects.payload import VolumeError
from kubelet.objects.source import Objects
from kubelet.pods.config import NodeFacts, dns_warnings, grace_period
from kubelet.pods.environment import ConfigError
from kubelet.pods.facts import Waiting
from kubelet.pods.observed import SUBSTITUTE, PodView, container_view
from kubelet.pods.spec import about_container, find_container
from kubelet.pods.status import primary_pod_ip
from kubelet.runtime.logfiles import LogFiles
from kubelet.sync.configuring import ConfigBuilder, ContainerStart
from kubelet.sync.images import Found, ImageError, ImagePuller, pull_secrets
from kubelet.sync.prober import RunAction, as_hook
from kubelet.sync.startlimit import Priority, PrioritySemaphore
from kubelet.sync.stopping import Stopper
from kubelet.sync.substitutes import notice
from kubelet.sync.work import Recorder, log_fields
from ociimage import substitutes

log = logging.getLogger(__name__)

LONGEST_HOOK = 86_400.0  # seconds for a postStart hook; Kubernetes has no limit
LAST_STARTS = 3.0  # seconds that a stopping kubelet waits for the runtime


class StartFailure(Exception):
    """Raised when a sandbox or container fails to start. `waiting` is the state to report in its status.

    `retry_after` is set, in seconds, by a step that knows when to retry, such as an image pull in back-off.
    """

    def __init__(self, waiting: Waiting, retry_after: float | None = None) -> None:
        super().__init__(waiting.message)
        self.waiting = waiting
        self.retry_after = retry_after


@dataclass(kw_only=True)
class Executor:
    """Starts the sandboxes and containers of all pods of the node."""

    runtime: Runtime
    images: ImagePuller
    configs: ConfigBuilder
    claims: ClaimManager
    objects: Objects
    stopper: Stopper
    logs: LogFiles
    run_action: RunAction
    """Runs a hook. Hooks have the same actions as probes."""
    start_limit: PrioritySemaphore
    node: NodeFacts
    recorder: Recorder
    tasks: Background
    _pending_starts: dict[str, asyncio.Task[None]] = field(default_factory=dict)  # by the pod's uid

    async def create_sandbox(self, pod: Pod, attempt: int) -> None:
        """Create the pod's sandbox (its namespaces and CNI network) through the runtime.

        Raises `StartFailure`.
        """
        await self._prepare_resource_claims(pod)
        try:
            handler = await self._find_runtime_handler(pod)
            config = await self.configs.build_sandbox_config(pod, attempt, handler)
            for warning in dns_warnings(pod, self.node):
                self.recorder.event(pod, "Warning", "DNSConfigForming", warning)
            await self.logs.make_directory(pod)
            run_sandbox = partial(self.runtime.run_sandbox, config, handler)
            sandbox_id = await self._call_uninterrupted(pod, Priority.SANDBOX, run_sandbox)
            self.announce_addresses(pod, sandbox_id)
        except Exception as error:
            message = f"Failed to create pod sandbox: {describe_error(error)}"
            self.recorder.event(pod, "Warning", "FailedCreatePodSandBox", message)
            raise StartFailure(Waiting("CreatePodSandboxError", message)) from error
        log.log(V2, "Created PodSandbox for pod", extra=log_fields(pod, podSandboxID=sandbox_id))

    def announce_addresses(self, pod: Pod, sandbox_id: str) -> None:
        """Announce a new sandbox's IP addresses to its network neighbours, so that it is reachable
        immediately.

        If the announcement fails, the neighbours still find the sandbox within a minute.
        """
        # The pod need not wait: the packets leave at once, but the kernel takes 15 ms to close their socket.
        self.tasks.spawn("announce addresses", self._announce(pod, sandbox_id))

    async def _announce(self, pod: Pod, sandbox_id: str) -> None:
        try:
            response = await self.runtime.sandbox_status(sandbox_id, verbose=True)
            network = response.status.network
            addresses = [network.ip, *(each.ip for each in network.additional_ips)]
            if namespace := network_namespace(response):
                await asyncio.to_thread(neighbours.announce, namespace, addresses)
        except (RuntimeFailure, OSError, ValueError) as error:
            log.log(V2, "Failed to announce the pod's addresses", extra=log_fields(pod, err=str(error)))

    async def _prepare_resource_claims(self, pod: Pod) -> None:
        """Have the DRA drivers prepare the pod's devices. This comes first, as the network may
        need a device.
        """
        try:
            await self.claims.prepare_pod(pod)
        except DeviceError as error:
            message = f"Failed to prepare dynamic resources: {error}"
            self.recorder.event(pod, "Warning", "FailedPrepareDynamicResources", message)
            raise StartFailure(Waiting("FailedPrepareDynamicResources", message)) from error

    async def wait_for_network_policies(self, pod: Pod, pod_ip: str) -> None:
        """Wait until the node's NetworkPolicy rules include the pod's new IP address. Raises
        `StartFailure`.
        """
        new_pod = policygate.NewPod(o.namespace(pod), o.name(pod), pod_ip, o.labels(pod))
        try:
            await policygate.ask(pod["spec"].get("nodeName", ""), new_pod)
        except OSError as error:
            message = (
                f"network is not ready: the policy agent has not programmed the NetworkPolicies: {error}"
            )
            self.recorder.event(pod, "Warning", "NetworkNotReady", message)
            raise StartFailure(Waiting("ContainerCreating", message)) from error

    async def start_container(
        self, pod: Pod, name: str, attempt: int, view: PodView, volume_paths: Mapping[str, Path]
    ) -> None:
        """Pull the image, create and start a container, and run its postStart hook. Raises `StartFailure`."""
        start = ContainerStart(pod, find_container(pod["spec"], name), attempt, view, volume_paths)
        try:
            container_id = await self._create_container(start)
            await self._start_process(start, container_id)
            await self._run_post_start_hook(start, container_id)
        except StartFailure:
            raise
        except ConfigError as error:
            raise self._record_failure(start, "CreateContainerConfigError", error) from error
        except Exception as error:
            raise self._record_failure(start, "CreateContainerError", error) from error

    async def _create_container(self, start: ContainerStart) -> str:
        """Get the image, build the configuration and create the container (steps 1 to 3).

        Returns the id of a container that has its files, but no process yet.
        """
        pod = start.pod
        sandbox = start.view.sandbox
        if sandbox is None:
            # It has died right after its creation. The next plan makes another.
            raise StartFailure(Waiting("ContainerCreating"), retry_after=0.5)
        # CRI wants the sandbox's configuration again with each pull and each container.
        handler = await self._find_runtime_handler(pod)
        sandbox_config = await self.configs.build_sandbox_config(pod, sandbox.attempt, handler)

        policy = start.container.get("imagePullPolicy")
        found = await self._ensure_image(start, start.container["image"], policy, sandbox_config)
        volume_images = await self._ensure_volume_images(start, sandbox_config)
        config = await self.configs.build_container_config(
            start, found.image, volume_images, sandbox_config, handler
        )
        if found.substitute:
            config.annotations[SUBSTITUTE] = found.substitute
        create = partial(self.runtime.create_container, sandbox.id, config, sandbox_config)
        container_id = await self._call_uninterrupted(pod, Priority.CONTAINER, create)
        self._record_event(start, "Normal", "Created", "Container created")
        return container_id

    async def _start_process(self, start: ContainerStart, container_id: str) -> None:
        """Start the process of a created container (step 4).

        Only now does the runtime notice a command that does not exist.
        """
        call = partial(self.runtime.start_container, container_id)
        try:
            await self._call_uninterrupted(start.pod, Priority.CONTAINER, call)
        except RuntimeFailure as error:
            explained = await _with_missing_capabilities(error, start.container)
            raise self._record_failure(start, "RunContainerError", explained) from error
        self._record_event(start, "Normal", "Started", "Container started")
        fields = log_fields(
            start.pod, containerName=start.name, containerID=container_id, restartCount=start.attempt
        )
        log.log(V2, "Started container", extra=fields)
        # Log collectors find the containers of a node by these links.
        await self.logs.link(start.pod, start.name, container_id, start.attempt)

    async def _run_post_start_hook(self, start: ContainerStart, container_id: str) -> None:
        """Run the container's postStart hook, if it has one (step 5).

        The next container waits for the hook. If it fails, its container is killed.
        """
        lifecycle = start.container.get("lifecycle") or {}
        hook = lifecycle.get("postStart")
        if not hook:
            return
        pod = start.pod
        pod_ip = primary_pod_ip(pod["spec"], start.view, self.node.ips)
        outcome = await self.run_action(
            self.runtime, start.container, container_id, pod_ip, as_hook(hook), LONGEST_HOOK
        )
        if outcome.ok:
            return
        # The event has no details, because they can contain secrets of the pod.
        self._record_event(start, "Warning", "FailedPostStartHook", "PostStartHook failed")
        # `start.view` is older than this container.
        container = container_view("", await self.runtime.container_status(container_id))
        await self.stopper.kill_container(pod, container, grace_period(pod), "FailedPostStartHook", pod_ip)
        raise StartFailure(Waiting("PostStartHookError", f"PostStartHook failed: {outcome.detail}"))

    async def _find_runtime_handler(self, pod: Pod) -> str:
        """Return the runtime handler for the pod's RuntimeClass, such as `runsc`. Raises `ConfigError`."""
        return await self.objects.runtime_handler(pod["spec"].get("runtimeClassName") or "")

    # -- images ----------------------------------------------------------------------------------------------

    async def _ensure_image(
        self, start: ContainerStart, reference: str, policy: str | None, sandbox_config: pb.PodSandboxConfig
    ) -> Found:
        """Find an image on the node, or pull it if the policy says so. Raises `StartFailure`."""
        pod = start.pod
        secrets, absent = await pull_secrets(pod, self.objects)

        def announce_pull() -> None:
            log.log(V2, "Pulling image", extra=log_fields(pod, image=reference))
            self._record_event(start, "Normal", "Pulling", f'Pulling image "{reference}"')

        wanted: Container = {"image": reference, "imagePullPolicy": policy or ""}
        try:
            found = await self.images.ensure(
                pod["metadata"]["uid"], wanted, secrets, sandbox_config, announce_pull
            )
        except ImageError as error:
            if absent and error.waiting.reason == "ErrImagePull":
                text = f"Unable to retrieve some image pull secrets ({', '.join(absent)}); "
                text += "attempting to pull the image may not succeed."
                self.recorder.event(pod, "Warning", "FailedToRetrieveImagePullSecret", text)
            # Kubernetes records two events: the cause, and the container's new state.
            reason, message = error.event
            event_type = "Normal" if reason == "BackOff" else "Warning"
            self._record_event(start, event_type, reason, message)
            self._record_event(start, "Warning", "Failed", f"Error: {error.waiting.reason}")
            raise StartFailure(error.waiting, error.retry) from error
        self._record_event(start, "Normal", "Pulled", found.message)
        if found.substitute:
            self._record_event(start, "Normal", substitutes.EVENT, notice(reference, found.substitute))
        return found

    async def _ensure_volume_images(
        self, start: ContainerStart, sandbox_config: pb.PodSandboxConfig
    ) -> dict[str, pb.ImageSpec]:
        """Pull the container's image volumes as needed, and return them by volume name for the runtime to
        mount.
        """
        mounted = {mount["name"] for mount in start.container.get("volumeMounts") or []}
        images = {}
        for volume in start.pod["spec"].get("volumes") or []:
            source = volume.get("image")
            if source and volume["name"] in mounted:
                reference = source["reference"]
                found = await self._ensure_image(start, reference, source.get("pullPolicy"), sandbox_config)
                images[volume["name"]] = pb.ImageSpec(image=found.image.id, user_specified_image=reference)
        return images

    # -- calls that outlive their sync -----------------------------------------------------------------------

    async def _call_uninterrupted[Result](
        self, pod: Pod, priority: Priority, call: Callable[[], Awaitable[Result]]
    ) -> Result:
        """Make a runtime call that completes even if the caller is cancelled, within the node's start limit.

        containerd reports a cancelled start as a failed container, or leaves it half finished.
        """
        uid = pod["metadata"]["uid"]
        outcome: Result | Exception = RuntimeFailure(
            "the kubelet is stopping"
        )  # stays if the task is cancelled

        async def make_call() -> None:
            nonlocal outcome
            try:
                outcome = await call()
            except Exception as error:
                # The error is for the sync, if that still waits, and not for the owner of this task.
                outcome = error
            finally:
                del self._pending_starts[uid]

        async with self.start_limit.slot(priority):
            self._pending_starts[uid] = self.tasks.spawn(f"start/{uid}", make_call())
            await self.wait_for_pending_start(uid)
        if isinstance(outcome, Exception):
            raise outcome
        return outcome

    async def wait_for_pending_start(self, uid: str) -> None:
        """Wait until no runtime call that creates or starts this pod's sandbox or containers is in flight."""
        if uid in self._pending_starts:
            # Unlike a plain `await`, this does not pass a cancellation on to the task.
            await asyncio.wait([self._pending_starts[uid]])

    async def finish_pending_starts(self) -> None:
        """Block new starts and wait briefly for those in flight, when the kubelet stops or changes
        credentials.
        """
        self.start_limit.close()
        if self._pending_starts:
            await asyncio.wait(self._pending_starts.values(), timeout=LAST_STARTS)

    # -- events ----------------------------------------------------------------------------------------------

    def _record_event(self, start: ContainerStart, event_type: str, reason: str, message: str) -> None:
        self.recorder.event(about_container(start.pod, start.name), event_type, reason, message)

    def _record_failure(self, start: ContainerStart, reason: str, error: Exception) -> StartFailure:
        """Record the event of a failed step, and return the exception to raise."""
        message = describe_error(error)
        self._record_event(start, "Warning", "Failed", f"Error: {message}")
        return StartFailure(Waiting(reason, message))


async def _with_missing_capabilities(error: RuntimeFailure, container: Container) -> RuntimeFailure:
    """Return the error, extended with any capabilities that the container adds but this node does not have.

    runc says only "unable to apply caps". A node in a container or on a bare host has only some capabilities.
    """
    context = container.get("securityContext") or {}
    added = (context.get("capabilities") or {}).get("add")
    if not added:
        return error
    missing = capabilities.missing(added, await asyncio.to_thread(capabilities.bounding_set))
    if not missing:
        return error
    return RuntimeFailure(f"{error} (this node lacks the capabilities: {', '.join(missing)})")


def describe_error(error: Exception) -> str:
    """Return the text of an error for an event. An unexpected type is our bug, so its traceback is logged."""
    if isinstance(error, RuntimeFailure | ConfigError | DeviceError | VolumeError | OSError):
        return str(error)
    log.error("Unexpected error in the sync of a pod", exc_info=error)
    return supervisor.reason(error)
