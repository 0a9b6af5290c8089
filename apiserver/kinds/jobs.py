"""Jobs."""

from __future__ import annotations

import copy
from collections.abc import Iterator, Mapping
from typing import Any

from apimachinery import field, meta, selectors
from apimachinery import objects as o
from apimachinery.api import Job, PodTemplateSpec
from apimachinery.errors import Cause
from apimachinery.kinds import common
from apimachinery.kinds.common import Since, column, spec_of, status_of
from apimachinery.kinds.pod.defaults import default_template
from apimachinery.objects import Object
from apimachinery.scheme import Kind, Strategy
from apiserver.kinds import workloads
from apiserver.kinds.jobspec import default_policies, job_spec_warnings, validate_job_spec
from apiserver.kinds.jobstatus import has, validate_status
from componentbase import features

BACKOFF_LIMIT = 6
IMMUTABLE = (
    "selector",
    "completionMode",
    "podFailurePolicy",
    "backoffLimitPerIndex",
    "managedBy",
    "successPolicy",
)
_UID_LABELS = ("controller-uid", "batch.kubernetes.io/controller-uid")
_NAME_LABELS = ("job-name", "batch.kubernetes.io/job-name")


def _default(job: Job) -> None:
    """Upstream: `SetDefaults_Job`."""
    spec = job.setdefault("spec", {})
    default_template(spec.setdefault("template", {}))
    if "completions" not in spec and "parallelism" not in spec:
        spec["completions"] = 1
    spec.setdefault("parallelism", 1)
    spec.setdefault("backoffLimit", 2**31 - 1 if "backoffLimitPerIndex" in spec else BACKOFF_LIMIT)
    spec.setdefault("completionMode", "NonIndexed")
    spec.setdefault("suspend", False)
    spec.setdefault("manualSelector", False)
    if "podReplacementPolicy" not in spec:
        spec["podReplacementPolicy"] = "Failed" if "podFailurePolicy" in spec else "TerminatingOrFailed"
    default_policies(spec)
    if "selector" in spec:  # without a selector, the template does not have all its labels yet
        _default_labels(job)


def _default_labels(job: Job) -> None:
    """A Job without labels gets the labels of its pods."""
    labels = common.dig(job, "spec", "template", "metadata", "labels")
    if labels and not o.labels(job) and not any(map(meta.label_value, labels.values())):
        job.setdefault("metadata", {})["labels"] = dict(labels)


def _own_labels(job: Job) -> dict[str, str]:
    """The labels that identify the pods of this Job."""
    return {
        **dict.fromkeys(_UID_LABELS, o.uid(job)),
        **dict.fromkeys(_NAME_LABELS, o.name(job)),
    }


def _prepare_create(job: Job) -> None:
    """Add the Job's uid to its selector and to the labels of its pods, unless `manualSelector` is set.

    Upstream: `generateSelector`.
    """
    job["status"] = {}
    spec = spec_of(job)
    if not spec.get("manualSelector"):
        labels = spec["template"].setdefault("metadata", {}).setdefault("labels", {})
        for key, value in _own_labels(job).items():
            labels.setdefault(key, value)
        wanted = spec.setdefault("selector", {}).setdefault("matchLabels", {})
        wanted.setdefault(_UID_LABELS[1], o.uid(job))
    _default_labels(job)


def _validate_spec(job: Job) -> Iterator[Cause]:
    """Upstream: `ValidateJobSpec`."""
    spec = spec_of(job)
    yield from validate_job_spec(spec, "spec")
    selector = spec.get("selector")
    if selector is None:
        yield field.required("spec.selector")
    else:
        yield from selectors.validate_label_selector(selector, "spec.selector")
    if workloads.is_selector(selector):
        yield from workloads.validate_match(spec)
    yield from _name_fits_index(job)


def _validate(job: Job) -> Iterator[Cause]:
    """Upstream: `ValidateJobCreate`."""
    if "selector" in spec_of(job) and not spec_of(job).get("manualSelector"):
        yield from _generated_selector(job)
    yield from _validate_spec(job)


def _generated_selector(job: Job) -> Iterator[Cause]:
    """Refuse a selector or labels that differ from the generated ones.

    Upstream: `validateGeneratedSelector`.
    """
    spec, own = spec_of(job), _own_labels(job)
    labels = common.dig(spec, "template", "metadata", "labels") or {}
    for key, value in own.items():
        if key not in labels:
            yield field.required(f"spec.template.metadata.labels[{key}]", f"must be '{value}'")
        elif labels[key] != value:
            yield field.invalid(f"spec.template.metadata.labels[{key}]", labels, f"must be '{value}'")
    selector = spec.get("selector")
    if workloads.is_selector(selector) and not selectors.label_selector_from(selector).matches(own):
        yield field.invalid("spec.selector", selector, "`selector` not auto-generated")


def _name_fits_index(job: Job) -> Iterator[Cause]:
    """The pods of an indexed Job have its name and their index. The longest of these names must be valid."""
    spec, name = spec_of(job), o.name(job)
    completions = spec.get("completions") or 0
    last = f"{name}-{completions - 1}"
    if spec.get("completionMode") == "Indexed" and completions > 0 and meta.dns1123_label(last):
        detail = f"will not able to create pod with invalid DNS label: {last}"
        yield field.invalid("metadata.name", name, detail)


