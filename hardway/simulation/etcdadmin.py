"""Performs the etcd administration tasks of etcdctl, which cannot connect to a simulated cluster."""

from __future__ import annotations

import asyncio
import contextlib
import tempfile
import time
from collections.abc import AsyncIterator
from pathlib import Path

from componentbase import wellknown
from etcdlite.client import EtcdClient, EtcdError
from hardway.chaos.faults.fault import FaultError
from hardway.simulation.cluster import SimulatedCluster

SNAPSHOT_ROUNDS = 4
REPLACEMENT_SECONDS = 180.0
RETRY_SECONDS = 2.0


async def member_problem(cluster: SimulatedCluster, host: str) -> str | None:
    """Check a host's etcd member as `etcdctl endpoint health` does.

    Returns the error message if a linearizable read fails, and None otherwise.
    """
    async with cluster.etcd_client([host]) as etcd:
        try:
            await etcd.range(b"health", timeout=1.0)
        except EtcdError as error:
            return str(error)
    return None


@contextlib.asynccontextmanager
async def snapshot(cluster: SimulatedCluster, rounds: int = SNAPSHOT_ROUNDS) -> AsyncIterator[Path]:
    """Yield a temporary etcd snapshot file that contains all acknowledged writes.

    Raises FaultError if no member can provide such a snapshot.
    """
    content = await _read_snapshot(cluster, rounds)
    with tempfile.TemporaryDirectory() as folder:
        file = Path(folder, "snapshot.db")
        await asyncio.to_thread(file.write_bytes, content)
        yield file


async def _read_snapshot(cluster: SimulatedCluster, rounds: int) -> bytes:
    for host in cluster.hosts("controller") * rounds:
        async with cluster.etcd_client([host]) as etcd:
            with contextlib.suppress(EtcdError):
                await etcd.range(b"health")  # only a member that is up to date responds
                return await etcd.snapshot()
    raise FaultError("no etcd member could provide an up-to-date snapshot")


async def remove_and_add(cluster: SimulatedCluster, host: str) -> None:
    """Remove a host's etcd member from the cluster and add a new member in its place.

    Retries while other faults are active, and raises FaultError if it does not succeed before the timeout.
    """
    others = [other for other in cluster.hosts("controller") if other != host]
    deadline = time.monotonic() + REPLACEMENT_SECONDS
    async with cluster.etcd_client(others) as etcd:
        while True:
            try:
                await _replace(etcd, f"https://{cluster.address(host)}:{wellknown.ETCD_PEER_PORT}")
                return
            except EtcdError as error:
                if time.monotonic() > deadline:
                    raise FaultError(f"the etcd member on {host} cannot be replaced: {error}") from None
            await asyncio.sleep(RETRY_SECONDS)


async def _replace(etcd: EtcdClient, peer_url: str) -> None:
    """Replace the member with this peer URL, continuing from wherever an earlier attempt failed.

    Raises EtcdError if a request fails.
    """
    for member in (await etcd.member_list(linearizable=True)).members:
        if peer_url in member.peerURLs:
            if not member.name:
                return  # this is the new member, which has not started yet
            await etcd.member_remove(member.ID)
    await etcd.member_add(peer_url)
