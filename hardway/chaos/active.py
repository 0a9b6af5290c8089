"""Injects, records and undoes faults. Any process can undo an active fault, including the watchdog.

Each fault has a file `<state>/chaos/active/<id>.json`, which is written before the fault is applied and
removed after it is undone. A crash at any point therefore leaves a record of every fault that may be active.
Undoing a fault that is not active, or that the user has repaired, is harmless. The record of a prerequisite
fault has the ID of the fault that needs it, followed by a hyphen and a number.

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
from deploy.access.host import HOST_ERRORS
from deploy.system import external, polling
from hardway.chaos import catalogue, machines, overlaps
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

    @property
    def needed_by(self) -> str:
        """The ID of the fault for which this one is a prerequisite, or "" if the user has chosen it."""
        return self.id.rpartition("-")[0]

    @property
    def settings(self) -> str:
        return " ".join(f"{name}={_format_value(value)}" for name, value in self.values.items())

    def say(self, now: float) -> str:
        """Describe the fault in one line."""
        ends = "until undone" if self.until is None else f"for another {self.until - now:.0f} s"
        if self.until is not None and self.until <= now:
            ends = "expired, but not undone yet"
        return f"{self.id}  {self} {self.settings} ({ends})".replace("  (", " (")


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
    """Return the active faults, oldest first. Repaired faults and prerequisites of others are not listed."""
    forget_repaired(cluster)
    records = recorded(cluster)
    ids = {record.id for record in records}
    return [record for record in records if record.needed_by not in ids]


def recorded(cluster: Cluster) -> list[Record]:
    """Return all records, oldest first, without examining the hosts."""
    found = []
    for path in folder(cluster).glob("*.json"):
        with contextlib.suppress(OSError, ValueError, TypeError):
            found.append(Record.load(path))
    return sorted(found, key=lambda record: record.since)


def _path(cluster: Cluster, record: Record) -> Path:
    return folder(cluster) / f"{record.id}.json"


def _write(cluster: Cluster, record: Record) -> None:
    atomicfile.write(_path(cluster, record), json.dumps(asdict(record)).encode())


def _forget(cluster: Cluster, record: Record) -> None:
    machines.release(cluster, record.id)
    _path(cluster, record).unlink(missing_ok=True)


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


def _is_frozen_out(fault: str, records: Sequence[Record]) -> bool:
    needs_hosts = catalogue.entry(fault).target != catalogue.CLUSTER
    return needs_hosts and any(each.fault == "sleep" for each in records)


def _check_awake(cluster: Cluster, record: Record) -> None:
    """Raise FaultError if the `sleep` fault has frozen the hosts, because they cannot run commands then."""
    if _is_frozen_out(record.fault, recorded(cluster)):
        raise FaultError("no other fault can begin or end while the `sleep` fault is active")


def _use(cluster: Cluster, record: Record) -> overlaps.Use:
    is_open_ended = record.until is None and not record.needed_by
    return overlaps.Use(record.fault, _targets(cluster, record), is_open_ended)


def _check_overlaps(cluster: Cluster, new: Record) -> None:
    """Raise Overlap if an active fault has changed a part of a host that the new fault would change."""
    records = {record.id: record for record in recorded(cluster)}
    for other in records.values():
        if part := overlaps.conflict(cluster, _use(cluster, other), _use(cluster, new)):
            chosen = records.get(other.needed_by, other)
            raise overlaps.Overlap(
                f"{new}: the active fault `{chosen}` has already changed {part}. "
                f"Wait until it ends, or undo it first (its ID is {chosen.id})"
            )


def may_begin(cluster: Cluster, fault: str, targets: tuple[Target, ...], records: Sequence[Record]) -> bool:
    """Return True if none of the recorded faults would make `inject` refuse a fault on these targets."""
    new = overlaps.Use(fault, targets)
    conflicts = (overlaps.conflict(cluster, _use(cluster, other), new) for other in records)
    return not _is_frozen_out(fault, records) and not any(conflicts)


def undo(cluster: Cluster, record: Record) -> bool:
    """Undo one fault, and return False if another process has already undone it.

    The faults that depend on it are undone before it, and its prerequisites after it. Raises FaultError or
    OSError if the fault cannot be undone.
    """
    use = _use(cluster, record)
    if use.targets and _path(cluster, record).exists():
        _check_awake(cluster, record)  # before its turn, in which a failure would let the fault expire
        for other in reversed(recorded(cluster)):
            if overlaps.depends_on(cluster, _use(cluster, other), use):
                undo(cluster, other)
    with _turn(cluster, record):
        was_active = _path(cluster, record).exists()
        if was_active:
            _end(cluster, Record.load(_path(cluster, record)))  # some targets may have been repaired since
            _forget(cluster, record)
    for other in reversed(recorded(cluster)):
        if other.needed_by == record.id:
            undo(cluster, other)
    return was_active


def _end(cluster: Cluster, record: Record) -> None:
    if _targets(cluster, record):
        _check_awake(cluster, record)
        fault = _build(cluster, record)
        fault.adopt()
        fault.undo()


def forget_repaired(cluster: Cluster) -> None:
    """Clean up after the faults that no longer have an effect, and remove their records.

    A fault stays recorded if it is just beginning or ending, or if its target cannot be examined.
    """
    for record in reversed(recorded(cluster)):
        with contextlib.suppress(FaultError, *HOST_ERRORS, OSError, LookupError):
            _check_awake(cluster, record)
            with locks.held(cluster, _lock_names(cluster, record), timeout=0):
                is_over = _drop_repaired_targets(cluster, Record.load(_path(cluster, record)))
            if is_over:
                undo(cluster, record)


def _drop_repaired_targets(cluster: Cluster, record: Record) -> bool:
    """Return True if all targets of a fault are repaired. If only some are, remove them from its record."""
    if catalogue.entry(record.fault).target == catalogue.CLUSTER:
        return _build(cluster, record).is_repaired()
    each_target = [replace(record, targets=(str(target),)) for target in _targets(cluster, record)]
    if len(each_target) < len(record.targets):  # this process may not know a worker that was added later
        return False
    repaired = [each for each in each_target if _build(cluster, each).is_repaired()]
    if len(repaired) == len(each_target):
        return True
    if repaired:
        for each in repaired:
            _end(cluster, each)
        broken = tuple(each.targets[0] for each in each_target if each not in repaired)
        _write(cluster, replace(record, targets=broken))
    return False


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
    """A handle for undoing a fault that `inject` applied, along with any prerequisite faults.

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

    This call blocks. Raises CatalogueError, TargetError, FaultError, HOST_ERRORS or OSError. FaultError
    includes the case that an active fault has already changed the same part of the target.
    """
    entry = catalogue.entry(fault)
    duration = machines.checked_duration(cluster, entry, duration)
    wanted = entry.check(cluster, _resolve(cluster, target, entry.only))
    values = entry.values(params)
    values.update(resolve_peers(values, wanted, choice(cluster, leaders=needs_leaders([], values))))
    lasting = entry.lasting or duration is not None
    owner = 0 if detached and lasting else os.getpid()
    until = None if duration is None else time.time() + duration
    names, started = tuple(map(str, wanted)), started_at(owner) or 0
    record = Record(secrets.token_hex(4), entry.name, names, values, time.time(), until, owner, started)
    forget_repaired(cluster)
    _check_awake(cluster, record)
    _check_overlaps(cluster, record)  # before a prerequisite restarts anything, and before waiting for a lock
    done: list[Record] = []
    try:
        for each in (*_prerequisites(cluster, record), record):
            applied = _apply(cluster, replace(each, since=time.time()))
            done.append(applied)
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


def _prerequisites(cluster: Cluster, record: Record) -> list[Record]:
    """Return a record for each target of a fault that does not have the fault's prerequisite yet."""
    if (name := catalogue.entry(record.fault).needs) is None:
        return []
    values = catalogue.entry(name).values({})
    return [
        replace(record, id=f"{record.id}-{number}", fault=name, targets=(str(target),), values=values)
        for number, target in enumerate(_targets(cluster, record))
        if not disks.SATISFIED[name](cluster, target.host)
    ]


