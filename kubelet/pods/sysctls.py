"""The kernel parameters that pods may set. Pure.

Some are safe, because they are namespaced and isolated. Others must be allowed in the
configuration, by name or prefix.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Any

SAFE = frozenset(
    {
        "kernel.shm_rmid_forced",
        "net.ipv4.ip_local_port_range",
        "net.ipv4.ip_local_reserved_ports",
        "net.ipv4.ip_unprivileged_port_start",
        "net.ipv4.ping_group_range",
        "net.ipv4.tcp_fin_timeout",
        "net.ipv4.tcp_keepalive_intvl",
        "net.ipv4.tcp_keepalive_probes",
        "net.ipv4.tcp_keepalive_time",
        "net.ipv4.tcp_notsent_lowat",
        "net.ipv4.tcp_rmem",
        "net.ipv4.tcp_slow_start_after_idle",
        "net.ipv4.tcp_syncookies",
        "net.ipv4.tcp_wmem",
    }
)


def forbidden_sysctl(spec: Mapping[str, Any], allowed: Iterable[str]) -> str:
    """Why the pod may not set one of its sysctls; "" if it may set all. `net.core.*` allows a prefix."""
    rules = (*SAFE, *allowed)
    from_host = {"net": spec.get("hostNetwork"), "user": spec.get("hostUsers") is not False}
    for sysctl in (spec.get("securityContext") or {}).get("sysctls") or []:
        name = str(sysctl["name"]).replace("/", ".")
        if not any(name == rule or (rule.endswith("*") and name.startswith(rule[:-1])) for rule in rules):
            return f'"{name}" not allowlisted'
        if from_host.get(namespace := name.partition(".")[0]):
            return f'"{name}" not allowed with host {namespace.title()} enabled'
    return ""
