"""The host ports of pods, and conflicts between them (the scheduler's NodePorts plugin). Pure.

The scheduler checks this for the pods that it places. For pods that name their node, only the kubelet does.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from typing import Any, NamedTuple

from apimachinery.podresources import is_sidecar

ANY = ("", "0.0.0.0", "::")


class HostPort(NamedTuple):
    """A port of the host, at one of its addresses or at all."""

    address: str
    protocol: str
    port: int

    def meets(self, other: HostPort) -> bool:
        """True if the two ports are in conflict."""
        same = (self.protocol, self.port) == (other.protocol, other.port)
        return same and (self.address == other.address or self.address in ANY or other.address in ANY)


def taken(spec: Mapping[str, Any]) -> Iterator[HostPort]:
    """The host ports of the pod's containers and sidecars."""
    sidecars = [each for each in spec.get("initContainers", []) if is_sidecar(each)]
    for container in (*sidecars, *spec.get("containers", [])):
        for port in container.get("ports") or []:
            if number := int(port.get("hostPort") or 0):
                yield HostPort(port.get("hostIP") or "", port.get("protocol") or "TCP", number)


def conflict(pod: Mapping[str, Any], others: Iterable[Mapping[str, Any]]) -> HostPort | None:
    """The first host port of the pod that another pod uses."""
    held = [port for other in others for port in taken(other["spec"])]
    return next((port for port in taken(pod["spec"]) if any(port.meets(each) for each in held)), None)
