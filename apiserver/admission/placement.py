"""Two plugins that keep the pods of a namespace on its own nodes, and away from those of others.

Both take their rules from annotations of the namespace, or else from their configuration. As upstream, some
of their refusals have the status 500. Upstream: `admission/podnodeselector`, `podtolerationrestriction`.
"""

from __future__ import annotations

from typing import Any, cast

import orjson

from apimachinery import errors, meta, objects, qos
from apimachinery.api import Toleration
from apimachinery.kinds.pod.placement import validate_tolerations
from apimachinery.schema.decode import decode
from apimachinery.userfiles.shapes import Anything, Choice, Field, Record
from apiserver.admission.base import Context, forbid, pod_of
from apiserver.admission.configuration import Section
from apiserver.admission.optional import AnyPodWrite
from apiserver.admission.pods import PodPlugin
from apiserver.registry.call import Call

Labels = dict[str, str]

NODE_SELECTOR = "scheduler.alpha.kubernetes.io/node-selector"
TOLERATION_ANNOTATIONS = {
    "default": "scheduler.alpha.kubernetes.io/defaultTolerations",
    "whitelist": "scheduler.alpha.kubernetes.io/tolerationsWhitelist",
}
MEMORY_PRESSURE = "node.kubernetes.io/memory-pressure"

_SELECTOR_FILE = Record(Field("podNodeSelectorPluginConfig", Anything(), None))
_TOLERATION_FILE = Record(
    Field("apiVersion", Choice(("podtolerationrestriction.admission.k8s.io/v1alpha1",))),
    Field("kind", Choice(("Configuration",))),
    Field("default", Anything(), None),
    Field("whitelist", Anything(), None),
)


class PodNodeSelector(PodPlugin):
    """Adds the node selector of its namespace to each new pod."""

    @classmethod
    def read_settings(cls, section: Section | None) -> dict[str, Labels]:
        """The labels that each namespace may select, and those of `clusterDefaultNodeSelector`."""
        if section is None:
            return {}
        texts = section.read(_SELECTOR_FILE)["podNodeSelectorPluginConfig"] or {}
        if isinstance(texts, dict):
            return {name: _parse_labels(str(text or "")) for name, text in texts.items()}
        raise ValueError(f"{section.where}: podNodeSelectorPluginConfig must be a mapping")

    async def mutate(self, call: Call) -> None:
        spec = pod_of(call)["spec"]
        required = await self._find_required_labels(call)
        if required:
            spec["nodeSelector"] = {**required, **(spec.get("nodeSelector") or {})}
        await self.validate(call)

    async def validate(self, call: Call) -> None:
        selector = pod_of(call)["spec"].get("nodeSelector") or {}
        required = await self._find_required_labels(call)
        if any(selector.get(key, value) != value for key, value in required.items()):
            raise forbid(call, "pod node label selector conflicts with its namespace node label selector")
        allowed = self.context.settings["PodNodeSelector"].get(call.namespace)
        if allowed and not selector.items() <= allowed.items():
            raise forbid(call, "pod node label selector labels conflict with its namespace whitelist")

    async def _find_required_labels(self, call: Call) -> Labels:
        text = await _find_namespace_annotation(self.context, call, NODE_SELECTOR)
        if text is None:
            return self.context.settings["PodNodeSelector"].get("clusterDefaultNodeSelector") or {}
        try:
            return _parse_labels(text)
        except ValueError as error:
            raise errors.status(500, "", str(error)) from None


