"""Watches the workloads of an application, records the history of their pods, and waits for them.

No fixed timeout suits every application, so a wait continues while pods make progress, or while their probes
and grace periods still allow for progress.
"""

from __future__ import annotations

import asyncio
import contextlib
import time
from collections.abc import AsyncIterator, Callable, Sequence

from apimachinery import objects as o
from apimachinery.api import Pod
from apimachinery.objects import Object
from hardway.chaos.catalogue import MAINTENANCE
from hardway.chaos.checks.observed import NEVER, Period, PodHistory
from hardway.chaos.checks.record import Run
from hardway.chaos.running.maintenance import workloads
from hardway.chaos.running.maintenance.endpoints import Endpoints
from hardway.chaos.running.testbed import READY_TIMEOUT
from hardway.why.chain import Ref
from kubeclient.informer import InformerFactory
from kubeclient.resources import ENDPOINTSLICES, PODS, SERVICES
from kubeclient.rest import RestClient

POLL = 0.5
PROGRESS_TIMEOUT = 30.0  # seconds for the controllers and the scheduler to make progress
START_TIMEOUT = 90.0  # extra seconds for a scheduled pod to mount volumes, pull images and start
LONGEST_WAIT = 3600.0


class Observer:
    """Watches an application's workloads and records the history of their pods.

    `workloads` lists the workloads under test, and the runner keeps it up to date. `planned` lists all
    objects that the run may create.
    """

    def __init__(self, client: RestClient, run: Run, planned: Sequence[Object]) -> None:
        self.observed = run.application
        self.workloads = [ref for ref, obj in self.observed.objects.items() if workloads.is_workload(obj)]
        self.run_id = run.id
        self._run = run
        lasting = [Ref.to(obj) for obj in planned if workloads.is_workload(obj)]
        self._jobs = {Ref.to(obj) for obj in planned if workloads.is_batch(obj)}
        self._pods: dict[Ref, dict[str, PodHistory]] = {ref: {} for ref in (*lasting, *self._jobs)}
        self._progress_at = 0.0
        self._factory = InformerFactory(client)
        self._stores = {
            ref: self._factory.informer(workloads.RESOURCES[ref.kind], namespace=ref.namespace).store
            for ref in lasting
        }
        for namespace in sorted({ref.namespace for ref in self._pods}):
            pods = self._factory.informer(PODS, namespace=namespace)
            pods.add_handler(self._note_pod, self._note_update, self._note_removal)
        self.endpoints = Endpoints(Ref.to(obj) for obj in planned if workloads.is_a(obj, SERVICES))
        note = self.endpoints.note_slice
        for namespace in self.endpoints.namespaces:
            slices = self._factory.informer(ENDPOINTSLICES, namespace=namespace)
            slices.add_handler(lambda new: note(None, new), note, lambda old: note(old, None))

    @contextlib.asynccontextmanager
    async def watching(self) -> AsyncIterator[None]:
        async with asyncio.TaskGroup() as group:
            informers = group.create_task(self._factory.run(), name="informers")
            await self._factory.wait_synced(READY_TIMEOUT)
            yield
            informers.cancel()

    # -- recording

    def _owner(self, pod: Pod) -> Ref:
        owner = workloads.workload_of(pod)
        name, _, suffix = owner.name.rpartition("-")
        if owner.kind == "Job" and owner not in self._jobs and suffix.isdecimal():
            return owner._replace(kind="CronJob", name=name)
        return owner

    def _note_progress(self, history: PodHistory) -> float:
        """Record that a pod has made progress, and return the current time.

        Pods of Jobs are ignored, because a CronJob would otherwise extend every wait indefinitely.
        """
        now = time.monotonic()
        if history.workload not in self._jobs:
            self._progress_at = now
        return now

    def _note_pod(self, pod: Pod) -> None:
        workload = self._owner(pod)
        if workload not in self._pods:
            return
        if o.status(pod).get("phase") in ("Succeeded", "Failed"):
            self._note_removal(pod)
            return
        now = time.monotonic()
        history = self._pods[workload].get(o.uid(pod))
        if history is None:
            history = self._pods[workload][o.uid(pod)] = PodHistory(workload, pod, created=now)
            recorded = self.observed.job_pods if workload in self._jobs else self.observed.pods
            recorded.append(history)
        history.pod = pod
        if history.node and history.scheduled == NEVER:
            history.scheduled = self._note_progress(history)
        if o.is_terminating(pod) and history.deleted == NEVER:
            history.deleted = now = self._note_progress(history)
        is_ready = o.condition_status(pod, "Ready") == "True" and not o.is_terminating(pod)
        if is_ready and not history.ready:  # first time only, or a crash loop would count as progress
            self._note_progress(history)
        if is_ready and not history.is_ready:
            history.ready.append(Period(now))
        elif history.is_ready and not is_ready:
            history.ready[-1].end = now
        self.endpoints.note_pod(history)

    def _note_update(self, old: Pod, new: Pod) -> None:
        if o.uid(old) != o.uid(new):  # after a relist, this may be a new StatefulSet pod with the same name
            self._note_removal(old)
        self._note_pod(new)

    def _note_removal(self, pod: Pod) -> None:
        history = self._pods.get(self._owner(pod), {}).pop(o.uid(pod), None)
        if history is None:
            return
        history.gone = self._note_progress(history)
        history.deleted = min(history.deleted, history.gone)
        if history.is_ready:
            history.ready[-1].end = history.gone
        self.endpoints.note_pod(history)

    # -- current state

    def current(self, workload: Ref) -> Object:
        """Return the latest known version of a workload, from the watch or from the run's last write."""
        written = self.observed.objects[workload]
        watched = self._stores[workload].get(o.key(written))
        if (
            watched is None
            or o.uid(watched) != o.uid(written)
            or o.generation(watched) < o.generation(written)
        ):
            return written
        return {**watched, "apiVersion": workload.api_version, "kind": workload.kind}

    def pods(self, workload: Ref) -> list[PodHistory]:
        return list(self._pods[workload].values())

    def movable_pods(self) -> list[PodHistory]:
        """Return the scheduled pods that can move to another node, which excludes DaemonSet pods."""
        movable = (workload for workload in self.workloads if workload.kind != "DaemonSet")
        return [pod for workload in movable for pod in self.pods(workload) if pod.node]

    def is_complete(self, workload: Ref) -> bool:
        """Return True if the workload has all its desired pods ready, and no old pod remains."""
        current, pods = self.current(workload), self.pods(workload)
        if len(pods) != workloads.wanted_pods(current):
            return False
        return all(pod.is_ready for pod in pods) and workloads.is_rolled_out(current)

    # -- waiting

    async def wait_until(self, is_done: Callable[[Ref], bool], *, despite_faults: bool = False) -> list[Ref]:
        """Wait until `is_done` holds for all workloads, and return the workloads that got stuck.

        No workload counts as stuck while a fault is active, unless `despite_faults` is set. Raises
        TimeoutError after LONGEST_WAIT seconds.
        """
        began = time.monotonic()
        while pending := [workload for workload in self.workloads if not is_done(workload)]:
            if self._is_stuck(began, despite_faults):
                break
            if time.monotonic() - began > LONGEST_WAIT:
                raise TimeoutError(
                    f"{pending[0]} was still making progress but not done after {LONGEST_WAIT:g} s"
                )
            await asyncio.sleep(POLL)
        return pending

    def _is_stuck(self, began: float, despite_faults: bool) -> bool:
        now = time.monotonic()
        faults = [strike.ended or now for strike in self._run.strikes if strike.fault not in MAINTENANCE]
        last_progress = max(began, self._progress_at, *(() if despite_faults else faults))
        # A controller's back-off doubles, so its next retry may take as long as it has been failing.
        back_off = last_progress - began
        overdue = now - last_progress - back_off - PROGRESS_TIMEOUT
        pods = (pod for workload in self.workloads for pod in self.pods(workload))
        return overdue > 0 and all(overdue > self._time_needed(pod) for pod in pods)

    def _time_needed(self, history: PodHistory) -> float:
        """Return how many seconds a pod may legitimately need to start, become available or terminate."""
        if history.deleted != NEVER:
            return workloads.grace_seconds(history.pod)
        if history.is_ready:
            return float(o.spec(self.current(history.workload)).get("minReadySeconds", 0))
        if is_unschedulable(history):
            return 0.0
        return START_TIMEOUT + workloads.start_seconds(history.pod, self.observed.objects)


def is_unschedulable(history: PodHistory) -> bool:
    return o.condition_status(history.pod, "PodScheduled") == "False"
