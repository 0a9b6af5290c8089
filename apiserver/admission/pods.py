"""Small plugins that set fields of new pods (Priority, DefaultTolerationSeconds, RuntimeClass)
and the taint of new nodes.
"""

from __future__ import annotations

from typing import cast

from apimachinery import api
from apimachinery import objects as o
from apimachinery.api import PodSpec, PriorityClass, Toleration
from apiserver.admission.base import Plugin, forbid, is_create, pod_of
from apiserver.registry.call import Call

SYSTEM_CLASSES = {"system-node-critical": 2_000_001_000, "system-cluster-critical": 2_000_000_000}
NOT_READY, UNREACHABLE = "node.kubernetes.io/not-ready", "node.kubernetes.io/unreachable"
TOPOLOGY_LABELS = ("topology.kubernetes.io/region", "topology.kubernetes.io/zone")


class PodPlugin(Plugin):
    """A plugin for new pods."""

    resources: tuple[str, ...] = ("pods",)

    def handles(self, call: Call) -> bool:
        return call.is_for("", "pods") and is_create(call)


class Priority(PodPlugin):
    """Copies the values of a pod's PriorityClass into the pod. The scheduler looks only at those.

    A pod may not choose other values, because quotas limit who may use a class.
    """

    resources = ("pods", "priorityclasses")

    def handles(self, call: Call) -> bool:
        is_pod = call.is_for("", "pods") and call.obj is not None and not call.subresource
        return is_pod or call.is_for("scheduling.k8s.io", "priorityclasses")

    async def mutate(self, call: Call) -> None:
        if not call.is_for("", "pods") or call.obj is None:
            return
        spec = pod_of(call)["spec"]
        if call.old is None:
            await self._set_from_class(call, spec)
            return
        # The manifest from which the pod was made lacks these fields, and `kubectl replace` sends it again.
        stored: PodSpec = call.old["spec"]
        if "priority" in stored:
            spec.setdefault("priority", stored["priority"])
        if "preemptionPolicy" in stored:
            spec.setdefault("preemptionPolicy", stored["preemptionPolicy"])

    async def _set_from_class(self, call: Call, spec: PodSpec) -> None:
        if spec.get("priorityClassName"):
            priority_class = await self._find_class(call, spec["priorityClassName"])
        else:
            priority_class = self._find_default_class() or {}
        if priority_class:
            spec["priorityClassName"] = priority_class["metadata"]["name"]
        value = priority_class.get("value", 0)
        if spec.get("priority") not in (None, value):
            raise forbid(
                call,
                f"the integer value of priority ({spec['priority']}) must not be provided in pod "
                f"spec; priority admission controller computed {value} from the given PriorityClass "
                "name",
            )
        spec["priority"] = value
        policy = priority_class.get("preemptionPolicy") or "PreemptLowerPriority"
        if spec.get("preemptionPolicy") not in (None, policy):
            raise forbid(
                call,
                f"the string value of PreemptionPolicy ({spec['preemptionPolicy']}) must not be "
                f"provided in pod spec; priority admission controller computed {policy} from the "
                "given PriorityClass name",
            )
        spec["preemptionPolicy"] = policy

    async def validate(self, call: Call) -> None:
        """Refuse a second default class."""
        if (
            not call.is_for("scheduling.k8s.io", "priorityclasses")
            or call.obj is None
            or not call.obj.get("globalDefault")
        ):
            return
        current = self._find_default_class()
        if current is not None and current["metadata"]["name"] != call.name:
            raise forbid(
                call, f"PriorityClass {current['metadata']['name']} is already marked as globalDefault"
            )

    async def _find_class(self, call: Call, name: str) -> PriorityClass:
        stored = await self.context.current("scheduling.k8s.io", "priorityclasses", "", name)
        if stored is not None:
            return cast("PriorityClass", stored)
        if name in SYSTEM_CLASSES:  # the first pods of a cluster may come before their classes
            return {"metadata": {"name": name}, "value": SYSTEM_CLASSES[name]}
        raise forbid(call, f"no PriorityClass with name {name} was found")

    def _find_default_class(self) -> PriorityClass | None:
        """The class with globalDefault. Two can be created at the same moment; then the lower one counts."""
        defaults = []
        for entry in self.context.objects("scheduling.k8s.io", "priorityclasses").scan():
            if b"globalDefault" not in entry.rest:  # spares nearly every new pod the decoding
                continue
            priority_class = cast("PriorityClass", entry.decoded())
            if priority_class.get("globalDefault"):
                defaults.append(priority_class)
        return min(defaults, key=lambda default: default["value"], default=None)