class PodTolerationRestriction(AnyPodWrite):
    """Gives new pods default tolerations, and refuses tolerations that a whitelist does not cover."""

    @classmethod
    def read_settings(cls, section: Section | None) -> dict[str, list[Toleration]]:
        fields = section.read(_TOLERATION_FILE) if section else {}
        settings = {}
        for name in TOLERATION_ANNOTATIONS:
            settings[name] = _decode_tolerations(fields.get(name))
            for cause in validate_tolerations(fields.get(name) or (), name):
                raise ValueError(f"{cause.field}: {cause.message}")
        return settings

    async def mutate(self, call: Call) -> None:
        pod = pod_of(call)
        added: list[Toleration] = []
        if call.old is None:
            defaults, _ = await self._find_tolerations(call, "default")
            added += [toleration.copy() for toleration in defaults]
        # A node that lacks memory refuses only pods that have not said how much they need.
        if qos.qos_class(pod) != qos.BEST_EFFORT:
            added.append({"key": MEMORY_PRESSURE, "operator": "Exists", "effect": "NoSchedule"})
        if added:
            pod["spec"]["tolerations"] = _drop_redundant([*(pod["spec"].get("tolerations") or ()), *added])
        await self.validate(call)

    async def validate(self, call: Call) -> None:
        whitelist, origin = await self._find_tolerations(call, "whitelist")
        if not whitelist:
            return
        for toleration in pod_of(call)["spec"].get("tolerations") or ():
            if not any(_covers(allowed, toleration) for allowed in whitelist):
                what = "pod tolerations (possibly merged with namespace default tolerations)"
                raise errors.status(500, "", f"{what} conflict with its {origin} whitelist")

    async def _find_tolerations(self, call: Call, name: str) -> tuple[list[Toleration], str]:
        """The defaults or the whitelist, and whose they are. Even an empty annotation takes precedence."""
        annotation = TOLERATION_ANNOTATIONS[name]
        text = await _find_namespace_annotation(self.context, call, annotation)
        if text is None:
            return self.context.settings["PodTolerationRestriction"][name], "cluster"
        try:
            return _decode_tolerations(orjson.loads(text or "[]")), "namespace"
        except ValueError as error:
            raise errors.status(500, "", f"{annotation}: {error}") from None


async def _find_namespace_annotation(context: Context, call: Call, key: str) -> str | None:
    namespace = await context.current("", "namespaces", "", call.namespace)
    if namespace is None:
        raise errors.not_found("", "namespaces", call.namespace)
    return objects.annotations_of(namespace).get(key)


def _parse_labels(text: str) -> Labels:
    """The labels in `a=b,c=d`. Raises ValueError."""
    labels = {}
    for item in text.split(",") if text else ():
        key, equals, value = (part.strip() for part in item.partition("="))
        if not equals or meta.qualified_name(key) or meta.label_value(value):
            raise ValueError(f"invalid selector: [{item}]")
        labels[key] = value
    return labels


def _decode_tolerations(given: Any) -> list[Toleration]:
    """Check the types, as for a request. Raises ValueError."""
    try:
        pod, _ = decode("io.k8s.api.core.v1.Pod", {"spec": {"tolerations": given}})
    except errors.StatusError as error:
        raise ValueError(str(error)) from None
    return cast("list[Toleration]", pod["spec"].get("tolerations") or [])


def _drop_redundant(tolerations: list[Toleration]) -> list[Toleration]:
    """The tolerations that no other one covers. Of equal ones, the first stays."""
    # Only one with the same key or with none can cover another, so a long list needs few comparisons.
    kept_by_key: dict[str, dict[int, Toleration]] = {"": {}}
    for index, toleration in enumerate(tolerations):
        key = toleration.get("key", "")
        group = kept_by_key.setdefault(key, {})
        if any(_covers(kept, toleration) for kept in (*group.values(), *kept_by_key[""].values())):
            continue
        for rivals in [group] if key else kept_by_key.values():
            for position in [position for position, rival in rivals.items() if _covers(toleration, rival)]:
                del rivals[position]
        group[index] = toleration
    positions = sorted(position for group in kept_by_key.values() for position in group)
    return [tolerations[position] for position in positions]


def _covers(wide: Toleration, narrow: Toleration) -> bool:
    """True if `wide` tolerates every taint that `narrow` does, and for at least as long."""
    if wide == narrow:
        return True
    any_value = wide.get("operator") == "Exists"
    any_key = any_value and not wide.get("key")
    if not any_key and wide.get("key") != narrow.get("key"):
        return False
    if wide.get("effect") and wide.get("effect") != narrow.get("effect"):
        return False
    forever = float("inf")
    if narrow.get("tolerationSeconds", forever) > wide.get("tolerationSeconds", forever):
        return False
    return any_value or (narrow.get("operator") == "Equal" and narrow.get("value") == wide.get("value"))
