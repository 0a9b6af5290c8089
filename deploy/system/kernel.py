"""Checks and loads the kernel modules that a local cluster needs.

The kernel loads most modules on first use, even for a non-root user. The exception is br_netfilter, which
passes bridged traffic, such as that between pods on one node, through the packet filter.
"""

from __future__ import annotations

import contextlib
import subprocess
from pathlib import Path

NO_IPV6 = "dual stack needs IPv6, but this kernel does not support it or was booted with `ipv6.disable=1`"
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
    except OSError, subprocess.SubprocessError:
        return "modprobe is missing or does not work on this machine"
    return "" if done.returncode == 0 else " ".join(done.stderr.split()) or "modprobe failed"


def load_bridge_filter() -> None:
    """Load the br_netfilter module if possible.

    Loading it also enables filtering on the machine's own bridges, which can disconnect its virtual machines,
    so filtering is disabled there again. Each network namespace has its own settings.
    """
    if filters_bridges() or modprobe(BRIDGE_FILTER):
        return
    for switch in BRIDGE_SETTINGS.glob("bridge-nf-call-*"):
        with contextlib.suppress(OSError):
            switch.write_text("0")


def has_ipv6() -> bool:
    """Return True if the kernel supports IPv6, even if it is disabled, since each host enables it itself."""
    return Path("/proc/sys/net/ipv6").exists()
