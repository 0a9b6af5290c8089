"""Replaces the etcd member of a controller whose machine was reinstalled.

A member that has lost its data has also forgotten its Raft vote, so it must not start again. The other
members remove it and add a new member, which gets all data from them.
"""

from __future__ import annotations

import json
import shlex
from collections.abc import Sequence

from componentbase import wellknown
from deploy.machines.ssh import MachineError, Remote
from deploy.plan.units import ETCDCTL
from deploy.topology import Host


def replace(host: Host, others: Sequence[Host]) -> bool:
    """Replace the etcd member of `host` with a new member. Returns False if the old member never ran.

    `others` are the running controllers. Raises MachineError if none of them can change the membership.
    """
    said = ""
    for other in others:
        try:
            return _replace(host, other)
        except MachineError as error:
            said = str(error)
    raise MachineError(
        f"{host.name}: its etcd data is missing, and the other etcd members cannot replace the member: {said}"
    )


def _replace(host: Host, other: Host) -> bool:
    peer = f"https://{host.address}:{wellknown.ETCD_PEER_PORT}"
    members = json.loads(_etcdctl(other, "member", "list", "-w", "json"))["members"]
    own = next(
        (each for each in members if each.get("name") == host.name or each["peerURLs"] == [peer]), None
    )
    if own is not None:
        if not own.get("clientURLs"):  # an added member has no name until it runs, unlike a founder
            return not own.get("name")
        _etcdctl(other, "member", "remove", f"{int(own['ID']):x}")
    _etcdctl(other, "member", "add", host.name, f"--peer-urls={peer}")
    return True


def _etcdctl(host: Host, *words: str) -> str:
    return Remote(host).run(shlex.join([*ETCDCTL, *words]))[1]
