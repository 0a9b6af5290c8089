"""What a Job adds to the template of each pod: the finalizer, and the pod's index. Pure.

The index has several readers. The controller reads the annotation, and selectors read the label. The program
reads a variable, and its peers find it by its host name.

Upstream: `pkg/controller/job/indexed_job_utils.go`.
"""

from __future__ import annotations

from apimachinery import objects
from apimachinery.api import (
    Container,
    EnvVar,
    Job,
    Pod,
    PodTemplateSpec,
)
from controllers.job import indexes, jobspec, policy, tracking

MAX_PREFIX = 58  # the API shortens a longer generateName
_INDEX_VARIABLE = "JOB_COMPLETION_INDEX"


def build_template(job: Job, index: int | None, predecessor: Pod | None) -> PodTemplateSpec:
    """The template of one pod. `predecessor` is the failed pod of the same index that it replaces."""
    template = objects.spec(job)["template"]
    metadata = objects.meta(template).copy()
    spec = template["spec"].copy()
    finalizers = [*objects.finalizers(template), tracking.FINALIZER]
    metadata["finalizers"] = list(dict.fromkeys(finalizers))
    if index is None:
        return {"metadata": metadata, "spec": spec}

    metadata["annotations"] = {**objects.annotations_of(template), indexes.INDEX: str(index)}
    if jobspec.has_backoff_limit_per_index(job):
        metadata["annotations"] |= _failure_annotations(job, predecessor)
    metadata["labels"] = {**objects.labels(template), indexes.INDEX: str(index)}
    spec["hostname"] = f"{objects.name(job)}-{index}"
    for field in ("initContainers", "containers"):
        if spec.get(field):
            spec[field] = [_with_index_variable(container) for container in spec[field]]
    return {"metadata": metadata, "spec": spec}


def name_prefix(job: Job, index: int | None) -> str:
    """The generateName of a pod. A long name is shortened, so that the index stays in it."""
    if index is None:
        return f"{objects.name(job)}-"
    suffix = f"-{index}-"
    return objects.name(job)[: MAX_PREFIX - len(suffix)] + suffix


def _failure_annotations(job: Job, predecessor: Pod | None) -> dict[str, str]:
    """The failures of the index so far: those that the predecessor knew of, and its own."""
    if predecessor is None:
        return {indexes.FAILURES: "0"}
    counted = indexes.failures_of(predecessor)
    ignored = indexes.ignored_failures_of(predecessor)
    if policy.ignores_failure(job, predecessor):
        ignored += 1
    else:
        counted += 1
    annotations = {indexes.FAILURES: str(counted)}
    if ignored:
        annotations[indexes.IGNORED_FAILURES] = str(ignored)
    return annotations


def _with_index_variable(container: Container) -> Container:
    variables = container.get("env") or []
    if any(variable.get("name") == _INDEX_VARIABLE for variable in variables):
        return container
    from_label: EnvVar = {
        "name": _INDEX_VARIABLE,
        "valueFrom": {"fieldRef": {"apiVersion": "v1", "fieldPath": f"metadata.labels['{indexes.INDEX}']"}},
    }
    return {**container, "env": [*variables, from_label]}
