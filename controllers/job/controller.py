"""The Job controller runs pods until enough of them have succeeded, or too many have failed.

One sync asks four pure files in turn:

    tracking.py   which pods have finished, and which of them are counted already?
    outcome.py    has the Job succeeded or failed?
    plan.py       which pods are to be created or deleted?
    status.py     what does the status say after that?

Invariants:

- A pod that counts loses its finalizer only after the status has recorded it.
- A pod that must not count loses its finalizer before we delete it. Otherwise it would look like a failure.
- A pod loses the finalizer if no Job will count it any more. Otherwise it could never be deleted.
- No sync decides before the caches show the Job and the pods as the last one left them.

Upstream: `pkg/controller/job/job_controller.go`.
"""

from __future__ import annotations

import math
from collections.abc import Sequence
from typing import ClassVar

from apimachinery import errors, objects
from apimachinery.api import Job, JobStatus, Pod
from componentbase.log import V2, kobj
from controllers.claims import Claimer, enqueue_adopters, selector_of
from controllers.job import backoff, metrics, tracking
from controllers.job.outcome import compute_outcome, is_finished, seconds_to_deadline
from controllers.job.plan import Plan, compute_plan
from controllers.job.status import compute_status
from controllers.job.template import build_template, name_prefix
from controllers.podcontrol import PodControl, enqueue_owner, owner_key, run_for_all
from controllers.runtime import (
    SETTLE_RETRY,
    Context,
    Controller,
    controlled,
    ignore_not_found,
)
from kubeclient.resources import JOBS, PODS
from kubeclient.rest import ConnectionFailed
from kubeclient.workqueue import FailureLimiter

MANAGED_HERE = "kubernetes.io/job-controller"
ORPHAN = "orphan:"  # prefix of keys that name a pod which no job counts any more
LONGEST_RETRY = 60.0  # seconds between syncs that fail


def _is_managed_externally(job: Job) -> bool:
    """True if another controller runs this Job, perhaps in another cluster (KEP-4368)."""
    manager = objects.spec(job).get("managedBy") or MANAGED_HERE
    return manager != MANAGED_HERE


