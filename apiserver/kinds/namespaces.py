"""Namespaces. They exist until their content and their finalizers are gone."""

from __future__ import annotations

from collections.abc import Iterator, Mapping

from apimachinery import field
from apimachinery import objects as o
from apimachinery.errors import Cause
from apimachinery.kinds import common
from apimachinery.kinds.common import column, spec_of, status_of
from apimachinery.objects import Object
from apimachinery.scheme import Kind, Strategy, UpdateRules

FINALIZER = "kubernetes"
STANDARD_FINALIZERS = (FINALIZER, "orphan", "foregroundDeletion")
NAME_LABEL = "kubernetes.io/metadata.name"


def _default(namespace: Object) -> None:
    metadata = namespace.setdefault("metadata", {})
    if name := metadata.get("name"):
        metadata.setdefault("labels", {})[NAME_LABEL] = name
    namespace.setdefault("status", {}).setdefault("phase", "Active")


def _prepare_create(namespace: Object) -> None:
    namespace["status"] = {"phase": "Active"}
    finalizers = common.spec_for(namespace).setdefault("finalizers", [])
    if FINALIZER not in finalizers:
        finalizers.append(FINALIZER)


def _prepare_update(new: Object, old: Object) -> None:
    """Keep spec.finalizers, which only the subresource `finalize` can change."""
    common.restore(common.spec_for(new), spec_of(old), "finalizers")


def _validate(namespace: Object) -> Iterator[Cause]:
    for name in spec_of(namespace).get("finalizers") or ():
        yield from common.qualified("spec.finalizers", name)
        if "/" not in name and name not in STANDARD_FINALIZERS:
            detail = "name is neither a standard finalizer name nor is it fully qualified"
            yield field.invalid("spec.finalizers", name, detail)


def _validate_status(new: Object, _old: Object) -> Iterator[Cause]:
    """The phase must be Terminating if the namespace is being deleted, otherwise Active."""
    phase, deleting = status_of(new).get("phase", ""), o.is_terminating(new)
    if phase != ("Terminating" if deleting else "Active"):
        detail = "may only be 'Active' if `deletionTimestamp` is empty"
        if deleting:
            detail = "may only be 'Terminating' if `deletionTimestamp` is not empty"
        yield field.invalid("status.Phase", phase, detail)


def _fields(namespace: Object) -> Mapping[str, str]:
    phase = status_of(namespace).get("phase", "")
    return {"status.phase": phase, "name": (namespace.get("metadata") or {}).get("name", "")}


KINDS = (
    Kind(
        group="",
        version="v1",
        kind="Namespace",
        resource="namespaces",
        namespaced=False,
        short_names=("ns",),
        verbs=("create", "delete", "get", "list", "patch", "update", "watch"),
        subresources=("finalize", "status"),
        columns=(common.NAME, column("Status", common.text("status", "phase")), common.AGE),
        strategy=Strategy(
            default=_default,
            prepare_create=_prepare_create,
            prepare_update=_prepare_update,
            validate=_validate,
            status_validate_update=_validate_status,
            subresource_rules={"finalize": UpdateRules(validate=common.revalidate(_validate))},
            fields=_fields,
            has_generation=False,
        ),
        name_rule="label",
    ),
)
