"""`python -m bench.etcd.large`: does work on a large store stop Raft?

Three members hold values of 3.5 KB. While one client writes, another gives the leader one large job after the
other. Each row has the longest stall of each member (`stalls.py`). The exit status is 1 after an election.
"""

from __future__ import annotations

import argparse
import asyncio
import contextlib
import os
import shutil
import signal
import sys
import tempfile
import time
from pathlib import Path

import grpc

from bench.etcd.members import SIZE, Cluster, make_pki
from etcdlite.pb import rpc_pb2 as rpc
from etcdlite.pb import rpc_pb2_grpc as stubs
from tests.support.launcher import ROOT, Daemon

VALUE = os.urandom(3500)
KEYS_PER_TXN = 100
WRITES_PER_SECOND = 100
JOB_SECONDS = 900
PREFIX, MIDDLE, END = b"/k/", b"/k/8", b"/k0"


class WatchedCluster(Cluster):
    """Its members note their stalls."""

    def _module(self, number: int) -> list[str]:
        return ["bench.etcd.stalls", str(self._folder / f"m{number}.stalls")]

    def take_longest_stall(self, number: int) -> float:
        file = self._folder / f"m{number}.stalls"
        stalls = file.read_text().split()
        file.write_text("")
        return max(map(float, stalls), default=0.0)

    def peer_url(self, number: int) -> str:
        return self._peers[f"m{number}"]

    def start_empty(self, number: int) -> None:
        shutil.rmtree(self._folder / f"m{number}")
        command = [*self._command(number), "--initial-cluster-state=existing"]
        self._members[number] = Daemon(command, self._folder / f"m{number}.log", ROOT)
        self._members[number].start()


class Jobs:
    """The clients of one cluster. Each job checks its result."""

    def __init__(self, cluster: WatchedCluster, megabytes: int) -> None:
        self.cluster = cluster
        count = megabytes * 10**6 // len(VALUE)
        self.keys = [PREFIX + os.urandom(16).hex().encode() for _ in range(count)]
        files = [(cluster.pki / name).read_bytes() for name in ("ca.pem", "member-key.pem", "member.pem")]
        self._tls = grpc.ssl_channel_credentials(*files)
        self.channels = [self.connect(number) for number in range(SIZE)]
        self.leader = 0
        self.deletion = rpc.DeleteRangeResponse()

    def connect(self, number: int) -> grpc.aio.Channel:
        options = {
            "grpc.enable_http_proxy": 0,
            "grpc.max_receive_message_length": -1,
            "grpc.max_reconnect_backoff_ms": 500,
            "grpc.use_local_subchannel_pool": 1,
        }
        target = f"ipv4:127.0.0.1:{self.cluster.ports[number]}"
        return grpc.aio.secure_channel(target, self._tls, list(options.items()))

    @property
    def kv(self) -> stubs.KVStub:
        return stubs.KVStub(self.channels[self.leader])

    async def status(self, number: int) -> rpc.StatusResponse:
        maintenance = stubs.MaintenanceStub(self.channels[number])
        return await maintenance.Status(rpc.StatusRequest(), wait_for_ready=True)

    async def settle(self) -> int:
        """Wait until all members have what the leader has committed. Returns the highest term."""
        committed = (await self.status(self.leader)).raftIndex
        while True:
            await asyncio.sleep(1)  # also for a flush
            statuses = [await self.status(number) for number in range(SIZE)]
            leads = [status.leader == status.header.member_id for status in statuses]
            if any(leads) and all(status.raftAppliedIndex >= committed for status in statuses):
                self.leader = leads.index(True)
                return max(status.raftTerm for status in statuses)

    async def write_forever(self) -> None:
        async with self.connect(self.leader) as channel:
            kv = stubs.KVStub(channel)
            while True:
                with contextlib.suppress(grpc.RpcError):  # it can time out behind the deletion
                    await kv.Put(rpc.PutRequest(key=b"other", value=VALUE))
                await asyncio.sleep(1 / WRITES_PER_SECOND)

    async def fill(self) -> None:
        for first in range(0, len(self.keys), KEYS_PER_TXN):
            puts = [rpc.PutRequest(key=key, value=VALUE) for key in self.keys[first : first + KEYS_PER_TXN]]
            await self.kv.Txn(rpc.TxnRequest(success=[rpc.RequestOp(request_put=put) for put in puts]))

    async def read_all_names(self) -> None:
        response = await self.kv.Range(rpc.RangeRequest(key=PREFIX, range_end=END, keys_only=True))
        assert len(response.kvs) == len(self.keys)

    async def read_all_values(self) -> None:
        response = await self.kv.Range(rpc.RangeRequest(key=PREFIX, range_end=END))
        assert len(response.kvs) == len(self.keys)

    async def join(self) -> None:
        """Replace a follower by an empty member."""
        number = (self.leader + 1) % SIZE
        members = stubs.ClusterStub(self.channels[self.leader])
        await members.MemberRemove(rpc.MemberRemoveRequest(ID=(await self.status(number)).header.member_id))
        self.cluster.kill(number)
        await members.MemberAdd(rpc.MemberAddRequest(peerURLs=[self.cluster.peer_url(number)]))
        await asyncio.to_thread(self.cluster.start_empty, number)
        await self.settle()
        count = rpc.RangeRequest(key=PREFIX, range_end=END, count_only=True, serializable=True)
        assert (await stubs.KVStub(self.channels[number]).Range(count)).count == len(self.keys)

    async def delete_half(self) -> None:
        self.deletion = await self.kv.DeleteRange(rpc.DeleteRangeRequest(key=PREFIX, range_end=MIDDLE))
        assert self.deletion.deleted == sum(key < MIDDLE for key in self.keys)

    async def watch_the_deletion(self) -> None:
        start = self.deletion.header.revision
        create = rpc.WatchCreateRequest(key=PREFIX, range_end=END, start_revision=start)
        call = stubs.WatchStub(self.channels[self.leader]).Watch([rpc.WatchRequest(create_request=create)])
        assert (await call.read()).created
        assert len((await call.read()).events) == self.deletion.deleted
        call.cancel()

    async def compact(self) -> None:
        revision = (await self.status(self.leader)).header.revision
        await self.kv.Compact(rpc.CompactionRequest(revision=revision, physical=True))


