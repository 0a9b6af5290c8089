"""Paths into objects, patterns, and targets. Pure."""

from __future__ import annotations

import copy
import functools
import operator
import re
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from apimachinery import objects as o
from apimachinery.objects import Object
from tests.real.control import certificates

WHEN = "DuringSchedulingIgnoredDuringExecution"
SHORT = {
    **{
        name: f"metadata.{name}"
        for name in ("name", "namespace", "uid", "labels", "annotations", "finalizers", "generation")
    },
    "image": "pod.containers.0.image",
    "pod": "template.spec",
    "node": "spec.nodeName",
    "phase": "status.phase",
    "conditions": "status.conditions",
    "refusal": "status.conditions.PodScheduled.message",
    "class": "spec.storageClassName",
    "priority": "pod.priorityClassName",
    "requests": "spec.devices.requests",
    "constraints": "spec.devices.constraints",
    "wants": "requests.0.exactly",
    "allocation": "status.allocation",
    "spread": "pod.topologySpreadConstraints",
    **{name: f"pod.containers.0.resources.requests.{name}" for name in ("cpu", "memory")},
    "requiredNodes": f"pod.affinity.nodeAffinity.required{WHEN}.nodeSelectorTerms",
    "preferredNodes": f"pod.affinity.nodeAffinity.preferred{WHEN}",
    "requiredPods": f"pod.affinity.podAffinity.required{WHEN}",
    "preferredPods": f"pod.affinity.podAffinity.preferred{WHEN}",
    "forbiddenPods": f"pod.affinity.podAntiAffinity.required{WHEN}",
    "avoidedPods": f"pod.affinity.podAntiAffinity.preferred{WHEN}",
}
"""The first word of a path, and what it stands for. `template` is the pod template of any kind."""
TEMPLATES = {"Pod": "", "CronJob": "spec.jobTemplate.spec.template", "PodTemplate": "template"}
COMPUTED: Mapping[str, Callable[[Object], Any]] = {
    "ready": lambda obj: o.condition_status(obj, "Ready") == "True",
    "terminating": o.is_terminating,
    "owner": lambda obj: (ref := o.controller_of(obj)) and f"{ref['kind']}/{ref['name']}",
    "owners": lambda obj: [f"{r['kind']}/{r['name']}" for r in o.meta(obj).get("ownerReferences") or ()],
    "taints": lambda obj: sorted(f"{t['key']}:{t['effect']}" for t in o.spec(obj).get("taints") or ()),
    "certificate": certificates.issued,
    "members": lambda obj: _members(obj),
    "allocated": lambda obj: " ".join(
        f"{result['request']}={result['device']}" for result in read(obj, "allocation.devices.results") or ()
    ),
    "hinted": lambda obj: sorted(
        z["name"] for e in obj.get("endpoints") or () for z in o.dig(e, "hints", "forZones") or ()
    ),
    "index": lambda obj: o.annotations_of(obj).get("batch.kubernetes.io/job-completion-index"),
    "revision": lambda obj: (
        obj.get("revision") or int(o.annotations_of(obj).get("deployment.kubernetes.io/revision", 0))
    ),
}
FLAT = {"labels", "annotations", "nodeSelector", "matchLabels", "hard", "used", "allocatable", "data"}
"""The keys of these mappings may have dots."""
COMPARISONS = {">=": operator.ge, "<=": operator.le, ">": operator.gt, "<": operator.lt}


@functools.cache
def split(kind: str, path: str) -> tuple[str, ...]:
    first, dot, rest = path.partition(".")
    if first in SHORT:
        return split(kind, SHORT[first] + dot + rest)
    words = [word for word in path.split(".") if word]
    if first == "template":
        words[:1] = TEMPLATES.get(kind, "spec.template").split(".") if kind != "Pod" else []
    for number, word in enumerate(words[:-1]):
        if word in FLAT:
            return (*words[: number + 1], ".".join(words[number + 1 :]))
    return tuple(words)


def _child(value: Any, word: str) -> Any:
    if isinstance(value, dict):
        return value.get(word)
    if not isinstance(value, list):
        return None
    if word.isdigit():
        return value[int(word)] if int(word) < len(value) else None
    return next((v for v in value if word in (v.get("type"), v.get("name"), v.get("key"), _pod(v))), None)


def _pod(endpoint: Object) -> str:
    return o.dig(endpoint, "targetRef", "name") or endpoint.get("ip") or endpoint.get("addresses", [""])[0]


