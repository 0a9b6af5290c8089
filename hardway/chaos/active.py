"""The faults in force. Any process can undo them: the caller, another command, or the watchdog.

Each fault has a file `<state>/chaos/active/<id>.json`. It is written before the fault is applied and removed
after it is undone, both under one lock per cluster. So a crash at any point leaves a record of each fault
that may be in force. It is harmless to undo a fault that is not.

The watchdog is a process that undoes faults whose time is over or whose owner has died.
"""

from __future__ import annotations

import contextlib
import fcntl
import json
import os
import secrets
import subprocess
import sys
import time
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import asdict, dataclass
from pathlib import Path
from random import Random
from typing import Any

from apimachinery import atomicfile
from hardway.chaos import catalogue
from hardway.chaos.cluster import Cluster
from hardway.chaos.faults import disks
from hardway.chaos.faults.fault import Fault
from hardway.chaos.targets import Choice, Target, needs_leaders, resolve, resolve_peers

WATCHDOG_INTERVAL = 0.5
WATCHDOG_GRACE = 5.0  # seconds that the watchdog has to exit when asked to
# seconds that the watchdog stays when no fault is in force, because the next one often follows soon
WATCHDOG_IDLE = 20.0


@dataclass(frozen=True)
class Record:
    """One fault in force. `until` is in wall-clock seconds; None means until it is undone or `owner` dies.

    `owner` and `owner_started` identify the process that injected it (its pid, and its start time in clock
    ticks). With owner 0, only `until` ends the fault.
    """

    id: str
    fault: str
    targets: tuple[str, ...]
    values: Mapping[str, catalogue.Value]
    since: float
    until: float | None
    owner: int
    owner_started: int

    @classmethod
    def load(cls, path: Path) -> Record:
        """Read a record from its file. Raises OSError, ValueError, TypeError."""
        document: dict[str, Any] = json.loads(path.read_bytes())
        return cls(**{**document, "targets": tuple(document["targets"])})

    def say(self, now: float) -> str:
        """Describe the fault in one line."""
        ends = "until undone" if self.until is None else f"for {max(0.0, self.until - now):.0f} s more"
        knobs = " ".join(f"{name}={_said(value)}" for name, value in self.values.items())
        return f"{self.id}  {self.fault} {', '.join(self.targets)} {knobs} ({ends})".replace("  (", " (")


def _said(value: catalogue.Value) -> str:
    return value if isinstance(value, str) else f"{value:g}"


def started_at(pid: int) -> int | None:
    """The start time of a process in clock ticks since boot (proc(5), field 22), or None if it has exited."""
    try:
        text = Path(f"/proc/{pid}/stat").read_text()
    except OSError:
        return None
    return int(text.rpartition(")")[2].split()[19])


def orphaned(record: Record) -> bool:
    """True if the process that injected the fault has exited without undoing it."""
    return record.owner != 0 and started_at(record.owner) != record.owner_started


def folder(cluster: Cluster) -> Path:
    """The directory of the records."""
    return cluster.folder / "active"


def child_environment() -> dict[str, str]:
    """An environment in which child processes can import the same packages as this one."""
    return {**os.environ, "PYTHONPATH": os.pathsep.join(entry for entry in sys.path if entry)}


@contextlib.contextmanager
def _locked(cluster: Cluster, name: str = "lock", *, wait: bool = True) -> Iterator[bool]:
    """Hold a lock of this cluster's chaos. Yields False if it is taken and `wait` is False."""
    cluster.folder.mkdir(parents=True, exist_ok=True)
    with (cluster.folder / name).open("a") as file:
        try:
            fcntl.flock(file, fcntl.LOCK_EX | (0 if wait else fcntl.LOCK_NB))
        except BlockingIOError:
            yield False
            return
        yield True


def active(cluster: Cluster) -> list[Record]:
    """All faults in force, the oldest first."""
    found = []
    for path in folder(cluster).glob("*.json"):
        with contextlib.suppress(OSError, ValueError, TypeError):
            found.append(Record.load(path))
    return sorted(found, key=lambda record: record.since)


