"""DaemonSets, and ControllerRevisions, which store the history of DaemonSets and StatefulSets."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any

from apimachinery import field, selectors
from apimachinery import objects as o
from apimachinery.errors import Cause
from apimachinery.kinds import common
from apimachinery.kinds.common import NONE, column, number, spec_of
from apimachinery.kinds.pod.spec import validate_template
from apimachinery.kinds.pod.warnings import template_warnings
from apimachinery.objects import Object
from apimachinery.schema.units import POD_TEMPLATE, semantically_equal
from apimachinery.scheme import Kind, Strategy
from apiserver.kinds import workloads


def _default(daemon_set: Object) -> None:
    spec = workloads.default_workload(daemon_set)
    strategy = spec.setdefault("updateStrategy", {})
    if strategy.setdefault("type", "RollingUpdate") == "RollingUpdate":
        rolling = strategy.setdefault("rollingUpdate", {})
        rolling.setdefault("maxUnavailable", 1)
        rolling.setdefault("maxSurge", 0)
    elif "rollingUpdate" in strategy:  # Kubernetes' internal type has plain numbers here
        strategy["rollingUpdate"] = {"maxUnavailable": 0, "maxSurge": 0} | strategy["rollingUpdate"]
    spec.setdefault("revisionHistoryLimit", workloads.HISTORY)
    # Upstream's decoding adds this, so the client becomes its field manager. The real count is set later.
    if TEMPLATE_GENERATION not in o.annotations_of(daemon_set):
        _count_templates(daemon_set, 0)


def _rolling(rolling: Mapping[str, Any], path: str) -> Iterator[Cause]:
    """Exactly one of maxUnavailable and maxSurge must be above zero."""
    unavailable, surge = rolling.get("maxUnavailable", 0), rolling.get("maxSurge", 0)
    for name, value in (("maxUnavailable", unavailable), ("maxSurge", surge)):
        yield from common.int_or_percent(f"{path}.{name}", value)
        yield from common.at_most_whole(f"{path}.{name}", value)
    if common.is_zero(unavailable) and common.is_zero(surge):
        yield field.required(f"{path}.maxUnavailable", "cannot be 0 when maxSurge is 0")
    elif not common.is_zero(unavailable) and not common.is_zero(surge):
        yield field.invalid(f"{path}.maxSurge", surge, "may not be set when maxUnavailable is non-zero")


def _validate(daemon_set: Object) -> Iterator[Cause]:
    spec = spec_of(daemon_set)
    selector = spec.get("selector")
    if selector is not None:
        yield from workloads.validate_selector(selector, "daemonset")
    if workloads.is_selector(selector):
        yield from workloads.validate_match(spec)
    yield from validate_template(spec.get("template") or {}, "spec.template")
    yield from workloads.validate_running(spec, "DaemonSet")
    yield from workloads.validate_counts(spec, "minReadySeconds", "revisionHistoryLimit")
    strategy = spec.get("updateStrategy") or {}
    if strategy.get("type") == "RollingUpdate":
        yield from _rolling(strategy.get("rollingUpdate") or {}, "spec.updateStrategy.rollingUpdate")
    elif strategy.get("type") != "OnDelete":
        yield field.not_supported("spec.updateStrategy", dict(strategy), ("RollingUpdate", "OnDelete"))


def _warnings(new: Object, old: Object | None) -> Iterator[str]:
    if old is None or spec_of(new)["template"] != spec_of(old)["template"]:
        yield from template_warnings(spec_of(new)["template"], "spec.template")


_STATUS_COUNTS = ("currentNumberScheduled", "numberMisscheduled", "desiredNumberScheduled", "numberReady")
# Old clients read the number of template changes from this annotation. Only the server sets it.
TEMPLATE_GENERATION = "deprecated.daemonset.template.generation"


def _prepare_create(daemon_set: Object) -> None:
    daemon_set["status"] = dict.fromkeys(_STATUS_COUNTS, 0)
    _count_templates(daemon_set, max(_template_count(daemon_set), 1))  # a restored one keeps its count


def _count_templates(daemon_set: Object, count: int) -> None:
    annotations = dict(o.annotations_of(daemon_set))
    daemon_set.setdefault("metadata", {})["annotations"] = {**annotations, TEMPLATE_GENERATION: str(count)}


def _template_count(daemon_set: Object) -> int:
    text = o.annotations_of(daemon_set).get(TEMPLATE_GENERATION, "1")
    return selectors.parse_integer(text) or 1


def _prepare_update(new: Object, old: Object) -> None:
    changed = not semantically_equal(spec_of(new).get("template"), spec_of(old).get("template"), POD_TEMPLATE)
    _count_templates(new, _template_count(old) + changed)


def _prepare_status(new: Object, old: Object) -> None:
    _count_templates(new, _template_count(old))


def _node_selector(daemon_set: Object) -> str:
    return common.labels_text(common.dig(daemon_set, "spec", "template", "spec", "nodeSelector"))


DAEMON_SET = Kind(
    group="apps",
    version="v1",
    kind="DaemonSet",
    resource="daemonsets",
    namespaced=True,
    short_names=("ds",),
    categories=common.ALL,
    subresources=("status",),
    columns=(
        common.NAME,
        column("Desired", number("status", "desiredNumberScheduled"), "integer"),
        column("Current", number("status", "currentNumberScheduled"), "integer"),
        column("Ready", number("status", "numberReady"), "integer"),
        column("Up-to-date", number("status", "updatedNumberScheduled"), "integer"),
        column("Available", number("status", "numberAvailable"), "integer"),
        column("Node Selector", _node_selector),
        common.AGE,
        common.CONTAINERS,
        common.IMAGES,
        common.SELECTOR,
    ),
    strategy=Strategy(
        default=_default,
        prepare_create=_prepare_create,
        prepare_update=_prepare_update,
        validate=_validate,
        revalidate=workloads.on_change(_validate),
        validate_update=workloads.validate_immutable("selector"),
        status_prepare_update=_prepare_status,
        status_validate_update=workloads.status_rules(
            (*_STATUS_COUNTS, "updatedNumberScheduled", "numberAvailable", "numberUnavailable")
        ),
        warnings=_warnings,
    ),
)


# -- ControllerRevision -------------------------------------------------------------------------------------


def _validate_revision(revision: Object) -> Iterator[Cause]:
    yield from common.non_negative("revision", revision.get("revision"))


def _validate_new_revision(revision: Object) -> Iterator[Cause]:
    yield from _validate_revision(revision)
    if revision.get("data") is None:
        yield field.required("data", "data is mandatory")
    elif not isinstance(revision["data"], dict):
        yield field.required("data", "data must be a valid JSON object")


def _validate_revision_update(new: Object, old: Object) -> Iterator[Cause]:
    yield from common.immutable("data", new.get("data"), old.get("data"))


def _controller(revision: Object) -> str:
    ref = o.controller_of(revision)
    if ref is None:
        return NONE
    group = str(ref.get("apiVersion", "")).rpartition("/")[0]
    kind = str(ref.get("kind", "")).lower()
    return f"{kind}.{group}/{ref.get('name', '')}" if group else f"{kind}/{ref.get('name', '')}"


CONTROLLER_REVISION = Kind(
    group="apps",
    version="v1",
    kind="ControllerRevision",
    resource="controllerrevisions",
    namespaced=True,
    columns=(
        common.NAME,
        column("Controller", _controller),
        column("Revision", number("revision"), "integer"),
        common.AGE,
    ),
    strategy=Strategy(
        validate=_validate_new_revision,
        revalidate=common.revalidate(_validate_revision),
        validate_update=_validate_revision_update,
        has_generation=False,
    ),
)

KINDS = (DAEMON_SET, CONTROLLER_REVISION)
