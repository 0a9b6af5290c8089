"""Validation of updates of a pod.
Only a few fields can change, and some more while the pod has scheduling gates.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Any

from apimachinery import field, meta, objects
from apimachinery.api import NodeSelectorTerm, Pod, PodSchedulingGate, PodSpec, Toleration
from apimachinery.errors import Cause
from apimachinery.kinds import checks, common
from apimachinery.kinds.common import spec_of
from apimachinery.kinds.pod import annotations as marks
from apimachinery.kinds.pod.context import CONTAINER_LISTS, Spec
from apimachinery.kinds.pod.placement import REQUIRED
from apimachinery.kinds.pod.spec import validate_pod
from apimachinery.objects import annotations_of

_UPDATE_RULE = (
    "pod updates may not change fields other than `spec.containers[*].image`,`spec.initContainers[*].image`,"
    "`spec.activeDeadlineSeconds`,`spec.tolerations` (only additions to existing tolerations),"
    "`spec.terminationGracePeriodSeconds` (allow it to be set to 1 if it was previously negative)"
)
_ADDITIONS = "only additions are allowed (no mutations or deletions)"


def revalidate(new: Pod, old: Pod) -> Iterator[Cause]:
    """Most updates change only labels or finalizers, which the rules of a pod do not read."""
    if spec_of(new) != spec_of(old) or annotations_of(new) != annotations_of(old):
        yield from validate_pod(new)
    prefix = objects.meta(new).get("generateName")
    if prefix and prefix != objects.meta(old).get("generateName"):
        for problem in meta.dns1123_subdomain(meta.mask_trailing_dash(prefix)):
            yield field.invalid("metadata.generateName", prefix, problem)


def validate_update(new: Pod, old: Pod) -> Iterator[Cause]:
    """Upstream: `ValidatePodUpdate`."""
    if annotations_of(new) != annotations_of(old):
        yield from marks.validate_changes(annotations_of(new), annotations_of(old), "metadata.annotations")
    fresh, stored = spec_of(new), spec_of(old)
    if fresh == stored:
        return
    for kind in CONTAINER_LISTS:
        if len(fresh.get(kind) or ()) != len(stored.get(kind) or ()):
            yield field.forbidden(f"spec.{kind}", "pod updates may not add or remove containers")
            return
    deadline = list(_deadline(fresh.get("activeDeadlineSeconds"), stored.get("activeDeadlineSeconds")))
    yield from deadline
    if deadline and fresh.get("activeDeadlineSeconds") is not None:
        return
    yield from _tolerations(fresh.get("tolerations") or (), stored.get("tolerations") or ())
    yield from _gates(fresh.get("schedulingGates") or (), stored.get("schedulingGates") or ())
    if stored.get("schedulingGates"):
        yield from _narrower(fresh, stored)
    changed = [name for name in sorted({*fresh, *stored}) if _differs(name, fresh, stored)]
    if changed:
        yield field.forbidden("spec", f"{_UPDATE_RULE}\nchanged: {', '.join(changed)}")


def _deadline(new: int | None, old: int | None) -> Iterator[Cause]:
    path = "spec.activeDeadlineSeconds"
    if new is None:
        if old is not None:
            yield field.invalid(path, None, "must not update from a positive integer to nil value")
    elif not 0 <= new <= checks.INT32_MAX:
        yield field.invalid(path, new, checks.between(0, checks.INT32_MAX))
    elif old is not None and new > old:
        yield field.invalid(path, new, "must be less than or equal to previous value")


def _tolerations(new: Sequence[Toleration], old: Sequence[Toleration]) -> Iterator[Cause]:
    """Upstream: `validateOnlyAddedTolerations`."""
    kept = [_without(toleration, "tolerationSeconds") for toleration in new]
    if any(_without(toleration, "tolerationSeconds") not in kept for toleration in old):
        detail = "existing toleration can not be modified except its tolerationSeconds"
        yield field.forbidden("spec.tolerations", detail)


def _without(item: Spec, *names: str) -> dict[str, Any]:
    return {key: value for key, value in item.items() if key not in names}


def _gates(new: Sequence[PodSchedulingGate], old: Sequence[PodSchedulingGate]) -> Iterator[Cause]:
    """Upstream: `validateOnlyDeletedSchedulingGates`."""
    known = {gate.get("name") for gate in old}
    for at, gate in enumerate(new):
        if gate.get("name") not in known:
            detail = f"only deletion is allowed, but found new scheduling gate '{gate.get('name')}'"
            yield field.forbidden(f"spec.schedulingGates[{at}].name", detail)


def _differs(name: str, new: Spec, old: Spec) -> bool:
    """True if the member was changed in a way that updates do not allow."""
    fresh, stored = new.get(name), old.get(name)
    if fresh == stored or name in ("activeDeadlineSeconds", "tolerations", "schedulingGates"):
        return False
    if name in CONTAINER_LISTS:
        return [_without(item, "image") for item in fresh or ()] != [
            _without(item, "image") for item in stored or ()
        ]
    if name == "terminationGracePeriodSeconds":
        return not ((stored or 0) < 0 and fresh == 1)
    if old.get("schedulingGates") and name == "nodeSelector":
        return False
    if old.get("schedulingGates") and name == "affinity":
        return _without(fresh or {}, "nodeAffinity") != _without(stored or {}, "nodeAffinity")
    return True


# -- gated pods ---------------------------------------------------------------------------------------------


def _narrower(new: PodSpec, old: PodSpec) -> Iterator[Cause]:
    """The node selection of a pod with scheduling gates can only become stricter.

    Upstream: `validateNodeSelectorMutation` and `validateNodeAffinityMutation`.
    """
    wanted, given = new.get("nodeSelector") or {}, old.get("nodeSelector") or {}
    if not given.items() <= wanted.items():
        detail = "only additions to spec.nodeSelector are allowed (no mutations or deletions)"
        yield field.invalid("spec.nodeSelector", wanted, detail)
    before, after = _terms(old), _terms(new)
    path = f"spec.affinity.nodeAffinity.{REQUIRED}.nodeSelectorTerms"
    if not before:
        return
    if len(before) != len(after):
        detail = "no additions/deletions to non-empty NodeSelectorTerms list are allowed"
        yield field.invalid(path, after or None, detail)
        return
    for at, (term, stored) in enumerate(zip(after, before, strict=True)):
        if not _only_adds(term, stored):
            yield field.invalid(f"{path}[{at}]", dict(term), _ADDITIONS)


def _terms(spec: PodSpec) -> Sequence[NodeSelectorTerm]:
    return common.dig(spec, "affinity", "nodeAffinity", REQUIRED, "nodeSelectorTerms") or ()


def _only_adds(new: NodeSelectorTerm, old: NodeSelectorTerm) -> bool:
    """Upstream: `validateNodeSelectorTermHasOnlyAdditions`."""
    expressions, fields = old.get("matchExpressions") or [], old.get("matchFields") or []
    if not expressions and not fields:
        return not new.get("matchExpressions") and not new.get("matchFields")
    keeps_expressions = (new.get("matchExpressions") or [])[: len(expressions)] == expressions
    keeps_fields = (new.get("matchFields") or [])[: len(fields)] == fields
    return keeps_expressions and keeps_fields
