"""Matches ReplicaSets with templates, and numbers their revisions (`kubectl rollout history`, `undo`). Pure.

A Deployment's history is nothing but its old ReplicaSets. Each holds a template, and an annotation with its
number.

Invariants:

- A set is found by comparing templates, never hashes. So a manager with another hash restarts no pod.
- Each set that we create has the hash as a label in its selector. So these never select each other's pods.

Upstream: `util/deployment_util.go` and `rollback.go` in `pkg/controller/deployment`.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from typing import cast

from apimachinery import objects
from apimachinery.api import (
    Deployment,
    ObjectMeta,
    OwnerReference,
    PodTemplateSpec,
    ReplicaSet,
)
from apimachinery.schema.units import POD_TEMPLATE, semantically_equal
from componentbase.tracing.objects import ANNOTATIONS as TRACE_ANNOTATIONS
from controllers.hashing import template_hash

HASH_LABEL = "pod-template-hash"
REVISION = "deployment.kubernetes.io/revision"
REVISION_HISTORY = "deployment.kubernetes.io/revision-history"
DESIRED = "deployment.kubernetes.io/desired-replicas"
MAXIMUM = "deployment.kubernetes.io/max-replicas"
ROLLBACK_TO = "deprecated.deployment.rollback.to"
_MAX_NAME = 253
_MAX_HISTORY = 2000  # characters of the revision-history annotation

# Annotations that are not copied from a Deployment to its ReplicaSets.
_OWN_ANNOTATIONS = frozenset(
    {
        "kubectl.kubernetes.io/last-applied-configuration",
        ROLLBACK_TO,
        REVISION,
        REVISION_HISTORY,
        DESIRED,
        MAXIMUM,
        *TRACE_ANNOTATIONS,
    }
)


def revision(obj: Deployment | ReplicaSet) -> int:
    """The revision annotation; 0 when absent or not a number."""
    try:
        return int(objects.annotations_of(obj).get(REVISION, "0"))
    except ValueError:
        return 0


def same_template(left: PodTemplateSpec, right: PodTemplateSpec) -> bool:
    """True if the templates are equal, apart from units and the hash label that the controller adds."""
    return semantically_equal(_without_hash(left), _without_hash(right), POD_TEMPLATE)


def _without_hash(template: PodTemplateSpec) -> PodTemplateSpec:
    """The template as the user wrote it: without our label, and without the empty fields that clients add."""
    metadata = cast("ObjectMeta", {field: value for field, value in objects.meta(template).items() if value})
    metadata.pop("creationTimestamp", None)
    if "labels" in metadata:
        metadata["labels"] = {key: value for key, value in metadata["labels"].items() if key != HASH_LABEL}
    return {"metadata": metadata, "spec": objects.spec(template)}


def creation_order(replica_set: ReplicaSet) -> tuple[float, str]:
    """A sort key: the oldest set first. Timestamps have whole seconds, so the name breaks ties."""
    return objects.created_at(replica_set), objects.name(replica_set)


def find_new(deployment: Deployment, owned: Iterable[ReplicaSet]) -> ReplicaSet | None:
    """The ReplicaSet with the Deployment's template. A race can create two; then the oldest counts."""
    template = objects.spec(deployment)["template"]
    for candidate in sorted(owned, key=creation_order):
        if same_template(objects.spec(candidate).get("template") or {}, template):
            return candidate
    return None


def build_new(
    deployment: Deployment, reference: OwnerReference, *, size: int, maximum: int, new_revision: int
) -> ReplicaSet:
    """The ReplicaSet for the Deployment's current template."""
    wanted = objects.spec(deployment)
    hashed = template_hash(
        _without_hash(wanted["template"]), objects.status(deployment).get("collisionCount")
    )
    template = wanted["template"]
    labels = {**objects.labels(template), HASH_LABEL: hashed}
    selector = wanted["selector"]
    match = {**(selector.get("matchLabels") or {}), HASH_LABEL: hashed}
    return {
        "apiVersion": "apps/v1",
        "kind": "ReplicaSet",
        "metadata": {
            "name": f"{objects.name(deployment)[: _MAX_NAME - len(hashed) - 1]}-{hashed}",
            "namespace": objects.namespace(deployment),
            "labels": labels,
            "annotations": {
                **inherited_annotations(deployment),
                REVISION: str(new_revision),
                DESIRED: str(objects.replicas(deployment)),
                MAXIMUM: str(maximum),
            },
            "ownerReferences": [reference],
        },
        "spec": {
            "replicas": size,
            "minReadySeconds": int(wanted.get("minReadySeconds") or 0),
            "selector": {**selector, "matchLabels": match},
            "template": {**template, "metadata": {**objects.meta(template), "labels": labels}},
        },
    }


