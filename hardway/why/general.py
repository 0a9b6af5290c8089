"""The fallback rule for any kind, which examines conditions, phase, owned objects and warnings.

The status of a custom resource can have any structure, so this module makes no assumptions about it.
"""

from __future__ import annotations

import re

from apimachinery import objects as o
from apimachinery.objects import Object
from hardway.why import components as by
from hardway.why import history, kinds
from hardway.why.chain import Chain, Ref, Step
from hardway.why.clusterstate import ClusterState, author, said
from hardway.why.components import Component
from kubeclient import resources as r

# Condition types that indicate health (GOOD) or a problem (BAD) when their status is True.
GOOD = re.compile(
    "(?<!Not)(Ready|Available|Established|Healthy|Synced|Reconciled|Accepted|Programmed|ResolvedRefs"
    "|Succeeded)$"
)
BAD = re.compile("(Failed|Failure|Error|Degraded|Stalled|Denied|NotReady|Unavailable|Unhealthy)$")
BAD_PHASES = {"failed", "error", "degraded", "lost", "unhealthy"}
CHILD_KINDS = (r.DEPLOYMENTS, r.STATEFULSETS, r.DAEMONSETS, r.REPLICASETS, r.JOBS, r.PODS)
MAX_CHILDREN = 10


def conditions(obj: Object) -> list[Object]:
    found = o.dig(obj, "status", "conditions")
    return [each for each in found if isinstance(each, dict)] if isinstance(found, list) else []


def is_built_in(obj: Object) -> bool:
    return any(Ref.to(obj)[:2] == (kind.api_version, kind.kind) for kind in kinds.BUILT_IN)


def writer(obj: Object) -> Component:
    """Return the component that writes an object's status."""
    if is_built_in(obj):
        return by.KINDS.get(obj["kind"], by.STORING)
    managers = [each for each in o.meta(obj).get("managedFields", ()) if each.get("subresource") == "status"]
    return Component(managers[-1].get("manager", "") if managers else "its operator")


def dependents(cluster: ClusterState, obj: Object) -> list[Object]:
    """Return the workloads and pods that an object owns."""
    return [child for kind in CHILD_KINDS for child in cluster.children(obj, kind)]


def anything(cluster: ClusterState, obj: Object) -> Chain:
    own = _status(obj)
    cause = [] if is_built_in(obj) else cluster.worst(dependents(cluster, obj)[:MAX_CHILDREN])
    if own or cause:
        return [*(own or [Step(obj, "An object that it owns is not healthy", writer(obj))]), *cause]
    warnings = [each for each in cluster.warnings(obj) if cluster.age(each) < history.FRESH]
    if warnings and not conditions(obj) and cluster.events(obj)[0] == warnings[0]:
        return [
            Step(
                obj,
                f"Its last event is a warning: {warnings[0].get('reason')}",
                author(warnings[0]),
                said(warnings),
            )
        ]
    if not is_built_in(obj) and not obj.get("status"):
        cluster.note(
            f"{Ref.to(obj)} has no status. If it has an operator, check that the operator is running."
        )
    return []


def _status(obj: Object) -> Chain:
    for each in conditions(obj):
        kind, status = str(each.get("type")), str(each.get("status"))
        is_true = status == "True"
        if (BAD.search(kind) and is_true) or (GOOD.search(kind) and not is_true):
            words = ": ".join(str(each[key]) for key in ("reason", "message") if each.get(key))
            return [Step(obj, f"Its condition {kind} is {status}", writer(obj), words)]
    for key in ("phase", "state"):
        if str(phase := o.dig(obj, "status", key)).lower() in BAD_PHASES:
            words = str(o.dig(obj, "status", "message") or "")
            return [Step(obj, f"Its {key} is {phase}", writer(obj), words)]
    seen = o.dig(obj, "status", "observedGeneration")
    if isinstance(seen, int) and seen < o.generation(obj):
        advice = "If this persists, check that the controller is running."
        return [
            Step(obj, "Its controller has not seen its last change", writer(obj), "", advice, passing=True)
        ]
    return []