async def measure(cluster: WatchedCluster, megabytes: int) -> int:
    """Print a row for each job. Returns the number of elections."""
    jobs = Jobs(cluster, megabytes)
    first_term = term = await asyncio.wait_for(jobs.settle(), JOB_SECONDS)
    for number in range(SIZE):
        cluster.take_longest_stall(number)
    reads = (jobs.read_all_names, jobs.read_all_values)
    async with asyncio.TaskGroup() as tasks:
        writer = tasks.create_task(jobs.write_forever())
        for job in (jobs.fill, *reads, jobs.join, jobs.delete_half, jobs.watch_the_deletion, jobs.compact):
            began, term_before = time.monotonic(), term
            async with asyncio.timeout(JOB_SECONDS):
                await job()
                seconds = time.monotonic() - began
                term = await jobs.settle()
            numbers = [(jobs.leader + offset) % SIZE for offset in range(SIZE)]
            stalls = "".join(f"{cluster.take_longest_stall(number):7.3f}" for number in numbers)
            name = job.__name__.replace("_", " ")
            print(f"{megabytes:5}  {name:20}{seconds:7.1f}{term - term_before:11}{stalls}", flush=True)
        writer.cancel()
    return term - first_term


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument(
        "megabytes", type=int, nargs="*", default=[100, 1000], help="it needs 6 times that on disk"
    )
    sizes = parser.parse_args().megabytes
    print(f"{'MB':>5}  {'job':20}seconds  elections  longest stall in CPU seconds, the leader's first")
    elections = 0
    for megabytes in sizes:
        with tempfile.TemporaryDirectory(prefix="hardway-etcd-") as name:
            folder = Path(name)
            make_pki(folder)
            cluster = WatchedCluster("etcdlite", folder, folder, flags={"quota-backend-bytes": str(8 << 30)})
            try:
                cluster.start()
                elections += asyncio.run(measure(cluster, megabytes))
            finally:
                cluster.stop(signal.SIGKILL)
    return 1 if elections else 0


if __name__ == "__main__":
    sys.exit(main())
