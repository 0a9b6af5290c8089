"""Writes the statuses of pods to the API in the background, so that no worker waits for the API.

A pod's status exists in up to three versions. The first that applies is the newest:

    queued     a worker has computed it, and the API has not confirmed it
    written    the API has confirmed it, but the watch has not delivered that version of the pod
    watched    the status in the pod that the informer has

Invariants:
- A status is written only if it differs from the newest, or if the API has lost that. Each write comes back
  through the watch and wakes the worker, so otherwise the writes would never end.
- A pod has at most one request at a time, so only a request that we gave up can overwrite a newer status.
- A failed write is repeated until it succeeds, a newer status replaces it, or the pod is gone.

Upstream: status/status_manager.go.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections.abc import Callable, Iterator
from http import HTTPStatus
from typing import NamedTuple, cast

from apimachinery import objects as o
from apimachinery.api import Pod, PodCondition, PodStatus
from apimachinery.errors import StatusError
from apimachinery.objects import AnyObject, Object
from componentbase import tracing
from componentbase.backoff import Backoff
from componentbase.clock import Clock
from componentbase.log import V3, kobj
from kubeclient.resources import PODS
from kubeclient.rest import STRATEGIC, ConnectionFailed, RestClient
from kubelet.pods.conditions import (
    BY_KUBELET,
    DISRUPTION_TARGET,
    OWN_CONDITIONS,
    RESIZE_CONDITIONS,
    conditions_by_type,
    conditions_of_kubelet,
    conditions_of_others,
)
from kubelet.sync.work import log_fields

log = logging.getLogger(__name__)

WRITERS = 8  # requests at a time, for all pods together
# The kubelet's fields that a later status may lack.
OPTIONAL_FIELDS = ("reason", "message", "podIP", "podIPs", "initContainerStatuses", "observedGeneration")
# The pod is gone, another one has its name, or the status is invalid. The same request would fail again.
FINAL_ERRORS = (HTTPStatus.NOT_FOUND, HTTPStatus.CONFLICT, HTTPStatus.UNPROCESSABLE_ENTITY)
LONGEST_ECHO = 60.0  # seconds in which a written status should come back through the watch
NOT_STORED = -1  # older than every resourceVersion


class _Queued(NamedTuple):
    pod: Pod
    status: PodStatus
    traceparent: str
    """The span of the sync that computed the status. The write continues its trace."""


class _Written(NamedTuple):
    status: PodStatus
    revision: int
    at: float  # monotonic


class StatusManager:
    """A queue for `PATCH pods/status` that keeps only the newest status of each pod.

    `find_api_object` gives the object that shows a pod's status. That is the pod itself, except for a static
    pod, which comes from a file. It has a *mirror pod* in the API, or None until that is created.
    """

    def __init__(
        self,
        client: RestClient,
        clock: Clock,
        find_api_object: Callable[[Pod], AnyObject | None] = lambda pod: pod,
    ) -> None:
        self._client = client
        self._clock = clock
        self.find_api_object = find_api_object
        # All of these hold uids, or are keyed by them.
        self._queued: dict[str, _Queued] = {}
        self._written: dict[str, _Written] = {}
        self._waiting_for_writer: asyncio.Queue[str] = asyncio.Queue()
        self._scheduled: set[str] = set()  # waiting for a writer, or with one
        self._all_written: dict[str, asyncio.Event] = {}
        self._recreated: set[str] = set()  # their mirror pod was replaced since their last request began
        self._subscribers: set[asyncio.Event] = set()

    @contextlib.contextmanager
    def subscription(self) -> Iterator[asyncio.Event]:
        """An event that is set whenever a pod or its status may have changed."""
        changed = asyncio.Event()
        self._subscribers.add(changed)
        try:
            yield changed
        finally:
            self._subscribers.remove(changed)

    # -- for the workers -------------------------------------------------------------------------------------

    def notify_subscribers(self) -> None:
        for changed in self._subscribers:
            changed.set()

    def set_status(self, pod: Pod, status: PodStatus) -> None:
        """Queue `status` if it is news. It replaces a queued status that has not been sent yet."""
        self.notify_subscribers()
        if not status_differs(self._newest_version(pod), status) and not self._was_undone(pod):
            return
        uid = pod["metadata"]["uid"]
        self._queued[uid] = _Queued(pod, status, tracing.current())
        self._all_written.setdefault(uid, asyncio.Event()).clear()
        self._schedule_write(uid)

    def latest_status(self, pod: Pod) -> PodStatus:
        """The status that the API will have when all writes are done."""
        newest = self._newest_version(pod)
        watched = o.status(pod)
        if not newest or newest is watched:
            return newest
        # For the conditions of other writers, the watch knows better than our own copy.
        return {**newest, "conditions": conditions_of_kubelet(newest) + conditions_of_others(watched)}

    def latest_phase(self, pod: Pod) -> str:
        return self._newest_version(pod).get("phase", "")

    async def wait_until_written(self, uid: str) -> None:
        """Wait until the pod's queued status is written, or has nowhere to go."""
        if uid in self._queued:
            await self._all_written[uid].wait()

    def resend(self, uid: str) -> None:
        """Forget what was written, because the API lacks it: a mirror pod is new, or etcd was restored."""
        self._recreated.add(uid)
        self._written.pop(uid, None)
        if uid in self._queued:
            self._schedule_write(uid)

    def forget_pod(self, uid: str) -> None:
        self._queued.pop(uid, None)
        self._written.pop(uid, None)
        self._all_written.pop(uid, None)
        self._recreated.discard(uid)

    def _newest_version(self, pod: Pod) -> PodStatus:
        uid = pod["metadata"]["uid"]
        if uid in self._queued:
            return self._queued[uid].status
        written = self._written.get(uid)
        if written is not None and written.revision > o.revision_of(pod):
            return written.status
        # If someone else has changed the status, the next comparison finds that, and repairs it.
        return o.status(pod)

    def _was_undone(self, pod: Pod) -> bool:
        """True if the API lacks the last written status, although it should have it by now.

        The node controller may have changed a mirror pod, or a restore of etcd may have lost the write.
        """
        uid = pod["metadata"]["uid"]
        written = self._written.get(uid)
        shown = self.find_api_object(pod)
        if written is None or shown is None or uid in self._queued:
            return False
        is_overdue = self._clock.monotonic() - written.at >= LONGEST_ECHO
        if o.revision_of(shown) <= written.revision and not is_overdue:
            return False
        return status_differs(o.status(cast(Pod, shown)), written.status)

    def _schedule_write(self, uid: str) -> None:
        if uid not in self._scheduled:
            self._scheduled.add(uid)
            self._waiting_for_writer.put_nowait(uid)

    # -- the writers -----------------------------------------------------------------------------------------

    async def run(self) -> None:
        """Write statuses until cancelled."""
        async with asyncio.TaskGroup() as group:
            for number in range(WRITERS):
                group.create_task(self._run_writer(), name=f"pod-status-{number}")

    async def _run_writer(self) -> None:
        while True:
            uid = await self._waiting_for_writer.get()
            await self._write_until_current(uid)
            self._scheduled.discard(uid)
            if uid in self._all_written:
                self._all_written[uid].set()

    async def _write_until_current(self, uid: str) -> None:
        """Write one pod's status, and any newer one that is queued meanwhile."""
        backoff = Backoff(0.2, 10.0)
        while (queued := self._queued.get(uid)) is not None:
            api_object = self.find_api_object(queued.pod)
            if api_object is None:
                # The status stays queued until `resend`.
                return
            self._recreated.discard(uid)
            with tracing.resume("updatePodStatus", queued.traceparent, pod=kobj(queued.pod)):
                revision = await self._patch_status(api_object, queued)
            # A success does not count if it went to a mirror pod that has been replaced or changed since.
            if (
                revision is None
                or uid in self._recreated
                or self._has_changed(queued.pod, api_object, revision)
            ):
                await self._clock.sleep(backoff.next())
            else:
                self._record_written(uid, queued, revision)

    def _has_changed(self, pod: Pod, before: AnyObject, revision: int) -> bool:
        """True if the watch has brought a later write than ours, while we waited for the response."""
        present = self.find_api_object(pod)
        return present is not None and present is not before and o.revision_of(present) > revision

    async def _patch_status(self, api_object: AnyObject, queued: _Queued) -> int | None:
        """Send one request. Returns the pod's new resourceVersion, or None if it should be tried again."""
        patch = make_status_patch(o.uid(api_object), queued.status)
        if self._has_phase_already(api_object, queued):
            # A request that we give up can still arrive after a partition. It must not undo a later phase.
            patch["status"].pop("phase", None)
        try:
            stored: Pod = await self._client.patch(
                PODS,
                o.name(api_object),
                patch,
                o.namespace(api_object),
                content_type=STRATEGIC,
                subresource="status",
            )
        except Exception as error:  # a writer serves all pods, so it must survive a bug with one
            fields = log_fields(queued.pod, err=error)
            if isinstance(error, StatusError) and error.code in FINAL_ERRORS:
                log.info("Status update on pod aborted", extra=fields)
                return NOT_STORED
            is_bug = not isinstance(error, StatusError | ConnectionFailed)
            log.warning("Failed to update status for pod", extra=fields, exc_info=is_bug)
            return None
        fields = log_fields(queued.pod, phase=queued.status.get("phase"))
        log.log(V3, "Status for pod updated successfully", extra=fields)
        return o.revision_of(stored)

    def _has_phase_already(self, api_object: AnyObject, queued: _Queued) -> bool:
        """The watch may lag behind our last write, so both must have the phase."""
        phase = queued.status.get("phase")
        written = self._written.get(o.uid(queued.pod))
        if written is not None and written.status.get("phase") != phase:
            return False
        return o.status(cast(Pod, api_object)).get("phase") == phase

    def _record_written(self, uid: str, sent: _Queued, revision: int) -> None:
        """During the request, the worker may have forgotten the pod, or queued a newer status."""
        if uid not in self._queued:
            return
        self._written[uid] = _Written(sent.status, revision, self._clock.monotonic())
        if self._queued[uid] is sent:
            del self._queued[uid]


