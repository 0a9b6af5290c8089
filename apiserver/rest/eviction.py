"""pods/eviction: a deletion that a PodDisruptionBudget may refuse (as in pkg/registry/core/pod/storage)."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from dataclasses import replace

from apimachinery import errors, field, selectors
from apimachinery import objects as o
from apimachinery.errors import StatusError
from apimachinery.objects import Object
from apimachinery.scheme import Kind, Scheme
from apiserver.registry import deletion
from apiserver.registry.call import Call
from apiserver.registry.registry import Registry
from apiserver.registry.virtual import SUCCESS, VirtualResource
from apiserver.request import options
from apiserver.request.options import DeleteOptions
from apiserver.request.user import LOOPBACK

REFUSED = "Cannot evict pod as it would violate the pod's disruption budget."
TOO_MANY = "This pod has more than one PodDisruptionBudget, which the eviction subresource does not support."
MAX_DISRUPTED = 2000  # evicted pods whose deletion the disruption controller has not seen yet
CONFLICTS, CONFLICT_SECONDS = 20, 0.5
PROCESSING_SECONDS = 10


class Evictions(VirtualResource):
    kind = Kind("policy", "v1", "Eviction", "evictions", namespaced=True)
    older_versions = ("policy/v1beta1",)

    def __init__(self, registry: Registry, scheme: Scheme) -> None:
        self._registry = registry
        self._scheme = scheme

    async def validate(self, call: Call, obj: Object) -> None:
        if o.name(obj) != call.name:
            raise errors.bad_request("name in URL does not match name in Eviction object")
        unsafe = "ignoreStoreReadErrorWithClusterBreakingPotential"
        if o.dig(obj, "deleteOptions", unsafe):
            cause = field.invalid(f"deleteOptions.{unsafe}", True, "can not be set for pod eviction")
            raise errors.invalid(self.kind.group, self.kind.kind, call.name, [cause])

    async def create(self, call: Call, obj: Object) -> Object:
        chosen = options.delete_options(obj.get("deleteOptions") or {})
        chosen = replace(chosen, dry_run=chosen.dry_run or call.dry_run)
        call = replace(call, verb="delete", body=None, admitted=True, dry_run=chosen.dry_run)
        for attempt in range(CONFLICTS):
            pod = (await self._registry.reader.get(call.kind, call.namespace, call.name)).decoded()
            # No retry cures this conflict, and each one would take a disruption from the budget.
            deletion.check_preconditions(call.kind, pod, chosen.uid)
            try:
                await self._evict(call, pod, chosen)
                break
            except StatusError as error:
                last = attempt == CONFLICTS - 1
                if last or chosen.resource_version or not errors.is_conflict(error):
                    raise
            await asyncio.sleep(CONFLICT_SECONDS)
        return SUCCESS

    async def _evict(self, call: Call, pod: Object, chosen: DeleteOptions) -> None:
        if is_exempt_from_budgets(pod):
            # A pending pod may become ready meanwhile and then count for its budget.
            pinned = phase_of(pod) == "Pending" and not o.is_terminating(pod)
            await self._delete(call, _pinned(chosen, pod) if pinned else chosen)
            return
        budget = self._budget_of(pod)
        if budget is None:
            await self._delete(call, chosen)
        elif counts(pod, budget):
            await self._spend(budget, call)
            await self._delete(call, chosen)
        else:
            await self._delete_unready(call, _pinned(chosen, pod), budget["metadata"]["name"])

    async def _delete_unready(self, call: Call, pinned: DeleteOptions, budget: str) -> None:
        """Delete a pod that is not ready. Raises 429 if the pod has changed, because it may be ready now."""
        try:
            await self._delete(call, pinned)
        except StatusError as error:
            if errors.is_conflict(error):
                raise processing(budget) from error
            raise

    async def _delete(self, call: Call, chosen: DeleteOptions) -> None:
        """Set the DisruptionTarget condition in the pod's status, then delete the pod."""
        if not chosen.dry_run:

            async def mark(pod: Object) -> Object:
                deletion.check_preconditions(call.kind, pod, chosen.uid, chosen.resource_version)
                status, now = pod.setdefault("status", {}), self._registry.settings.now()
                status["conditions"] = o.set_condition_at(status.get("conditions") or [], EVICTED, now)
                return pod

            marked, _ = await self._registry.update(replace(call, verb="update", subresource="status"), mark)
            if chosen.resource_version:
                chosen = replace(chosen, resource_version=marked["metadata"]["resourceVersion"])
        await self._registry.delete(replace(call, subresource="", options=chosen), chosen)

    def _budget_of(self, pod: Object) -> Object | None:
        """Find the budget that selects a pod, None if there is none. Raises 500 if there are several."""
        kind = self._scheme.built_in("policy", "poddisruptionbudgets")
        found = []
        for entry in self._registry.cacher.of(kind).scan(f"{pod['metadata']['namespace']}/"):
            budget = entry.decoded()
            selector = (budget.get("spec") or {}).get("selector")
            if selector is not None and selectors.label_selector_from(selector).matches(o.labels(pod)):
                found.append(budget)
        if len(found) > 1:
            raise errors.status(500, "", TOO_MANY)
        return found[0] if found else None

    async def _spend(self, budget: Object, call: Call) -> None:
        """Consume one allowed disruption from a PodDisruptionBudget.

        The server writes with its own identity, because the client needs no permission to update budgets.
        """
        kind = self._scheme.built_in("policy", "poddisruptionbudgets")
        fields, now = budget["metadata"], self._registry.settings.now()
        own = Call("update", kind, fields["namespace"], fields["name"], LOOPBACK, "status", writer=None)
        own.dry_run = call.dry_run
        await self._registry.update(own, spend(call.name, now))


