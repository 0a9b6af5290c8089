"""Facts about a pod that the rules for its parts need."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from typing import Any, Literal

Spec = Mapping[str, Any]
ContainerList = Literal["containers", "initContainers"]
CONTAINER_LISTS: tuple[ContainerList, ...] = ("containers", "initContainers")


@dataclass(frozen=True, slots=True)
class Context:
    """The facts. `volumes` has the valid volumes by name; an invalid one cannot be mounted."""

    volumes: Mapping[str, Spec] = field(default_factory=dict)
    claims: frozenset[str] = frozenset()  # names in spec.resourceClaims
    grace: int | None = None
    restart_policy: str = ""
    host_users: bool = True
    os: str | None = None  # None without spec.os


def containers(spec: Spec, path: str) -> Iterator[tuple[Spec, str]]:
    """Every container of a pod with its path: init containers, containers, then ephemeral ones."""
    for kind in ("initContainers", "containers", "ephemeralContainers"):
        for at, container in enumerate(spec.get(kind) or ()):
            yield container, f"{path}.{kind}[{at}]"
