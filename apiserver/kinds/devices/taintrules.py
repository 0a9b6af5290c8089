"""DeviceTaintRules, with which an administrator taints devices without their driver's help (KEP-5055)."""

from collections.abc import Iterator

from apimachinery.errors import Cause
from apimachinery.kinds import common
from apimachinery.kinds.common import dig, spec_of, status_of
from apimachinery.objects import Object
from apiserver.kinds import statusconditions
from apiserver.kinds.devices import parts

MAX_CONDITIONS = 8


def stamp(new: Object, old: Object | None, now: str) -> None:
    """A new effect also gets a new time. Otherwise tolerations would have run out during a dry run."""
    taint = dig(new, "spec", "taint") or {}
    taint.setdefault("timeAdded", now)
    before = dig(old or {}, "spec", "taint") or {}
    if taint.get("effect") != before.get("effect") and taint["timeAdded"] == before.get("timeAdded"):
        taint["timeAdded"] = now


def validate(rule: Object) -> Iterator[Cause]:
    spec, path = spec_of(rule), "spec.deviceSelector"
    selector = spec.get("deviceSelector") or {}
    if "driver" in selector:
        yield from parts.driver_name(selector["driver"], f"{path}.driver")
    if "pool" in selector:
        yield from parts.pool_name(selector["pool"], f"{path}.pool")
    if "device" in selector:
        yield from common.label(f"{path}.device", selector["device"])
    yield from parts.taint(spec.get("taint") or {}, "spec.taint")


def validate_status(new: Object, _old: Object) -> Iterator[Cause]:
    conditions = status_of(new).get("conditions") or []
    yield from statusconditions.validate(conditions, "status.conditions")
    yield from parts.at_most("status.conditions", conditions, MAX_CONDITIONS)
