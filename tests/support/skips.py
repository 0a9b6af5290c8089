"""One line on all that a run has skipped, and how to run it."""

from __future__ import annotations

import collections
from collections.abc import Iterable

PRIVILEGED = "run `sudo make test` outside a container, or in one with --privileged"
REMEDIES = {
    "root": PRIVILEGED,
    "user-namespaces": PRIVILEGED,
    "/dev/loop-control": PRIVILEGED,
    "cgroup-limits": PRIVILEGED,
    "tun": PRIVILEGED,
    "guest": "run `make test-guest GUEST_PARTS=scenarios`",
    "ipvs": "load the kernel module ip_vs",
    "br_netfilter": "load that kernel module",
    "bridge-nftables": "use a kernel with nftables for bridges",
    "HARDWAY_LONG=1": "set that variable",
}
OTHER_REMEDY = "see tests/support/needs.py"


def summary(reasons: Iterable[str]) -> str:
    """The line for these tests. A test with several unmet needs counts for its first."""
    first_needs = (reason.removeprefix("needs ").partition(", ")[0] for reason in reasons)
    needs_by_remedy: dict[str, list[str]] = collections.defaultdict(list)
    counts = collections.Counter(first_needs)
    for need, count in counts.most_common():
        needs_by_remedy[REMEDIES.get(need, OTHER_REMEDY)].append(f"{count} for {need}")
    parts = [f"{', '.join(needs)} ({remedy})" for remedy, needs in needs_by_remedy.items()]
    return f"Skipped tests: {'; '.join(parts)}."
