"""The folders of the machine that the topology shares with a host. It gets them when it starts."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path

from deploy.hosts.tree import Bind
from deploy.plan.state import State
from deploy.topology import ROUTER, Host, Topology


def of(topology: Topology, host: Host) -> dict[str, Bind]:
    """The shares of a host, by their path on it. Raises ValueError if a folder of any host is absent."""
    for share in topology.shares:
        if not share.folder.is_dir():
            raise ValueError(f"shares: {share.folder} is no folder of this machine")
    wanted = [share for share in topology.shares if host.name in share.hosts or not share.hosts]
    return {share.at: Bind(share.folder, share.writable) for share in wanted if host.name != ROUTER}


def _record(state: State, host: Host) -> Path:
    return state.run / f"{host.name}.shares"


def _text(shares: Mapping[str, Bind]) -> str:
    return "".join(
        f"{at!a} {str(bind.source.resolve())!a} {bind.writable}\n" for at, bind in sorted(shares.items())
    )


def remember(state: State, host: Host, shares: Mapping[str, Bind]) -> None:
    """Record the shares with which a host starts."""
    _record(state, host).write_text(_text(shares))


def refuse_changed(state: State, topology: Topology, host: Host) -> None:
    """Raise ValueError if a running host has other shares than the topology asks for."""
    record = _record(state, host)
    if (record.read_text() if record.exists() else "") != _text(of(topology, host)):
        raise ValueError(
            f"shares: {host.name} is up with other shares: `hardway down` first (the state stays)"
        )
