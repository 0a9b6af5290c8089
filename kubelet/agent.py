"""The kubelet's loops, and the way of a pod from the API to its worker. `wiring.py` creates the parts.

Nobody tells a kubelet to start a pod. It watches the API for pods that have its name in `spec.nodeName`, and
makes its runtime agree with them. Four sources wake the worker of a pod (`sync/workers.py`):

    the pod informer     a pod was bound, changed or deleted     handle_pod_update, handle_pod_removal
    the manifests        the same for a static pod's file        the same
    the relist           a container has started or exited       workers.wake_pod
    the probes           a verdict has changed                   workers.wake_pod

Invariants:
- No pod is synced before the runtime has been listed. After a restart, its containers would start twice.
- Nothing is removed as an orphan before both the API and the manifests have been read.
- A loop that fails is restarted, and the others go on.

Upstream: `Run` and `syncLoop` in kubelet.go.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections.abc import Awaitable, Callable
from http import HTTPStatus

from apimachinery import objects as o
from apimachinery.api import Pod
from apimachinery.errors import StatusError
from componentbase.backoff import Backoff
from componentbase.log import V3
from componentbase.tasks import forever
from kubeclient.resources import PODS
from kubelet.base.supervisor import supervise
from kubelet.cri.interface import RuntimeFailure
from kubelet.node.evictionmanager import PERIOD
from kubelet.pods.static import CONFIG_MIRROR, CONFIG_SEEN, is_mirror, with_origin
from kubelet.runtime.pleg import Relister
from kubelet.sync.manifests import CHECK
from kubelet.sync.work import log_fields
from kubelet.wiring import Parts

log = logging.getLogger(__name__)

# The seconds between two passes of each loop.
RELIST = 1.0
EVICTION_PERIOD = PERIOD
MANIFESTS = CHECK
HOUSEKEEPING = 2.0
STARTUP_POLL = 0.02


class Kubelet(Parts):
    """The agent of one node. `Parts` has its attributes."""

    is_standalone = False  # see standalone.py
    _has_pod_handlers = False

    # -- the loops -------------------------------------------------------------------------------------------

    async def run(self) -> None:
        """Run all loops until cancelled. Containers keep running afterwards."""
        relister = Relister(self.runtime, self.cache, self.clock)
        loops: dict[str, Callable[[], Awaitable[None]]] = {
            "runtime events": relister.follow_events,
            "node": self.node.run,
            "statuses": self.statuses.run,
            "pods": self._run_pod_sources,
            "shutdown": self.shutdown.run,
            **self._api_loops(),
        }
        if self.plugin_manager is not None:
            loops["plugins"] = self.plugin_manager.run
        if self.volume_reconciler is not None:
            loops["expansion"] = self.volume_reconciler.run
        async with asyncio.TaskGroup() as group:
            for name, loop in loops.items():
                group.create_task(supervise(name, loop, self.clock), name=name)
            # Loops `on_beat` wake at the same moment, which costs an idle node less.
            relist = forever(
                "relist", relister.relist_if_due, RELIST, on_beat=True, backoff=Backoff(0.2, 3.0)
            )
            group.create_task(relist, name="relist")
            rotation = forever(
                "log rotation", self.housekeeping.rotate_logs, self.settings.config.log_interval
            )
            group.create_task(rotation, name="log-rotation")

    def _api_loops(self) -> dict[str, Callable[[], Awaitable[None]]]:
        """The loops that have nothing to do without an API server."""
        loops: dict[str, Callable[[], Awaitable[None]]] = {
            "events": self.recorder.run,
            "services": self.service_informer.run,
            "claims": lambda: self.claims.run(self._may_use_devices, self._wake_pod),
        }
        if self.csi is not None:
            loops["storage drivers"] = self.csi.drivers.run
        return loops

    async def _run_pod_sources(self) -> None:
        """Start the loops that add and remove pods, each as soon as it has what it needs."""
        await self._wait_for_runtime()
        async with asyncio.TaskGroup() as group:
            eviction = forever("eviction", self._relieve_pressure, EVICTION_PERIOD, clock=self.clock)
            group.create_task(eviction, name="eviction")
            # Static pods cannot wait for the API, because the API server may be one of them.
            group.create_task(self._follow_manifests(), name="manifests")
            mirroring = supervise("mirror pods", self.manifests.keep_mirrors, self.clock)
            group.create_task(mirroring, name="mirror-pods")
            if url := self.manifests.url:
                polling = forever("manifest URL", url.once, self.settings.config.http_check, clock=self.clock)
                group.create_task(polling, name="manifest-url")
            group.create_task(self._follow_api(), name="pod-informer")
            housekeeping = forever("housekeeping", self._remove_orphans, HOUSEKEEPING, on_beat=True)
            group.create_task(housekeeping, name="housekeeping")

    async def _follow_api(self) -> None:
        """Watch the pods that are bound to this node."""
        # A container gets variables for the Services when it starts, and never later.
        while not self.service_informer.synced:
            await self.clock.sleep(STARTUP_POLL)
        self._add_pod_handlers()
        await supervise("pod informer", self.pod_informer.run, self.clock)

    async def _wait_for_runtime(self) -> None:
        """Wait for the first relist, and for the runtime's features, on which admission depends."""
        while self.cache.relisted_at is None or self.node.features is None:
            if self.node.features is None:
                with contextlib.suppress(RuntimeFailure):
                    await self.node.read_features()
            await self.clock.sleep(STARTUP_POLL)

    async def serve_device_plugins(self) -> None:
        """Run until cancelled. A new device is reported at once, because pods may be waiting for it."""

        async def report_if_registered() -> None:
            if self.node.object:
                await self.node.report()

        await supervise(
            "device plugins", lambda: self.devices.run(report_if_registered, self._wake_pod), self.clock
        )

    async def _relieve_pressure(self) -> None:
        await self.eviction_manager.once()

    async def _follow_manifests(self) -> None:
        period = min(MANIFESTS, self.settings.config.file_check)
        with contextlib.closing(self.manifests):
            await forever("manifests", self._read_manifests, period, on_beat=True)

    async def _read_manifests(self) -> None:
        # Before the informer's first list, every mirror pod would seem to be missing.
        self.manifests.mirrors_known = self.pod_informer.synced
        await self.manifests.once()

    async def _remove_orphans(self) -> None:
        """Remove the containers, directories and cgroups that belong to no known pod."""
        if self.all_pods_are_known() and self.cache.relisted_at is not None:
            await self.housekeeping.once()

    # -- a pod arrives ---------------------------------------------------------------------------------------

    def _add_pod_handlers(self) -> None:
        # The informer keeps its handlers when the loop that added them is restarted.
        if self._has_pod_handlers:
            return
        self._has_pod_handlers = True
        self.pod_informer.add_handler(
            on_add=self.handle_pod_update,
            on_update=self._handle_new_version,
            on_delete=self.handle_pod_removal,
        )

    def _handle_new_version(self, old: Pod, new: Pod) -> None:
        if o.revision_of(new) < o.revision_of(old):
            # etcd was restored from a snapshot, so the API has lost statuses that it had confirmed.
            uid = new["metadata"]["annotations"][CONFIG_MIRROR] if is_mirror(new) else o.uid(new)
            self._report_again(uid)
        self.handle_pod_update(new)

    def handle_pod_update(self, pod: Pod) -> None:
        """Pass a new or changed pod to its worker. `kubectl delete` arrives here too, as a timestamp."""
        if is_mirror(pod):
            # A mirror pod only shows a static pod in the API. Running it would start that pod twice.
            self._handle_mirror_update(pod)
            return
        # From now on, a change of the pod's ConfigMaps and Secrets wakes its worker.
        known = self.workers.find_pod(pod["metadata"]["uid"])
        self.objects.follow(pod, new=known is None)
        seen = o.dig(known or {}, "metadata", "annotations", CONFIG_SEEN)
        metadata = with_origin(pod["metadata"], seen or o.format_micro_time(self.clock.now()))
        # The items of a list have no kind, but events about the pod must name it.
        self.workers.update_pod({"apiVersion": "v1", "kind": "Pod", **pod, "metadata": metadata})

    def _handle_mirror_update(self, mirror: Pod) -> None:
        uid = mirror["metadata"]["annotations"][CONFIG_MIRROR]
        self.manifests.mirror_changed(mirror)
        if self.probes.recover_results(uid, mirror):
            # The queued status lacks these results, and would be written before the worker's next sync.
            self.workers.report_status(uid)
        self.workers.wake_pod(uid)

    # -- a pod leaves ----------------------------------------------------------------------------------------

    def handle_pod_removal(self, pod: Pod) -> None:
        """The pod's API object or file is gone."""
        if is_mirror(pod):
            # The static pod keeps running, and gets a new mirror.
            self.manifests.mirror_gone(pod)
        else:
            self.workers.remove_pod(pod)

    async def delete_api_object(self, pod: Pod) -> None:
        """Confirm that a deleted pod has terminated. Only this second deletion removes it from etcd."""
        try:
            # Its precondition protects a new pod that has the same name.
            await self.client.delete_object(PODS, pod, gracePeriodSeconds=0)
        except StatusError as error:
            if error.code not in (HTTPStatus.NOT_FOUND, HTTPStatus.CONFLICT):
                raise OSError(f"pod {o.name(pod)} could not be deleted: {error}") from error
            self._handle_unseen_removal(pod)
            return
        log.log(V3, "Pod fully terminated and removed from etcd", extra=log_fields(pod))

    def _handle_unseen_removal(self, pod: Pod) -> None:
        """The API no longer has the pod. Tell its worker, unless the informer is still going to."""
        watched = self.pod_informer.store.get(o.key(pod))
        if watched is None or o.uid(watched) != o.uid(pod):
            self.workers.remove_pod(pod)

    async def forget_pod(self, pod: Pod) -> None:
        """Drop the watches, pull back-offs and cgroup of a pod that has left the node."""
        uid = pod["metadata"]["uid"]
        self.objects.forget_pod(uid)
        self.images.forget_pod(uid)
        await self.housekeeping.released(uid)
