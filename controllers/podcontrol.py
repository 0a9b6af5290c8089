"""Creates and deletes pods on behalf of their owner: a ReplicaSet, a DaemonSet or a Job.

Invariants:

- Each accepted write is recorded in `Written`, so the owner's next sync waits until the cache shows it.
- The owner gets an event for each such write, and for a refusal that matters. `kubectl describe` shows them.
- One failed request never cancels another. A cancelled one could still create a pod that nobody has recorded.

Upstream: `RealPodControl` in `pkg/controller/controller_utils.go`, and the ReplicaSet's `slowStartBatch`.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Iterator, Sequence
from dataclasses import dataclass

from apimachinery import errors, objects
from apimachinery.api import Pod
from apimachinery.objects import AnyObject
from componentbase.log import V2, kobj
from controllers import pods
from controllers.pods import AnyPod, AnyTemplate
from controllers.runtime import Controller
from kubeclient.manager.written import Written
from kubeclient.resources import GVR, PODS

FIRST_BATCH_SIZE = 1


@dataclass(frozen=True, slots=True)
class PodControl:
    """Creates and deletes pods for one controller, using its client, log and event recorder."""

    controller: Controller
    owner_gvr: GVR
    written: Written

    async def create_pods(
        self, owner: AnyObject, templates: Sequence[AnyTemplate], prefixes: Sequence[str] = ()
    ) -> None:
        """Create one pod for each template, in growing batches. Raises the first error.

        `prefixes` has each pod's generateName. Without it, the pods are named after their owner.
        """

        async def create_pod_at(index: int) -> None:
            prefix = prefixes[index] if prefixes else ""
            await self._create_pod(owner, templates[index], prefix)

        # The owner will be deleted with its namespace, so a retry would be of no use.
        with errors.ignoring(namespace_terminating):
            await run_with_slow_start(range(len(templates)), create_pod_at)

    async def delete_pods(self, owner: AnyObject, victims: Sequence[AnyPod]) -> None:
        """Delete the pods concurrently, and raise the first error.

        No quota applies, so there is no slow start.
        """
        await run_for_all(victims, lambda pod: self._delete_pod(owner, pod))

    async def _create_pod(self, owner: AnyObject, template: AnyTemplate, prefix: str) -> None:
        reference = objects.owner_reference(owner, self.owner_gvr.api_version, self.owner_gvr.kind)
        pod = pods.from_template(template, owner, reference, prefix=prefix)
        try:
            created: Pod = await self.controller.client.create(PODS, pod, objects.namespace(owner))
        except errors.StatusError as error:
            # A terminating namespace refuses all new objects, and would refuse the event too.
            if not namespace_terminating(error):
                self.controller.warn(owner, self.owner_gvr, "FailedCreate", f"Error creating: {error}")
            raise
        self.written.wrote(objects.key(owner), created)
        self.controller.log.debug("Controller created pod", extra=_log_fields(owner, created))
        self.controller.event(
            owner, self.owner_gvr, "SuccessfulCreate", f"Created pod: {objects.name(created)}"
        )

    async def _delete_pod(self, owner: AnyObject, pod: AnyPod) -> None:
        self.controller.log.log(V2, "Deleting pod", extra=_log_fields(owner, pod))
        name = objects.name(pod)
        try:
            await self.controller.client.delete_object(PODS, pod)
        except errors.StatusError as error:
            already_gone = errors.is_not_found(error) or errors.is_conflict(error)
            if not already_gone:
                self.controller.warn(owner, self.owner_gvr, "FailedDelete", f"Error deleting: {error}")
                raise
        else:
            self.controller.event(owner, self.owner_gvr, "SuccessfulDelete", f"Deleted pod: {name}")
        # Whoever deleted the pod, the cache may still show it.
        self.written.deleted(objects.key(owner), pod)


def _log_fields(owner: AnyObject, pod: AnyPod) -> dict[str, str]:
    return {"controller": objects.name(owner), "pod": kobj(pod)}


def namespace_terminating(error: errors.StatusError) -> bool:
    """True if the API refused a new object because its namespace is terminating."""
    details = error.status.get("details") or {}
    return any(cause.get("reason") == "NamespaceTerminating" for cause in details.get("causes") or ())


# -- many requests -------------------------------------------------------------------------------------------


async def run_with_slow_start[Item](
    items: Sequence[Item], action: Callable[[Item], Awaitable[object]]
) -> None:
    """Run the action for each item in batches of growing size, and stop after a batch with an error.

    This way an exhausted quota or an invalid template causes one failed request instead of five hundred.
    """
    start = 0
    for size in slow_start_batches(len(items)):
        await run_for_all(items[start : start + size], action)
        start += size


def slow_start_batches(count: int) -> Iterator[int]:
    """Yield batch sizes that double and add up to `count`. For 10, these are 1, 2, 4 and 3."""
    size = FIRST_BATCH_SIZE
    remaining = count
    while remaining > 0:
        yield min(size, remaining)
        remaining -= size
        size *= 2


async def run_for_all[Item](items: Sequence[Item], action: Callable[[Item], Awaitable[object]]) -> None:
    """Run the action for all items at once. The first error is raised only after every call has returned."""
    calls = [action(item) for item in items]
    for outcome in await asyncio.gather(*calls, return_exceptions=True):
        if isinstance(outcome, BaseException):
            raise outcome


# -- from a dependent to its owner ---------------------------------------------------------------------------


def owner_key(dependent: AnyObject, kind: str) -> str | None:
    """Return the work queue key of the object's controlling owner, or None if it has none of this kind."""
    reference = objects.controller_of(dependent)
    if reference is None or reference.get("kind") != kind:
        return None
    # A reference has no namespace, because an owner cannot be in another one.
    return f"{objects.namespace(dependent)}/{reference['name']}"


def enqueue_owner[ObjectT: AnyObject](
    controller: Controller, kind: str, on_orphan: Callable[[ObjectT], None]
) -> Callable[[ObjectT], None]:
    """Return an informer handler that enqueues an object's controlling owner if the owner is of this kind.

    An object without a controller is passed to `on_orphan`, which can look for an owner to adopt it.
    """

    def handle(dependent: ObjectT) -> None:
        key = owner_key(dependent, kind)
        if key is not None:
            controller.queue.add(key)
        elif objects.controller_of(dependent) is None:
            on_orphan(dependent)

    return handle


def enqueue_when_available(controller: Controller, owner: AnyObject, owned: Sequence[AnyPod]) -> None:
    """Schedule a sync of the owner for when the next of its pods has been ready for `minReadySeconds`.

    No watch event marks that moment. Call this before any write in a sync, because the back-off after a
    failed write may be too long.
    """
    min_ready_seconds = int(objects.spec(owner).get("minReadySeconds") or 0)
    wait = pods.available_in(owned, min_ready_seconds, controller.clock.now())
    if wait is not None:
        controller.queue.add_after(objects.key(owner), wait)
