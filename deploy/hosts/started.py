"""Records the topology that each running host was started with. `down` deletes the records."""

from __future__ import annotations

import contextlib
import json
import os
from collections.abc import Collection
from pathlib import Path

from apimachinery import atomicfile
from deploy.access.control import Control
from deploy.plan import state as paths
from deploy.plan.state import State
from deploy.topology import ROUTER, Host, Topology
from deploy.topology.changes import RULES, changes, values

SUFFIX = ".topology"
FOLDER = "state-folder"  # a file containing the state folder's path, for `list` and `--name`


def _record(state: State, host: Host) -> Path:
    return state.run / f"{host.name}{SUFFIX}"


def remember(state: State, topology: Topology, host: Host) -> None:
    """Record the topology values that a host starts with. The router is skipped, since `up` restarts it."""
    if host.name != ROUTER:
        _record(state, host).write_text(json.dumps(values(topology, host)))
    atomicfile.write(state.run / FOLDER, os.fsencode(state.root), durable=False)


def clusters() -> list[State]:
    """Return the clusters that have been started but not stopped, and that the current user can access."""
    found = []
    for run in sorted(paths.RUN.glob("*-*")):
        with contextlib.suppress(OSError):
            root = Path(os.fsdecode((run / FOLDER).read_bytes()))
            if root.is_dir():
                found.append(State(run.name.rpartition("-")[0], root))
    return found


def api_address(run: Path) -> str | None:
    """Return the external API address recorded in a cluster's folder in /run, or None if there is none."""
    with contextlib.suppress(OSError, ValueError, KeyError):
        # Use the newest record, because a crash can leave records of hosts that no longer exist.
        newest = max(run.glob(f"*{SUFFIX}"), key=lambda record: record.stat().st_mtime_ns)
        return str(json.loads(newest.read_bytes())["outside"][""])
    return None


def is_known(state: State, host: Host) -> bool:
    """Return True if the host's topology was recorded at its start, which earlier versions did not do."""
    return _record(state, host).exists()


def unapplied(state: State, topology: Topology, up: Collection[Host]) -> list[str]:
    """Return a message for each topology change that cannot be applied to the running hosts."""
    found = [
        str(change)
        for host in up
        if is_known(state, host)
        for change in changes(json.loads(_record(state, host).read_bytes()), topology, host)
    ]
    listed = {ROUTER, *(host.name for host in topology.hosts)}
    for name in sorted({path.stem for path in state.run.glob(f"*{SUFFIX}")} - listed):
        if Control(name, state.socket(name)).is_up():
            needs = RULES["hosts[].name"].needs.value
            found.append(f"hosts: {name} is up, but is not in the topology; this change needs {needs}")
    return list(dict.fromkeys(found))
