"""Faults that affect an etcd member's disk and its data directory, `/var/lib/etcd`."""

from __future__ import annotations

import contextlib
import shutil
import signal
from collections.abc import Callable, Iterator, Mapping
from pathlib import Path

from deploy.access.control import HostDown
from deploy.system import polling
from hardway.chaos.cluster import Cluster
from hardway.chaos.faults import daemons
from hardway.chaos.faults.fault import Fault, FaultError
from hardway.chaos.faults.linux import disk, fsync
from hardway.chaos.targets import Target

DATA = "/var/lib/etcd"
UNIT = "etcdlite"
# The rule file is under /run, which is emptied when the host goes down. After a reboot, the etcd member also
# runs without the fsync filter.
RULE = "/run/fsync-rule"
TORN_BYTES = 4096
CONTEXT = 4096  # bytes on each side of a flipped byte, by which the damaged log is recognized
WATCHED_TIMEOUT = 30.0
POLL = 0.05


def data(cluster: Cluster, host: str) -> Path:
    """Return the path of a host's etcd data directory, as seen from outside the host.

    Raises HostDown if the host is down.
    """
    return cluster.root(host) / DATA.lstrip("/")


@contextlib.contextmanager
def _stopped(cluster: Cluster, host: str) -> Iterator[None]:
    """Kill the etcd member, run the block, and restart the member, even after an error."""
    daemons.stop(cluster, host, UNIT, signal.SIGKILL)
    try:
        yield
    finally:
        daemons.start_as_before(cluster, host, UNIT)


def is_small(cluster: Cluster, host: str) -> bool:
    """Return True if the etcd data directory is on the disk of a `small-disk` fault."""
    try:
        return disk.is_small(DATA, pid=cluster.pid(host))
    except OSError, HostDown:
        return False


def is_watched(cluster: Cluster, host: str) -> bool:
    """Return True if the etcd member runs, or will restart, under the `watched-disk` fault's filter."""
    return fsync.MODULE in daemons.definition(cluster, host, UNIT).wrap


def _has_filter(cluster: Cluster, host: str) -> bool:
    """Return True if the etcd member's process has a seccomp filter."""
    try:
        pid = cluster.control(host).units()[UNIT].pid
        status = (cluster.root(host) / "proc" / str(pid) / "status").read_text()
    except OSError, HostDown:
        return False
    return "\nSeccomp:\t2\n" in status


SATISFIED = {"small-disk": is_small, "watched-disk": is_watched}


def small(cluster: Cluster, targets: tuple[Target, ...], values: Mapping[str, object], key: str) -> Fault:
    """Build a fault that restarts the etcd member with its data on a small disk.

    Undoing it moves the data back to the original disk.
    """
    host, megabytes = targets[0].host, int(float(str(values["mb"])))

    def apply() -> None:
        with _stopped(cluster, host):
            disk.small_disk(DATA, megabytes, pid=cluster.pid(host)).apply()

    def is_repaired() -> bool:
        return not is_small(cluster, host) and not disk.is_being_moved(data(cluster, host))

    def undo() -> None:
        if cluster.is_up(host) and not is_repaired():
            fault = disk.small_disk(DATA, megabytes, pid=cluster.pid(host))
            fault.adopt()
            with _stopped(cluster, host):
                fault.undo()
        else:  # an interrupted command may have left the member stopped
            daemons.start_as_before(cluster, host, UNIT)

    return Fault(apply, undo, is_repaired)


def full(cluster: Cluster, targets: tuple[Target, ...], values: Mapping[str, object], key: str) -> Fault:
    """Build a fault that fills the etcd member's small disk with one file. Undoing it removes the file."""
    host, leave = targets[0].host, int(float(str(values["leave"])))

    def undo() -> None:
        if is_small(cluster, host):
            (data(cluster, host) / disk.FILLER).unlink(missing_ok=True)

    def is_repaired() -> bool:
        return not (data(cluster, host) / disk.FILLER).exists()

    return Fault(lambda: disk.full(DATA, pid=cluster.pid(host), leave=leave).apply(), undo, is_repaired)


def watched(cluster: Cluster, targets: tuple[Target, ...], values: Mapping[str, object], key: str) -> Fault:
    """Build a fault that restarts the etcd member under a seccomp filter that intercepts its fsync calls.

    Other faults can then delay these calls or make them fail. Undoing this fault restarts the member without
    the filter.
    """
    host = targets[0].host
    # This is only the wrapper. The supervisor appends the member's own command line.
    wrap = fsync.command(RULE, [])

    def apply() -> None:
        daemons.stop(cluster, host, UNIT, signal.SIGKILL)
        daemons.start(cluster, host, UNIT, wrap=wrap)
        if not polling.wait(lambda: _has_filter(cluster, host), WATCHED_TIMEOUT, POLL):
            raise FaultError(f"{host}: the etcd member did not start under the fsync filter; see its log")

    def undo() -> None:
        if cluster.is_up(host) and is_watched(cluster, host):
            daemons.stop(cluster, host, UNIT, signal.SIGKILL)
        daemons.start_if_up(cluster, host, UNIT)

    return Fault(apply, undo, lambda: not is_watched(cluster, host))


