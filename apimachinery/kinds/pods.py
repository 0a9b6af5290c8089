"""Pods, with the strategy of `pkg/registry/core/pod`."""

from __future__ import annotations

import copy
from collections.abc import Iterator, Mapping
from dataclasses import dataclass

from apimachinery import field, meta
from apimachinery import objects as o
from apimachinery.api import Pod
from apimachinery.errors import Cause
from apimachinery.kinds import common
from apimachinery.kinds.common import spec_of, status_of
from apimachinery.kinds.pod import resize
from apimachinery.kinds.pod.annotations import copy_apparmor, validate_apparmor_pairs, validate_seccomp_pairs
from apimachinery.kinds.pod.changes import revalidate, validate_update
from apimachinery.kinds.pod.columns import COLUMNS, row_conditions
from apimachinery.kinds.pod.defaults import (
    GRACE_SECONDS,
    default_pod,
    default_pod_resources,
    default_pod_resources_early,
)
from apimachinery.kinds.pod.placement import join_label_keys
from apimachinery.kinds.pod.spec import validate_pod
from apimachinery.kinds.pod.status import new_status, pair_addresses, status_warnings, validate_status
from apimachinery.kinds.pod.warnings import pod_warnings
from apimachinery.objects import Object
from apimachinery.qos import compute_qos_class
from apimachinery.scheme import Kind, Strategy, UpdateRules


@dataclass(frozen=True, slots=True)
class ResourceRules:
    """The steps that two fixes to pod-level resources have changed. Feature gates can turn each fix off."""

    defaults_after_admission: bool = True
    class_ignores_empty: bool = True

    def default(self, pod: Pod) -> None:
        default_pod(pod)
        if not self.defaults_after_admission:
            default_pod_resources_early(pod["spec"])

    def prepare_create(self, pod: Pod) -> None:
        if self.defaults_after_admission:
            default_pod_resources(pod["spec"])
        pod["status"] = new_status(pod, self._qos_class(pod))
        join_label_keys(spec_of(pod), o.labels(pod))
        copy_apparmor(pod)

    def prepare_update(self, new: Object, old: Object) -> None:
        """A client that does not know the pod's own resources does not remove them."""
        if self.defaults_after_admission and "resources" not in new["spec"] and "resources" in old["spec"]:
            new["spec"]["resources"] = copy.deepcopy(old["spec"]["resources"])

    def prepare_resize(self, new: Object, old: Object) -> None:
        resize.prepare_resize(new, old)
        self.prepare_update(new, old)
        if self.defaults_after_admission:
            default_pod_resources(new["spec"])

    def validate_resize(self, new: Pod, old: Pod) -> Iterator[Cause]:
        return resize.validate_resize(new, old, self._qos_class(new))

    def _qos_class(self, pod: Pod) -> str:
        return compute_qos_class(pod, ignores_empty=self.class_ignores_empty)


def _validate(pod: Pod) -> Iterator[Cause]:
    """Upstream: `ValidatePodCreate`."""
    spec, annotations = spec_of(pod), o.annotations_of(pod)
    yield from validate_pod(pod)
    if spec.get("ephemeralContainers"):
        yield field.forbidden("spec.ephemeralContainers", "cannot be set on create")
    if spec.get("nodeName") and spec.get("schedulingGates"):
        yield field.forbidden("spec.nodeName", "cannot be set until all schedulingGates have been cleared")
    yield from validate_seccomp_pairs(annotations, spec, "spec")
    yield from validate_apparmor_pairs(annotations, spec, "spec")


def _warnings(pod: Pod, old: Pod | None) -> Iterator[str]:
    """Warnings for new pods. Updates get none, because programs send most of them."""
    if old is not None:
        return
    if problems := meta.dns1123_label(o.name(pod)):
        detail = (
            "this is used in the Pod's hostname, which can result in surprising behavior; a DNS label is "
            "recommended"
        )
        yield f"metadata.name: {detail}: [{' '.join(problems)}]"
    yield from pod_warnings(pod)


def _status_prepare(new: Object, old: Object) -> None:
    status, stored = new.setdefault("status", {}), status_of(old)
    pair_addresses(status)
    # Old kubelets leave out fields that they do not know.
    for name in ("qosClass", "observedGeneration", "resourceClaimStatuses", "extendedResourceClaimStatus"):
        if name in stored:
            status.setdefault(name, stored[name])
    seen = {item.get("type"): item.get("observedGeneration") for item in stored.get("conditions") or ()}
    for condition in status.get("conditions") or ():
        if seen.get(condition.get("type")):
            condition.setdefault("observedGeneration", seen[condition["type"]])


def _fields(pod: Pod) -> Mapping[str, str]:
    spec, status = spec_of(pod), status_of(pod)
    ips = status.get("podIPs") or ()
    return {
        "spec.nodeName": spec.get("nodeName", ""),
        "spec.host": spec.get("nodeName", ""),  # the old name
        "spec.restartPolicy": spec.get("restartPolicy", ""),
        "spec.schedulerName": spec.get("schedulerName", ""),
        "spec.serviceAccountName": spec.get("serviceAccountName", ""),
        "spec.hostNetwork": "true" if spec.get("hostNetwork") else "false",
        "status.phase": status.get("phase", ""),
        "status.podIP": ips[0].get("ip", "") if ips else status.get("podIP", ""),
        "status.podIPs": "",  # may be selected, but Kubernetes never sets it
        "status.nominatedNodeName": status.get("nominatedNodeName", ""),
    }


def strategy(rules: ResourceRules) -> Strategy:
    return Strategy(
        default=rules.default,
        prepare_create=rules.prepare_create,
        prepare_update=rules.prepare_update,
        validate=_validate,
        revalidate=revalidate,
        validate_update=validate_update,
        status_prepare_update=_status_prepare,
        status_keeps_metadata=("ownerReferences", "deletionTimestamp"),
        status_validate_update=validate_status,
        subresource_rules={
            "ephemeralcontainers": UpdateRules(resize.prepare_ephemeral, resize.validate_ephemeral),
            "resize": UpdateRules(rules.prepare_resize, rules.validate_resize),
        },
        warnings=_warnings,
        status_warnings=status_warnings,
        fields=_fields,
        default_grace_seconds=GRACE_SECONDS,
    )


KINDS = (
    Kind(
        group="",
        version="v1",
        kind="Pod",
        resource="pods",
        namespaced=True,
        returns_deleted=True,
        short_names=("po",),
        categories=common.ALL,
        subresources=(
            "attach",
            "binding",
            "ephemeralcontainers",
            "eviction",
            "exec",
            "log",
            "portforward",
            "proxy",
            "resize",
            "status",
        ),
        columns=COLUMNS,
        row_conditions=row_conditions,
        strategy=strategy(ResourceRules()),
    ),
)
