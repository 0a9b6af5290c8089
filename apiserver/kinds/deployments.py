"""Deployments."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any

from apimachinery import field
from apimachinery.errors import Cause
from apimachinery.kinds import common
from apimachinery.kinds.common import column, number, spec_of
from apimachinery.objects import Object
from apimachinery.scheme import Kind, Scale, Strategy
from apiserver.kinds import workloads

PROGRESS_SECONDS = 600
SLACK = "25%"


def _default(deployment: Object) -> None:
    spec = workloads.default_workload(deployment)
    spec.setdefault("replicas", 1)
    strategy = spec.setdefault("strategy", {})
    if strategy.setdefault("type", "RollingUpdate") == "RollingUpdate":
        rolling = strategy.setdefault("rollingUpdate", {})
        rolling.setdefault("maxUnavailable", SLACK)
        rolling.setdefault("maxSurge", SLACK)
    spec.setdefault("revisionHistoryLimit", workloads.HISTORY)
    spec.setdefault("progressDeadlineSeconds", PROGRESS_SECONDS)


def validate_rolling(rolling: Mapping[str, Any], path: str) -> Iterator[Cause]:
    """maxUnavailable and maxSurge are numbers or percentages. They cannot both be zero."""
    unavailable, surge = rolling.get("maxUnavailable", 0), rolling.get("maxSurge", 0)
    yield from common.int_or_percent(f"{path}.maxUnavailable", unavailable)
    yield from common.int_or_percent(f"{path}.maxSurge", surge)
    if common.is_zero(unavailable) and common.is_zero(surge):
        yield field.invalid(f"{path}.maxUnavailable", unavailable, "may not be 0 when `maxSurge` is 0")
    yield from common.at_most_whole(f"{path}.maxUnavailable", unavailable)


def _strategy(strategy: Mapping[str, Any], path: str) -> Iterator[Cause]:
    kind, rolling = strategy.get("type"), strategy.get("rollingUpdate")
    if kind == "RollingUpdate":
        yield from validate_rolling(rolling or {}, f"{path}.rollingUpdate")
    elif kind != "Recreate":
        yield field.not_supported(path, dict(strategy), ("Recreate", "RollingUpdate"))
    elif rolling is not None:
        detail = "may not be specified when strategy `type` is 'Recreate'"
        yield field.forbidden(f"{path}.rollingUpdate", detail)


def _validate(deployment: Object) -> Iterator[Cause]:
    spec = spec_of(deployment)
    yield from workloads.validate_counts(spec, "replicas")
    yield from workloads.validate_replicated(spec)
    yield from _strategy(spec.get("strategy") or {}, "spec.strategy")
    yield from workloads.validate_counts(
        spec, "minReadySeconds", "revisionHistoryLimit", "progressDeadlineSeconds"
    )
    deadline = spec.get("progressDeadlineSeconds")
    if deadline is not None and deadline <= (spec.get("minReadySeconds") or 0):
        detail = "must be greater than minReadySeconds"
        yield field.invalid("spec.progressDeadlineSeconds", deadline, detail)


_BOUNDED = ("updatedReplicas", "readyReplicas", "availableReplicas")


KINDS = (
    Kind(
        group="apps",
        version="v1",
        kind="Deployment",
        resource="deployments",
        namespaced=True,
        short_names=("deploy",),
        categories=common.ALL,
        subresources=("scale", "status"),
        columns=(
            common.NAME,
            workloads.READY,
            column("Up-to-date", number("status", "updatedReplicas")),
            column("Available", number("status", "availableReplicas")),
            common.AGE,
            common.CONTAINERS,
            common.IMAGES,
            common.SELECTOR,
        ),
        strategy=Strategy(
            default=_default,
            prepare_create=common.drop_status,
            validate=_validate,
            revalidate=workloads.on_change(_validate),
            validate_update=workloads.validate_immutable("selector"),
            status_keeps_metadata=("labels",),
            status_validate_update=workloads.status_rules(
                ("replicas", *_BOUNDED, "unavailableReplicas", "terminatingReplicas"), _BOUNDED
            ),
            warnings=workloads.warnings(),
            generation_counts="annotations",
        ),
        scale=Scale(),
    ),
)
