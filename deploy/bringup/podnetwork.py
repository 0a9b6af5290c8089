"""Switches a cluster between plain routes and the overlay network (`network.podNetwork`).

The cluster's state does not depend on this setting, so `hardway down` and `hardway up` are enough to switch.
All pods then get new interfaces.
"""

from __future__ import annotations

import json
from pathlib import Path

from deploy.plan import configs
from deploy.topology import Network


def drop_outdated(host: Path, network: Network) -> None:
    """Delete a stopped host's CNI configuration if it is for a different kind of pod network.

    `host` is the host's directory. Without the file, no pod starts until `up` has written the correct
    configuration.
    """
    file = host / configs.CNI_CONF.lstrip("/")
    try:
        bridge = json.loads(file.read_bytes())["plugins"][0]
        mtu = bridge.get("mtu")
        lacks_ipv6 = network.ipv6 is not None and len(bridge["ipam"]["ranges"]) < 2
    except FileNotFoundError:
        return
    except ValueError, LookupError, AttributeError, TypeError:
        mtu, lacks_ipv6 = "unreadable", False
    is_outdated = mtu != network.pod_mtu or lacks_ipv6
    if is_outdated if network.has_pod_network else _is_ours(file):
        file.unlink()


def drop_ours(host: Path) -> None:
    """Delete a stopped host's CNI configuration if `up` wrote it."""
    file = host / configs.CNI_CONF.lstrip("/")
    if file.is_file() and _is_ours(file):
        file.unlink()


def _is_ours(file: Path) -> bool:
    """Return True if `up` wrote this CNI configuration. A user's own file may have the same name."""
    return configs.CNI_LEASES.encode() in file.read_bytes()