def make_status_patch(uid: str, status: PodStatus) -> Object:
    """The strategic merge patch that sets `status`, and leaves the fields and conditions of others alone."""
    # In a patch, a missing field stays as it is. Only null removes it.
    patch: Object = dict.fromkeys(OPTIONAL_FIELDS, None)
    patch.update(status)
    for field in ("podIPs", "hostIPs"):
        if patch.get(field):
            # By default these lists are merged, and the pod would keep its old address beside the new one.
            patch[field] = [*patch[field], {"$patch": "replace"}]
    patch["conditions"] = _make_conditions_patch(status)
    # A uid cannot be changed, so the patch fails for a new pod that has the same name.
    return {"metadata": {"uid": uid}, "status": patch}


def _make_conditions_patch(status: PodStatus) -> list[Object]:
    """Set the kubelet's conditions, and delete those that it no longer has. The API merges them by type.

    The API server and the scheduler set DisruptionTarget too. Theirs is neither written back nor deleted.
    """
    entries: list[Object] = []
    for condition in conditions_of_kubelet(status):
        if condition["type"] == DISRUPTION_TARGET and condition.get("reason") != BY_KUBELET:
            continue
        entries.append({"reason": None, "message": None, "lastProbeTime": None, **condition})
    present = conditions_by_type(status)
    absent = [kind for kind in OWN_CONDITIONS if kind not in present and kind != DISRUPTION_TARGET]
    return entries + [{"type": kind, "$patch": "delete"} for kind in absent]


