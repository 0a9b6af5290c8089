"""Plugins that are off unless enabled: for clusters with several tenants, and for nodes with devices."""

from __future__ import annotations

from collections.abc import Iterator

from apimachinery import field
from apimachinery import objects as o
from apimachinery.kinds.resourcenames import is_extended
from apimachinery.objects import Object
from apiserver.admission.base import Plugin, forbid
from apiserver.admission.pods import PodPlugin
from apiserver.registry.call import Call

ALWAYS = "Always"
HOSTNAME = "kubernetes.io/hostname"
CONTAINERS = ("initContainers", "containers", "ephemeralContainers")


class AnyPodWrite(PodPlugin):
    """The base of plugins that see new and changed pods."""

    parts: tuple[str, ...] = ("",)  # subresources

    def handles(self, call: Call) -> bool:
        return call.is_for("", "pods") and call.obj is not None and call.subresource in self.parts


class AlwaysPullImages(AnyPodWrite):
    """The plugin that makes nodes pull every image again, so that each pod needs its own credentials."""

    parts = ("", "ephemeralcontainers")

    def handles(self, call: Call) -> bool:
        if not super().handles(call) or call.obj is None:
            return False
        return call.old is None or not _images(call.obj) <= _images(call.old)

    async def mutate(self, call: Call) -> None:
        for _, part, name in _pulled(call):
            part[name] = ALWAYS

    async def validate(self, call: Call) -> None:
        wrong = [
            field.not_supported(f"{path}.{name}", part.get(name, ""), (ALWAYS,))
            for path, part, name in _pulled(call)
            if part.get(name) != ALWAYS
        ]
        if wrong:
            raise forbid(call, ", ".join(f"{cause.field}: {cause.message}" for cause in wrong))


def _images(pod: Object) -> set[str]:
    spec = o.spec(pod)
    return {each.get("image", "") for name in CONTAINERS for each in spec.get(name) or ()}


def _pulled(call: Call) -> Iterator[tuple[str, Object, str]]:
    """Path, object and field name of each pull policy that the request can set."""
    spec = o.spec(call.obj or {})
    for name in CONTAINERS[2:] if call.subresource else CONTAINERS:
        for at, each in enumerate(spec.get(name) or ()):
            yield f"spec.{name}[{at}]", each, "imagePullPolicy"
    for at, each in enumerate(() if call.subresource else spec.get("volumes") or ()):
        if each.get("image") is not None:
            yield f"spec.volumes[{at}].image", each["image"], "pullPolicy"


class LimitPodHardAntiAffinityTopology(AnyPodWrite):
    """The plugin that lets a pod keep others away from its node only, not from a whole zone."""

    async def validate(self, call: Call) -> None:
        rules = (o.spec(call.obj or {}).get("affinity") or {}).get("podAntiAffinity") or {}
        for term in rules.get("requiredDuringSchedulingIgnoredDuringExecution") or ():
            if term.get("topologyKey") != HOSTNAME:
                raise forbid(
                    call,
                    "affinity.PodAntiAffinity.RequiredDuringScheduling has TopologyKey "
                    f"{term.get('topologyKey', '')} but only key {HOSTNAME} is allowed",
                )


class ExtendedResourceToleration(AnyPodWrite):
    """The plugin that lets pods with an extended resource run on nodes that are reserved for it."""

    async def mutate(self, call: Call) -> None:
        spec = o.spec(call.obj or {})
        requested = {
            name
            for part in CONTAINERS[:2]
            for each in spec.get(part) or ()
            for name in (each.get("resources") or {}).get("requests") or ()
            if is_extended(name)
        }
        for name in sorted(requested):
            wanted = {"key": name, "operator": "Exists", "effect": "NoSchedule"}
            if wanted not in (spec.get("tolerations") or ()):
                spec["tolerations"] = [*(spec.get("tolerations") or ()), wanted]


class DenyServiceExternalIPs(Plugin):
    """The plugin that refuses new external IPs, with which a Service could take the traffic of others."""

    def handles(self, call: Call) -> bool:
        return call.is_for("", "services") and call.obj is not None and not call.subresource

    async def validate(self, call: Call) -> None:
        if not _external(call.obj) <= _external(call.old):
            raise forbid(call, "Use of external IPs is denied by admission control")


def _external(service: Object | None) -> set[str]:
    return set(o.spec(service or {}).get("externalIPs") or ())


class AlwaysAdmit(Plugin):
    """The plugin that admits everything, which is the same as no plugin."""


class AlwaysDeny(Plugin):
    """The plugin that refuses everything, also the writes that a new cluster needs to become ready."""

    connects = True

    async def mutate(self, call: Call) -> None:
        await self.validate(call)

    async def validate(self, call: Call) -> None:
        raise forbid(call, "admission control is denying all modifications")
