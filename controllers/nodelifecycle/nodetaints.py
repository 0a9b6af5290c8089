"""Translates a node's conditions into taints. Pure.

The scheduler reads no conditions, and neither does the eviction. They read taints, because a pod can tolerate
those: a network plugin must run on a node that is not ready without it. NoSchedule keeps new pods away.
NoExecute also evicts those that are there.

Invariants:

- Taints with other keys are never touched.
- A taint that stays keeps its `timeAdded`. A pod's `tolerationSeconds` count from there.

Upstream: `doNoScheduleTaintingPass` and `processTaintBaseEviction` in `pkg/controller/nodelifecycle`.
"""

from __future__ import annotations

from collections.abc import Sequence

from apimachinery import objects
from apimachinery.api import Node, Taint
from controllers import taints

_READINESS_TAINTS = {
    ("Ready", "False"): taints.NOT_READY,
    ("Ready", "Unknown"): taints.UNREACHABLE,
}
_CONDITION_TAINTS = {
    **_READINESS_TAINTS,
    ("MemoryPressure", "True"): taints.MEMORY_PRESSURE,
    ("DiskPressure", "True"): taints.DISK_PRESSURE,
    ("PIDPressure", "True"): taints.PID_PRESSURE,
    ("NetworkUnavailable", "True"): taints.NETWORK_UNAVAILABLE,
}
_OUR_KEYS_BY_EFFECT = {
    taints.NO_SCHEDULE: {*_CONDITION_TAINTS.values(), taints.UNSCHEDULABLE},
    taints.NO_EXECUTE: set(_READINESS_TAINTS.values()),
}


def compute_no_schedule(node: Node, now: float) -> list[Taint] | None:
    """All taints of the node, with NoSchedule for each bad condition; None if nothing changes."""
    wanted_keys = []
    for (kind, status), key in _CONDITION_TAINTS.items():
        if objects.condition_status(node, kind) == status:
            wanted_keys.append(key)
    if objects.spec(node).get("unschedulable"):
        wanted_keys.append(taints.UNSCHEDULABLE)
    return _replace_our_taints(node, taints.NO_SCHEDULE, wanted_keys, now)


def compute_no_execute(node: Node, now: float, *, evicting: bool) -> list[Taint] | None:
    """All taints of the node, with NoExecute if it is unready and we are `evicting`; None if nothing changes.

    A node that has never reported gets none until its grace period is over, since it has no Ready condition.
    """
    key = _READINESS_TAINTS.get(("Ready", objects.condition_status(node, "Ready")))
    wanted_keys = [key] if key and evicting else []
    return _replace_our_taints(node, taints.NO_EXECUTE, wanted_keys, now)


def is_tainted_for_eviction(node: Node) -> bool:
    """True if the node has one of the two NoExecute taints for its readiness."""
    return any(_is_ours(taint, taints.NO_EXECUTE) for taint in taints.taints(node))


def with_taints(node: Node, new_taints: Sequence[Taint]) -> Node:
    return {**node, "spec": {**objects.spec(node), "taints": list(new_taints)}}


def _replace_our_taints(
    node: Node, effect: str, wanted_keys: Sequence[str], now: float
) -> list[Taint] | None:
    before = list(taints.taints(node))
    after = [taint for taint in before if not _is_ours(taint, effect) or taint["key"] in wanted_keys]
    present_keys = {taint["key"] for taint in before if _is_ours(taint, effect)}
    missing_keys = [key for key in wanted_keys if key not in present_keys]
    after += [{"key": key, "effect": effect, "timeAdded": objects.format_time(now)} for key in missing_keys]
    return None if after == before else after


def _is_ours(taint: Taint, effect: str) -> bool:
    return taint.get("effect") == effect and taint.get("key") in _OUR_KEYS_BY_EFFECT[effect]
