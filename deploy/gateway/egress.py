"""Checks whether this machine can give a cluster access to outside networks (egress)."""

from __future__ import annotations

import os
from dataclasses import replace

from deploy.system.packages import SLIRP
from deploy.topology import Topology

TUN = "/dev/net/tun"


def unavailable_reason() -> str | None:
    """Return the reason why this machine cannot provide egress, or None if it can."""
    if not SLIRP.present():
        return f"package {SLIRP.name} is not installed"
    try:
        os.close(os.open(TUN, os.O_RDWR | os.O_CLOEXEC))
    except OSError as error:
        return f"{TUN} cannot be opened ({error.strerror})"
    return None


def settled(topology: Topology) -> tuple[Topology, str]:
    """Disable egress in the topology if this machine cannot provide it.

    Returns the resulting topology and the reason why egress was disabled, or "" if it was not.
    """
    why = unavailable_reason() if topology.network.is_open else None
    if why is None:
        return topology, ""
    return replace(topology, network=replace(topology.network, outside="none")), why
