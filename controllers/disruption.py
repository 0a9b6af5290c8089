"""PodDisruptionBudgets: computes how many of the selected pods may be evicted now.

The eviction subresource reads the status written here, and records each eviction in `disruptedPods`.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import ClassVar

from apimachinery import errors, selectors
from apimachinery import objects as o
from apimachinery.api import (
    Condition,
    HasMetadata,
    OwnerReference,
    Pod,
    PodDisruptionBudget,
    PodDisruptionBudgetSpec,
)
from apimachinery.objects import AnyObject, Object
from controllers import pods
from controllers.claims import selector_of
from controllers.discovery import fetch_resources
from controllers.podgc import patch_status
from controllers.runtime import SETTLE_RETRY, Context, Controller, ignore_not_found, in_namespace
from controllers.scaletargets import NoScale, ScaleTargets
from kubeclient.resources import (
    DEPLOYMENTS,
    PODDISRUPTIONBUDGETS,
    PODS,
    REPLICASETS,
    REPLICATIONCONTROLLERS,
    STATEFULSETS,
)

DELETION_TIMEOUT = 120.0  # seconds until the deletion of an evicted pod must be visible
STALE_TARGET = 120.0  # seconds after which a DisruptionTarget condition without a deletion is reset
POD = "pod:"  # prefix of keys that name a pod with a DisruptionTarget condition
UNMANAGED = (
    "Pods selected by this PodDisruptionBudget (selector: {selector}) were found to be unmanaged. As a "
    "result, the status of the PDB cannot be calculated correctly, which may result in undefined behavior. "
    'To account for these pods please set ".spec.minAvailable" field of the PDB to an integer value.'
)


@dataclass(frozen=True, slots=True)
class Need:
    """What a PodDisruptionBudget requires: `desired` of the `expected` pods must be healthy."""

    expected: int
    desired: int


def compute_need(spec: PodDisruptionBudgetSpec, selected: int, scale: int) -> Need:
    """Compute the number of pods that a budget expects, and how many of them must be healthy.

    `selected` is the number of matching pods, `scale` the sum of their controllers' replicas.

    Example: with maxUnavailable 25% and a scale of 10, 2.5 is rounded up: 3 pods may be missing,
    7 must be healthy.
    """
    if spec.get("maxUnavailable") is not None:
        lost = o.scaled_value(spec["maxUnavailable"], scale, round_up=True)
        return Need(scale, max(scale - lost, 0))
    least = spec.get("minAvailable")
    if isinstance(least, str):
        return Need(scale, o.scaled_value(least, scale, round_up=True))
    return Need(0, 0) if least is None else Need(selected, int(least))


def needs_scale(spec: PodDisruptionBudgetSpec) -> bool:
    """Return True if the budget depends on its pods' controllers' replicas, unlike an integer
    minAvailable.
    """
    return spec.get("maxUnavailable") is not None or isinstance(spec.get("minAvailable"), str)


@dataclass(frozen=True, slots=True)
class Disrupted:
    """Evictions in progress (name -> time), failed ones, and the seconds until the next one expires."""

    pods: Mapping[str, str]
    failed: tuple[Pod, ...] = ()
    wait: float | None = None


def compute_disrupted(pdb: PodDisruptionBudget, selected: Sequence[Pod], now: float) -> Disrupted:
    known = o.status(pdb).get("disruptedPods") or {}
    kept, failed, waits = {}, [], []
    for pod in selected:
        stamp = known.get(o.name(pod))
        if stamp is None or o.is_terminating(pod):
            continue
        left = o.parse_time(stamp) + DELETION_TIMEOUT - now
        if left <= 0:
            failed.append(pod)
        else:
            kept[o.name(pod)] = stamp
            waits.append(left)
    return Disrupted(kept, tuple(failed), min(waits, default=None))


def compute_status(
    pdb: PodDisruptionBudget, selected: Sequence[Pod], need: Need, disrupted: Disrupted, now: float
) -> Object:
    """Count the healthy pods of a budget, and how many of them may be evicted."""
    healthy = sum(
        pods.is_ready(pod) and not o.is_terminating(pod) and o.name(pod) not in disrupted.pods
        for pod in selected
    )
    allowed = max(healthy - need.desired, 0) if need.expected > 0 else 0
    reason = "SufficientPods" if allowed else "InsufficientPods"
    out: Object = {
        "observedGeneration": o.generation(pdb),
        "disruptionsAllowed": allowed,
        "currentHealthy": healthy,
        "desiredHealthy": need.desired,
        "expectedPods": need.expected,
        "conditions": _conditions(pdb, o.generation(pdb), reason, "", now),
    }
    if disrupted.pods:
        out["disruptedPods"] = dict(disrupted.pods)
    return out


def failed_status(pdb: PodDisruptionBudget, message: str, now: float) -> Object:
    """Return the budget's status after a failed sync, which allows no evictions."""
    observed = int(o.status(pdb).get("observedGeneration") or 0)
    conditions = _conditions(pdb, observed, "SyncFailed", message, now)
    return {**o.status(pdb), "disruptionsAllowed": 0, "conditions": conditions}