def _warnings(job: Job, old: Job | None) -> Iterator[str]:
    if old is None:
        yield from workloads.name_warnings(job)
    if old is None or spec_of(job) != spec_of(old):
        yield from job_spec_warnings(spec_of(job), "spec")


# -- updates ------------------------------------------------------------------------------------------------


def _validate_changes(new: Job, old: Job) -> Iterator[Cause]:
    """Upstream: `ValidateJobSpecUpdate`."""
    fresh, stored = spec_of(new), spec_of(old)
    completions = fresh.get("completions")
    if fresh.get("completionMode") != "Indexed":
        yield from common.immutable("spec.completions", completions, stored.get("completions"))
    elif completions not in (None, stored.get("completions"), fresh.get("parallelism")):
        detail = "can only be modified in tandem with spec.parallelism"
        yield field.invalid("spec.completions", completions, detail)
    for name in IMMUTABLE:
        yield from common.immutable(f"spec.{name}", fresh.get(name), stored.get(name))
    yield from _template_changes(fresh["template"], stored["template"], old)


def _template_changes(new: PodTemplateSpec, old: o.AnyObject, job: Job) -> Iterator[Cause]:
    """While a Job is suspended, the scheduling fields and the resources of its template can change.

    Upstream: `validatePodTemplateUpdate`.
    """
    if not spec_of(job).get("suspend"):
        yield from common.immutable("spec.template", new, old)
        return
    never_started = not status_of(job).get("startTime")
    has_no_pods = (never_started or has(job, "Suspended")) and not status_of(job).get("active")
    may_move = (
        has_no_pods if features.enabled("MutableSchedulingDirectivesForSuspendedJobs") else never_started
    )
    if may_move:
        old = _with_directives(old, new)
    if not (has_no_pods and features.enabled("MutablePodResourcesForSuspendedJobs")):
        yield from common.immutable("spec.template", new, old)
        return
    before, after = copy.deepcopy(old.get("spec") or {}), new.get("spec") or {}
    for kind in ("containers", "initContainers"):
        resources = {item.get("name"): item.get("resources") for item in common.dig(after, kind) or ()}
        for item in before.get(kind) or ():
            item["resources"] = resources.get(item.get("name"))
    yield from common.immutable("spec.template.spec", after, before)


def _with_directives(old: Mapping[str, Any], new: Mapping[str, Any]) -> Object:
    """The old template with the labels, annotations and scheduling fields of the new one."""
    out = copy.deepcopy(dict(old))
    for name in ("labels", "annotations"):
        common.restore(out.setdefault("metadata", {}), new.get("metadata") or {}, name)
    spec, wanted = out["spec"], new.get("spec") or {}
    for name in ("nodeSelector", "tolerations", "schedulingGates"):
        common.restore(spec, wanted, name)
    affinity = {key: value for key, value in (spec.get("affinity") or {}).items() if key != "nodeAffinity"}
    if (nodes := common.dig(wanted, "affinity", "nodeAffinity")) is not None:
        affinity["nodeAffinity"] = nodes
    spec.pop("affinity", None)
    if affinity or wanted.get("affinity") is not None:
        spec["affinity"] = affinity
    return out


# -- printing -----------------------------------------------------------------------------------------------


def _status(job: Job) -> str:
    """Upstream: `printJob`."""
    for condition in ("Complete", "Failed"):
        if has(job, condition):
            return condition
    if o.is_terminating(job):
        return "Terminating"
    for condition in ("Suspended", "FailureTarget", "SuccessCriteriaMet"):
        if has(job, condition):
            return condition
    return "Running"


def _completions(job: Job) -> str:
    spec, done = spec_of(job), status_of(job).get("succeeded", 0)
    if spec.get("completions") is not None:
        return f"{done}/{spec['completions']}"
    parallel = spec.get("parallelism") or 0
    return f"{done}/1 of {parallel}" if parallel > 1 else f"{done}/1"


def _duration(job: Job) -> Since | str:
    status = status_of(job)
    if not status.get("startTime"):
        return ""
    return Since(status["startTime"], until=status.get("completionTime"))


def _fields(job: Job) -> Mapping[str, str]:
    return {"status.successful": str(status_of(job).get("succeeded", 0))}


JOB = Kind(
    group="batch",
    version="v1",
    kind="Job",
    resource="jobs",
    namespaced=True,
    categories=common.ALL,
    subresources=("status",),
    columns=(
        common.NAME,
        column("Status", _status),
        column("Completions", _completions),
        column("Duration", _duration),
        common.AGE,
        common.CONTAINERS,
        common.IMAGES,
        common.SELECTOR,
    ),
    strategy=Strategy(
        default=_default,
        prepare_create=_prepare_create,
        validate=_validate,
        revalidate=workloads.on_change(_validate_spec),
        validate_update=_validate_changes,
        status_validate_update=validate_status,
        warnings=_warnings,
        fields=_fields,
        default_propagation="Orphan",
        delete_warning=(
            "child pods are preserved by default when jobs are deleted; set propagationPolicy=Background to "
            "remove them or set propagationPolicy=Orphan to suppress this warning"
        ),
    ),
)

KINDS = (JOB,)
