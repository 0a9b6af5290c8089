"""Injects, records and undoes faults. Any process can undo an active fault, including the watchdog.

Each fault has a file `<state>/chaos/active/<id>.json`, which is written before the fault is applied and
removed after it is undone. A crash at any point therefore leaves a record of every fault that may be active.
Undoing a fault that is not active is harmless.

The watchdog is a process that undoes a fault when it expires or when its owner dies. It also retries when
another process has failed to undo a fault.
"""

from __future__ import annotations

import contextlib
import json
import os
import secrets
import subprocess
import sys
import time
from collections.abc import Iterator, Mapping, Sequence
from concurrent.futures import Executor, Future, ThreadPoolExecutor, as_completed, wait
from dataclasses import asdict, dataclass, replace
from pathlib import Path
from random import Random
from typing import Any

from apimachinery import atomicfile
from deploy.system import external, polling
from hardway.chaos import catalogue
from hardway.chaos.cluster import Cluster
from hardway.chaos.faults import daemons, disks, locks
from hardway.chaos.faults.fault import Fault, FaultError
from hardway.chaos.targets import Choice, Target, needs_leaders, resolve, resolve_peers

WATCHDOG_GRACE = 10.0  # seconds to wait for the watchdog to exit on request
THREADS = 64  # the number of faults that can begin or end at the same time


@dataclass(frozen=True)
class Record:
    """The on-disk record of an active fault.

    `until` is the expiry time in wall-clock seconds. If it is None, the fault lasts until it is undone or its
    owner dies. `owner` and `owner_started` identify the process that injected the fault, by its PID and its
    start time in clock ticks. If `owner` is 0, the fault does not end with any process.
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
        """Read a record from its file.

        Raises OSError, ValueError or TypeError if it is unreadable or invalid.
        """
        document: dict[str, Any] = json.loads(path.read_bytes())
        return cls(**{**document, "targets": tuple(document["targets"])})

    def __str__(self) -> str:
        return f"{self.fault} {', '.join(self.targets)}"

    def say(self, now: float) -> str:
        """Describe the fault in one line."""
        ends = "until undone" if self.until is None else f"for another {self.until - now:.0f} s"
        if self.until is not None and self.until <= now:
            ends = "expired, but not undone yet"
        knobs = " ".join(f"{name}={_format_value(value)}" for name, value in self.values.items())
        return f"{self.id}  {self} {knobs} ({ends})".replace("  (", " (")


def _format_value(value: catalogue.Value) -> str:
    return value if isinstance(value, str) else f"{value:g}"


def started_at(pid: int) -> int | None:
    """Return a process's start time in clock ticks since boot (proc(5), field 22), or None if it exited."""
    try:
        text = Path(f"/proc/{pid}/stat").read_text()
    except OSError:
        return None
    fields = text.rpartition(")")[2].split()
    is_zombie = fields[0] == "Z"  # its parent may never reap it
    return None if is_zombie else int(fields[19])


def orphaned(record: Record) -> bool:
    """Return True if the process that injected the fault has exited without undoing it."""
    return record.owner != 0 and started_at(record.owner) != record.owner_started


def folder(cluster: Cluster) -> Path:
    """Return the directory that holds the records of active faults."""
    return cluster.folder / "active"


def active(cluster: Cluster) -> list[Record]:
    """Return the records of all active faults, oldest first."""
    found = []
    for path in folder(cluster).glob("*.json"):
        with contextlib.suppress(OSError, ValueError, TypeError):
            found.append(Record.load(path))
    return sorted(found, key=lambda record: record.since)


def _path(cluster: Cluster, record: Record) -> Path:
    return folder(cluster) / f"{record.id}.json"


def _write(cluster: Cluster, record: Record) -> None:
    atomicfile.write(_path(cluster, record), json.dumps(asdict(record)).encode())


def _targets(cluster: Cluster, record: Record) -> tuple[Target, ...]:
    """List the fault's targets that still exist. Removing a worker also removes its faults."""
    hosts = {host.name for host in cluster.topology.hosts}
    targets = (Target(*text.split("/")) for text in record.targets)
    return tuple(target for target in targets if target.host in hosts)


def _build(cluster: Cluster, record: Record) -> Fault:
    return catalogue.entry(record.fault).build(cluster, _targets(cluster, record), record.values, record.id)