def status_differs(old: PodStatus, new: PodStatus) -> bool:
    """True if writing `new` over `old` would tell readers anything new."""
    for field, value in new.items():
        if field != "conditions" and _without_empty(old.get(field)) != _without_empty(value):
            return True
    if any(old.get(field) and field not in new for field in OPTIONAL_FIELDS):
        return True
    return _conditions_differ(old, new)


def _conditions_differ(old: PodStatus, new: PodStatus) -> bool:
    old_by_type = conditions_by_type(old)
    new_by_type = conditions_by_type(new)
    # The end of a resize shows only in the absence of its condition.
    if any(kind in old_by_type and kind not in new_by_type for kind in RESIZE_CONDITIONS):
        return True
    for condition in conditions_of_kubelet(new):
        before = old_by_type.get(condition["type"])
        if before is None or _without_times(before) != _without_times(condition):
            return True
    return False


def _without_times(condition: PodCondition) -> tuple[str, str, str]:
    return condition.get("status", ""), condition.get("reason", ""), condition.get("message", "")


def _without_empty(value: object) -> object:
    """The value without null and empty fields. The API drops or adds those, which is no difference."""
    if isinstance(value, list):
        return [_without_empty(item) for item in value]
    if not isinstance(value, dict):
        return value
    kept = {}
    for field, item in value.items():
        cleaned = _without_empty(item)
        if cleaned not in (None, "", {}, []):
            kept[field] = cleaned
    return kept
