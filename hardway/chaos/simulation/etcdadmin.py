"""What an administrator does with etcdctl. That program cannot reach a simulated cluster."""

from __future__ import annotations

import asyncio
import contextlib
import tempfile
from collections.abc import AsyncIterator
from pathlib import Path

from componentbase import wellknown
from etcdlite.client import EtcdError
from hardway.chaos.faults.fault import FaultError
from hardway.chaos.simulation.cluster import SimulatedCluster

SNAPSHOT_ROUNDS = 4


async def member_lacking(cluster: SimulatedCluster, host: str) -> str | None:
    """Why the member of a host does not serve a linearizable read, or None: `endpoint health`."""
    async with cluster.etcd_client([host]) as etcd:
        try:
            await etcd.range(b"health", timeout=1.0)
        except EtcdError as error:
            return str(error)
    return None


@contextlib.asynccontextmanager
async def snapshot(cluster: SimulatedCluster) -> AsyncIterator[Path]:
    """A file with all acknowledged writes, which exists during the block. Raises FaultError."""
    content = await _read_snapshot(cluster)
    with tempfile.TemporaryDirectory() as folder:
        file = Path(folder, "snapshot.db")
        await asyncio.to_thread(file.write_bytes, content)
        yield file


async def _read_snapshot(cluster: SimulatedCluster) -> bytes:
    for host in cluster.hosts("controller") * SNAPSHOT_ROUNDS:
        async with cluster.etcd_client([host]) as etcd:
            with contextlib.suppress(EtcdError):
                await etcd.range(b"health")  # only a member that is up to date responds
                return await etcd.snapshot()
    raise FaultError("no etcd member gives a snapshot with all writes")


async def remove_and_add(cluster: SimulatedCluster, host: str) -> None:
    """Replace the member of a host in the list of members. Raises FaultError."""
    others = [other for other in cluster.hosts("controller") if other != host]
    async with cluster.etcd_client(others) as etcd:
        try:
            for member in (await etcd.member_list(linearizable=True)).members:
                if member.name == host:
                    await etcd.member_remove(member.ID)
            await etcd.member_add(f"https://{cluster.address(host)}:{wellknown.ETCD_PEER_PORT}")
        except EtcdError as error:
            raise FaultError(f"the member of {host} cannot be replaced: {error}") from None
