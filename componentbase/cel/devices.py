"""Checks and runs expressions that select devices (KEP-4381)."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

from apimachinery.api import Device, DeviceAttribute
from apimachinery.memo import remembered
from componentbase.cel.kubernetes import QUANTITY
from componentbase.cel.runtime import Failed, Program, Unusable, environment_of
from componentbase.cel.types import BOOL, DYN, STRING, Type, map_of


def _by_domain(kind: Type) -> Type:
    """The type of a map by domain, whose values are maps by name."""
    return map_of(STRING, map_of(STRING, kind))


_DEVICE = Type(
    "object",
    "kubernetes.DRADevice",
    fields={
        "driver": STRING,
        "attributes": _by_domain(DYN),
        "capacity": _by_domain(QUANTITY),
        "allowMultipleAllocations": BOOL,
    },
)


@remembered(1024)
def _compile(text: str) -> Program:
    return Program(text, replace(environment_of({"device": _DEVICE}), binds=True))


def unusable(text: str) -> str:
    """The reason why the expression cannot select devices; "" if it can."""
    try:
        found = _compile(text).returns
    except Unusable as error:
        return str(error)
    return "" if found in (BOOL, DYN) else f"must evaluate to bool or the unknown type, not {found}"


class _Domains(dict[str, dict[str, Any]]):
    """An unknown domain is an empty map. So an expression can ask any device whether it has an attribute."""

    def __missing__(self, domain: str) -> dict[str, Any]:
        return {}

    def put(self, qualified_name: str, driver: str, value: Any) -> None:
        domain, _, name = qualified_name.rpartition("/")
        self.setdefault(domain or driver, {})[name] = value


def selects(text: str, driver: str, device: Device, limit: int) -> bool:
    """Whether the expression is true for the device. `limit` is its most cost. Raises Failed, Unusable."""
    attributes = _Domains()
    for name, attribute in (device.get("attributes") or {}).items():
        attributes.put(name, driver, _attribute_value(attribute))
    capacity = _Domains()
    for name, amount in (device.get("capacity") or {}).items():
        capacity.put(name, driver, _convert("quantity", amount.get("value", "0")))
    variable = {
        "driver": driver,
        "attributes": attributes,
        "capacity": capacity,
        "allowMultipleAllocations": bool(device.get("allowMultipleAllocations")),
    }
    result, _ = _compile(text).run({"device": variable}, limit)
    if not isinstance(result, bool):
        raise Failed("CEL result could not be converted to bool")
    return result


def _attribute_value(attribute: DeviceAttribute) -> Any:
    """The API makes sure that exactly one field is set."""
    if "version" in attribute:
        return _convert("semver", attribute["version"])
    return next(iter(attribute.values()))


@remembered(1024)
def _convert(function: str, text: str) -> Any:
    """The value that an expression gets from `quantity(text)` or `semver(text)`."""
    value, _ = Program(f"{function}(text)", environment_of({"text": STRING})).run({"text": text})
    return value
