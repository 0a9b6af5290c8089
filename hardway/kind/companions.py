"""Adapts a topology to the programs that projects run beside kind: a registry, and cloud-provider-kind."""

import os
import re
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any

from deploy.bringup import privileges
from deploy.bringup.registries import CERTS_D
from deploy.gateway import ports
from deploy.topology.fields import ADVERTISED

CLOUD_PROVIDER, REGISTRY_PORT = "HARDWAY_KIND_CLOUD_PROVIDER", "HARDWAY_KIND_REGISTRY_PORT"
LOCAL_FOLDER = re.compile(r"(?:localhost|127\.0\.0\.1)[:_](\d{1,5})_?")  # containerd reads both spellings


def _mounted_ports(topology: Mapping[str, Any]) -> Iterator[int]:
    """Yield the ports on localhost for which the project mounts settings into containerd's `certs.d`."""
    for share in topology.get("shares", ()):
        source, at = Path(share["folder"]), Path(share["at"])
        if at.is_relative_to(CERTS_D):
            names = at.relative_to(CERTS_D).parts[:1] or [each.name for each in source.glob("*")]
            yield from (int(found[1]) for name in names if (found := LOCAL_FOLDER.fullmatch(name)))


def add_to(topology: dict[str, Any]) -> None:
    """Change a topology in place. Raises ValueError.

    If the project has not started a registry on the port of its mirror, the cluster's own takes that place.
    """
    if privileges.is_set(CLOUD_PROVIDER):
        topology["network"]["loadBalancers"] = "auto"
        topology["addons"]["ingress"] = True
    named = {*_mounted_ports(topology), topology.get("localRegistry")}
    if text := os.environ.get(REGISTRY_PORT):
        if not (text.isdecimal() and 1024 <= int(text) < 65536):
            raise ValueError(f"{REGISTRY_PORT} must be a port from 1024 to 65535, not {text!r}")
        topology["localRegistry"] = int(text)
    if port := topology.get("localRegistry"):
        named.add(port)
        if ports.has_listener("TCP", "127.0.0.1", port):
            topology["localRegistry"] = "none"
    topology.setdefault("localRegistry", "none")
    topology["machineRegistries"] = [ADVERTISED, *sorted(filter(None, named))]
