"""The HorizontalPodAutoscaler loop.

A target without replicas is either paused by its user, or idle. The condition ScaledToZero tells them apart:
only an idle target is scaled up again (KEP-2021). So the condition is stored before the last replica is
removed. Upstream stores it afterwards, and a failure in between leaves the target paused.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import ClassVar

from apimachinery import errors, selectors
from apimachinery import objects as o
from apimachinery.api import HorizontalPodAutoscaler, HorizontalPodAutoscalerSpec, MetricSpec, Pod
from apimachinery.objects import Object
from componentbase import features
from componentbase.log import kobj
from controllers.autoscaling import behavior as hb
from controllers.autoscaling.calculator import NoMetric, Proposal, Tuning
from controllers.autoscaling.metrics import MetricsClient
from controllers.autoscaling.proposals import Target, propose, title
from controllers.runtime import SETTLE_RETRY, Context, Controller, ignore_not_found, in_namespace
from controllers.scaletargets import NoScale, ScaleTargets
from kubeclient.resources import GVR, HORIZONTALPODAUTOSCALERS, PODS
from kubeclient.rest import ConnectionFailed

ZERO = "scaling is disabled since the replica count of the target is zero"
SCALED_TO_ZERO = "ScaledToZero"
IDLE = (SCALED_TO_ZERO, "True", "ScaledToZero", "the HPA controller scaled the workload to zero")
NOT_IDLE = (
    SCALED_TO_ZERO,
    "False",
    "NotScaledToZero",
    "the HPA controller did not scale the workload to zero",
)


class Inactive(Exception):
    """No replica count can be computed. `reason` and `message` are for the condition ScalingActive."""

    def __init__(self, text: str, reason: str, message: str = "") -> None:
        super().__init__(text)
        self.reason, self.message = reason, message or text


@dataclass(slots=True)
class Memory:
    """The state kept for one autoscaler. After a restart the history begins with the current size."""

    uid: str
    spec: HorizontalPodAutoscalerSpec | None = None  # at the last reconcile
    due: float = 0.0
    selector: selectors.LabelSelector | None = None
    history: hb.History = field(default_factory=hb.History)


class HorizontalPodAutoscalerController(Controller):
    name: ClassVar[str] = "horizontal-pod-autoscaler-controller"
    queue_name: ClassVar[str] = "horizontalpodautoscaler"
    account: ClassVar[str] = "horizontal-pod-autoscaler"

    def __init__(self, ctx: Context) -> None:
        workers = ctx.options.concurrent_horizontal_pod_autoscaler_syncs
        super().__init__(ctx, workers=workers, component="horizontal-pod-autoscaler")
        self.scalers = self.watch(HORIZONTALPODAUTOSCALERS, self.enqueue)
        self.wrote = self.written_to(HORIZONTALPODAUTOSCALERS)
        self.pods = ctx.informers.informer(PODS)
        self.targets = ScaleTargets(self.client)
        self.metrics = MetricsClient(self.client, self.targets)
        self._memory: dict[str, Memory] = {}
        options = ctx.options
        self.tuning = Tuning(
            options.horizontal_pod_autoscaler_tolerance,
            options.horizontal_pod_autoscaler_tolerance,
            options.horizontal_pod_autoscaler_cpu_initialization_period,
            options.horizontal_pod_autoscaler_initial_readiness_delay,
        )

    async def sync(self, key: str) -> float | None:
        """Runs every period, and at once when the spec has changed.

        Its own status updates do not trigger it.
        """
        hpa = self.scalers.store.get(key)
        if hpa is None:
            self._memory.pop(key, None)
            self.wrote.forget(key)
            return None
        if not self.wrote.settled(key):
            return SETTLE_RETRY
        memory, now = self._memory.get(key), self.clock.monotonic()
        if memory is None or memory.uid != o.uid(hpa):
            memory = self._memory[key] = Memory(o.uid(hpa))
        if o.spec(hpa) == memory.spec and now < memory.due:
            return memory.due - now
        period = self.ctx.options.horizontal_pod_autoscaler_sync_period
        memory.spec, memory.due = o.spec(hpa), now + period
        status = await self._reconcile(hpa, memory)
        if _stated(status) != _stated(o.status(hpa)):
            update = self.client.update_status(HORIZONTALPODAUTOSCALERS, hpa, status)
            if stored := await ignore_not_found(update):
                self.wrote.wrote(key, stored)
        return period

    async def _reconcile(self, hpa: HorizontalPodAutoscaler, memory: Memory) -> Object:
        """Reads the target and its metrics once, scales if needed, and returns the new status."""
        ref = o.spec(hpa)["scaleTargetRef"]
        status = {"desiredReplicas": 0, **o.status(hpa), "observedGeneration": o.generation(hpa)}
        try:
            gvr, scale = await self.targets.get(
                ref.get("apiVersion", ""), ref["kind"], o.namespace(hpa), ref["name"]
            )
        except (NoScale, errors.StatusError, ConnectionFailed) as error:
            self.warn(hpa, HORIZONTALPODAUTOSCALERS, "FailedGetScale", str(error))
            text = f"the HPA controller was unable to get the target's current scale: {error}"
            return self._with(status, "AbleToScale", "False", "FailedGetScale", text)
        text = "the HPA controller was able to get the target's current scale"
        status = self._with(status, "AbleToScale", "True", "SucceededGetScale", text)
        current = int(o.spec(scale).get("replicas") or 0)
        status |= {"currentReplicas": current, "currentMetrics": None}
        memory.history = replace(
            memory.history, recommended=memory.history.recommended or [hb.Mark(self.clock.now(), current)]
        )
        if current == 0 and _is_paused_at_zero(hpa):
            status["desiredReplicas"] = 0
            return self._with(status, "ScalingActive", "False", "ScalingDisabled", ZERO)
        status = await self._decide(hpa, memory, gvr, scale, status)
        if current and status["desiredReplicas"] and _is_marked_idle(hpa):
            # A user has scaled the target up, or the load returned before it was scaled down.
            return self._with(status, *NOT_IDLE)
        return status

    async def _decide(
        self, hpa: HorizontalPodAutoscaler, memory: Memory, gvr: GVR, scale: Object, status: Object
    ) -> Object:
        current = int(o.spec(scale).get("replicas") or 0)
        least, most = int(o.spec(hpa).get("minReplicas", 1)), int(o.spec(hpa)["maxReplicas"])
        if current > most:
            return await self._rescale(
                hpa, gvr, scale, most, "Current number of replicas above Spec.MaxReplicas", status
            )
        if current < least:
            return await self._rescale(
                hpa, gvr, scale, least, "Current number of replicas below Spec.MinReplicas", status
            )
        entries: list[Object] = []
        try:
            best = await self._best(hpa, scale, self._pods_of(hpa, memory, scale), entries)
        except Inactive as error:
            self.warn(hpa, HORIZONTALPODAUTOSCALERS, "FailedComputeMetricsReplicas", str(error))
            status["currentMetrics"] = entries or None
            return self._with(status, "ScalingActive", "False", error.reason, error.message)
        status["currentMetrics"] = entries
        text = f"the HPA was able to successfully calculate a replica count from {best.name}"
        status = self._with(status, "ScalingActive", "True", "ValidMetricFound", text)
        limited = self._limit(hpa, memory, current, best.replicas)
        status = self._with(status, "AbleToScale", *limited.able)
        status = self._with(status, "ScalingLimited", *limited.limited)
        reason = "All metrics below target" if best.replicas < current else f"{best.name} above target"
        return await self._rescale(hpa, gvr, scale, limited.replicas, reason, status)

    # -- metrics ---------------------------------------------------------------------------------------------

    def _pods_of(self, hpa: HorizontalPodAutoscaler, memory: Memory, scale: Object) -> list[Pod]:
        """The target's pods. Raises Inactive, also if another autoscaler has one of them."""
        text, namespace = o.status(scale).get("selector"), o.namespace(hpa)
        if not text:
            self.warn(hpa, HORIZONTALPODAUTOSCALERS, "SelectorRequired", "selector is required")
            raise Inactive(
                "selector is required", "InvalidSelector", "the HPA target's scale is missing a selector"
            )
        try:
            selector = memory.selector = selectors.parse_label_selector(text)
        except errors.StatusError as error:
            message = f"couldn't convert selector into a corresponding internal selector object: {error}"
            self.warn(hpa, HORIZONTALPODAUTOSCALERS, "InvalidSelector", message)
            raise Inactive(message, "InvalidSelector") from error
        mine = [pod for pod in in_namespace(self.pods, namespace) if selector.matches(o.labels(pod))]
        known = ((key, self._memory.get(key)) for key in map(o.key, in_namespace(self.scalers, namespace)))
        rivals = sorted(
            key
            for key, other in known
            if other and other.selector and any(other.selector.matches(o.labels(pod)) for pod in mine)
        )
        if len(rivals) > 1:
            examples = " ".join(rivals[:2])
            message = f"pods by selector {text} are controlled by more than one HPA (e.g. [{examples}])"
            self.warn(hpa, HORIZONTALPODAUTOSCALERS, "AmbiguousSelector", message)
            raise Inactive(message, "AmbiguousSelector")
        return mine

    async def _best(
        self, hpa: HorizontalPodAutoscaler, scale: Object, mine: list[Pod], entries: list[Object]
    ) -> Proposal:
        """The largest proposal. `entries` gets one status for each metric, in the order of the spec.

        If a metric cannot be read, the target is never scaled down. Raises Inactive.
        """
        metrics = o.spec(hpa).get("metrics") or ()
        tuning = self.tuning.of(o.spec(hpa).get("behavior") or {})
        target = Target(o.namespace(hpa), scale, mine, tuning, self.clock.now())
        found: list[Proposal] = []
        failures: list[tuple[MetricSpec, NoMetric]] = []
        for metric in metrics:
            try:
                found.append(await propose(self.metrics, target, metric))
                entries.append(found[-1].status)
            except NoMetric as error:
                failures.append((metric, error))
                entries.append({"type": ""})
                self.warn(hpa, HORIZONTALPODAUTOSCALERS, f"FailedGet{metric['type']}Metric", str(error))
        if failures and (not found or max(each.replicas for each in found) < target.replicas):
            metric, first = failures[0]
            counts = f"{len(failures)} invalid out of {len(metrics)}"
            text = f"invalid metrics ({counts}), first error is: failed to get {title(metric)} value: {first}"
            message = f"the HPA was unable to compute the replica count: {first}"
            raise Inactive(text, f"FailedGet{metric['type']}Metric", message)
        return max(found, key=lambda proposal: proposal.replicas)

    # -- acting ----------------------------------------------------------------------------------------------

    def _limit(self, hpa: HorizontalPodAutoscaler, memory: Memory, current: int, desired: int) -> hb.Limited:
        window = self.ctx.options.horizontal_pod_autoscaler_downscale_stabilization
        now, history = self.clock.now(), memory.history
        oldest = now - hb.longest_window(hpa, window)
        memory.history = hb.History(
            [mark for mark in history.recommended if mark.at > oldest] + [hb.Mark(now, desired)],
            [mark for mark in history.raised if mark.at > oldest],
            [mark for mark in history.lowered if mark.at > oldest],
        )
        return hb.compute(hpa, current, desired, memory.history, window, now)

    def _remember(self, memory: Memory, change: int) -> None:
        old, mark = memory.history, hb.Mark(self.clock.now(), abs(change))
        raised = [*old.raised, mark] if change > 0 else old.raised
        lowered = [*old.lowered, mark] if change < 0 else old.lowered
        memory.history = hb.History(old.recommended, raised, lowered)

    async def _rescale(
        self, hpa: HorizontalPodAutoscaler, gvr: GVR, scale: Object, wanted: int, reason: str, status: Object
    ) -> Object:
        """Set the size if it differs."""
        current = int(o.spec(scale).get("replicas") or 0)
        if wanted == current:
            return {**status, "desiredReplicas": wanted}
        if wanted == 0 and features.enabled("HPAScaleToZero") and not _is_marked_idle(hpa):
            self._memory[o.key(hpa)].due = 0.0  # so the event of this status causes the sync that scales
            return self._with({**status, "desiredReplicas": 0}, *IDLE)
        try:
            await self.targets.set(gvr, scale, wanted)
        except errors.StatusError as error:
            text = f"New size: {wanted}; reason: {reason}; error: {error}"
            self.warn(hpa, HORIZONTALPODAUTOSCALERS, "FailedRescale", text)
            text = f"the HPA controller was unable to update the target scale: {error}"
            return self._with(status, "AbleToScale", "False", "FailedUpdateScale", text)
        self._remember(self._memory[o.key(hpa)], wanted - current)
        text = f"New size: {wanted}; reason: {reason}"
        self.event(hpa, HORIZONTALPODAUTOSCALERS, "SuccessfulRescale", text)
        fields = {"HPA": kobj(hpa), "currentReplicas": current, "desiredReplicas": wanted, "reason": reason}
        self.log.info("Successfully rescaled", extra=fields)
        status = {**status, "desiredReplicas": wanted, "lastScaleTime": o.format_time(self.clock.now())}
        if not features.enabled("HPAScaleToZero"):
            status["conditions"] = o.drop_condition(status["conditions"], SCALED_TO_ZERO)
        elif wanted:
            status = self._with(status, *NOT_IDLE)
        text = f"the HPA controller was able to update the target scale to {wanted}"
        return self._with(status, "AbleToScale", "True", "SucceededRescale", text)

    def _with(self, status: Mapping[str, object], kind: str, value: str, reason: str, message: str) -> Object:
        """The status with one condition set. lastTransitionTime changes only with the condition's status."""
        old: Sequence[Object] = status.get("conditions") or []  # type: ignore[assignment]
        new = {"type": kind, "status": value, "reason": reason, "message": message}
        return {**status, "conditions": o.set_condition_at(old, new, self.clock.now())}


def _is_marked_idle(hpa: HorizontalPodAutoscaler) -> bool:
    return o.condition_status(hpa, SCALED_TO_ZERO) == "True"


def _is_paused_at_zero(hpa: HorizontalPodAutoscaler) -> bool:
    """True if the autoscaler must leave a target without replicas alone."""
    if features.enabled("HPAScaleToZero"):
        return not _is_marked_idle(hpa)
    return o.spec(hpa).get("minReplicas", 1) != 0


def _stated(status: Object) -> Object:
    """The status without the empty fields, which the API may leave out."""
    return {name: value for name, value in status.items() if value}