def _members(obj: Object) -> list[str]:
    """The subsets of Endpoints, or an EndpointSlice, as `a ~b @80,443`. The pod `b` is not ready."""
    endpoints = obj.get("endpoints") or ()
    ready = [each for each in endpoints if each["conditions"].get("ready")]
    whole = {"addresses": ready, "notReadyAddresses": [e for e in endpoints if e not in ready], **obj}
    out = []
    for subset in obj.get("subsets") or [whole] * bool(endpoints):
        names = sorted(map(_pod, subset.get("addresses") or ()))
        names += sorted(f"~{_pod(each)}" for each in subset.get("notReadyAddresses") or ())
        ports = sorted(each["port"] for each in subset.get("ports") or ())
        out.append(f"{' '.join(names)} @{','.join(map(str, ports))}")
    return sorted(out)


def read(obj: Object, path: str) -> Any:
    if path in COMPUTED:
        return COMPUTED[path](obj)
    return functools.reduce(_child, split(obj["kind"], path), obj)


def merged(old: Any, new: Any) -> Any:
    """Apply a JSON merge patch."""
    if not isinstance(new, dict):
        return copy.deepcopy(new)
    out = dict(old) if isinstance(old, dict) else {}
    for key, value in new.items():
        out[key] = merged(out.get(key), value)
    return {key: value for key, value in out.items() if value is not None}


def written(obj: Object, changes: Mapping[str, Any]) -> Object:
    """A copy of the object with new values at these paths."""
    out = copy.deepcopy(obj)
    for path, value in changes.items():
        *parents, last = split(obj["kind"], path)
        at: Any = out
        for word in parents:
            at = _child(at, word) if isinstance(at, list) else at.setdefault(word, {})
        if isinstance(at, list):
            at[at.index(_child(at, last))] = merged(_child(at, last), value)
        elif value is None:
            at.pop(last, None)
        else:
            at[last] = merged(at.get(last), value)
    return out


def merge_patch(old: Any, new: Any) -> Any:
    """The JSON merge patch that turns `old` into `new`."""
    if not (isinstance(old, dict) and isinstance(new, dict)):
        return new
    return {k: merge_patch(old.get(k), new.get(k)) for k in {*old, *new} if old.get(k) != new.get(k)}


def matches(pattern: Any, value: Any) -> bool:
    if isinstance(pattern, dict):
        return value is not None and all(matches(p, _child(value, str(k))) for k, p in pattern.items())
    if isinstance(pattern, list):
        items = value or []
        return (
            isinstance(items, list)
            and len(items) == len(pattern)
            and all(map(matches, pattern, items, strict=True))
        )
    if isinstance(pattern, str):
        return _matches_text(pattern, value)
    return bool(pattern == value or (value is None and not pattern))


def _matches_text(pattern: str, value: Any) -> bool:
    if pattern.startswith("!"):
        return not _matches_text(pattern[1:], value)
    if found := re.fullmatch(r"([<>]=?)(\d+)", pattern):
        return bool(COMPARISONS[found[1]](float(value or 0), int(found[2])))
    if value is None:
        return pattern in ("", "0")
    text = str(value).lower() if isinstance(value, bool) else str(value)
    return _glob(pattern).fullmatch(text) is not None


@functools.cache
def _glob(pattern: str) -> re.Pattern[str]:
    return re.compile(".*".join(map(re.escape, pattern.split("*"))), re.DOTALL)


def fits(patterns: Mapping[str, Any], obj: Object) -> bool:
    return all(matches(pattern, read(obj, path)) for path, pattern in patterns.items() if path != "count")


def satisfied(body: Any, found: Sequence[Object]) -> bool:
    """True if the objects are as the body of an `expect` step describes them."""
    if isinstance(body, dict):
        return matches(body.get("count", ">=1"), len(found)) and all(fits(body, obj) for obj in found)
    if isinstance(body, list):
        return len(body) == len(found) and _paired(body, found)
    return matches(body or 0, len(found))


def _paired(items: Sequence[Any], found: Sequence[Object]) -> bool:
    """True if each item fits another object. An item that is a string is a name."""
    if not items:
        return True
    first = items[0] if isinstance(items[0], dict) else {"name": items[0]}
    return any(
        fits(first, obj) and _paired(items[1:], [*found[:n], *found[n + 1 :]]) for n, obj in enumerate(found)
    )


@dataclass(frozen=True)
class Target:
    kind: str
    name: str
    filters: Mapping[str, str]

    @classmethod
    def parse(cls, text: str) -> Target:
        first, *rest = text.split()
        kind, _, name = first.partition("/")
        return cls(kind, name or "*", dict(each.split("=", 1) for each in rest))

    def selects(self, obj: Object) -> bool:
        return matches(self.name, o.name(obj)) and fits(self.filters, obj)
