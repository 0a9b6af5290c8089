"""Keeps pods and other machines away from what listens on the node's loopback.

The kernel drops packets for 127.0.0.0/8 that come from outside, unless `route_localnet` is set. The CNI
plugin `portmap` sets it for the first hostPort. So a rule must drop them instead. Translated connections and
responses still pass. Upstream: the chain KUBE-FIREWALL in pkg/kubelet/kubelet_network_linux.go
(`makeIPTablesUtilChains`).
"""

from __future__ import annotations

import logging

from componentbase import programs
from componentbase.clock import Clock
from componentbase.log import Lasting
from componentbase.tasks import deadline

log = logging.getLogger(__name__)

TABLE = "ip kubelet-firewall"
PERIOD = 60.0  # seconds; the reload of a firewall removes the rule
TIMEOUT = 30.0
COMMENT = "block incoming localnet connections"
# The interface decides, and not the source address, which a pod with NET_RAW can forge.
NFT_RULES = f"""\
add table {TABLE}
flush table {TABLE}
table {TABLE} {{
    chain input {{
        type filter hook input priority filter
        ip daddr != 127.0.0.0/8 accept
        iifname "lo" accept
        ct state established,related accept
        ct status dnat accept
        drop comment "{COMMENT}"
    }}
}}
"""
IPTABLES_RULE = (
    *("INPUT", "-d", "127.0.0.0/8", "!", "-i", "lo"),
    *("-m", "conntrack", "!", "--ctstate", "RELATED,ESTABLISHED,DNAT"),
    *("-m", "comment", "--comment", COMMENT, "-j", "DROP"),
)


async def keep_loopback_closed(clock: Clock) -> None:
    """Run until cancelled. The rule stays afterwards, as the pods do."""
    problems = Lasting(log, clock.monotonic)
    while True:
        if error := await close_loopback():
            problems.warning("Failed to ensure rule to drop invalid localhost packets", err=error)
        await clock.sleep(PERIOD)


async def close_loopback() -> str:
    """Add the rule with nft, or else with iptables. Returns why neither worked, or ""."""
    nft_error = await _error_of("nft", "-f", "-", stdin=NFT_RULES.encode())
    if not nft_error:
        return ""
    iptables_error = await _error_of("iptables", "--wait", "--check", *IPTABLES_RULE)
    if iptables_error:
        iptables_error = await _error_of("iptables", "--wait", "--insert", *IPTABLES_RULE)
    return iptables_error and f"{nft_error}; {iptables_error}"


async def _error_of(*argv: str, stdin: bytes | None = None) -> str:
    try:
        async with deadline(TIMEOUT, argv[0]):
            status, _, complaint = await programs.run(argv, stdin)
    except OSError as error:
        return f"{argv[0]}: {error}"
    return f"{argv[0]}: {complaint}" if status else ""
