"""Faults of an etcd member's disk and data. The data directory on the host is `/var/lib/etcd`."""

from __future__ import annotations

import contextlib
import json
import os
import shutil
import signal
import stat
import subprocess
import time
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path

from componentbase import wellknown
from deploy.access.control import HostDown
from hardway.chaos.cluster import Cluster
from hardway.chaos.faults import daemons
from hardway.chaos.faults.fault import Fault, FaultError
from hardway.chaos.faults.linux import disk, fsync
from hardway.chaos.targets import Target

DATA = "/var/lib/etcd"
UNIT = "etcdlite"
# Below /run, which is emptied when the host goes down. The restarted member is not watched either.
RULE = "/run/fsync-rule"
TORN_BYTES = 4096
WATCHED_TIMEOUT = 30.0
POLL = 0.05
ETCDCTL_TIMEOUT = 30.0
CHANGE_TIMEOUT = 30.0
CHANGE_INTERVAL = 1.0


def data(cluster: Cluster, host: str) -> Path:
    """The member's data directory, as a path outside the host. Raises HostDown."""
    return cluster.root(host) / DATA.lstrip("/")


def _stopped(cluster: Cluster, host: str, **changes: object) -> _Stopped:
    return _Stopped(cluster, host, changes)


class _Stopped:
    """A context manager: the member is down inside the block and is always started again after it."""

    def __init__(self, cluster: Cluster, host: str, changes: Mapping[str, object]) -> None:
        self.cluster, self.host, self.changes = cluster, host, changes

    def __enter__(self) -> None:
        daemons.stop(self.cluster, self.host, UNIT, signal.SIGKILL)

    def __exit__(self, *_: object) -> None:
        daemons.start_if_up(self.cluster, self.host, UNIT, **self.changes)


def is_small(cluster: Cluster, host: str) -> bool:
    """True if the data directory is on a disk of its own."""
    try:
        where = data(cluster, host)
        return where.stat().st_dev != where.parent.stat().st_dev
    except (OSError, HostDown):
        return False


def is_watched(cluster: Cluster, host: str) -> bool:
    """True if the member runs under the system call filter of `watched`."""
    try:
        pid = cluster.control(host).call("status")["units"][UNIT]["pid"]
        status = (cluster.root(host) / "proc" / str(pid) / "status").read_text()
    except (OSError, HostDown):
        return False
    return "\nSeccomp:\t2\n" in status


SATISFIED = {"small-disk": is_small, "watched-disk": is_watched}


def small(cluster: Cluster, targets: tuple[Target, ...], values: Mapping[str, object], key: str) -> Fault:
    """Restart the member with its data on a small disk of its own. Undoing moves the data back."""
    host, megabytes = targets[0].host, int(float(str(values["mb"])))

    def apply() -> None:
        with _stopped(cluster, host):
            disk.small_disk(DATA, megabytes, pid=cluster.pid(host)).apply()

    def undo() -> None:
        if is_small(cluster, host):
            fault = disk.small_disk(DATA, megabytes, pid=cluster.pid(host))
            fault.adopt()
            with _stopped(cluster, host):
                fault.undo()

    return Fault("small disk", apply, undo)


def full(cluster: Cluster, targets: tuple[Target, ...], values: Mapping[str, object], key: str) -> Fault:
    """Fill the small disk with one file. Undoing removes it."""
    host, leave = targets[0].host, int(float(str(values["leave"])))

    def undo() -> None:
        if is_small(cluster, host):
            filler = disk.full(data(cluster, host))
            filler.adopt()
            filler.undo()

    return Fault("disk full", lambda: disk.full(data(cluster, host), leave=leave).apply(), undo)


def watched(cluster: Cluster, targets: tuple[Target, ...], values: Mapping[str, object], key: str) -> Fault:
    """Restart the member under a filter that passes its syncs to a helper. Undoing restarts it without."""
    host = targets[0].host
    # The command line without a program: the supervisor appends the member's own.
    wrap = fsync.command(RULE, [])

    def apply() -> None:
        with _stopped(cluster, host, wrap=wrap):
            pass
        deadline = time.monotonic() + WATCHED_TIMEOUT
        while not is_watched(cluster, host):
            if time.monotonic() > deadline:
                raise FaultError(f"{host}: the member did not start under the filter; see its log")
            time.sleep(POLL)

    def undo() -> None:
        if is_watched(cluster, host):
            with _stopped(cluster, host):
                pass

    return Fault("watched disk", apply, undo)


def _rule(cluster: Cluster, host: str) -> Path:
    return cluster.root(host) / RULE.lstrip("/")


def _ruled(cluster: Cluster, host: str, delay: float, *, fails: bool) -> Fault:
    def make() -> Fault:
        return (
            fsync.failing_fsync(_rule(cluster, host))
            if fails
            else fsync.slow_fsync(_rule(cluster, host), delay)
        )

    def undo() -> None:
        if cluster.is_up(host):
            rule = make()
            rule.adopt()
            rule.undo()

    return Fault("fsync", lambda: make().apply(), undo)


def slow(cluster: Cluster, targets: tuple[Target, ...], values: Mapping[str, object], key: str) -> Fault:
    """Delay every sync of each member."""
    rules = [_ruled(cluster, target.host, float(str(values["ms"])) / 1000, fails=False) for target in targets]

    def apply() -> None:
        for rule in rules:
            rule.apply()

    def undo() -> None:
        for rule in rules:
            rule.adopt()
            rule.undo()

    return Fault("fsync", apply, undo)


def failing(cluster: Cluster, targets: tuple[Target, ...], values: Mapping[str, object], key: str) -> Fault:
    """Let every sync of the member fail."""
    return _ruled(cluster, targets[0].host, 0.0, fails=True)