def _write(cluster: Cluster, record: Record) -> None:
    path = folder(cluster) / f"{record.id}.json"
    atomicfile.write(path, json.dumps(asdict(record)).encode())


def _build(cluster: Cluster, record: Record) -> Fault:
    targets = tuple(Target(*text.split("/")) for text in record.targets)
    return catalogue.entry(record.fault).build(cluster, targets, record.values, record.id)


def undo(cluster: Cluster, record: Record) -> bool:
    """Undo one fault. False if another process has already done so. Raises FaultError, OSError."""
    with _locked(cluster):
        path = folder(cluster) / f"{record.id}.json"
        if not path.exists():
            return False
        fault = _build(cluster, record)
        fault.adopt()
        fault.undo()
        path.unlink()
        return True


@dataclass(frozen=True)
class Handle:
    """The result of `inject`: the injected fault, preceded by the fault that it needed, if any.

    In a `with` statement, it undoes the fault at the end of the block, also after an exception.
    """

    cluster: Cluster
    records: tuple[Record, ...]

    @property
    def record(self) -> Record:
        return self.records[-1]

    def undo(self) -> None:
        """Undo the fault, and the one that it needed. Safe to repeat. Raises FaultError, OSError."""
        for record in reversed(self.records):
            undo(self.cluster, record)

    def __enter__(self) -> Handle:
        return self

    def __exit__(self, *exception: object) -> None:
        self.undo()


def inject(
    cluster: Cluster,
    fault: str,
    target: str | Target | Sequence[Target],
    duration: float | None = None,
    *,
    detached: bool = False,
    **params: object,
) -> Handle:
    """Put a fault in force on a running cluster, for `duration` seconds or until `handle.undo()`.

    A string is a target as on the command line, such as "worker-0" or "leader/etcdlite".

    Unless `detached`, it also ends with this process, even after a crash. Faults that are not lasting (kill,
    restart) happen once if no duration is given; the handle then has nothing to undo. Blocking. Raises
    CatalogueError, TargetError, FaultError, HostDown, OSError.
    """
    entry = catalogue.entry(fault)
    wanted = entry.check(cluster, _resolve(cluster, target, entry.only))
    values = entry.values(params)
    values.update(resolve_peers(values, wanted, choice(cluster, leaders=needs_leaders([], values))))
    owner = 0 if detached else os.getpid()
    lasting = entry.lasting or duration is not None
    until = None if duration is None else time.time() + duration
    done: list[Record] = []
    try:
        for one in wanted:
            for name, its_values in _needs(cluster, entry, one):
                done.append(_apply(cluster, name, (one,), its_values, until, owner))
        done.append(_apply(cluster, entry.name, wanted, values, until, owner))
    except BaseException:
        Handle(cluster, tuple(done)).undo()
        raise
    handle = Handle(cluster, tuple(done))
    if not lasting:
        handle.undo()
    else:
        ensure_watchdog(cluster)
    return handle


def choice(cluster: Cluster, *, leaders: bool) -> Choice:
    """Collect what selectors choose from: the hosts, the faults in force, and on request the leaders."""
    faulty = [target for record in active(cluster) for target in record.targets]
    return Choice(cluster.view(leaders=leaders), Random(), faulty=faulty)


def _resolve(
    cluster: Cluster, target: str | Target | Sequence[Target], role: str | None
) -> tuple[Target, ...]:
    if isinstance(target, str):
        return resolve(target, choice(cluster, leaders=needs_leaders([target])), role)
    return (target,) if isinstance(target, Target) else tuple(target)


def _needs(
    cluster: Cluster, entry: catalogue.Entry, target: Target
) -> list[tuple[str, dict[str, catalogue.Value]]]:
    if entry.needs is None or disks.SATISFIED[entry.needs](cluster, target.host):
        return []
    return [(entry.needs, catalogue.entry(entry.needs).values({}))]