def _lock_names(cluster: Cluster, record: Record) -> set[str]:
    """Return the names of the locks for everything that a fault changes."""
    targets = _targets(cluster, record)
    units = {locks.lock_name(host, unit) for host, unit in daemons.each_unit(cluster, targets)}
    networks = {locks.lock_name(target.host, locks.NETWORK) for target in targets}
    match record.fault:
        case "partition" | "delay" | "loss" | "rate" | "stall":
            return networks
        case "power-off" | "power-on" | "sleep":
            return units | networks
        case "starve" | "replace-member":  # replace-member locks its member for each short step
            return {record.fault}
        case _:
            return units


@contextlib.contextmanager
def _turn(cluster: Cluster, record: Record) -> Iterator[None]:
    """Hold a fault's locks. If the block fails and the record remains, let the watchdog undo the fault."""
    with locks.held(cluster, _lock_names(cluster, record)):
        try:
            yield
        except BaseException:
            if _path(cluster, record).exists():
                _write(cluster, replace(record, until=time.time()))
                ensure_watchdog(cluster)
            raise


def _check_awake(cluster: Cluster, record: Record) -> None:
    """Raise FaultError if the `sleep` fault has frozen the hosts, because they cannot run commands then."""
    needs_hosts = catalogue.entry(record.fault).target != catalogue.CLUSTER
    if needs_hosts and any(each.fault == "sleep" for each in active(cluster)):
        raise FaultError("no other fault can begin or end while the `sleep` fault is active")


def undo(cluster: Cluster, record: Record) -> bool:
    """Undo one fault, and return False if another process has already undone it.

    Raises FaultError or OSError if the fault cannot be undone.
    """
    with _turn(cluster, record):
        if not _path(cluster, record).exists():
            return False
        if _targets(cluster, record):
            _check_awake(cluster, record)
            fault = _build(cluster, record)
            fault.adopt()
            fault.undo()
        _path(cluster, record).unlink(missing_ok=True)
        return True


def start_undoing(
    cluster: Cluster, records: Sequence[Record], threads: Executor
) -> list[tuple[Record, Future[bool]]]:
    """Start undoing faults concurrently. Faults that change the same resource are undone newest first."""

    def undo_after(earlier: list[Future[bool]], record: Record) -> bool:
        wait(earlier)  # each attempt has its own timeouts
        return undo(cluster, record)

    started: list[tuple[Record, Future[bool]]] = []
    for record in sorted(records, key=lambda each: (each.fault == "sleep", each.since), reverse=True):
        names = _lock_names(cluster, record)
        earlier = [
            attempt
            for other, attempt in started
            if other.fault == "sleep" or not names.isdisjoint(_lock_names(cluster, other))
        ]
        started.append((record, threads.submit(undo_after, earlier, record)))
    return started


def undo_each(cluster: Cluster, records: Sequence[Record]) -> Iterator[tuple[Record, BaseException | None]]:
    """Undo faults, and yield each record with its error as it finishes. A failure does not stop the rest."""
    with ThreadPoolExecutor(THREADS) as threads:
        attempts = {attempt: record for record, attempt in start_undoing(cluster, records, threads)}
        for attempt in as_completed(attempts):
            yield attempts[attempt], attempt.exception()


@dataclass(frozen=True)
class Handle:
    """A handle for undoing a fault that `inject` applied, along with any prerequisite fault.

    As a context manager, it undoes the fault at the end of the block, even after an exception.
    """

    cluster: Cluster
    records: tuple[Record, ...]

    @property
    def record(self) -> Record:
        return self.records[-1]

    def undo(self) -> None:
        """Undo the fault and its prerequisite fault. It is safe to call this more than once.

        Raises FaultError or OSError if a fault cannot be undone.
        """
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
    """Inject a fault into a running cluster, for `duration` seconds or until `handle.undo()` is called.

    A string target has the same syntax as on the command line, such as "worker-0" or "leader/etcdlite".
    Unless `detached` is set, the fault also ends when this process exits or crashes. One-shot faults (kill,
    restart) happen once if no duration is given, and the handle then has nothing to undo.

    This call blocks. Raises CatalogueError, TargetError, FaultError, HostDown or OSError.
    """
    entry = catalogue.entry(fault)
    wanted = entry.check(cluster, _resolve(cluster, target, entry.only))
    values = entry.values(params)
    values.update(resolve_peers(values, wanted, choice(cluster, leaders=needs_leaders([], values))))
    lasting = entry.lasting or duration is not None
    owner = 0 if detached and lasting else os.getpid()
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
    return handle


