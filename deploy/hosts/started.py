"""Records the topology and Hardway's version that hosts were started with. `down` deletes the records."""

from __future__ import annotations

import contextlib
import json
import os
from collections.abc import Collection
from pathlib import Path

from apimachinery import atomicfile
from componentbase.version import VERSION
from deploy.access.control import Control
from deploy.advice import hardway
from deploy.plan import state as paths
from deploy.plan.state import State
from deploy.topology import ROUTER, Host, Topology
from deploy.topology.changes import RULES, changes, values

SUFFIX = ".topology"
FOLDER = "state-folder"  # a file containing the state folder's path, for `list` and `--name`
STARTED_BY = "version"  # a file containing the version of Hardway that started the hosts


def _record(state: State, host: Host) -> Path:
    return state.run / f"{host.name}{SUFFIX}"


def remember(state: State, topology: Topology, host: Host) -> None:
    """Record the topology values that a host starts with. The router is skipped, since `up` restarts it."""
    if host.name != ROUTER:
        _record(state, host).write_text(json.dumps(values(topology, host)))
    atomicfile.write(state.run / FOLDER, os.fsencode(state.root), durable=False)
    atomicfile.write(state.run / STARTED_BY, VERSION.encode(), durable=False)


def refuse_other_version(state: State) -> None:
    """Raise ValueError if a host is running that another version of Hardway started.

    This is the only check for such hosts. All other code expects hosts of this version, except the code that
    stops them.
    """
    with contextlib.suppress(PermissionError):  # the command reports that if it needs the hosts
        with contextlib.suppress(FileNotFoundError):
            if (state.run / STARTED_BY).read_text() == VERSION:
                return
        if any(Control(path.stem, path).is_up() for path in state.run.glob("*.sock")):
            raise ValueError(
                f"another version of Hardway started these hosts; run `{hardway('down')}` and "
                f"`{hardway('up')}` (the state is kept)"
            )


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


def unapplied(state: State, topology: Topology, up: Collection[Host]) -> list[str]:
    """Return a message for each topology change that cannot be applied to the running hosts."""
    found = [
        str(change)
        for host in up
        for change in changes(json.loads(_record(state, host).read_bytes()), topology, host)
    ]
    listed = {ROUTER, *(host.name for host in topology.hosts)}
    for name in sorted({path.stem for path in state.run.glob(f"*{SUFFIX}")} - listed):
        if Control(name, state.socket(name)).is_up():
            needs = RULES["hosts[].name"].needs.commands
            found.append(f"hosts: {name} is up, but is not in the topology; this change needs {needs}")
    return list(dict.fromkeys(found))
