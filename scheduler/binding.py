"""The binding cycle, which assigns a pod to its chosen node in the API.

    Reserve    plugins set aside what else the pod needs, such as volumes, in memory
    Permit     plugins may hold the pod back, for example until the rest of its group has nodes
    PreBind    plugins write their reservations to the API
    Bind       one plugin sets the pod's `spec.nodeName`, which its kubelet watches for
    PostBind   plugins are notified of the success

These steps can take minutes. So each pod has its own task, and the scheduler goes on with other pods.

Invariants:

* Reserve runs before the first wait, so the next decision sees the reservations.
* If the cycle fails or is cancelled, all reservations are undone.
* Until Bind begins, a preemption can cancel the cycle. The pod is then never bound by it.
* A pod that waits never holds up another one.

Upstream: `bindingCycle` in schedule_one.go, and framework/runtime.
"""

from __future__ import annotations

import asyncio
import contextlib
import enum
from collections.abc import Awaitable, Callable, Iterator
from http import HTTPStatus
from typing import Any

from apimachinery import errors, objects
from apimachinery.api import Binding
from apimachinery.objects import AnyObject, Object
from componentbase import features
from kubeclient.http1.message import NotSent
from kubeclient.resources import PODS
from kubeclient.rest import MERGE, ConnectionFailed, RestClient
from scheduler.cluster import Cluster
from scheduler.columns import Columns
from scheduler.framework import Plugin, PluginError, Profile
from scheduler.metrics import Status, Stopwatch
from scheduler.podinfo import PodInfo
from scheduler.report import Reporter

BIND_TIMEOUT = 30.0
# Seconds before each repetition of a binding. A brief fault of the API then does not cost the pod its node.
BIND_RETRY_DELAYS = (0.01, 0.05, 0.25)
_TRANSIENT_CODES = (HTTPStatus.INTERNAL_SERVER_ERROR, HTTPStatus.SERVICE_UNAVAILABLE)
# Enough for etcd to combine the fsyncs of several bindings; more would only wait in the apiserver.
MAX_BINDINGS = 32
STALLED = 1.0  # seconds in which no slot was freed, after which the attempts that hold them no longer count


class FailureCause(enum.Enum):
    """The reason why a pod was not bound, which determines when the pod is retried."""

    REJECTED = enum.auto()  # a plugin said no: after the cluster has changed
    ERROR = enum.auto()  # something went wrong: after the back-off
    POD_GONE = enum.auto()  # never


class BindingFailed(Exception):
    """Raised when a pod was not bound, or the outcome is unknown. The message is shown to the pod's owner."""

    def __init__(self, cause: FailureCause, message: str) -> None:
        super().__init__(message)
        self.cause = cause


class Slots:
    """Limits concurrent scheduling attempts, so that decisions do not run far ahead of the API server.

    Each attempt takes a slot. A pod that waits for something else, such as its volume, releases its slot
    early.
    """

    def __init__(self) -> None:
        self._holders: set[str] = set()  # the uids of pods
        self._freed = asyncio.Event()

    async def wait_until_free(self) -> None:
        """Wait until there is a free slot."""
        if len(self._holders) < MAX_BINDINGS:
            return
        self._freed.clear()
        try:
            async with asyncio.timeout(STALLED):
                await self._freed.wait()
        except TimeoutError:
            # All these requests hang, perhaps in a webhook for their namespace. Other pods may get through.
            self._holders.clear()

    def take(self, uid: str) -> None:
        """Give a slot to this pod."""
        self._holders.add(uid)

    def release(self, uid: str) -> None:
        """Free the pod's slot, if it still has one."""
        if uid in self._holders:
            self._holders.remove(uid)
            self._freed.set()


class WaitingPods:
    """Tracks the pods that a Permit plugin holds back until they are allowed or rejected by UID."""

    def __init__(self) -> None:
        self._verdicts: dict[str, asyncio.Future[str]] = {}  # the reason of a rejection, or "" for consent

    def pods(self) -> list[str]:
        """Return the UIDs of the waiting pods."""
        return list(self._verdicts)

    def allow(self, uid: str) -> None:
        """Allow a waiting pod to continue to PreBind."""
        self._set_verdict(uid, "")

    def reject(self, uid: str, reason: str) -> None:
        """Reject a waiting pod, which then gives up its node."""
        self._set_verdict(uid, reason or "rejected")

    def _set_verdict(self, uid: str, rejection: str) -> None:
        """End the pod's wait. Only the first verdict counts, and only if it comes in time."""
        verdict = self._verdicts.get(uid)
        if verdict is not None and not verdict.done():
            verdict.set_result(rejection)

    @contextlib.contextmanager
    def registered(self, uid: str) -> Iterator[asyncio.Future[str]]:
        """Register the pod as waiting while the `with` block runs, and yield a future for its verdict."""
        self._verdicts[uid] = asyncio.get_running_loop().create_future()
        try:
            yield self._verdicts[uid]
        finally:
            del self._verdicts[uid]


