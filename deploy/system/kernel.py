"""The kernel modules of a local cluster.

The kernel loads most of them at their first use, even for a user without root. br_netfilter is the exception.
It shows the packet filter what passes a bridge: the packets between the pods of one node.
"""

from __future__ import annotations

import contextlib
import subprocess
from pathlib import Path

NO_IPV6 = "dual stack needs IPv6, which this kernel lacks, or which `ipv6.disable=1` has taken out"
BRIDGE_FILTER = "br_netfilter"
BRIDGE_SETTINGS = Path("/proc/sys/net/bridge")
TIMEOUT = 30.0


def filters_bridges() -> bool:
    """True if br_netfilter is loaded or built in."""
    return BRIDGE_SETTINGS.is_dir()


def modprobe(*arguments: str) -> str:
    """Run modprobe. Returns the cause of a failure, or ""."""
    try:
        done = subprocess.run(
            ["modprobe", *arguments], capture_output=True, text=True, timeout=TIMEOUT, check=False
        )
    except (OSError, subprocess.SubprocessError):
        return "this machine has no working modprobe"
    return "" if done.returncode == 0 else " ".join(done.stderr.split()) or "modprobe has failed"


def load_bridge_filter() -> None:
    """Load br_netfilter if that is possible.

    Loading switches the filter on for the machine's own bridges too, which can cut off its virtual machines.
    So it is switched off there again. Each network namespace has its own switches.
    """
    if filters_bridges() or modprobe(BRIDGE_FILTER):
        return
    for switch in BRIDGE_SETTINGS.glob("bridge-nf-call-*"):
        with contextlib.suppress(OSError):
            switch.write_text("0")


def has_ipv6() -> bool:
    """True if the kernel has IPv6. It may be turned off on the machine: each host turns it on for itself."""
    return Path("/proc/sys/net/ipv6").exists()
