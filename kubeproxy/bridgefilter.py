"""Warns if the packets between the pods of one bridge pass no rules.

The reply of an endpoint then goes straight to its client, with the wrong source address. As upstream, the
proxy leaves this setting to the network plugin or the administrator.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections.abc import Sequence
from pathlib import Path

from kubeproxy.family import IPFamily

log = logging.getLogger(__name__)

SETTINGS = Path("/proc/sys/net/bridge")


def _switched_off(families: Sequence[IPFamily]) -> set[str]:
    found = set()
    for family in families:
        name = f"bridge-nf-call-{family.iptables}"
        with contextlib.suppress(OSError):  # without br_netfilter, our pods have routes through their node
            if (SETTINGS / name).read_text(encoding="ascii").strip() == "0":
                found.add(name)
    return found


async def watch(families: Sequence[IPFamily], period: float) -> None:
    """Log a warning whenever a setting has become 0. Runs until cancelled."""
    logged: set[str] = set()
    while True:
        found = await asyncio.to_thread(_switched_off, families)
        for name in sorted(found - logged):
            log.warning(
                "net.bridge.%s is 0: between pods on one bridge of this node, "
                "calls to Services time out, and NetworkPolicies do not hold",
                name,
            )
        logged = found
        await asyncio.sleep(period)
