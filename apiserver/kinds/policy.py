"""PodDisruptionBudgets."""

from __future__ import annotations

from collections.abc import Callable, Iterator

from apimachinery import field, selectors
from apimachinery.errors import Cause
from apimachinery.kinds import checks, common
from apimachinery.kinds.common import column, number, spec_of
from apimachinery.objects import Object
from apimachinery.scheme import Kind, Strategy
from apiserver.kinds import statusconditions

_COUNTS = ("disruptionsAllowed", "currentHealthy", "desiredHealthy", "expectedPods")


def _prepare_create(budget: Object) -> None:
    budget["status"] = dict.fromkeys(_COUNTS, 0)


def _validate(budget: Object) -> Iterator[Cause]:
    spec = spec_of(budget)
    if spec.get("minAvailable") is not None and spec.get("maxUnavailable") is not None:
        yield field.invalid("spec", dict(spec), "minAvailable and maxUnavailable cannot be both set")
    for name in ("minAvailable", "maxUnavailable"):
        if spec.get(name) is not None:
            yield from common.int_or_percent(f"spec.{name}", spec[name])
            yield from common.at_most_whole(f"spec.{name}", spec[name])
    if spec.get("selector") is not None:
        yield from selectors.validate_label_selector(spec["selector"], "spec.selector")
    policies, name = ("AlwaysAllow", "IfHealthyBudget"), "unhealthyPodEvictionPolicy"
    yield from checks.supported(f"spec.{name}", spec.get(name), policies)


def _status_validate(new: Object, _old: Object) -> Iterator[Cause]:
    for name in _COUNTS:
        yield from common.non_negative(f"status.{name}", common.dig(new, "status", name))
    yield from statusconditions.validate(common.status_of(new).get("conditions") or (), "status.conditions")


def _bound(name: str) -> Callable[[Object], str]:
    return lambda budget: str(spec_of(budget).get(name, "N/A"))


KINDS = (
    Kind(
        group="policy",
        version="v1",
        kind="PodDisruptionBudget",
        resource="poddisruptionbudgets",
        namespaced=True,
        short_names=("pdb",),
        subresources=("status",),
        columns=(
            common.NAME,
            column("Min Available", _bound("minAvailable")),
            column("Max Unavailable", _bound("maxUnavailable")),
            column("Allowed Disruptions", number("status", "disruptionsAllowed"), "integer"),
            common.AGE,
        ),
        strategy=Strategy(
            prepare_create=_prepare_create,
            validate=_validate,
            status_validate_update=_status_validate,
            allow_unconditional_update=False,
        ),
        name_rule="path-segment",
    ),
)
