"""ReplicaSets and the older ReplicationControllers."""

from __future__ import annotations

from collections.abc import Iterator

from apimachinery import field
from apimachinery.errors import Cause
from apimachinery.kinds import common
from apimachinery.kinds.common import column, number, spec_of, status_of
from apimachinery.kinds.pod.spec import validate_template
from apimachinery.objects import Object
from apimachinery.scheme import Kind, Scale, Strategy
from apiserver.kinds import workloads


def _default(replica_set: Object) -> None:
    workloads.default_workload(replica_set).setdefault("replicas", 1)


def _validate(replica_set: Object) -> Iterator[Cause]:
    spec = spec_of(replica_set)
    yield from workloads.validate_counts(spec, "replicas", "minReadySeconds")
    yield from workloads.validate_replicated(spec)


_BOUNDED = ("fullyLabeledReplicas", "readyReplicas", "availableReplicas")
_validate_status = workloads.status_rules(("replicas", *_BOUNDED, "terminatingReplicas"), _BOUNDED)


def _prepare_create(obj: Object) -> None:
    obj["status"] = {"replicas": 0}


def _fields(obj: Object) -> dict[str, str]:
    return {"status.replicas": str(status_of(obj).get("replicas", 0))}


_COUNTS = (
    common.NAME,
    column("Desired", number("spec", "replicas"), "integer"),
    column("Current", number("status", "replicas"), "integer"),
    column("Ready", number("status", "readyReplicas"), "integer"),
    common.AGE,
    common.CONTAINERS,
    common.IMAGES,
)

REPLICA_SET = Kind(
    group="apps",
    version="v1",
    kind="ReplicaSet",
    resource="replicasets",
    namespaced=True,
    short_names=("rs",),
    categories=common.ALL,
    subresources=("scale", "status"),
    columns=(*_COUNTS, common.SELECTOR),
    strategy=Strategy(
        default=_default,
        prepare_create=_prepare_create,
        validate=_validate,
        revalidate=workloads.on_change(_validate),
        validate_update=workloads.validate_immutable("selector"),
        status_validate_update=_validate_status,
        warnings=workloads.warnings(),
        fields=_fields,
    ),
    scale=Scale(),
)


def _default_controller(controller: Object) -> None:
    spec = workloads.default_workload(controller)
    spec.setdefault("replicas", 1)
    if labels := common.dig(spec, "template", "metadata", "labels"):
        spec.setdefault("selector", dict(labels))
        controller.setdefault("metadata", {}).setdefault("labels", dict(labels))


def _validate_controller(controller: Object) -> Iterator[Cause]:
    spec = spec_of(controller)
    yield from workloads.validate_counts(spec, "minReadySeconds", "replicas")
    selector, labels = spec.get("selector") or {}, common.dig(spec, "template", "metadata", "labels") or {}
    if not selector:
        yield field.required("spec.selector")
    elif not selector.items() <= labels.items():
        detail = "`selector` does not match template `labels`"
        yield field.invalid("spec.template.metadata.labels", labels, detail)
    if spec.get("template") is None:
        yield field.required("spec.template")
        return
    yield from validate_template(spec["template"], "spec.template")
    yield from workloads.validate_running(spec, "ReplicationController")


REPLICATION_CONTROLLER = Kind(
    group="",
    version="v1",
    kind="ReplicationController",
    resource="replicationcontrollers",
    namespaced=True,
    storage_prefix="controllers",
    short_names=("rc",),
    categories=common.ALL,
    subresources=("scale", "status"),
    columns=(
        *_COUNTS,
        column("Selector", lambda obj: common.labels_text(spec_of(obj).get("selector")), wide=True),
    ),
    strategy=Strategy(
        default=_default_controller,
        prepare_create=_prepare_create,
        validate=_validate_controller,
        revalidate=workloads.on_change(_validate_controller),
        status_validate_update=_validate_status,
        warnings=workloads.warnings(),
        fields=_fields,
        default_propagation="Orphan",
    ),
    scale=Scale(),
)

KINDS = (REPLICA_SET, REPLICATION_CONTROLLER)