def _conditions(
    pdb: PodDisruptionBudget, generation: int, reason: str, message: str, now: float
) -> list[Condition]:
    value = str(reason == "SufficientPods")
    new: Condition = {"type": "DisruptionAllowed", "status": value, "reason": reason, "message": message}
    if generation:
        new["observedGeneration"] = generation
    return o.set_condition_at(o.status(pdb).get("conditions") or (), new, now)


def stale_target_in(pod: Pod, now: float) -> float | None:
    """Return the seconds until the pod's DisruptionTarget condition should be reset, or None if it stays."""
    found = o.condition(pod, "DisruptionTarget")
    if found is None or found.get("status") != "True" or o.is_terminating(pod) or pods.is_finished(pod):
        return None
    if found.get("reason") == "TerminationByKubelet":  # the kubelet stops the pod without deleting it
        return None
    return o.parse_time(found.get("lastTransitionTime")) + STALE_TARGET - now


class DisruptionController(Controller):
    name: ClassVar[str] = "disruption-controller"
    queue_name: ClassVar[str] = "disruption"
    account: ClassVar[str] = "disruption-controller"

    def __init__(self, ctx: Context) -> None:
        super().__init__(ctx, workers=ctx.options.concurrent_disruption_syncs, component="controllermanager")
        self.budgets = self.watch(PODDISRUPTIONBUDGETS, self.enqueue)
        self.pods = self.watch(PODS, self._on_pod)
        self.owners = {
            (gvr.group, gvr.kind): self.watch(gvr, self._on_owner)
            for gvr in (DEPLOYMENTS, REPLICASETS, REPLICATIONCONTROLLERS, STATEFULSETS)
        }
        self.scales = ScaleTargets(self.client)
        self.written = self.written_to(PODDISRUPTIONBUDGETS)

    async def sync(self, key: str) -> float | None:
        if key.startswith(POD):
            return await self._reset_condition(self.pods.store.get(key.removeprefix(POD)))
        pdb = self.budgets.store.get(key)
        if pdb is None:
            self.written.forget(key)
            return None
        if not self.written.settled(key):
            return SETTLE_RETRY
        try:
            return await self._sync_budget(pdb)
        except Exception as error:
            if isinstance(error, errors.StatusError) and errors.is_conflict(error):
                raise
            # The old allowance may be too high by now, so allow nothing (`failSafe`).
            await self._write(pdb, failed_status(pdb, str(error), self.clock.now()))
            if isinstance(error, NoScale | ValueError):
                return None  # only a change of the budget or its pods can help
            raise

    async def _sync_budget(self, pdb: PodDisruptionBudget) -> float | None:
        selected, now = self._selected(pdb), self.clock.now()
        if not selected:
            self.event(pdb, PODDISRUPTIONBUDGETS, "NoPods", "No matching pods found")
        try:
            scale = await self._scale(pdb, selected) if needs_scale(o.spec(pdb)) else 0
            need = compute_need(o.spec(pdb), len(selected), scale)
        except Exception as error:
            text = f"Failed to calculate the number of expected pods: {error}"
            self.warn(pdb, PODDISRUPTIONBUDGETS, "CalculateExpectedPodCountFailed", text)
            raise
        disrupted = compute_disrupted(pdb, selected, now)
        for pod in disrupted.failed:
            text = f"Pod was expected by PDB {o.key(pdb)} to be deleted but it wasn't"
            self.warn(pod, PODS, "NotDeleted", text)
        await self._write(pdb, compute_status(pdb, selected, need, disrupted, now))
        return disrupted.wait

    async def _write(self, pdb: PodDisruptionBudget, status: Object) -> None:
        """Write the status with the resourceVersion that was read.

        An eviction in the meantime causes a conflict.
        """
        if written := await self.write_status(PODDISRUPTIONBUDGETS, pdb, status):
            self.written.wrote(o.key(pdb), written)

    # -- the pods and their controllers ----------------------------------------------------------------------

    def _selected(self, pdb: PodDisruptionBudget) -> list[Pod]:
        """List the pods that a budget selects.

        An empty selector selects all in the namespace, a null one none.
        """
        selector = selector_of(pdb)
        everyone = in_namespace(self.pods, o.namespace(pdb))
        return [pod for pod in everyone if selector.matches(o.labels(pod))]

    async def _scale(self, pdb: PodDisruptionBudget, selected: Sequence[Pod]) -> int:
        """Compute the sum of the replicas of the pods' controllers. Raises NoScale."""
        sizes: dict[str, int] = {}
        unmanaged = False
        for pod in selected:
            reference = o.controller_of(pod)
            if reference is None:
                unmanaged = True
            elif reference["uid"] not in sizes:
                sizes[reference["uid"]] = 0
                uid, size = await self._scale_of(pod, reference)
                sizes[uid] = size
        if unmanaged:
            text = UNMANAGED.format(selector=selectors.format_as_go(o.spec(pdb)["selector"]))
            self.warn(pdb, PODDISRUPTIONBUDGETS, "UnmanagedPods", text)
        return sum(sizes.values())

    async def _scale_of(self, pod: Pod, reference: OwnerReference) -> tuple[str, int]:
        """Return the UID and replicas of the pod's controller, or of the Deployment that owns
        its ReplicaSet.
        """
        owner = self._cached(o.namespace(pod), reference)
        if owner is None:
            return reference["uid"], await self._read_scale(pod, reference)
        parent = o.controller_of(owner)
        if reference["kind"] == REPLICASETS.kind and parent and parent["kind"] == DEPLOYMENTS.kind:
            owner = self._cached(o.namespace(pod), parent) or owner
        return o.uid(owner), o.replicas(owner)

    def _cached(self, namespace: str, reference: OwnerReference) -> HasMetadata | None:
        """Return the owner, if it has a built-in kind.

        A custom kind may have the same name in another group.
        """
        informer = self.owners.get((reference["apiVersion"].rpartition("/")[0], reference["kind"]))
        owner = informer.store.get(f"{namespace}/{reference['name']}") if informer else None
        return owner if owner is not None and o.uid(owner) == reference["uid"] else None

    async def _read_scale(self, pod: Pod, reference: OwnerReference) -> int:
        api_version, kind = reference["apiVersion"], reference["kind"]
        if found := await ignore_not_found(
            self.scales.get(api_version, kind, o.namespace(pod), reference["name"])
        ):
            _, scale = found
            if o.uid(scale) == reference["uid"]:
                return int(o.spec(scale).get("replicas") or 0)
        gvr = await self.scales.resource(api_version, kind)
        served = await fetch_resources(self.client, gvr.path().rpartition("/")[0])
        if all(each["name"] != f"{gvr.resource}/scale" for each in served):
            raise NoScale(f"{gvr.qualified} does not implement the scale subresource")
        raise NoScale(f'found no controllers for pod "{o.name(pod)}"')

    async def _reset_condition(self, pod: Pod | None) -> float | None:
        left = stale_target_in(pod, self.clock.now()) if pod is not None else None
        if pod is None or left is None or left > 0:
            return left
        stamp = o.format_time(self.clock.now())
        reset = {"type": "DisruptionTarget", "status": "False", "lastTransitionTime": stamp}
        conditions = o.set_condition(o.status(pod).get("conditions") or [], reset)
        await patch_status(self.client, pod, {"phase": pods.phase(pod), "conditions": conditions})
        return None

    # -- waking up -------------------------------------------------------------------------------------------

    def _on_pod(self, pod: Pod) -> None:
        for pdb in in_namespace(self.budgets, o.namespace(pod)):
            if selector_of(pdb).matches(o.labels(pod)):
                self.enqueue(pdb)
        if o.condition_status(pod, "DisruptionTarget") == "True":
            self.queue.add(POD + o.key(pod))

    def _on_owner(self, owner: AnyObject) -> None:
        """Enqueue the budgets whose expected number of pods depends on the replicas of this controller."""
        for pdb in in_namespace(self.budgets, o.namespace(owner)):
            if needs_scale(o.spec(pdb)):
                self.enqueue(pdb)