def inherited_annotations(obj: Deployment | ReplicaSet) -> dict[str, str]:
    """The annotations that pass between a Deployment and its new set."""
    return {key: value for key, value in objects.annotations_of(obj).items() if key not in _OWN_ANNOTATIONS}


def renewed_annotations(deployment: Deployment, new: ReplicaSet, new_revision: int) -> dict[str, str]:
    """The annotations of an existing ReplicaSet that is, or becomes again, the current one.

    A rollback gives an old ReplicaSet the next revision; its former revision goes into its history.
    """
    current = dict(objects.annotations_of(new))
    renewed = {**current, **inherited_annotations(deployment)}
    old_revision = revision(new)
    if old_revision < new_revision:
        renewed[REVISION] = str(new_revision)
        if REVISION in current:
            renewed[REVISION_HISTORY] = _append_to_history(
                current.get(REVISION_HISTORY, ""), current[REVISION]
            )
    return renewed


def _append_to_history(history: str, entry: str) -> str:
    """Add a number to a list with commas. The oldest ones go when it gets too long."""
    entries = [*filter(None, history.split(",")), entry]
    while len(entries) > 1 and len(",".join(entries)) > _MAX_HISTORY:
        entries.pop(0)
    return ",".join(entries)


@dataclass(frozen=True, slots=True)
class Rollback:
    """The Deployment after a rollback by annotation, and the event about it."""

    deployment: Deployment
    type: str
    reason: str
    message: str


def compute_rollback(deployment: Deployment, owned: Sequence[ReplicaSet]) -> Rollback | None:
    """Restore the revision that the annotation names; 0 is the previous one. None without such a request."""
    annotations = dict(objects.annotations_of(deployment))
    text = annotations.pop(ROLLBACK_TO, "")
    if not (text.isascii() and text.isdigit()):
        return None
    # The annotation is removed even if the request fails, or every sync would try it again.
    answered = deployment.copy()
    answered["metadata"] = {**objects.meta(deployment), "annotations": annotations}

    number = int(text) or _previous_revision(owned)
    targets = [replica_set for replica_set in owned if revision(replica_set) == number]
    if not number or not targets:
        what = "the revision to rollback to" if number else "last revision"
        return Rollback(answered, "Warning", "DeploymentRollbackRevisionNotFound", f"Unable to find {what}.")
    template = objects.spec(targets[0])["template"]
    name = f'deployment "{objects.name(deployment)}"'
    if same_template(template, objects.spec(deployment)["template"]):
        message = f"The rollback revision contains the same template as current {name}"
        return Rollback(answered, "Warning", "DeploymentRollbackTemplateUnchanged", message)

    # The user's annotations go back too, since they describe the template (`change-cause`).
    own = {key: value for key, value in annotations.items() if key in _OWN_ANNOTATIONS}
    answered["metadata"]["annotations"] = own | inherited_annotations(targets[0])
    answered["spec"] = {**objects.spec(deployment), "template": _without_hash(template)}
    return Rollback(answered, "Normal", "DeploymentRollback", f"Rolled back {name} to revision {number}")


def _previous_revision(sets: Iterable[ReplicaSet]) -> int:
    """The second highest revision; 0 if there is none."""
    numbers = sorted(revision(replica_set) for replica_set in sets)
    return numbers[-2] if len(numbers) >= 2 else 0


def max_revision(sets: Iterable[ReplicaSet]) -> int:
    return max((revision(replica_set) for replica_set in sets), default=0)


def obsolete(deployment: Deployment, old: Sequence[ReplicaSet]) -> list[ReplicaSet]:
    """Old ReplicaSets beyond `revisionHistoryLimit`, lowest revisions first; only those without pods."""
    limit = objects.spec(deployment).get("revisionHistoryLimit")
    if limit is None:
        return []
    alive = sorted(
        (replica_set for replica_set in old if not objects.is_terminating(replica_set)),
        key=lambda replica_set: (revision(replica_set), objects.created_at(replica_set)),
    )
    surplus = alive[: max(len(alive) - int(limit), 0)]
    return [replica_set for replica_set in surplus if _is_empty(replica_set)]


def _is_empty(replica_set: ReplicaSet) -> bool:
    """True if the set wants no pods and has none. A status from before its last change proves nothing."""
    status = objects.status(replica_set)
    if status.get("observedGeneration", 0) < objects.generation(replica_set):
        return False
    return objects.replicas(replica_set) == 0 and not status.get("replicas")


def size_annotations(replica_set: ReplicaSet, *, desired: int, maximum: int) -> dict[str, str]:
    """The annotations of `replica_set` with the sizes that proportional scaling needs later."""
    return {**objects.annotations_of(replica_set), DESIRED: str(desired), MAXIMUM: str(maximum)}
