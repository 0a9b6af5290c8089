"""Tells that etcd has lost its quorum, and how to regain it. `status`, `why` and the console say it. Pure."""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

from deploy.bringup.checkresult import CheckResult

UNIT = "etcdlite"
HOST_DOWN = "down"
STOPPED = ("stopped", "dead", "failed")  # as our supervisor and systemd call it


class Member(NamedTuple):
    """`state` is that of its unit, HOST_DOWN, or empty if Hardway does not start it."""

    host: str
    responds: bool
    has_leader: bool
    state: str = ""


def lost(members: Sequence[Member]) -> CheckResult | None:
    """The problem, unless a member has a leader. One without a majority forgets its leader within seconds."""
    if not members or any(member.has_leader for member in members):
        return None
    needed = len(members) // 2 + 1
    silent = [member for member in members if not member.responds]
    responding = len(members) - len(silent)
    if responding >= needed:
        cause = f"no member has a leader. {needed} of {len(members)} must reach each other to elect one"
        steps = ["If this lasts, check the network between them. `hardway chaos undo` ends all faults."]
    else:
        names = ", ".join(member.host for member in silent)
        cause = f"it needs {needed} of {len(members)} members, and there is no response from {names}"
        steps = [
            *dict.fromkeys(map(_way_back, silent)),
            "If their data is lost, see `hardway restore --help`.",
        ]
    detail = f"etcd has no quorum: {cause}. So the API can neither read nor write; running pods go on"
    return CheckResult("etcd", False, detail, " ".join(steps))


def _way_back(member: Member) -> str:
    if member.state == HOST_DOWN:
        return "`hardway up` starts the hosts that are down."
    if member.state in STOPPED:
        return f"Run `hardway start {member.host} {UNIT}`."
    if not member.state:
        return f"Start etcd on {member.host}, or read its log there."
    return f"Read `hardway logs {member.host} {UNIT}`, and `hardway chaos active` for faults."