def _rule(cluster: Cluster, host: str) -> Path:
    return cluster.root(host) / RULE.lstrip("/")


def _rule_fault(cluster: Cluster, targets: tuple[Target, ...], make: Callable[[Path], Fault]) -> Fault:
    """Build a fault that puts an fsync rule on each target. `make` receives the path of the rule file."""
    hosts = [target.host for target in targets]

    def apply() -> None:
        for host in hosts:
            make(_rule(cluster, host)).apply()

    def undo() -> None:
        for host in filter(cluster.is_up, hosts):
            _rule(cluster, host).unlink(missing_ok=True)

    def is_repaired() -> bool:
        return not any(is_watched(cluster, host) and _rule(cluster, host).exists() for host in hosts)

    return Fault(apply, undo, is_repaired)


def slow(cluster: Cluster, targets: tuple[Target, ...], values: Mapping[str, object], key: str) -> Fault:
    """Build a fault that delays every fsync of the targeted etcd members."""
    seconds = float(str(values["ms"])) / 1000
    return _rule_fault(cluster, targets, lambda rule: fsync.slow_fsync(rule, seconds))


def failing(cluster: Cluster, targets: tuple[Target, ...], values: Mapping[str, object], key: str) -> Fault:
    """Build a fault that makes every fsync of the etcd member fail."""
    return _rule_fault(cluster, targets[:1], fsync.failing_fsync)


def last_segment(directory: Path) -> Path:
    """Return the newest segment file of etcd's write-ahead log. Raises FaultError if there is none."""
    segments = sorted((directory / "member" / "wal").glob("*.wal"))
    if not segments:
        raise FaultError(f"{directory} does not contain a write-ahead log")
    return segments[-1]


def tear_log(directory: Path) -> None:
    """Simulate a torn write by appending a page of zeros to a stopped member's write-ahead log.

    Raises FaultError if there is no log, or OSError if it cannot be written.
    """
    with last_segment(directory).open("ab") as file:
        file.write(bytes(TORN_BYTES))


def torn_wal(cluster: Cluster, targets: tuple[Target, ...], values: Mapping[str, object], key: str) -> Fault:
    """Build a fault that kills the etcd member, appends a page of zeros to its write-ahead log and starts it.

    A power loss during a write leaves such a page. The member must truncate it and continue, instead of
    treating it as corruption. Synced records are left intact, because the member has acknowledged them.
    """
    host = targets[0].host

    def apply() -> None:
        with _stopped(cluster, host):
            tear_log(data(cluster, host))

    return Fault(apply, lambda: daemons.start_as_before(cluster, host, UNIT))


def _damaged_segment(directory: Path, original: Path) -> Path | None:
    """Return the log segment that still has the byte that `corrupt_wal` flipped in `original`, or None."""
    middle = original.stat().st_size // 2
    start = max(0, middle - CONTEXT)

    def excerpt(path: Path) -> bytearray:
        with path.open("rb") as file:
            file.seek(start)
            return bytearray(file.read(2 * CONTEXT))

    damaged = excerpt(original)
    if not damaged:
        return None
    damaged[middle - start] ^= 0xFF
    return next((each for each in directory.glob("member/wal/*.wal") if excerpt(each) == damaged), None)


def corrupt_wal(
    cluster: Cluster, targets: tuple[Target, ...], values: Mapping[str, object], key: str
) -> Fault:
    """Build a fault that flips a byte in the middle of etcd's write-ahead log.

    Undoing it flips the byte back, unless the user has replaced or repaired the log.
    """
    host = targets[0].host
    directory = cluster.state.host(host) / "var-lib" / "etcd"  # also accessible while the host is down
    kept = cluster.state.host(host) / f"wal-{key}"
    unfinished = kept.with_suffix(".part")

    def apply() -> None:
        with _stopped(cluster, host):
            segment = last_segment(data(cluster, host))
            shutil.copy2(segment, unfinished)
            unfinished.rename(kept)
            disk.flip_byte(segment, segment.stat().st_size // 2)

    def damaged() -> Path | None:
        return _damaged_segment(directory, kept) if kept.exists() else None

    def undo() -> None:
        if damaged():
            with contextlib.suppress(HostDown):
                daemons.stop(cluster, host, UNIT, signal.SIGKILL)
        if segment := damaged():
            disk.flip_byte(segment, kept.stat().st_size // 2)
        unfinished.unlink(missing_ok=True)
        kept.unlink(missing_ok=True)
        daemons.start_as_before(cluster, host, UNIT)

    return Fault(apply, undo, lambda: not damaged())