def last_segment(directory: Path) -> Path:
    """The newest log file. Raises FaultError if there is none."""
    segments = sorted((directory / "member" / "wal").glob("*.wal"))
    if not segments:
        raise FaultError(f"{directory} has no log")
    return segments[-1]


def tear_log(directory: Path) -> None:
    """Append a page of zeros to the log of a stopped member. Raises FaultError, OSError."""
    with last_segment(directory).open("ab") as file:
        file.write(bytes(TORN_BYTES))


def torn_wal(cluster: Cluster, targets: tuple[Target, ...], values: Mapping[str, object], key: str) -> Fault:
    """Kill the member, append a page of zeros to its log, and start it.

    A loss of power during a write leaves such a page. The member must cut it off and continue, and must not
    treat it as damage. Synced records are not touched, because the member has acknowledged them.
    """
    host = targets[0].host

    def apply() -> None:
        with _stopped(cluster, host):
            tear_log(data(cluster, host))

    return Fault("torn log", apply, lambda: None)


def corrupt_wal(
    cluster: Cluster, targets: tuple[Target, ...], values: Mapping[str, object], key: str
) -> Fault:
    """Flip a byte in the middle of the log. Undoing restores the file."""
    host = targets[0].host
    kept = cluster.state.host(host) / f"wal-{key}"

    def apply() -> None:
        with _stopped(cluster, host):
            segment = last_segment(data(cluster, host))
            shutil.copy2(segment, kept)
            disk.flip_byte(segment, segment.stat().st_size // 2)

    def undo() -> None:
        if not kept.exists():
            return
        with contextlib.suppress(HostDown):
            daemons.stop(cluster, host, UNIT, signal.SIGKILL)
        shutil.copy2(kept, last_segment(cluster.state.host(host) / "var-lib" / "etcd"))
        kept.unlink()
        daemons.start_if_up(cluster, host, UNIT)

    return Fault("corrupt log", apply, undo)


def etcdctl(cluster: Cluster, endpoints: Sequence[str], *arguments: str) -> str:
    """Run etcdctl in the cluster's network. Raises FaultError."""
    pki = cluster.state.root / "pki"
    urls = ",".join(f"https://{cluster.address(host)}:{wellknown.ETCD_PORT}" for host in endpoints)
    argv = ["nsenter", f"--net={cluster.state.router_netns}", "etcdctl", f"--endpoints={urls}"]
    argv += [
        f"--cacert={pki}/etcd-ca.pem",
        f"--cert={pki}/etcd-client.pem",
        f"--key={pki}/etcd-client-key.pem",
    ]
    environment = {**os.environ, "ETCDCTL_API": "3"}
    try:
        done = subprocess.run(
            [*argv, *arguments],
            process_group=0,
            capture_output=True,
            text=True,
            timeout=ETCDCTL_TIMEOUT,
            check=False,
            env=environment,
        )
    except subprocess.TimeoutExpired:
        raise FaultError(f"etcdctl {' '.join(arguments)}: no result in {ETCDCTL_TIMEOUT:g} s") from None
    if done.returncode != 0:
        raise FaultError(f"etcdctl {' '.join(arguments)}: {done.stderr.strip()[-300:]}")
    return done.stdout


def _member_id(cluster: Cluster, peer: str, left: Sequence[str]) -> str | None:
    members = json.loads(etcdctl(cluster, left, "member", "list", "-w", "json"))["members"]
    return next((f"{int(member['ID']):x}" for member in members if peer in member["peerURLs"]), None)


def _remove_member(cluster: Cluster, peer: str, left: Sequence[str]) -> None:
    if (number := _member_id(cluster, peer, left)) is not None:
        etcdctl(cluster, left, "member", "remove", number)


def _add_member(cluster: Cluster, host: str, peer: str, left: Sequence[str]) -> None:
    if _member_id(cluster, peer, left) is None:
        etcdctl(cluster, left, "member", "add", host, f"--peer-urls={peer}")


def _insist(change: Callable[[], None]) -> None:
    """etcd refuses a change of its members during an election, and just after one has returned.

    An attempt that failed may have taken effect, so each one first reads the list. Raises FaultError.
    """
    deadline = time.monotonic() + CHANGE_TIMEOUT
    while True:
        try:
            change()
            return
        except FaultError:
            if time.monotonic() > deadline:
                raise
        time.sleep(CHANGE_INTERVAL)


def replaced(cluster: Cluster, targets: tuple[Target, ...], values: Mapping[str, object], key: str) -> Fault:
    """Replace the member as an operator does after the loss of a disk.

    The steps are `member remove`, an empty data directory, `member add`, and a start with
    `--initial-cluster-state=existing`.
    """
    host = targets[0].host
    left = [name for name in cluster.hosts("controller") if name != host]
    peer = f"https://{cluster.address(host)}:{wellknown.ETCD_PEER_PORT}"
    if not left:
        raise FaultError("replace-member: no other member has the data")

    def apply() -> None:
        daemons.stop(cluster, host, UNIT, signal.SIGKILL)
        try:
            _insist(lambda: _remove_member(cluster, peer, left))
        except FaultError:
            daemons.start(cluster, host, UNIT)
            raise
        _empty(data(cluster, host))
        _insist(lambda: _add_member(cluster, host, peer, left))
        daemons.start(cluster, host, UNIT, flags={"initial-cluster-state": "existing"})

    return Fault("replace member", apply, lambda: None)


def _empty(directory: Path) -> None:
    """Delete the content of a directory. The directory stays, because it may be a mount point."""
    for entry in directory.iterdir():
        if stat.S_ISDIR(entry.lstat().st_mode):
            shutil.rmtree(entry)
        else:
            entry.unlink()
