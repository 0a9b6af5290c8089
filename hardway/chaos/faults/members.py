"""The `replace-member` fault, which replaces an etcd member as an operator would after losing its disk.

The steps are `member remove`, `member add`, and a start with an empty data directory and
`--initial-cluster-state=existing`.

A removal cannot be reverted, so it is recorded in a file before the request is sent. Undoing an interrupted
replacement restarts the old member if etcd still lists it, and otherwise completes the replacement.
"""

from __future__ import annotations

import json
import os
import shutil
import signal
import stat
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import NamedTuple

from apimachinery import atomicfile
from componentbase import wellknown
from deploy.advice import hardway
from deploy.system import hostenvironment, polling
from hardway.chaos.cluster import Cluster
from hardway.chaos.faults import daemons, disks, locks
from hardway.chaos.faults.disks import UNIT
from hardway.chaos.faults.fault import Fault, FaultError, run_program
from hardway.chaos.targets import Target

ETCDCTL_TIMEOUT = 30.0
CHANGE_TIMEOUT = 30.0
CHANGE_INTERVAL = 1.0


def etcdctl(cluster: Cluster, endpoints: Sequence[str], *arguments: str) -> str:
    """Run etcdctl in the cluster's network and return its output. Raises FaultError if it fails."""
    pki = cluster.state.root / "pki"
    urls = ",".join(f"https://{cluster.address(host)}:{wellknown.ETCD_PORT}" for host in endpoints)
    argv = ["nsenter", f"--net={cluster.state.router_netns}", "etcdctl", f"--endpoints={urls}"]
    argv += [
        f"--cacert={pki}/etcd-ca.pem",
        f"--cert={pki}/etcd-client.pem",
        f"--key={pki}/etcd-client-key.pem",
    ]
    environment = hostenvironment.for_host(os.environ) | {"ETCDCTL_API": "3"}
    return run_program(
        [*argv, *arguments], ETCDCTL_TIMEOUT, f"etcdctl {' '.join(arguments)}", env=environment
    )


def _retry[T](request: Callable[[], T]) -> T:
    """Retry an etcd request, because etcd rejects requests during an election or after a member rejoins."""
    return polling.retry(request, FaultError, CHANGE_TIMEOUT, CHANGE_INTERVAL)


class _Listing(NamedTuple):
    """The replaced etcd member's entry in the member list, as reported by the host `asked`.

    `id` is empty if the member is not listed.
    """

    asked: str
    id: str = ""
    has_started: bool = False


class _Replacement:
    """Replaces one etcd member.

    A failed request may still have taken effect, so each step first reads the member list.
    """

    def __init__(self, cluster: Cluster, host: str, key: str) -> None:
        self._cluster = cluster
        self._host = host
        self._others = [name for name in cluster.hosts("controller") if name != host]
        self._peer = f"https://{cluster.address(host)}:{wellknown.ETCD_PEER_PORT}"
        # This file exists while the replacement is unfinished. It is empty as long as the membership is known
        # to be unchanged.
        self._progress = cluster.folder / f"replacement-{key}"
        # The lock is never held during a request, because a request may have to wait for another fault to
        # end.
        self._lock = [locks.lock_name(host, UNIT)]

    def apply(self) -> None:
        atomicfile.write(self._progress, b"")
        self._replace()
        self._progress.unlink()

    def undo(self) -> None:
        if not self._progress.exists():
            return
        with locks.held(self._cluster, self._lock):  # the other members may need this one for a quorum
            daemons.start_as_before(self._cluster, self._host, UNIT)
        if self._progress.read_bytes() and not _retry(self._list).has_started:
            self._replace()
        self._progress.unlink()

    def _replace(self) -> None:
        cluster, host = self._cluster, self._host
        with locks.held(cluster, self._lock):
            daemons.stop(cluster, host, UNIT, signal.SIGKILL)
        _retry(self._remove)
        _retry(self._add)
        with locks.held(cluster, self._lock):
            daemons.stop(cluster, host, UNIT, signal.SIGKILL)  # the user may have started it meanwhile
            _empty(disks.data(cluster, host))
            wrap = daemons.definition(cluster, host, UNIT).wrap
            daemons.start(cluster, host, UNIT, flags={"initial-cluster-state": "existing"}, wrap=wrap)
        _retry(self._check_started)

    def _list(self) -> _Listing:
        """Look up the replaced etcd member in the member list of the first other member with a quorum.

        Raises FaultError if no other member has a quorum.
        """
        errors = []
        for asked in self._others:
            try:
                # Before etcd 3.5, the list may be stale. This read makes the member catch up.
                etcdctl(self._cluster, [asked], "get", "health", "--command-timeout=2s")
                listed = json.loads(etcdctl(self._cluster, [asked], "member", "list", "-w", "json"))
            except FaultError as error:
                errors.append(error)
                continue
            for member in listed["members"]:
                if self._peer in member["peerURLs"]:
                    return _Listing(asked, f"{int(member['ID']):x}", bool(member.get("clientURLs")))
            return _Listing(asked)
        raise FaultError(f"no other etcd member is reachable and has a quorum: {errors[-1]}")

    def _remove(self) -> None:
        listing = self._list()
        atomicfile.write(self._progress, b"removing")
        if listing.id:
            etcdctl(self._cluster, [listing.asked], "member", "remove", listing.id)

    def _add(self) -> None:
        listing = self._list()
        if not listing.id:
            etcdctl(self._cluster, [listing.asked], "member", "add", self._host, f"--peer-urls={self._peer}")

    def _check_started(self) -> None:
        """Raise FaultError if the new etcd member has not joined the cluster yet.

        The member cannot be started with its usual flags until it has joined.
        """
        if not self._list().has_started:
            raise FaultError(f"the new member has not joined; see `{hardway('logs', self._host, 'etcd')}`")


def replaced(cluster: Cluster, targets: tuple[Target, ...], values: Mapping[str, object], key: str) -> Fault:
    """Build a fault that replaces the etcd member with a new member that has no data."""
    if len(cluster.hosts("controller")) == 1:
        raise FaultError("replace-member: this is the only etcd member, so no other member has the data")
    replacement = _Replacement(cluster, targets[0].host, key)
    return Fault(replacement.apply, replacement.undo)


def _empty(directory: Path) -> None:
    """Delete the contents of a directory, but keep the directory, because it may be a mount point."""
    for entry in directory.iterdir():
        if stat.S_ISDIR(entry.lstat().st_mode):
            shutil.rmtree(entry)
        else:
            entry.unlink()