EVICTED = {
    "type": "DisruptionTarget",
    "status": "True",
    "reason": "EvictionByEvictionAPI",
    "message": "Eviction API: evicting",
    "lastProbeTime": None,
}


def phase_of(pod: Object) -> str:
    return str((pod.get("status") or {}).get("phase", ""))


def is_exempt_from_budgets(pod: Object) -> bool:
    """Return True if no disruption budget applies, because the pod is pending, finished or being deleted."""
    return phase_of(pod) in ("Succeeded", "Failed", "Pending") or o.is_terminating(pod)


def counts(pod: Object, budget: Object) -> bool:
    """Return True if evicting the pod consumes one of the budget's allowed disruptions.

    An unready pod consumes none if the budget always allows its eviction, or if enough other pods are
    healthy.
    """
    conditions = (pod.get("status") or {}).get("conditions") or ()
    if any(item.get("type") == "Ready" and item.get("status") == "True" for item in conditions):
        return True
    if (budget.get("spec") or {}).get("unhealthyPodEvictionPolicy") == "AlwaysAllow":
        return False
    status = budget.get("status") or {}
    wanted = status.get("desiredHealthy", 0)
    return not 0 < wanted <= status.get("currentHealthy", 0)


def spend(pod: str, now: float) -> Callable[[Object], Awaitable[Object]]:
    """Return a function that updates a budget for one eviction, or raises 429 if no disruption is allowed."""

    async def change(budget: Object) -> Object:
        fields, status = budget["metadata"], budget.setdefault("status", {})
        name, allowed = fields["name"], status.get("disruptionsAllowed", 0)
        if status.get("observedGeneration", 0) < fields.get("generation", 0):
            raise processing(name)
        if len(status.get("disruptedPods") or ()) > MAX_DISRUPTED:
            why = "DisruptedPods map too big - too many evictions not confirmed by PDB controller"
            error = errors.forbidden("policy", "poddisruptionbudget", name, why)
            cause = f"The disruption budget {name} has too many unconfirmed evictions"
            error.status["details"]["causes"] = [{"reason": "DisruptionBudget", "message": cause}]
            raise error
        if allowed <= 0:
            raise refused(f"The disruption budget {name} {_explain_refusal(budget)}")
        status["disruptionsAllowed"] = allowed - 1
        if allowed == 1:
            condition = {"type": "DisruptionAllowed", "status": "False", "reason": "InsufficientPods"}
            condition |= {"message": "", "observedGeneration": status.get("observedGeneration", 0)}
            status["conditions"] = o.set_condition_at(status.get("conditions") or [], condition, now)
        status["disruptedPods"] = {**(status.get("disruptedPods") or {}), pod: o.format_time(now)}
        return budget

    return change


def refused(cause: str, seconds: int = 0) -> StatusError:
    """Make a 429 with the budget's reason as its cause."""
    details = {"causes": [{"reason": "DisruptionBudget", "message": cause}]}
    return errors.status(429, "TooManyRequests", REFUSED, details=details, retry_after=seconds)


def processing(budget: str) -> StatusError:
    text = f"The disruption budget {budget} is still being processed by the server."
    return refused(text, PROCESSING_SECONDS)


def _pinned(chosen: DeleteOptions, pod: Object) -> DeleteOptions:
    """Return options that delete only this resourceVersion of the pod, unless the client specified one."""
    return replace(chosen, resource_version=chosen.resource_version or o.meta(pod).get("resourceVersion", ""))


def _explain_refusal(budget: Object) -> str:
    """Say why a budget allows no disruption."""
    refusal = "does not allow evicting pods currently"
    condition = o.condition(budget, "DisruptionAllowed") or {}
    reason = condition.get("reason")
    message = condition.get("message") if condition.get("status") == "False" else ""
    if message and reason == "SyncFailed":  # then the counts are stale
        return f"{refusal} because it failed sync: {message}"
    wanted = budget["status"].get("desiredHealthy", 0)
    healthy = budget["status"].get("currentHealthy", 0)
    if healthy <= wanted:
        return f"needs {wanted} healthy pods and has {healthy} currently"
    return f"{refusal} ({reason}): {message}" if message else refusal
