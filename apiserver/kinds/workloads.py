"""Shared rules of ReplicaSets, Deployments, DaemonSets, StatefulSets and Jobs: selector,
template, status and names.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from typing import Any

from apimachinery import field, meta, selectors
from apimachinery import objects as o
from apimachinery.errors import Cause
from apimachinery.kinds import common
from apimachinery.kinds.common import spec_of, status_of
from apimachinery.kinds.pod.defaults import default_template
from apimachinery.kinds.pod.spec import validate_template
from apimachinery.kinds.pod.warnings import template_warnings
from apimachinery.objects import Object
from apimachinery.scheme import OfKind

HISTORY = 10  # the default revisionHistoryLimit of Deployments, DaemonSets and StatefulSets
READY = common.column(
    "Ready", lambda obj: f"{status_of(obj).get('readyReplicas', 0)}/{spec_of(obj).get('replicas', 0)}"
)
Rule = Callable[[OfKind], Iterable[Cause]]
UpdateRule = Callable[[Object, Object], Iterable[Cause]]


def default_workload(obj: Object) -> Object:
    """Set the defaults of the template. Returns the spec."""
    spec = common.spec_for(obj)
    default_template(spec.setdefault("template", {}))
    return spec


# -- selector and template ----------------------------------------------------------------------------------


def validate_selector(selector: Mapping[str, Any] | None, kind: str) -> Iterator[Cause]:
    """The selector must be set and valid, and cannot be empty."""
    path = "spec.selector"
    if selector is None:
        yield field.required(path)
        return
    yield from selectors.validate_label_selector(selector, path)
    if not selector.get("matchLabels") and not selector.get("matchExpressions"):
        yield field.invalid(path, selector, f"empty selector is invalid for {kind}")


def is_selector(selector: Mapping[str, Any] | None) -> bool:
    """True if the selector is valid. A missing one is valid; it selects nothing."""
    return selector is None or not list(selectors.validate_label_selector(selector, ""))


def validate_match(spec: Mapping[str, Any]) -> Iterator[Cause]:
    """The selector must match the labels of the template."""
    labels = common.dig(spec, "template", "metadata", "labels")
    if not selectors.label_selector_from(spec.get("selector")).matches(labels):
        detail = "`selector` does not match template `labels`"
        yield field.invalid("spec.template.metadata.labels", labels, detail)


def validate_running(spec: Mapping[str, Any], kind: str) -> Iterator[Cause]:
    """The pods of this workload must always restart and cannot have a deadline."""
    pod, path = common.dig(spec, "template", "spec") or {}, "spec.template.spec"
    if pod.get("restartPolicy") != "Always":
        yield field.not_supported(f"{path}.restartPolicy", pod.get("restartPolicy", ""), ("Always",))
    if pod.get("activeDeadlineSeconds") is not None:
        detail = f"activeDeadlineSeconds in {kind} is not Supported"
        yield field.forbidden(f"{path}.activeDeadlineSeconds", detail)


def validate_replicated(spec: Mapping[str, Any]) -> Iterator[Cause]:
    """Validate selector and template of a ReplicaSet or Deployment."""
    selector = spec.get("selector")
    yield from validate_selector(selector, "deployment")
    if not is_selector(selector):
        yield field.invalid("spec.selector", selector, "invalid label selector")
        return
    yield from validate_match(spec)
    yield from validate_template(spec.get("template", {}), "spec.template")
    yield from validate_running(spec, "ReplicaSet")


def validate_counts(spec: Mapping[str, Any], *names: str) -> Iterator[Cause]:
    for name in names:
        yield from common.non_negative(f"spec.{name}", spec.get(name))


# -- updates ------------------------------------------------------------------------------------------------


def on_change(rule: Rule, part: str = "spec") -> UpdateRule:
    """A `revalidate` for a rule that reads only one part of the object. A pod template is slow to check."""

    def validate(new: Object, old: Object) -> Iterator[Cause]:
        if new.get(part) != old.get(part):
            yield from rule(new)

    return validate


def validate_immutable(*names: str) -> UpdateRule:
    """Members of the spec that cannot change."""

    def validate(new: Object, old: Object) -> Iterator[Cause]:
        for name in names:
            yield from common.immutable(f"spec.{name}", spec_of(new).get(name), spec_of(old).get(name))

    return validate


# -- status -------------------------------------------------------------------------------------------------


def status_rules(
    numbers: Sequence[str], bounded: Sequence[str] = (), ready: str = "readyReplicas"
) -> UpdateRule:
    """The numbers in a status cannot be negative, and the `bounded` ones cannot exceed `replicas`.

    `ready` is the name that Kubernetes uses for ready replicas in the message of the last rule.
    """

    def validate(new: Object, old: Object) -> Iterator[Cause]:
        status = status_of(new)
        for name in (*numbers, "observedGeneration", "collisionCount"):
            yield from common.non_negative(f"status.{name}", status.get(name))
        for name in bounded:
            if status.get(name, 0) > status.get("replicas", 0):
                detail = "cannot be greater than status.replicas"
                yield field.invalid(f"status.{name}", status.get(name, 0), detail)
        available = status.get("availableReplicas", 0)
        if bounded and available > status.get("readyReplicas", 0):
            yield field.invalid("status.availableReplicas", available, f"cannot be greater than {ready}")
        before, after = status_of(old).get("collisionCount"), status.get("collisionCount")
        if before is not None and (after is None or after < before):
            yield field.invalid("status.collisionCount", after or 0, "cannot be decremented")

    return validate


# -- warnings -----------------------------------------------------------------------------------------------


def warnings(*, named: bool = True) -> Callable[[Object, Object | None], Iterator[str]]:
    """Warnings about the template, and (if `named`) about a name that is not a DNS label."""

    def warn(new: Object, old: Object | None) -> Iterator[str]:
        if old is None and named:
            yield from name_warnings(new)
        if old is None or spec_of(old) != spec_of(new):
            yield from template_warnings(spec_of(new).get("template") or {}, "spec.template")

    return warn


def name_warnings(obj: o.AnyObject) -> Iterator[str]:
    if problems := meta.dns1123_label(o.name(obj)):
        detail = (
            "this is used in Pod names and hostnames, which can result in surprising behavior; a DNS label "
            "is recommended"
        )
        yield f"metadata.name: {detail}: [{' '.join(problems)}]"
