"""Pods, with the strategy of `pkg/registry/core/pod`."""

from __future__ import annotations

from collections.abc import Iterator, Mapping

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
from apimachinery.kinds.pod.defaults import GRACE_SECONDS, default_pod
from apimachinery.kinds.pod.placement import join_label_keys
from apimachinery.kinds.pod.spec import validate_pod
from apimachinery.kinds.pod.status import new_status, pair_addresses, status_warnings, validate_status
from apimachinery.kinds.pod.warnings import pod_warnings
from apimachinery.objects import Object
from apimachinery.scheme import Kind, Strategy, UpdateRules


def _prepare_create(pod: Pod) -> None:
    pod["status"] = new_status(pod)
    join_label_keys(spec_of(pod), o.labels(pod))
    copy_apparmor(pod)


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
    for name in ("qosClass", "observedGeneration"):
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
        strategy=Strategy(
            default=default_pod,
            prepare_create=_prepare_create,
            validate=_validate,
            revalidate=revalidate,
            validate_update=validate_update,
            status_prepare_update=_status_prepare,
            status_keeps_metadata=("ownerReferences", "deletionTimestamp"),
            status_validate_update=validate_status,
            subresource_rules={
                "ephemeralcontainers": UpdateRules(resize.prepare_ephemeral, resize.validate_ephemeral),
                "resize": UpdateRules(resize.prepare_resize, resize.validate_resize),
            },
            warnings=_warnings,
            status_warnings=status_warnings,
            fields=_fields,
            default_grace_seconds=GRACE_SECONDS,
        ),
    ),
)
