"""Applies one rule of the simulation's judges to a small history."""

from __future__ import annotations

import copy
from typing import Any

from apimachinery.objects import Object, format_time
from hardway.simulation.judges.history import LAG, History
from tests.hardway.simulation.states import NOW, RUNNING, Write, history_of, merged

IGNORED, ACCEPTED, EXCUSED = "<not a case>", "<accepted>", "<excused>"


def history_with(*facts: Any, **fields: Any) -> History:
    history = history_of(*facts)
    vars(history).update(fields)
    return history


def verdict(rule: Any, write: tuple[Any, ...], *facts: Any, **fields: Any) -> str:
    """Return the objections of a safety rule to a write, or one of the three results above."""
    history = history_with(*filter(None, write[:1]), *facts, **fields)
    change = Write(*write).after(history)
    history.lag = LAG + max(NOW - change.writer.current_at, 0.0)
    outcomes = list(rule(change, history))
    if not outcomes:
        return IGNORED
    if outcomes[0].excuse:
        return EXCUSED
    return "; ".join(outcomes[1:]) or ACCEPTED


def findings(rule: Any, *facts: Any, **fields: Any) -> str:
    """Return what a liveness rule finds in a state. The text is empty if the state has converged."""
    return "; ".join(problem for _, problem in rule(history_with(*facts, **fields)))


def totals(rule: Any, obj: Object, *facts: Any) -> str:
    return "; ".join(rule(obj, history_with(obj, *facts)))


def update(obj: Object, by: str = "user", **patch: Any) -> Write:
    return Write(obj, merged(obj, **patch), by)


def late(write: tuple[Any, ...]) -> Write:
    """Return the write as a request that took effect after its sender had given it up."""
    return Write(*write).with_request(has_failed=True)


def behind(write: tuple[Any, ...], seconds: float) -> Write:
    """Return the write as one of a daemon whose cache is so many seconds old."""
    return Write(*write).with_request(current_at=NOW - seconds)


def spec(obj: Object, **fields: Any) -> Object:
    return merged(obj, spec=fields)


def status(obj: Object, **fields: Any) -> Object:
    return merged(obj, status=fields)


def meta(obj: Object, **fields: Any) -> Object:
    return merged(obj, metadata=fields)


def without(obj: Object, *path: str) -> Object:
    result = parent = copy.deepcopy(obj)
    for key in path[:-1]:
        parent = parent[key]
    del parent[path[-1]]
    return result


def condition(obj: Object, kind: str, value: str = "True", **fields: Any) -> Object:
    others = [each for each in obj.get("status", {}).get("conditions", []) if each["type"] != kind]
    return status(obj, conditions=[*others, {"type": kind, "status": value, **fields}])


def unready(obj: Object) -> Object:
    return condition(obj, "Ready", "False")


def finished(pod: Object, phase: str = "Succeeded") -> Object:
    return status(unready(pod), phase=phase)


def foreign(obj: Object) -> Object:
    """Return the object with a label that the workloads of the examples do not select."""
    return meta(obj, labels={"app": "other"})


def main_container(pod: Object, **fields: Any) -> Object:
    return spec(pod, containers=[pod["spec"]["containers"][0] | fields])


def reporting(pod: Object, **fields: Any) -> Object:
    return status(pod, containerStatuses=[RUNNING | fields])


def exited(pod: Object, code: int, **fields: Any) -> Object:
    return reporting(pod, state={"terminated": {"exitCode": code}}, ready=False, **fields)


def ago(seconds: float) -> str:
    return format_time(NOW - seconds)
