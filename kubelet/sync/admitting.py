"""Decides whether the node takes a pod that was bound to it, or grants a pod's new size.

The scheduler has checked most of this. But its view can be old, and static pods and pods that are created
with a `nodeName` never pass it. A rejected pod fails for good; its controller creates another.

Invariant: nothing waits between counting the active pods and admitting one more. So two new pods can never
both get the last free resources.

Upstream: `HandlePodAdditions` in kubelet.go, and the admit handlers in lifecycle/.
"""

from __future__ import annotations

import logging
import math
from collections.abc import Callable, Mapping
from dataclasses import dataclass

from apimachinery.api import Pod
from apimachinery.qos import qos_class
from componentbase.clock import Clock
from kubelet.base import metrics
from kubelet.cri.interface import Features
from kubelet.devices.manager import DeviceManager
from kubelet.devices.plugin import DeviceError
from kubelet.node import admission, eviction, shutdown
from kubelet.node.agent import NodeAgent
from kubelet.pods import isolation
from kubelet.pods.lifecycle import EVICTED, PREEMPTING, Failure, Refusal
from kubelet.pods.resources import configuration_mode, insufficient
from kubelet.pods.sysctls import forbidden_sysctl
from kubelet.sync.work import Recorder, Work, log_fields

log = logging.getLogger(__name__)


@dataclass(kw_only=True)
class Admitter:
    """Applies the rules of `node/admission.py` to the node as it is now."""

    node: NodeAgent
    devices: DeviceManager
    allocatable: Mapping[str, str]
    allowed_sysctls: tuple[str, ...]
    security_modules: isolation.SecurityModules
    active_pods: Callable[[], list[Pod]]
    evict_pod: Callable[[Pod, str, float, str], None]
    pressure_conditions: Callable[[], frozenset[str]]
    is_shutting_down: Callable[[], bool]
    recorder: Recorder
    clock: Clock

    async def admit_or_reject(self, work: Work) -> None:
        """Decide on a new pod. A critical one may take the place of others."""
        try:
            await self.devices.allocate_pod(work.pod)
        except DeviceError as error:
            # The scheduler has counted the devices, so they should have been there.
            message = f"Allocate failed due to {error}, which is unexpected"
            self._reject_pod(work, Refusal("UnexpectedAdmissionError", message))
            return

        victims: list[Pod] = []
        misfit = admission.misfit(work.pod, self.active_pods(), self.node.object, self.allocatable)
        if misfit is not None:
            # Our copy of the Node is seconds old. The scheduler may have seen a new label or resource.
            await self.node.refresh()
            others = self.active_pods()
            capacity = admission.capacity(self.node.object, self.allocatable)
            victims = admission.victims(work.pod, others, capacity)
            staying = [other for other in others if other not in victims]
            misfit = admission.misfit(work.pod, staying, self.node.object, self.allocatable)

        refusal = self._check_node(work.pod) or misfit
        if refusal is not None:
            self._reject_pod(work, refusal)
            return
        # Only now, so that no pod is preempted for one that is rejected anyway.
        for victim in victims:
            self.evict_pod(victim, "Preempted in order to admit critical pod", math.inf, PREEMPTING)
        work.become_admitted()
        metrics.ADMISSIONS.labels(configuration_mode(work.pod["spec"]), qos_class(work.pod).lower()).inc()
        work.starting_since = self.clock.monotonic()

    def _check_node(self, pod: Pod) -> Refusal | None:
        """The obstacles that no preemption can remove."""
        if self.is_shutting_down():
            return shutdown.REFUSED
        pressures = self.pressure_conditions()
        if not eviction.admits(pod, pressures):
            return Refusal(EVICTED, f"The node had condition: [{', '.join(sorted(pressures))}]. ")
        if lacking := isolation.refusal(pod["spec"], self.node.features or Features(), self.security_modules):
            return Refusal(*lacking)
        if cause := forbidden_sysctl(pod["spec"], self.allowed_sysctls):
            return Refusal("SysctlForbidden", f"forbidden sysctl: {cause}")
        return None

    def _reject_pod(self, work: Work, refusal: Refusal) -> None:
        metrics.REJECTIONS.labels(refusal.reason).inc()
        log.info(
            "Pod admission denied", extra=log_fields(work.pod, reason=refusal.reason, err=refusal.message)
        )
        self.recorder.event(work.pod, "Warning", refusal.reason, refusal.message)
        work.become_failed(Failure(refusal.reason, f"Pod was rejected: {refusal.message}"))

    def check_resize(self, pod: Pod) -> Refusal | None:
        """Why the pod cannot have its new size: never on this node (Infeasible), or not now (Deferred)."""
        if shortage := insufficient(pod, [], self.allocatable):
            details = f"{shortage.name}, requested: {shortage.requested}, capacity: {shortage.capacity}"
            return Refusal("Infeasible", f"Node didn't have enough capacity: {details}")
        uid = pod["metadata"]["uid"]
        others = [other for other in self.active_pods() if other["metadata"]["uid"] != uid]
        if shortage := insufficient(pod, others, self.allocatable):
            return Refusal("Deferred", f"Node didn't have enough resource: {shortage}")
        return None