class PluginHandle:
    """The state and API access that all binding cycles share. Plugins see it as a `framework.Handle`."""

    def __init__(self, client: RestClient, cluster: Cluster) -> None:
        self._client = client
        self._cluster = cluster
        self._next_change = asyncio.Event()
        self.slots = Slots()
        self.waiting_pods = WaitingPods()
        # The cycles that have not reached Bind, by their pod's uid: why each is cancelled, or "".
        self._cancellations: dict[str, str] = {}

    @property
    def columns(self) -> Columns:
        """Return the scheduler's current view of nodes, pods and volumes."""
        return self._cluster.columns

    def announce_change(self) -> None:
        """Make all plugins that wait in `changed` check their condition again."""
        self._next_change.set()
        self._next_change = asyncio.Event()

    @contextlib.contextmanager
    def cancellable(self, uid: str) -> Iterator[None]:
        """Allow `cancel_binding` during the `with` block. Raises BindingFailed at the end if
        it was called.
        """
        self._cancellations[uid] = ""
        try:
            yield
            self._raise_if_cancelled(uid)
        finally:
            self._cancellations.pop(uid, None)

    def cancel_binding(self, uid: str, reason: str) -> bool:
        """Cancel the binding cycle of an assumed pod. Return False if the cycle is no longer cancellable."""
        if uid not in self._cancellations:
            return False
        self._cancellations[uid] = reason
        self.waiting_pods.reject(uid, reason)
        self.announce_change()
        return True

    def _raise_if_cancelled(self, uid: str) -> None:
        if reason := self._cancellations.get(uid):
            raise BindingFailed(FailureCause.REJECTED, reason)

    async def changed(self, pod: PodInfo, ready: Callable[[], bool], seconds: float) -> None:
        """Wait until changes of the cluster make `ready()` true. Raises TimeoutError, BindingFailed."""
        self.slots.release(pod.uid)  # the wait puts no load on the apiserver
        async with asyncio.timeout(seconds):
            while self._cluster.is_assumed(pod):
                self._raise_if_cancelled(pod.uid)
                if ready():
                    return
                await self._next_change.wait()
        raise BindingFailed(FailureCause.POD_GONE, "pod does not exist any more")

    async def bind_pod(self, pod: PodInfo, node: str) -> None:
        """Create the Binding that assigns the pod to a node. The API server rejects it if the
        pod is bound.
        """
        binding: Binding = {
            "apiVersion": "v1",
            "kind": "Binding",
            # With the uid, a new pod of the same name cannot get a node that was chosen for the old one.
            "metadata": {"name": pod.name, "namespace": pod.namespace, "uid": pod.uid},
            "target": {"kind": "Node", "name": node},
        }
        async with self._client.within(BIND_TIMEOUT):
            for delay in (*BIND_RETRY_DELAYS, None):
                try:
                    await self._client.create(
                        PODS, binding, pod.namespace, name=pod.name, subresource="binding"
                    )
                    return
                except (errors.StatusError, NotSent) as error:
                    is_transient = not isinstance(error, errors.StatusError) or error.code in _TRANSIENT_CODES
                    if delay is None or not is_transient:
                        raise
                    await asyncio.sleep(delay)

    async def create(self, gvr: Any, obj: AnyObject) -> Object:
        """Create an object in the apiserver, with a deadline."""
        async with self._client.within(BIND_TIMEOUT):
            return await self._client.create(gvr, obj, objects.namespace(obj))

    async def patch_pod_status(self, pod: PodInfo, status: AnyObject) -> None:
        """Set fields of a pod's status in the apiserver, with a deadline."""
        body = {"metadata": {"uid": pod.uid}, "status": status}
        async with self._client.within(BIND_TIMEOUT):
            await self._client.patch(
                PODS, pod.name, body, pod.namespace, content_type=MERGE, subresource="status"
            )

    async def get(self, gvr: Any, name: str, namespace: str | None = None) -> Object:
        """Read an object from the apiserver, with a deadline."""
        async with self._client.within(BIND_TIMEOUT):
            return await self._client.get(gvr, name, namespace)

    async def update(self, gvr: Any, obj: AnyObject, subresource: str | None = None) -> Object:
        """Replace an object in the apiserver, with a deadline."""
        async with self._client.within(BIND_TIMEOUT):
            return await self._client.update(gvr, obj, subresource=subresource)


