"""Taints of a Node. Pure; nothing here changes its argument."""

from __future__ import annotations

from apimachinery.objects import AnyObject, Object, spec

UNINITIALIZED = "node.cloudprovider.kubernetes.io/uninitialized"
SHUT_DOWN = "node.cloudprovider.kubernetes.io/shutdown"
NO_SCHEDULE = "NoSchedule"


def has_taint(node: AnyObject, key: str) -> bool:
    return any(each.get("key") == key for each in spec(node).get("taints") or ())


def without_taint(node: AnyObject, key: str) -> list[Object]:
    return [each for each in spec(node).get("taints") or () if each.get("key") != key]
