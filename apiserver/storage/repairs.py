"""Repairs what releases up to 0.4.0 stored although it does not fit the schema.

Some of their writes were not decoded. One such value fails a whole list, in our protobuf encoder or in the
client's decoder, and every later patch of its object. So it is repaired whenever it is read. etcd keeps the
old bytes until the object changes.

A value of the right type that breaks a rule needs no repair: updates tolerate it (registry/kindrules.py).
"""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Mapping
from typing import cast

from apimachinery.api import CustomResourceDefinition
from apimachinery.errors import StatusError
from apimachinery.kinds.pod.defaults import drop_removed_annotations
from apimachinery.objects import Object, dig
from apimachinery.schema.decode import decode
from apimachinery.schema.encode import complete
from apimachinery.scheme import Kind

MAX_INT32 = 2**31 - 1
AUTOSCALER = "io.k8s.api.autoscaling.v2.HorizontalPodAutoscaler"


def fit_to_schema(kind: Kind, stored: Object) -> None:
    """Repair an object in place. It has the storage version of its kind."""
    repair = _REPAIRS.get(kind.group_resource)
    if repair is not None:
        repair(stored)


def _limit_replicas(workload: Object) -> None:
    """A patch of `scale` could store any number."""
    spec = workload.get("spec") or {}
    if spec.get("replicas", 0) > MAX_INT32:
        spec["replicas"] = MAX_INT32


def _repair_replicas_and_template(workload: Object) -> None:
    """Writes now drop some annotations. A Deployment that kept them would not recognise its ReplicaSet."""
    _limit_replicas(workload)
    if metadata := dig(workload, "spec", "template", "metadata"):
        drop_removed_annotations(metadata)


def _null_empty_times(budget: Object) -> None:
    """A time that was null became an empty string."""
    times = budget.get("status", {}).get("disruptedPods", {})
    for pod, time in times.items():
        times[pod] = time or None


def _drop_malformed_fields(autoscaler: Object) -> None:
    """The annotations of autoscaling/v1 became fields, whatever JSON they held."""
    for part in ("spec", "status"):
        fields = autoscaler.get(part) or {}
        autoscaler[part] = {}
        for name, value in fields.items():
            with contextlib.suppress(StatusError):
                decoded, _ = decode(AUTOSCALER, {part: {name: value}}, strict="Ignore")
                autoscaler[part] |= decoded[part]
    complete(AUTOSCALER, autoscaler)


def _empty_status_subresources(stored: Object) -> None:
    """Any value turned the subresource on, such as `status: true`."""
    definition = cast("CustomResourceDefinition", stored)
    for version in definition["spec"]["versions"]:
        if "status" in version.get("subresources", {}):
            version["subresources"]["status"] = {}


_REPAIRS: Mapping[str, Callable[[Object], None]] = {
    "customresourcedefinitions.apiextensions.k8s.io": _empty_status_subresources,
    "deployments.apps": _repair_replicas_and_template,
    "horizontalpodautoscalers.autoscaling": _drop_malformed_fields,
    "poddisruptionbudgets.policy": _null_empty_times,
    "replicasets.apps": _repair_replicas_and_template,
    "replicationcontrollers": _limit_replicas,
    "statefulsets.apps": _limit_replicas,
}