class DefaultTolerationSeconds(PodPlugin):
    """The plugin that adds default tolerations: a pod stays for a while on a node that
    is not ready or unreachable.
    """

    def handles(self, call: Call) -> bool:
        return call.is_for("", "pods") and call.obj is not None and not call.subresource

    async def mutate(self, call: Call) -> None:
        tolerations = pod_of(call)["spec"].setdefault("tolerations", [])
        defaults = {NOT_READY: self.context.not_ready_seconds, UNREACHABLE: self.context.unreachable_seconds}
        for key, seconds in defaults.items():
            if not any(_tolerates(toleration, key) for toleration in tolerations):
                default: Toleration = {
                    "key": key,
                    "operator": "Exists",
                    "effect": "NoExecute",
                    "tolerationSeconds": seconds,
                }
                tolerations.append(default)


def _tolerates(toleration: Toleration, key: str) -> bool:
    return toleration.get("key", "") in ("", key) and toleration.get("effect", "") in ("", "NoExecute")


class RuntimeClass(PodPlugin):
    """The plugin that sets overhead, node selector and tolerations from spec.runtimeClassName."""

    def handles(self, call: Call) -> bool:
        return super().handles(call) and not {"runtimeClassName", "overhead"}.isdisjoint(pod_of(call)["spec"])

    async def mutate(self, call: Call) -> None:
        spec = pod_of(call)["spec"]
        runtime_class = await self._find_class(call, spec)
        if overhead := runtime_class.get("overhead", {}).get("podFixed"):
            spec.setdefault("overhead", overhead)
            _check_overhead(call, spec, runtime_class)
        scheduling = runtime_class.get("scheduling") or {}
        for key, value in (scheduling.get("nodeSelector") or {}).items():
            own = spec.setdefault("nodeSelector", {}).setdefault(key, value)
            if own != value:
                theirs = f"runtimeClass.scheduling.nodeSelector[{key}] = {value}"
                raise forbid(call, f"conflict: {theirs}; pod.spec.nodeSelector[{key}] = {own}")
        for toleration in scheduling.get("tolerations") or []:
            if toleration not in spec.setdefault("tolerations", []):
                spec["tolerations"].append(toleration)

    async def validate(self, call: Call) -> None:
        """A webhook may have changed the class or the overhead."""
        spec = pod_of(call)["spec"]
        _check_overhead(call, spec, await self._find_class(call, spec))

    async def _find_class(self, call: Call, spec: PodSpec) -> api.RuntimeClass:
        name = spec.get("runtimeClassName")
        if not name:
            return {}
        stored = await self.context.current("node.k8s.io", "runtimeclasses", "", name)
        if stored is None:
            raise forbid(call, f'pod rejected: RuntimeClass "{name}" not found')
        return cast("api.RuntimeClass", stored)


def _check_overhead(call: Call, spec: PodSpec, runtime_class: api.RuntimeClass) -> None:
    """Only a RuntimeClass can set the overhead."""
    defined = runtime_class.get("overhead", {}).get("podFixed")
    if defined and spec.get("overhead") != defined:
        raise forbid(call, "pod rejected: Pod's Overhead doesn't match RuntimeClass's defined Overhead")
    if not defined and spec.get("overhead"):
        why = "Pod Overhead set without corresponding RuntimeClass defined Overhead"
        raise forbid(call, f"pod rejected: {why}")


class TaintNodesByCondition(Plugin):
    """The plugin that taints new nodes, so that they get no pods until they are ready."""

    resources = ("nodes",)

    def handles(self, call: Call) -> bool:
        return call.is_for("", "nodes") and is_create(call)

    async def mutate(self, call: Call) -> None:
        assert call.obj is not None
        spec: api.NodeSpec = call.obj.setdefault("spec", {})
        taints = spec.get("taints") or []
        if not any(taint.get("key") == NOT_READY and taint.get("effect") == "NoSchedule" for taint in taints):
            spec["taints"] = [*taints, {"key": NOT_READY, "effect": "NoSchedule"}]


class PodTopologyLabels(Plugin):
    """The plugin that copies the zone and region of a node to the pods that are bound to it."""

    resources = ("pods", "bindings")

    def handles(self, call: Call) -> bool:
        return not call.kind.group and call.old is None and call.subresource in ("", "binding")

    async def mutate(self, call: Call) -> None:
        """The labels of a binding become those of its pod."""
        assert call.obj is not None
        name = o.dig(call.obj, "target", "name") or o.spec(call.obj).get("nodeName")
        node = self.context.cached("", "nodes", "", name) if name else None
        topology = {key: value for key, value in o.labels(node or {}).items() if key in TOPOLOGY_LABELS}
        if topology:
            metadata = call.obj.setdefault("metadata", {})
            metadata["labels"] = {**(metadata.get("labels") or {}), **topology}