def choice(cluster: Cluster, *, leaders: bool) -> Choice:
    """Collect the input for target selectors: the hosts, the active faults and optionally the leaders."""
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
    with _turn(cluster, record):
        _check_awake(cluster, record)
        made = _build(cluster, record)
        _write(cluster, record)
        try:
            ensure_watchdog(cluster)  # start it first, in case this process is killed halfway
            made.apply()
        except BaseException:
            if not made.applied:  # otherwise the rollback failed, so the record must stay
                _path(cluster, record).unlink(missing_ok=True)
            raise
    return record


def due(record: Record, now: float) -> bool:
    """Return True if the fault should be undone, because it has expired or its owner has exited."""
    return (record.until is not None and record.until <= now) or orphaned(record)


def sweep(cluster: Cluster, *, everything: bool = False) -> list[Record]:
    """Undo the expired and orphaned faults, or all faults if `everything` is set.

    Returns the faults that were undone. The others keep their records.
    """
    now = time.time()
    chosen = [record for record in active(cluster) if everything or due(record, now)]
    return [record for record, error in undo_each(cluster, chosen) if error is None]


def _watchdog_lock(cluster: Cluster) -> Path:
    return cluster.folder / "keeper.lock"


def farewell(cluster: Cluster) -> Path:
    """Return the path of the file whose presence tells the watchdog to exit."""
    return cluster.folder / "farewell"


def ensure_watchdog(cluster: Cluster) -> None:
    """Start the watchdog unless it is already running. It is a separate process that outlives the caller."""
    _start_watchdog(cluster, waits=False)


def keep(cluster: Cluster) -> None:
    """Start the watchdog unless it is already running, and wait until it has finished its work.

    This function exists because programs from earlier releases call it.
    """
    _start_watchdog(cluster, waits=True)


def child_environment() -> dict[str, str]:
    """Return an environment in which child processes can import the same packages as this process.

    This function exists because programs from earlier releases call it.
    """
    return external.python_environment()


def _start_watchdog(cluster: Cluster, *, waits: bool) -> None:
    cluster.folder.mkdir(parents=True, exist_ok=True)
    with _watchdog_lock(cluster).open("a+") as lock:
        if not locks.try_lock(lock):
            return
        farewell(cluster).unlink(missing_ok=True)  # left behind if `hardway down` was killed
        arguments = [str(cluster.topology_file), str(cluster.state.root)]
        argv = [sys.executable, "-m", "hardway.chaos.watchdog", *arguments]
        with (cluster.folder / "keeper.log").open("ab") as log:
            # `setsid` exits at once, so that no process has to wait for the watchdog.
            subprocess.run(
                argv if waits else ["setsid", "--fork", *argv],
                check=True,
                stdin=lock,  # the watchdog inherits the lock, so it holds it from the start
                stdout=log,
                stderr=log,
                process_group=0,
                env=external.python_environment(),
            )


def _stop_watchdog(cluster: Cluster) -> None:
    """Stop the watchdog and wait until it releases its lock, so that `down` leaves no process behind."""
    if not _watchdog_lock(cluster).exists():  # no watchdog has ever run, so write nothing
        return
    farewell(cluster).touch()
    try:
        with _watchdog_lock(cluster).open("a") as lock:
            polling.wait(lambda: locks.try_lock(lock), WATCHDOG_GRACE, locks.POLL)
    finally:
        farewell(cluster).unlink(missing_ok=True)


def undo_all(cluster: Cluster) -> None:
    """Undo all faults before the cluster is taken down. Errors are printed instead of raised."""
    records = active(cluster)
    needs_quorum = any(record.fault == "replace-member" for record in records)
    for record in records:
        if record.fault == "power-off" and not needs_quorum:  # do not start these hosts just to stop them
            with _turn(cluster, record):
                _path(cluster, record).unlink(missing_ok=True)
    for record, error in undo_each(cluster, active(cluster)):
        if error is not None:
            print(f"{record}: {error}", file=sys.stderr)
    _stop_watchdog(cluster)