class JobController(Controller):
    """Its keys name Jobs, or after the prefix `ORPHAN` a pod."""

    name: ClassVar[str] = "job-controller"
    queue_name: ClassVar[str] = "job"
    account: ClassVar[str] = "job-controller"

    def __init__(self, ctx: Context) -> None:
        limiter: FailureLimiter[str] = FailureLimiter(maximum=LONGEST_RETRY)
        super().__init__(ctx, workers=ctx.options.concurrent_job_syncs, limiter=limiter)
        self.jobs = ctx.informers.informer(JOBS)
        self.pods = ctx.informers.informer(PODS)
        self._failures: dict[str, backoff.Failures] = {}  # by the UID of the job
        # A job with a manual selector may adopt a pod.
        self._enqueue_jobs_of_pod = enqueue_owner(self, JOBS.kind, enqueue_adopters(self, self.jobs))
        self.watch(JOBS, self._on_job)
        self.watch(PODS, self._on_pod)
        self.wrote_jobs = self.written_to(JOBS)
        self.wrote_pods = self.written_to(PODS)
        self.pod_control = PodControl(self, JOBS, self.wrote_pods)
        self.claimer = Claimer(self.client, JOBS, self.pods, tracking.FINALIZER)

    async def sync(self, key: str) -> float | None:
        if key.startswith(ORPHAN):
            await self._release_orphan(key)
            return None
        job = self.jobs.store.get(key)
        if job is None:
            self.wrote_jobs.forget(key)
            self.wrote_pods.forget(key)
            return None
        if is_finished(job) or _is_managed_externally(job):
            return None
        with metrics.measure_sync(job, self.clock) as record:
            return await self._claim_and_sync(key, job, record)

    async def _claim_and_sync(self, key: str, job: Job, record: metrics.SyncRecord) -> float | None:
        if not (self.wrote_jobs.settled(key) and self.wrote_pods.settled(key)):
            return SETTLE_RETRY
        owned = await self.claimer.claim(job, selector_of(job))
        if self.jobs.store.get(key) is not job:  # it has changed meanwhile, and is in the queue again
            return None
        return await self._sync_job(job, owned, record)

    async def _sync_job(self, job: Job, owned: Sequence[Pod], record: metrics.SyncRecord) -> float | None:
        """Count, decide, act, and store the result (`syncJob`)."""
        now = self.clock.now()
        counts = tracking.compute_counts(job, owned)
        outcome = compute_outcome(job, counts, owned, now)
        if outcome is not None:
            # The outcome changes how the pods count that still run.
            counts = tracking.compute_counts(job, owned, outcome.kind)
        delay = self._update_backoff(job, owned, now)
        plan = compute_plan(job, counts, owned, outcome, delay, now)
        record.note_plan(job, outcome, plan)

        failure: Exception | None = None
        try:
            await self._execute_plan(job, plan, owned)
        except (errors.StatusError, ConnectionFailed, TimeoutError) as error:
            # Finished pods must be counted even while a quota refuses new ones.
            failure = error

        executed = plan if failure is None else Plan()
        status = compute_status(job, counts, outcome, executed, now)
        if outcome is None:
            self._enqueue_at_deadline(objects.with_status(job, status), now)
        await self._write_status(job, status)
        await self._remove_finalizers(objects.key(job), counts.release)
        if failure is not None:
            raise failure
        return plan.wait

    def _update_backoff(self, job: Job, owned: Sequence[Pod], now: float) -> float:
        """Remember the latest failures. Returns the seconds until a pod may be created."""
        uid = objects.uid(job)
        self._failures[uid] = backoff.record_failures(self._failures.get(uid), job, owned)
        return backoff.seconds_left(self._failures[uid], now)

    def _enqueue_at_deadline(self, job: Job, now: float) -> None:
        """No event says that the deadline has passed. This timer also holds if the rest of the sync fails."""
        seconds = seconds_to_deadline(job, now)
        if seconds is not None:
            self.queue.add_after(objects.key(job), max(seconds, 0.0))

    async def _execute_plan(self, job: Job, plan: Plan, owned: Sequence[Pod]) -> None:
        about = {"job": kobj(job)}
        if plan.discard:
            self.log.log(V2, "Too many pods running for job", extra={**about, "deleted": len(plan.discard)})
            await self._remove_finalizers(objects.key(job), plan.discard)
            await self.pod_control.delete_pods(job, plan.discard)
        if plan.fail:
            await self.pod_control.delete_pods(job, plan.fail)
        if plan.create:
            self.log.log(V2, "Too few pods running", extra={**about, "creating": plan.create})
            await self._create_pods(job, plan, owned)

    async def _create_pods(self, job: Job, plan: Plan, owned: Sequence[Pod]) -> None:
        if plan.indexes:
            predecessors = tracking.last_failed_by_index(job, owned)
            templates = [build_template(job, index, predecessors.get(index)) for index in plan.indexes]
            prefixes = [name_prefix(job, index) for index in plan.indexes]
        else:
            templates = [build_template(job, index=None, predecessor=None)] * plan.create
            prefixes = [name_prefix(job, index=None)] * plan.create
        await self.pod_control.create_pods(job, templates, prefixes)

    async def _write_status(self, job: Job, new: JobStatus) -> None:
        old = objects.status(job)
        # Our status always has these fields. To add them with empty values is not worth a write.
        if new == {"uncountedTerminatedPods": {}, "ready": 0, "terminating": 0, **old}:
            return
        written = await ignore_not_found(self.client.update_status(JOBS, job, new))
        if written is None:
            return
        self.wrote_jobs.wrote(objects.key(job), written)
        metrics.count_finished_pods(job, new)
        self._report_changed_conditions(job, old, new)

    def _report_changed_conditions(self, job: Job, old: JobStatus, new: JobStatus) -> None:
        """Report changed conditions: in the log, by events and in the metrics."""
        before = {(condition["type"], condition["status"]) for condition in old.get("conditions") or ()}
        for condition in new.get("conditions") or ():
            if (condition["type"], condition["status"]) in before:
                continue
            fields = {field: condition.get(field) for field in ("type", "status", "reason")}
            self.log.log(V2, "Job condition changed", extra={"job": kobj(job), **fields})
            match condition["type"], condition["status"]:
                case "Suspended", "True":
                    self.event(job, JOBS, "Suspended", "Job suspended")
                case "Suspended", "False":
                    self.event(job, JOBS, "Resumed", "Job resumed")
                case "Complete", "True":
                    if new.get("succeeded", 0) > (objects.spec(job).get("completions") or math.inf):
                        text = "Too many succeeded pods running after completion count reached"
                        self.warn(job, JOBS, "TooManySucceededPods", text)
                    self.event(job, JOBS, "Completed", "Job completed")
                    metrics.count_finished_job(job, "succeeded", condition.get("reason", ""))
                case "Failed", "True":
                    self.warn(job, JOBS, condition["reason"], condition["message"])
                    metrics.count_finished_job(job, "failed", condition["reason"])

    # -- finalizers ------------------------------------------------------------------------------------------

    async def _remove_finalizers(self, key: str, released: Sequence[Pod]) -> None:
        tracked = [pod for pod in released if tracking.is_tracked(pod)]
        await run_for_all(tracked, lambda pod: self._remove_finalizer(key, pod))

    async def _remove_finalizer(self, key: str, pod: Pod) -> None:
        """Remove the finalizer from the version that was read.

        So a finalizer added in the meantime is not lost.
        """
        kept = [name for name in objects.finalizers(pod) if name != tracking.FINALIZER]
        body = {"metadata": {**objects.preconditions(pod), "finalizers": kept or None}}
        request = self.client.patch(PODS, objects.name(pod), body, objects.namespace(pod))
        if written := await ignore_not_found(request):
            self.wrote_pods.wrote(key, written)

    async def _release_orphan(self, key: str) -> None:
        pod = self.pods.store.get(key.removeprefix(ORPHAN))
        if pod is not None and self._is_orphan(pod):
            await self._remove_finalizer(key, pod)
            self.wrote_pods.forget(key)

    def _is_orphan(self, pod: Pod) -> bool:
        """True if the pod has the finalizer, but its job has released it, is finished, or is gone.

        A new job of the same name is another job.
        """
        if not tracking.is_tracked(pod):
            return False
        reference = objects.controller_of(pod)
        if reference is None:
            return True
        key = owner_key(pod, JOBS.kind)
        if key is None or reference["apiVersion"] != JOBS.api_version:
            return False
        job = self.jobs.store.get(key)
        if job is None or objects.uid(job) != reference["uid"]:
            return True
        return is_finished(job) and not _is_managed_externally(job)

    # -- from events to keys ---------------------------------------------------------------------------------

    def _on_job(self, job: Job) -> None:
        self.enqueue(job)
        current = self.jobs.store.get(objects.key(job))
        is_deleted = current is None or objects.uid(current) != objects.uid(job)
        if is_deleted or is_finished(job):
            self._failures.pop(objects.uid(job), None)
            # Its pods have not changed, so no event of theirs says that they are orphans now.
            for pod in controlled(self.pods, objects.namespace(job), objects.uid(job)):
                self._on_pod(pod)

    def _on_pod(self, pod: Pod) -> None:
        self._enqueue_jobs_of_pod(pod)
        if self._is_orphan(pod):
            self.queue.add(ORPHAN + objects.key(pod))
