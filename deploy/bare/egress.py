"""Sets up outbound network access for bare hosts, with the same `deploy.gateway` rules as other clusters."""

from __future__ import annotations

import json
import os
import ssl
from collections.abc import Mapping
from pathlib import Path

from apimachinery import atomicfile
from deploy.bare import layout
from deploy.gateway import plan, router
from deploy.hosts.start import HostPlan
from deploy.images.substitutes import AUTHORITIES
from deploy.plan.state import State
from deploy.topology import Topology


def prepare(state: State, topology: Topology, keys: Path) -> list[HostPlan]:
    """Enable or disable egress, and return the router's plan if the router needs to be started.

    Raises NetworkError or ValueError.
    """
    atomicfile.write_if_changed(keys / layout.TRUSTED, (keys / "ca.pem").read_bytes() + _public_authorities())
    drop_in = proxy_drop_in(plan.proxy_environment(topology, os.environ))
    atomicfile.write_if_changed(
        keys / layout.PROXY_DROP_IN, drop_in.encode(), 0o600
    )  # a URL may contain a password
    router.stop_if_changed(state, topology)
    if not topology.network.is_open or router.control(state).is_up():
        return []
    router.start_egress(state, topology)
    return [router.planned(state, topology, os.environ)]


def _public_authorities() -> bytes:
    files = (AUTHORITIES, Path(ssl.get_default_verify_paths().openssl_cafile))
    return next((file.read_bytes() for file in files if file.is_file()), b"")


def proxy_drop_in(variables: Mapping[str, str]) -> str:
    """Return the systemd drop-in that passes the proxy variables to containerd, or "" if none is set."""
    if not any(variables.values()):
        return ""
    lines = ["[Service]"]
    for name, value in variables.items():
        # Through a proxy, these names would not reach the `registry` host.
        direct = layout.IMAGE_NAMES if name.upper() == "NO_PROXY" else ()
        assignment = f"{name}={','.join([value, *direct])}".replace("%", "%%")
        lines.append(f"Environment={json.dumps(assignment)}")
    return "\n".join(lines) + "\n"
