"""Limits faults on remote machines to those that a machine can undo by itself, and arranges that undo.

The watchdog cannot undo a fault on a machine that it no longer reaches. A *guard* therefore waits on the
machine, at the end of an ssh connection. It undoes the fault if that connection closes or its time runs out,
and exits without a change if it receives a line. The local end of the connection reads from a named pipe next
to the fault's record, so that whichever process ends the fault can send that line.
"""

from __future__ import annotations

import math
import os
import shlex
import subprocess
import time
from collections.abc import Mapping
from pathlib import Path

from deploy.machines import ssh
from hardway.chaos.catalogue import Entry
from hardway.chaos.cluster import Cluster
from hardway.chaos.faults import daemons, links
from hardway.chaos.faults.fault import FaultError
from hardway.chaos.targets import Target

LONGEST = 3600.0  # seconds; limits how long an unreachable machine stays broken
ONE_SHOT_TIMEOUT = 300.0  # seconds for a fault without a duration, such as `restart`, to finish
GRACE = 10.0  # seconds for which a guard leaves an expired fault to the watchdog
READY = "guarding"
# With the trap, SIGTERM ends only the wait. The undo has no output, because its connection may be gone.
GUARD = "trap : HUP TERM; echo {ready}; timeout {seconds} sh -c 'read line' || {undo} >/dev/null 2>&1"
_START = "systemctl start {units}"
_DELETE_TABLE = "nft delete table inet {table}"
UNDO: Mapping[str, str] = {
    "kill": _START,
    "pause": "systemctl kill --kill-who=main --signal=CONT {units}",
    "restart": _START,
    "partition": _DELETE_TABLE,
    "loss": _DELETE_TABLE,
    "balancer": _START,
}
"""The faults that machines support, each with the shell command that undoes it there."""


def supports(cluster: Cluster, fault: str) -> bool:
    """Return True if the cluster's kind of host can have this fault."""
    return not cluster.topology.on_machines or fault in UNDO


def checked_duration(cluster: Cluster, entry: Entry, duration: float | None) -> float | None:
    """Return how long a fault will last. On machines, a lasting fault without a duration gets the longest.

    Raises FaultError if the cluster's machines cannot have this fault, or not for that long.
    """
    if not cluster.topology.on_machines:
        return duration
    if not supports(cluster, entry.name):
        raise FaultError(f"{entry.name}: a cluster on machines supports only the faults {', '.join(UNDO)}")
    if duration is not None and duration > LONGEST:
        raise FaultError(f"{entry.name}: a fault on a machine can last at most {LONGEST:g} s")
    return LONGEST if duration is None and entry.lasting else duration


def _folder(cluster: Cluster) -> Path:
    return cluster.folder / "guards"


def guard(cluster: Cluster, fault: str, targets: tuple[Target, ...], key: str, until: float | None) -> None:
    """Start a guard on each targeted machine, before a fault is applied. Local hosts need none.

    `until` is the time at which the fault expires. Raises FaultError if a machine cannot be reached.
    """
    if not cluster.topology.on_machines:
        return
    _folder(cluster).mkdir(exist_ok=True)
    for host in dict.fromkeys(target.host for target in targets):
        units = [unit for its_host, unit in daemons.each_unit(cluster, targets) if its_host == host]
        undo = UNDO[fault].format(units=shlex.join(units), table=links.table_name(key))
        seconds = ONE_SHOT_TIMEOUT if until is None else max(until - time.time(), 0) + GRACE
        script = GUARD.format(ready=READY, seconds=math.ceil(seconds), undo=undo)
        _start(cluster, host, script, _folder(cluster) / f"{key}.{host}")


def _start(cluster: Cluster, host: str, script: str, pipe: Path) -> None:
    os.mkfifo(pipe, 0o600)
    # The guard outlives this process. It also holds its pipe open for writing, so its input never ends.
    command = ["setsid", "--fork", *cluster.host(host).command(["sh", "-c", script])]
    with (
        pipe.open("r+b", buffering=0) as stdin,
        subprocess.Popen(
            command, stdin=stdin, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, errors="replace"
        ) as started,
    ):
        output = ""
        for line in started.stdout or ():  # ssh has its own timeouts
            if line.strip() == READY:
                return
            output += line
    raise FaultError(f"{host}: {ssh.explain(ssh.user_of(cluster.topology.host(host)), output)}")


def release(cluster: Cluster, key: str) -> None:
    """Tell the guards of a fault that has ended to exit."""
    for pipe in _folder(cluster).glob(f"{key}.*"):
        with pipe.open("r+b", buffering=0) as writer:  # in this mode, a pipe without a reader does not block
            writer.write(b"\n")
        pipe.unlink()
