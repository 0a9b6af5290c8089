"""Two plugins that refuse a resize which the pod's node can never carry out."""

from __future__ import annotations

import math

from apimachinery import nodefeatures, podresources, quantity
from apimachinery import objects as o
from apimachinery.errors import StatusError
from apimachinery.objects import Object
from apiserver.admission.base import Plugin, forbid
from apiserver.registry.call import Call

UNITS = {"cpu": 1000, "memory": 1}  # millicores and bytes


class NodeDeclaredFeatureValidator(Plugin):
    """The node must declare the features that the change needs."""

    resources = ("pods",)

    def handles(self, call: Call) -> bool:
        return not call.kind.group and call.subresource == "resize"

    async def validate(self, call: Call) -> None:
        assert call.obj is not None and call.old is not None
        name, needed = (
            o.spec(call.obj).get("nodeName"),
            nodefeatures.for_update(o.spec(call.obj), o.spec(call.old)),
        )
        if not name or not needed:
            return
        node = await self.context.current("", "nodes", "", name)
        if node is None:
            raise forbid(call, f'node "{name}" not found')
        if missing := ", ".join(each for each in needed if each not in nodefeatures.of_node(node)):
            raise forbid(
                call, f'pod update requires features {missing} which are not available on node "{name}"'
            )


class PodResizeValidator(Plugin):
    """The node must run Linux, and be large enough."""

    resources = ("pods",)

    def handles(self, call: Call) -> bool:
        return not call.kind.group and call.subresource == "resize"

    async def validate(self, call: Call) -> None:
        assert call.obj is not None and call.old is not None
        name = o.spec(call.obj).get("nodeName")
        if not name or call.obj["spec"] == call.old["spec"]:
            return
        node = await self.context.current("", "nodes", "", name)
        if node is None:
            raise forbid(call, f'node "{name}" not found')
        if (system := o.labels(node).get("kubernetes.io/os", "linux")) != "linux":
            why = f'pod resize is only supported on linux nodes, node "{name}" is "{system}"'
            raise _refusal(call, "UnsupportedPlatform", why)
        if lacking := _lacking(call.obj, node):
            raise _refusal(call, "NodeCapacity", f"node didn't have enough allocatable resources: {lacking}")


def _lacking(pod: Object, node: Object) -> str:
    """The resources of which the pod requests more than the whole node has."""
    requests = podresources.pod_requests(o.spec(pod))
    allocatable = o.status(node).get("allocatable") or {}
    out = []
    for name, unit in UNITS.items():
        requested = math.ceil(requests.get(name, quantity.ZERO).amount * unit)
        given = math.ceil(quantity.parse(allocatable.get(name, "0")).amount * unit)
        if requested > given:
            out.append(f"{name}, requested: {requested}, allocatable: {given}")
    return "; ".join(out)


def _refusal(call: Call, cause: str, why: str) -> StatusError:
    error = forbid(call, why)
    error.status["details"]["causes"] = [{"reason": cause}]
    return error