def _apply(
    cluster: Cluster,
    fault: str,
    targets: Sequence[Target],
    values: Mapping[str, catalogue.Value],
    until: float | None,
    owner: int,
) -> Record:
    record = Record(
        id=secrets.token_hex(4),
        fault=fault,
        targets=tuple(str(target) for target in targets),
        values=values,
        since=time.time(),
        until=until,
        owner=owner,
        owner_started=started_at(owner) or 0 if owner else 0,
    )
    with _locked(cluster):
        made = _build(cluster, record)
        _write(cluster, record)
        try:
            made.apply()
        except BaseException:
            (folder(cluster) / f"{record.id}.json").unlink(missing_ok=True)
            raise
    return record


def due(record: Record, now: float) -> bool:
    """True if the time of the fault is over or its owner has exited."""
    return (record.until is not None and record.until <= now) or orphaned(record)


def sweep(cluster: Cluster, *, everything: bool = False) -> list[Record]:
    """Undo the faults that are due, or all, newest first; return them. Raises FaultError, OSError."""
    now = time.time()
    chosen = [record for record in reversed(active(cluster)) if everything or due(record, now)]
    return [record for record in chosen if undo(cluster, record)]


def ensure_watchdog(cluster: Cluster) -> None:
    """Start a watchdog unless one runs. It is a process of its own, so it outlives the caller."""
    with _locked(cluster, "keeper.lock", wait=False) as free:
        if not free:
            return
    argv = [
        sys.executable,
        "-m",
        "hardway.chaos.watchdog",
        str(cluster.topology_file),
        str(cluster.state.root),
    ]
    with (cluster.folder / "keeper.log").open("ab") as log:
        # Started through a shell that exits at once, so that no process has to wait for the watchdog.
        subprocess.run(
            ["sh", "-c", '"$@" &', "sh", *argv],
            check=True,
            stdin=subprocess.DEVNULL,
            stdout=log,
            stderr=log,
            start_new_session=True,
            env=child_environment(),
        )


def keep(cluster: Cluster) -> None:
    """The main function of the watchdog: undo faults when they are due.

    It exits some time after the last fault, or when the cluster is down. There is one watchdog per cluster.
    """
    with _locked(cluster, "keeper.lock", wait=False) as free:
        if not free:
            return
        idle_since = time.monotonic()
        while True:
            try:
                sweep(cluster)
            except Exception as error:
                print(f"watchdog: {type(error).__name__}: {error}", file=sys.stderr, flush=True)
            now = time.monotonic()
            idle_since = now if active(cluster) else idle_since
            if (
                now - idle_since >= WATCHDOG_IDLE
                or not cluster.state.run.is_dir()
                or _farewell(cluster).exists()
            ):
                return
            time.sleep(WATCHDOG_INTERVAL)


def _farewell(cluster: Cluster) -> Path:
    """The file that tells the watchdog to exit, as long as it exists."""
    return cluster.folder / "farewell"


def _stop_watchdog(cluster: Cluster) -> None:
    """Stop the watchdog and wait until it has released its lock: `down` must leave no process behind."""
    if not (cluster.folder / "keeper.lock").exists():  # none has ever run, so nothing is written
        return
    _farewell(cluster).touch()
    try:
        deadline = time.monotonic() + WATCHDOG_GRACE
        while time.monotonic() < deadline:
            with _locked(cluster, "keeper.lock", wait=False) as free:
                if free:
                    return
            time.sleep(WATCHDOG_INTERVAL / 10)
    finally:
        _farewell(cluster).unlink(missing_ok=True)


def undo_all(cluster: Cluster) -> None:
    """Undo all faults before the cluster is taken down. Errors are only printed."""
    for record in reversed(active(cluster)):
        if record.fault == "power-off":  # its hosts stay down
            (folder(cluster) / f"{record.id}.json").unlink(missing_ok=True)
            continue
        try:
            undo(cluster, record)
        except Exception as error:
            print(f"{record.fault} {', '.join(record.targets)}: {error}", file=sys.stderr)
    _stop_watchdog(cluster)
