"""Resizes pods: allocates new resources if they fit the node, and applies them to cgroups and containers."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable, Mapping
from pathlib import Path
from typing import Any

import orjson

from apimachinery import atomicfile
from apimachinery.api import Pod
from componentbase.clock import Clock
from componentbase.log import V2
from kubelet.base import metrics
from kubelet.cri.interface import Runtime, RuntimeFailure
from kubelet.pods import observed, resize, resources
from kubelet.pods.lifecycle import Admission, Refusal
from kubelet.pods.observed import PodView
from kubelet.pods.plan import KillContainer, PodActions, StartContainer
from kubelet.pods.resize import Actuated, Resize, ResizeProgress, Resources, sizes, with_sizes
from kubelet.pods.spec import find_container
from kubelet.sync.work import Recorder, Work, log_fields

log = logging.getLogger(__name__)

POD = "pod"  # stands for the whole pod where otherwise a container id is used
STEP = "<resize>"  # its name among the holds of a pod


class Resizer:
    """Knows the resources that pods have, and changes them.

    `directory` gives the directory of a pod by its uid. Without it, nothing is stored.
    """

    def __init__(
        self,
        runtime: Runtime,
        check_resize: Callable[[Pod], Refusal | None],
        set_cgroup_limits: Callable[[Pod, Pod | None], Awaitable[None]],
        recorder: Recorder,
        clock: Clock,
        rules: resources.Rules,
        directory: Callable[[str], Path] | None,
    ) -> None:
        self._runtime = runtime
        self._check_resize = check_resize
        self._set_cgroup_limits = set_cgroup_limits
        self._recorder = recorder
        self._clock = clock
        self._rules = rules
        self._directory = directory
        self._refused: dict[str, Work] = {}
        self._deferred_since: dict[str, float] = {}
        self._given: dict[str, dict[str, Resources]] = {}

    # -- allocation ------------------------------------------------------------------------------------------

    def recover_size(self, work: Work, view: PodView) -> None:
        """Find the resources that an earlier kubelet allocated. The spec may request others by now."""
        reported = resize.reported_sizes(work.wanted.get("status") or {})
        known = reported | resize.given_sizes(view, self.given(work.wanted, view))
        work.pod = with_sizes(work.wanted, known)

    def take_newest_version(self, work: Work) -> None:
        """Make the newest version of the pod the one to run. It gets a new size only if that fits."""
        wanted = work.wanted
        if work.pod is wanted:
            return
        allocated = sizes(work.pod["spec"])
        refusal = None
        resolution = "reverted" if work.should_run() else "terminated"
        if work.admission is not Admission.ADMITTED or resize.same_sizes(sizes(wanted["spec"]), allocated):
            work.pod = wanted
        elif not work.should_run() or (refusal := self._check_resize(wanted)):
            work.pod = with_sizes(wanted, allocated)
        else:
            work.pod = wanted
            work.resize = ResizeProgress(in_progress=True, generation=wanted["metadata"].get("generation", 0))
            resolution = "accepted"
            self._record_event(wanted, "Normal", "Started")
            self.wake_refused_pods()  # the pod may have shrunk
        self._set_refusal(work, refusal, resolution)

    def _set_refusal(self, work: Work, refusal: Refusal | None, resolution: str) -> None:
        earlier = work.resize.refusal
        work.resize.refusal = refusal
        if refusal is None:
            self._end_refusal(work.uid, resolution)
            return
        self._refused[work.uid] = work
        if refusal.reason == "Deferred":
            self._deferred_since.setdefault(work.uid, self._clock.monotonic())
        else:
            self._deferred_since.pop(work.uid, None)
        if earlier is None or earlier.reason != refusal.reason:
            self._record_event(work.wanted, "Warning", refusal.reason, refusal.message)

    def _end_refusal(self, uid: str, resolution: str) -> None:
        work, since = self._refused.pop(uid, None), self._deferred_since.pop(uid, None)
        if work is not None and since is not None:
            timer = metrics.DEFERRED_RESIZE_SECONDS.labels(resize.priority_bucket(work.pod), resolution)
            timer.observe(self._clock.monotonic() - since)

    def wake_refused_pods(self) -> None:
        """Let the pods whose resize was refused ask again, the most important first."""
        for work in sorted(self._refused.values(), key=lambda work: -(work.pod["spec"].get("priority") or 0)):
            work.wake.set()

    def _record_event(self, pod: Pod, kind: str, stage: str, error: str = "") -> None:
        spec: Mapping[str, Any] = pod["spec"]
        reported: dict[str, Any] = {
            part: [{"name": each["name"], "resources": each.get("resources") or {}} for each in spec[part]]
            for part in ("initContainers", "containers")
            if spec.get(part)
        }
        reported |= {
            "generation": pod["metadata"].get("generation", 0),
            **({"error": error} if error else {}),
        }
        log.log(V2, "Pod resize", extra=log_fields(pod, state=stage, err=error))
        self._recorder.event(
            pod, kind, f"Resize{stage}", f"Pod resize {stage.lower()}: {orjson.dumps(reported).decode()}"
        )

    # -- applying --------------------------------------------------------------------------------------------

    async def apply(self, work: Work, view: PodView) -> PodActions | None:
        """Give the pod its allocated resources. Returns a plan for containers that must restart for it.

        A failure is reported in the pod's status and retried. The rest of the pod goes on meanwhile.
        """
        pod, given = work.pod, self.given(work.pod, view)
        wanted = resize.compute_resizes(pod["spec"], view, given)
        work.resize.in_progress = work.resize.in_progress or bool(wanted)
        if not work.resize.in_progress:
            return None
        inputs = str(sizes(pod["spec"]))
        if work.holds.is_held(STEP, self._clock.now(), inputs):
            return None
        try:
            await self._in_place(pod, view, given, wanted)
        except (RuntimeFailure, OSError) as error:
            work.holds.record_failure(STEP, self._clock.now(), inputs)
            if not work.resize.error:
                self._record_event(pod, "Warning", "Error", str(error))
            work.resize.error = str(error)
            return None
        work.holds.record_success(STEP)
        work.resize.error = ""
        if restarts := [each for each in wanted if each.restart]:
            return _restart_plan(restarts, view)
        work.resize.in_progress = False
        self._record_event(pod, "Normal", "Completed")
        return None

    async def _in_place(self, pod: Pod, view: PodView, given: Actuated, wanted: list[Resize]) -> None:
        """The pod's cgroup grows before its containers do. It shrinks when all of them have."""
        before = resize.given_sizes(view, given)
        in_place = [each for each in wanted if not each.restart]
        new = {"": sizes(pod["spec"])[""]} | {each.name: each.resources for each in in_place}
        if resize.lowered_limits(new, before) and (
            message := resize.below_usage(new, before, await self._usage(given))
        ):
            raise RuntimeFailure(message)
        await self._set_cgroup_limits(pod, with_sizes(pod, before))
        for each in in_place:
            limits = resources.linux_resources(pod, find_container(pod["spec"], each.name), self._rules)
            await self._runtime.update_container(each.id, limits)
            await self._store(pod, each.id, each.resources)
        if len(in_place) == len(wanted):
            await self.prepare(pod)

    async def _usage(self, given: Actuated) -> dict[str, int]:
        """The bytes that the running containers use, by name; "" has their sum."""
        found = [
            each for each in await self._runtime.container_stats() if each.attributes.id in given.containers
        ]
        usage = {each.attributes.metadata.name: int(each.memory.working_set_bytes.value) for each in found}
        return usage | {"": sum(usage.values())}

    async def prepare(self, pod: Pod) -> None:
        """Set the limits of the pod's cgroup, and store its pod-level resources. Raises OSError."""
        await self._set_cgroup_limits(pod, None)
        if requested := pod["spec"].get("resources"):
            await self._store(pod, POD, requested)

    # -- the present resources -------------------------------------------------------------------------------

    def given(self, pod: Pod, view: PodView) -> Actuated:
        """The resources that the pod and its running containers have at present."""
        uid = pod["metadata"]["uid"]
        known, out = self._given.get(uid, {}), {}
        for container in view.containers:
            message = container.annotations.get(observed.RESOURCES)
            if container.state == observed.RUNNING and message is not None:
                found = known.get(container.id)
                out[container.id] = (
                    self._stored(uid, container.id, orjson.loads(message)) if found is None else found
                )
        requested = pod["spec"].get("resources") or {}
        whole_pod = known.get(POD) or (self._stored(uid, POD, requested) if requested else {})
        self._given[uid] = {**out, POD: whole_pod}
        return Actuated(out, whole_pod)

    def forget(self, uid: str) -> None:
        self._given.pop(uid, None)
        self._end_refusal(uid, "terminated")

    def _stored(self, uid: str, name: str, first: Resources) -> Resources:
        """The stored resources, or `first` (those at creation) if none were stored."""
        if self._directory is None:
            return first
        try:
            held: Mapping[str, Any] = orjson.loads((self._directory(uid) / "resources" / name).read_bytes())
        except OSError, ValueError:
            return first
        return held

    async def _store(self, pod: Pod, name: str, given: Resources) -> None:
        uid = pod["metadata"]["uid"]
        if self._directory is not None:
            await asyncio.to_thread(
                atomicfile.write, self._directory(uid) / "resources" / name, orjson.dumps(given)
            )
        self._given.setdefault(uid, {})[name] = given


def _restart_plan(restarts: list[Resize], view: PodView) -> PodActions:
    attempts = {container.id: container.attempt for container in view.containers}
    text = "Container {} resize requires restart"
    return PodActions(
        kill=tuple(KillContainer(each.id, each.name, text.format(each.name)) for each in restarts),
        start=tuple(StartContainer(each.name, attempts[each.id] + 1) for each in restarts),
    )
