"""`--allow-privileged=false`: refuses privileged containers in pods and pod templates."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any

from apimachinery import errors, field
from apimachinery.errors import Cause
from apimachinery.kinds.pod.context import containers
from apiserver.admission.base import Plugin
from apiserver.admission.podsecurity.plugin import TEMPLATES
from apiserver.registry.call import Call


class Privileged(Plugin):
    """The plugin that refuses privileged containers.

    It is always on, because Kubernetes refuses them in the validation of pods.
    """

    resources = ("pods", *(resource for _, resource in TEMPLATES))

    def handles(self, call: Call) -> bool:
        if self.context.allow_privileged or call.obj is None:
            return False
        if call.is_for("", "pods"):
            return call.subresource in ("", "ephemeralcontainers")
        return not call.subresource and (call.kind.group, call.kind.resource) in TEMPLATES

    async def validate(self, call: Call) -> None:
        """Raises 422 with the path of every privileged container."""
        spec: Any = call.obj
        path = (*TEMPLATES.get((call.kind.group, call.kind.resource), ()), "spec")
        for name in path:
            spec = (spec or {}).get(name)
        causes = list(privileged(spec or {}, ".".join(path)))
        if causes:
            raise errors.invalid(call.kind.group, call.kind.kind, call.name, causes)


def privileged(spec: Mapping[str, Any], path: str) -> Iterator[Cause]:
    for container, where in containers(spec, path):
        if (container.get("securityContext") or {}).get("privileged"):
            yield field.forbidden(f"{where}.securityContext.privileged", "disallowed by cluster policy")
