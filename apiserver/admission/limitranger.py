"""LimitRanger: applies the defaults and limits of a namespace's LimitRanges to its
pods and claims (plugin/pkg/admission/limitranger).
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any

from apimachinery import objects as o
from apimachinery import quantity
from apimachinery.objects import Object
from apimachinery.podresources import pod_limits, pod_requests
from apimachinery.quantity import Quantity
from apiserver.admission.base import Plugin, forbid, is_create
from apiserver.registry.call import Call

Amounts = Mapping[str, Quantity]

ANNOTATION = "kubernetes.io/limit-ranger"


class LimitRanger(Plugin):
    resources = ("pods", "persistentvolumeclaims")

    def handles(self, call: Call) -> bool:
        if call.old is not None and o.is_terminating(call.old):  # or a later limit would keep its finalizers
            return False
        if call.obj is None or call.subresource:
            return not call.kind.group and call.subresource == "resize"
        return (call.is_for("", "pods") and is_create(call)) or call.is_for("", "persistentvolumeclaims")

    async def mutate(self, call: Call) -> None:
        if call.kind.resource != "pods" or call.subresource or call.obj is None:
            return
        for limit_range in self._ranges(call.namespace):
            set_defaults(call.obj, limit_range)

    async def validate(self, call: Call) -> None:
        assert call.obj is not None
        for limit_range in self._ranges(call.namespace):
            wrong = list(violations(call.obj, limit_range, is_pod=call.kind.resource == "pods"))
            if wrong:
                raise forbid(call, wrong[0] if len(wrong) == 1 else f"[{', '.join(wrong)}]")

    def _ranges(self, namespace: str) -> list[Object]:
        kind = self.context.scheme.resource("", "v1", "limitranges")
        return (
            [entry.decoded() for entry in self.context.cacher.of(kind).scan(f"{namespace}/")] if kind else []
        )


def set_defaults(pod: Object, limit_range: Object) -> None:
    """Set missing requests and limits from the range's Container entries. An annotation lists them."""
    items = [item for item in _items(limit_range) if item.get("type") == "Container"]
    sources = {"requests": "defaultRequest", "limits": "default"}
    given = {
        part: {name: value for item in items for name, value in (item.get(source) or {}).items()}
        for part, source in sources.items()
    }
    notes = []
    for label, container in _containers(pod):
        for part, defaults in given.items():
            held = container.setdefault("resources", {}).setdefault(part, {})
            missing = sorted(set(defaults) - set(held))
            held.update({name: defaults[name] for name in missing})
            if not held:
                del container["resources"][part]
            if missing:
                notes.append(f"{', '.join(missing)} {part[:-1]} for {label} {container.get('name', '')}")
    if notes:
        annotations = pod["metadata"].setdefault("annotations", {})
        annotations[ANNOTATION] = "LimitRanger plugin set: " + "; ".join(notes)


def _items(limit_range: Object) -> list[Object]:
    return (limit_range.get("spec") or {}).get("limits") or []


def _containers(pod: Object) -> Iterator[tuple[str, Object]]:
    spec = pod.get("spec") or {}
    for container in spec.get("containers") or ():
        yield "container", container
    for container in spec.get("initContainers") or ():
        yield "init container", container


def violations(obj: Object, limit_range: Object, *, is_pod: bool) -> Iterator[str]:
    for item in _items(limit_range):
        kind = item.get("type")
        if is_pod and kind == "Container":
            for _, container in _containers(obj):
                resources = container.get("resources") or {}
                yield from _check(item, amounts(resources, "requests"), amounts(resources, "limits"))
        elif is_pod and kind == "Pod":
            # The range is for what the user asks for. The runtime's overhead does not count.
            asked = {**(obj.get("spec") or {}), "overhead": None}
            yield from _check(item, pod_requests(asked), pod_limits(asked))
        elif not is_pod and kind == "PersistentVolumeClaim":
            resources = (obj.get("spec") or {}).get("resources") or {}
            yield from _check(item, amounts(resources, "requests"), {})


def amounts(resources: Mapping[str, Any], field: str) -> dict[str, Quantity]:
    return {name: quantity.parse(value) for name, value in (resources.get(field) or {}).items()}


def _check(item: Object, requests: Amounts, limits: Amounts) -> Iterator[str]:
    kind = item["type"]
    for name, text in (item.get("min") or {}).items():
        least = quantity.parse(text)
        shown = f"minimum {name} usage per {kind} is {text}"
        if name not in requests:
            yield f"{shown}.  No request is specified"
        elif requests[name] < least:
            yield f"{shown}, but request is {requests[name]}"
        elif name in limits and limits[name] < least:
            yield f"{shown}, but limit is {limits[name]}"
    for name, text in (item.get("max") or {}).items():
        most = quantity.parse(text)
        shown = f"maximum {name} usage per {kind} is {text}"
        if name not in limits and kind != "PersistentVolumeClaim":
            yield f"{shown}.  No limit is specified"
        elif name in limits and limits[name] > most:
            yield f"{shown}, but limit is {limits[name]}"
        elif name in requests and requests[name] > most:
            yield f"{shown}, but request is {requests[name]}"
    for name, text in (item.get("maxLimitRequestRatio") or {}).items():
        yield from _ratio(kind, name, text, requests, limits)


def _ratio(kind: str, name: str, text: str, requests: Amounts, limits: Amounts) -> Iterator[str]:
    requested, bound = requests.get(name), limits.get(name)
    shown = f"{name} max limit to request ratio per {kind} is {text}"
    if not requested or not requested.amount:
        yield f"{shown}, but no request is specified or request is 0"
    elif not bound or not bound.amount:
        yield f"{shown}, but no limit is specified or limit is 0"
    elif bound.amount / requested.amount > quantity.parse(text).amount:
        yield f"{shown}, but provided ratio is {float(bound.amount / requested.amount):f}"
