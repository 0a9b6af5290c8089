"""The fallback rule for any kind, which examines its status, the objects that it owns, and its warnings.

A custom resource is healthy only if its status says so, or if its kind has no status.
"""

from __future__ import annotations

from apimachinery import objects as o
from apimachinery.objects import Object
from hardway.why import components as by
from hardway.why import history, kinds, statuses
from hardway.why.chain import Chain, Ref, Step, listed
from hardway.why.clusterstate import ClusterState, author, said
from hardway.why.components import Component
from hardway.why.statuses import Verdict
from kubeclient import resources as r

CHILD_KINDS = (r.DEPLOYMENTS, r.STATEFULSETS, r.DAEMONSETS, r.REPLICASETS, r.JOBS, r.PODS)
MAX_CHILDREN = 10


def is_built_in(obj: Object) -> bool:
    return any(Ref.to(obj)[:2] == (kind.api_version, kind.kind) for kind in kinds.BUILT_IN)


def _is_custom(obj: Object) -> bool:
    """Return False for all kinds in the API groups of Kubernetes, including those that `BUILT_IN` lacks."""
    group = obj["apiVersion"].rpartition("/")[0]
    return not group.endswith(".apiserver.k8s.io") and all(group != kind.group for kind in kinds.BUILT_IN)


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
    reading, own = statuses.read(obj, cluster.now), []
    if reading and reading.verdict <= Verdict.WAITING:
        is_waiting = reading.verdict is Verdict.WAITING
        own = [Step(obj, reading.title, writer(obj), reading.words, reading.advice, passing=is_waiting)]
    cause = [] if is_built_in(obj) else cluster.worst(dependents(cluster, obj)[:MAX_CHILDREN])
    if own or cause:
        return [*(own or [Step(obj, "An object that it owns is not healthy", writer(obj))]), *cause]
    warnings = [each for each in cluster.warnings(obj) if cluster.age(each) < history.FRESH]
    if warnings and not statuses.conditions(obj) and cluster.events(obj)[0] == warnings[0]:
        title = f"Its last event is a warning: {warnings[0].get('reason')}"
        return [Step(obj, title, author(warnings[0]), said(warnings))]
    if _is_custom(obj) and (reading is None or reading.verdict is Verdict.UNCLEAR):
        _note_unclear_status(cluster, obj, reading)
    return []


def _note_unclear_status(cluster: ClusterState, obj: Object, reading: statuses.Reading | None) -> None:
    """Report a status that shows neither health nor a fault. Only a kind that has no status may lack one."""
    if reading:
        cluster.doubt(f"{reading.title}. {reading.words}".rstrip())
    elif status := obj.get("status"):
        fields = f" Its fields are {listed(status)}." if isinstance(status, dict) else ""
        cluster.doubt(f"Its status has no condition or phase whose meaning is known.{fields}")
    elif kinds.has_status(cluster, obj):
        cluster.doubt("It has no status yet. Check that its operator is running.")
    else:
        cluster.note(
            f"{Ref.to(obj)} has no status. If it has an operator, check that the operator is running."
        )
