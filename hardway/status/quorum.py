"""Explains why etcd has lost quorum and how to restore it, for `status`, `why` and the console. No I/O."""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from deploy.access.etcdmember import Member
from deploy.advice import hardway, selected
from deploy.bringup.finding import Finding, Topic
from hardway.probes.units import HostUnits

UNIT = "etcdlite"


def lost(members: Sequence[Member], hosts: Iterable[HostUnits]) -> Finding | None:
    """Return a finding if etcd has lost quorum, or None if a member has a leader or too little is known.

    A member that is cut off from the majority stops reporting a leader within seconds.
    """
    if not members or any(member.has_leader for member in members):
        return None
    by_name, needed = {each.host.name: each for each in hosts}, len(members) // 2 + 1
    silent = [member.host for member in members if member.status is None]
    unknown = [host for host in silent if host in by_name and by_name[host].is_unknown]
    if len(silent) == len(members) and len(unknown) >= needed:
        return None
    if len(members) - len(silent) >= needed:
        cause = f"no member has a leader. {needed} of {len(members)} must reach each other to elect one"
        steps = ["If this persists, check the network between them."]
        if selected().made_by != "bare":
            steps.append(f"`{hardway('chaos undo')}` ends all faults.")
    else:
        cause = (
            f"it needs {needed} of {len(members)} members, and there is no response from {', '.join(silent)}"
        )
        steps = list(dict.fromkeys(_fix(host, by_name.get(host)) for host in silent))
        if selected().made_by != "bare":
            steps.append(f"If their data is lost, see `{hardway('restore --help')}`.")
    detail = f"etcd has no quorum: {cause}. So the API can neither read nor write; running pods go on"
    return Finding(Topic.ETCD, "", detail, " ".join(steps))


def _fix(host: str, seen: HostUnits | None) -> str:
    if seen and seen.is_down:
        return f"`{hardway('up')}` starts the hosts that are down."
    unit = seen.units.get(UNIT) if seen else None
    if unit is None:  # Hardway does not start this member, or cannot reach its host
        return f"Start etcd on {host}, or read its log there."
    if unit.is_stopped:
        return f"Run `{hardway('start', host, UNIT)}`."
    return f"Read `{hardway('logs', host, UNIT)}`, and `{hardway('chaos active')}` for faults."
