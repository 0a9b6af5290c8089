"""Builds the Node, DeviceClass and ResourceSlice objects for `Namespace.add_nodes`. Does no I/O."""

from __future__ import annotations

import json
from collections.abc import Mapping, Sequence
from typing import Any

from apimachinery.objects import Object
from hardway.testing.waiting import holds

ZONE = "topology.kubernetes.io/zone"
NOT_READY = "node.kubernetes.io/not-ready"
Devices = int | Sequence[Mapping[str, Any]]
"""Either a count of devices without attributes, or the `attributes` and `capacity` of each device."""

_RESOURCE_API = "resource.k8s.io/v1"
_ATTRIBUTE_TYPES = {bool: "bool", int: "int", str: "string"}


def build_node(
    prefix: str, labels: Mapping[str, str], taints: Sequence[str | Object], resources: Mapping[str, Any]
) -> Object:
    return {
        "apiVersion": "v1",
        "kind": "Node",
        "metadata": {"generateName": prefix, "labels": dict(labels)},
        "spec": {"taints": [_parse_taint(taint) for taint in taints]},
        "status": {"capacity": {name: str(amount) for name, amount in resources.items()}},
    }


def _parse_taint(taint: str | Object) -> Object:
    """Parse a taint string in `kubectl taint` syntax, or return a taint object unchanged.

    Raises ValueError if the string has no effect part.
    """
    if not isinstance(taint, str):
        return taint
    pair, colon, effect = taint.rpartition(":")
    if not colon:
        raise ValueError(f"the taint {taint!r} must have the form key=value:Effect or key:Effect")
    key, _, value = pair.partition("=")
    return {"key": key, "value": value, "effect": effect}


def has_started(node: Object) -> bool:
    """Return True if the Node is Ready and no longer has the not-ready taint that new nodes get."""
    taints = node["spec"].get("taints") or []
    return holds(node, "Ready") and all(taint["key"] != NOT_READY for taint in taints)


def build_device_class(driver: str) -> Object:
    """Build a DeviceClass that is named after a driver and selects all of its devices."""
    selector = {"cel": {"expression": f"device.driver == {json.dumps(driver)}"}}
    return {
        "apiVersion": _RESOURCE_API,
        "kind": "DeviceClass",
        "metadata": {"name": driver},
        "spec": {"selectors": [selector]},
    }


def build_slice(node: Object, driver: str, devices: Devices) -> Object:
    """Build the ResourceSlice that a driver on this node would publish.

    Raises ValueError if a device has an unknown field.
    """
    name = node["metadata"]["name"]
    owner = {"apiVersion": "v1", "kind": "Node", "name": name, "uid": node["metadata"]["uid"]}
    described: Sequence[Mapping[str, Any]] = [{}] * devices if isinstance(devices, int) else devices
    return {
        "apiVersion": _RESOURCE_API,
        "kind": "ResourceSlice",
        "metadata": {"name": f"{name}-{driver}", "ownerReferences": [owner]},
        "spec": {
            "driver": driver,
            "nodeName": name,
            "pool": {"name": name, "generation": 1, "resourceSliceCount": 1},
            "devices": [_build_device(number, device) for number, device in enumerate(described)],
        },
    }


def _build_device(number: int, given: Mapping[str, Any]) -> Object:
    """Build a ResourceSlice device, wrapping plain attribute and capacity values in the API's format."""
    if unknown := sorted(given.keys() - {"name", "attributes", "capacity"}):
        raise ValueError(
            f"unknown field {unknown[0]!r} in a device; the valid fields are name, attributes and capacity"
        )
    attributes = dict(given.get("attributes", {}))
    for name, value in attributes.items():
        if type(value) in _ATTRIBUTE_TYPES:
            attributes[name] = {_ATTRIBUTE_TYPES[type(value)]: value}
    capacity = dict(given.get("capacity", {}))
    for name, amount in capacity.items():
        if not isinstance(amount, Mapping):
            capacity[name] = {"value": str(amount)}
    return {"name": given.get("name", f"device-{number}"), "attributes": attributes, "capacity": capacity}
