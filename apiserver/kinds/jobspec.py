"""The spec of a Job, also in a CronJob: defaults and validation (`pkg/apis/batch/validation`)."""

from __future__ import annotations

from collections.abc import Iterator

from apimachinery import field
from apimachinery.api import JobSpec
from apimachinery.errors import Cause
from apimachinery.kinds import checks, common
from apimachinery.kinds.pod.spec import validate_template
from apimachinery.kinds.pod.warnings import template_warnings
from apiserver.kinds import jobpolicies

RESTART_POLICIES = ("OnFailure", "Never")
MODES = ("NonIndexed", "Indexed")
MAX_PARALLEL = 100_000
# Jobs with more than _MANY indexes have lower limits for parallelism and failures.
_MANY, _MANY_PARALLEL, _MANY_FAILED = 100_000, 10_000, 10_000
_COUNTS = (
    "parallelism",
    "completions",
    "activeDeadlineSeconds",
    "backoffLimit",
    "ttlSecondsAfterFinished",
    "backoffLimitPerIndex",
    "maxFailedIndexes",
)


def default_policies(spec: JobSpec) -> None:
    """Set the default status "True" in the patterns for pod conditions."""
    for rule in (spec.get("podFailurePolicy") or {}).get("rules") or ():
        for pattern in rule.get("onPodConditions") or ():
            pattern.setdefault("status", "True")


def validate_job_spec(spec: JobSpec, path: str) -> Iterator[Cause]:
    """The rules for the spec of a Job, also in a CronJob. Upstream: `validateJobSpec`."""
    for name in _COUNTS:
        yield from common.non_negative(f"{path}.{name}", common.dig(spec, name))
    mode = spec.get("completionMode")
    yield from checks.supported(f"{path}.completionMode", mode, MODES)
    if mode == "Indexed":
        yield from _indexed(spec, path)
    yield from jobpolicies.validate(spec, path)
    yield from validate_template(spec.get("template") or {}, f"{path}.template")
    yield from _restart_policy(spec, f"{path}.template.spec.restartPolicy")


def _indexed(spec: JobSpec, path: str) -> Iterator[Cause]:
    completions, parallelism = spec.get("completions"), spec.get("parallelism") or 0
    if completions is None:
        yield field.required(f"{path}.completions", "when completion mode is Indexed")
    if parallelism > MAX_PARALLEL:
        detail = f"must be less than or equal to {MAX_PARALLEL} when completion mode is Indexed"
        yield field.invalid(f"{path}.parallelism", parallelism, detail)
    if (completions or 0) <= _MANY or spec.get("backoffLimitPerIndex") is None:
        return
    detail = f"when completions are above {_MANY} and used with backoff limit per index"
    if parallelism > _MANY_PARALLEL:
        text = f"must be less than or equal to {_MANY_PARALLEL} {detail}"
        yield field.invalid(f"{path}.parallelism", parallelism, text)
    failed = spec.get("maxFailedIndexes")
    if failed is None:
        text = f"must be specified when completions is above {_MANY}"
        yield field.required(f"{path}.maxFailedIndexes", text)
    elif failed > _MANY_FAILED:
        text = f"must be less than or equal to {_MANY_FAILED} {detail}"
        yield field.invalid(f"{path}.maxFailedIndexes", failed, text)


def _restart_policy(spec: JobSpec, path: str) -> Iterator[Cause]:
    """The restart policy must be OnFailure or Never, because other pods never complete."""
    policy = common.dig(spec, "template", "spec", "restartPolicy")
    if policy in ("Always", None, ""):
        yield field.required(path, 'valid values: "OnFailure", "Never"')
    elif policy not in RESTART_POLICIES:
        yield field.not_supported(path, policy, RESTART_POLICIES)
    elif spec.get("podFailurePolicy") is not None and policy != "Never":
        detail = 'only "Never" is supported when podFailurePolicy is specified'
        yield field.invalid(path, policy, detail)


def job_spec_warnings(spec: JobSpec, path: str) -> Iterator[str]:
    """Upstream: `WarningsForJobSpec`."""
    is_large = spec.get("completions", 0) > _MANY and spec.get("parallelism", 0) > _MANY_PARALLEL
    if is_large and spec.get("completionMode") == "Indexed":
        yield (
            f"{path}: In Indexed Jobs with a number of completions higher than 10^5 and a parallelism higher "
            "than 10^4, Kubernetes might not be able to track completedIndexes when a big number of indexes "
            "fail"
        )
    yield from template_warnings(spec.get("template", {}), f"{path}.template")