class BindingCycle:
    """Runs the Reserve, Permit, PreBind, Bind and PostBind plugins for one pod and its chosen node."""

    def __init__(self, profile: Profile, pod: PodInfo, node: str, handle: PluginHandle, reporter: Reporter):
        self._profile = profile
        self._pod = pod
        self._node = node
        self._handle = handle
        self._reporter = reporter
        self._stopwatch = Stopwatch(profile.scheduler_name)
        self.nominated_node = pod.nominated_node  # as the pod's status shows it; a failure has to clear it

    async def run(self) -> None:
        """Run all steps of the binding cycle. Raises BindingFailed if a step rejects the pod or fails."""
        try:
            self._run_reserve_plugins()
            seconds_to_wait = self._run_permit_plugins()
            with self._handle.cancellable(self._pod.uid):
                if seconds_to_wait > 0:
                    await self._wait_for_permission(seconds_to_wait)
                if self._pre_bind_has_work():
                    await self._publish_nominated_node()
                await self._run_pre_bind_plugins()
            await self._run_bind_plugins()
        except BaseException:
            self._undo_reservations()
            raise
        for plugin in self._profile.post_binds:
            plugin.post_bind(self._pod, self._node)
        self._stopwatch.finish("PostBind")

    def _run_reserve_plugins(self) -> None:
        """Run the Reserve plugins. Raises BindingFailed at the first rejection."""
        for plugin in self._profile.reserves:
            rejection = plugin.reserve(self._pod, self._node, self._handle.columns)
            if rejection:
                self._stopwatch.finish("Reserve", Status.UNSCHEDULABLE)
                raise BindingFailed(FailureCause.REJECTED, rejection)
        self._stopwatch.finish("Reserve")

    def _undo_reservations(self) -> None:
        """Call `unreserve` on every Reserve plugin in reverse order, even if it has reserved nothing."""
        self._stopwatch.restart()
        for plugin in reversed(self._profile.reserves):
            plugin.unreserve(self._pod, self._node, self._handle.columns)
        self._stopwatch.finish("Unreserve")

    def _run_permit_plugins(self) -> float:
        """Run the Permit plugins and return the longest wait that any of them requests, in seconds, or 0."""
        longest_wait = 0.0
        for plugin in self._profile.permits:
            permission = plugin.permit(self._pod, self._node)
            if permission.reason:
                self._stopwatch.finish("Permit", Status.UNSCHEDULABLE)
                raise BindingFailed(FailureCause.REJECTED, permission.reason)
            longest_wait = max(longest_wait, permission.wait)
        self._stopwatch.finish("Permit", Status.WAIT if longest_wait else Status.SUCCESS)
        return longest_wait

    async def _wait_for_permission(self, seconds: float) -> None:
        """Wait until the pod is allowed to proceed. Raises BindingFailed on a rejection or a timeout."""
        self._handle.slots.release(self._pod.uid)  # the pods that it waits for may need the slot
        # Register first, because the verdict may come while the status is being written.
        with self._handle.waiting_pods.registered(self._pod.uid) as verdict:
            await self._publish_nominated_node()
            try:
                async with asyncio.timeout(seconds):
                    rejection = await verdict
            except TimeoutError:
                rejection = f"timed out waiting at permit after {seconds:g}s"
        if rejection:
            raise BindingFailed(FailureCause.REJECTED, rejection)

    def _pre_bind_has_work(self) -> bool:
        """Return True if a plugin's pre-flight check reports that its `pre_bind` has work to do."""
        for plugin in self._profile.pre_binds:
            pre_flight = getattr(plugin, "pre_bind_pre_flight", None)
            if pre_flight is not None and pre_flight(self._pod, self._handle.columns):
                return True
        return False

    async def _publish_nominated_node(self) -> None:
        """Set nominatedNodeName before a long wait, so that an autoscaler does not remove the node
        (KEP-5278).
        """
        if self.nominated_node != self._node and features.enabled("NominatedNodeNameForExpectation"):
            self.nominated_node = self._node
            await self._reporter.nominated(self._pod, self._node)

    async def _run_pre_bind_plugins(self) -> None:
        """Run the PreBind plugins, which prepare what the pod needs while its node can still be changed."""
        self._stopwatch.restart()
        for plugin in self._profile.pre_binds:
            await self._await_plugin("PreBind", plugin, plugin.pre_bind(self._handle, self._pod, self._node))
        self._stopwatch.finish("PreBind")

    async def _run_bind_plugins(self) -> None:
        """Run the Bind plugins until one binds the pod. Raises BindingFailed if none does."""
        for plugin in self._profile.binds:
            is_bound = await self._await_plugin(
                "Bind", plugin, plugin.bind(self._handle, self._pod, self._node)
            )
            if is_bound:
                self._stopwatch.finish("Bind")
                return
        self._stopwatch.finish("Bind", Status.ERROR)
        raise BindingFailed(FailureCause.ERROR, "no Bind plugin took the pod")

    async def _await_plugin[T](self, point: str, plugin: Plugin, call: Awaitable[T]) -> T:
        """Await a plugin's call, and turn the expected errors into BindingFailed with upstream's text."""
        try:
            return await call
        except (PluginError, errors.StatusError, ConnectionFailed, TimeoutError) as error:
            self._stopwatch.finish(point, Status.ERROR)
            detail = str(error) or "context deadline exceeded"  # a TimeoutError has no text
            # In PreBind, the missing object is another one, such as a claim.
            pod_is_gone = point == "Bind" and errors.is_not_found(error)
            cause = FailureCause.POD_GONE if pod_is_gone else FailureCause.ERROR
            raise BindingFailed(cause, f'running {point} plugin "{plugin.name}": {detail}') from error