def _apply(cluster: Cluster, record: Record) -> Record:
    with _turn(cluster, record):
        _check_awake(cluster, record)
        made = _build(cluster, record)
        with locks.held(cluster, ["records"]):  # so that only one of two simultaneous faults is accepted
            _check_overlaps(cluster, record)
            _write(cluster, record)
        try:
            ensure_watchdog(cluster)  # start it first, in case this process is killed halfway
            machines.guard(cluster, record.fault, _targets(cluster, record), record.id, record.until)
            made.apply()
        except BaseException:
            if not made.applied:  # otherwise the rollback failed, so the record must stay
                _forget(cluster, record)
            raise
    return record


def due(record: Record, now: float) -> bool:
    """Return True if the fault should be undone, because it has expired or its owner has exited."""
    return (record.until is not None and record.until <= now) or orphaned(record)


def sweep(cluster: Cluster) -> list[Record]:
    """Undo all faults, and return those that were undone. The others keep their records."""
    return [record for record, error in undo_each(cluster, recorded(cluster)) if error is None]


def _watchdog_lock(cluster: Cluster) -> Path:
    return cluster.folder / "keeper.lock"


def farewell(cluster: Cluster) -> Path:
    """Return the path of the file whose presence tells the watchdog to exit."""
    return cluster.folder / "farewell"


def ensure_watchdog(cluster: Cluster) -> None:
    """Start the watchdog unless it is already running. It is a separate process that outlives the caller."""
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
                ["setsid", "--fork", *argv],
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
    records = recorded(cluster)
    needs_quorum = any(record.fault == "replace-member" for record in records)
    for record in records:
        if record.fault == "power-off" and not needs_quorum:  # do not start these hosts just to stop them
            with _turn(cluster, record):
                _path(cluster, record).unlink(missing_ok=True)
    for record, error in undo_each(cluster, recorded(cluster)):
        if error is not None:
            print(f"{record}: {error}", file=sys.stderr)
    _stop_watchdog(cluster)
