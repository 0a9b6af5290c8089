"""Connections between members: certificates, cluster ids and removed members."""

from __future__ import annotations

import asyncio
import contextlib
import ssl
from collections.abc import AsyncIterator
from pathlib import Path
from unittest.mock import Mock

import pytest

from componentbase import tlsutil
from componentbase.backoff import Backoff
from etcdlite.consensus import peerport, wire
from etcdlite.consensus.errors import ConfigurationError
from etcdlite.consensus.frames import frame
from etcdlite.consensus.transport import REMOVED, Identity, TcpTransport, _Inbound, query
from etcdlite.pb import raft_pb2 as pb
from etcdlite.raft import messages as m
from etcdlite.raft.types import Index, NodeId, SnapshotMeta, Term
from tests.etcdlite.consensus.harness import run, running
from tests.etcdlite.consensus.tls import contexts
from tests.support.polling import poll_async
from tests.support.ports import free_port


class Inbox:
    """A Receiver that records its messages."""

    def __init__(self) -> None:
        self.messages: list[m.Message] = []
        self.batches: list[list[m.Message]] = []
        self.lost: list[int] = []
        self.reached = asyncio.Event()
        self.removed = False
        self.snapshot = b""

    def on_messages(self, messages: list[m.Message]) -> None:
        self.messages += messages
        self.batches.append(messages)

    def on_question(self, hello: pb.Hello) -> pb.Welcome:
        return pb.Welcome(cluster_id=7)

    async def on_hash_question(self, hello: pb.Hello) -> pb.Welcome:
        return pb.Welcome(hash=pb.Hash(digest=9, revision=hello.ask_hash))

    def on_connect(self, node: NodeId) -> None:
        self.reached.set()

    def on_disconnect(self, node: NodeId) -> None:
        self.lost.append(node)

    def on_removed(self) -> None:
        self.removed = True

    async def on_snapshot(self, header: m.InstallSnapshot, chunks: AsyncIterator[bytes]) -> None:
        async for chunk in chunks:
            self.snapshot += chunk
        if self.snapshot.startswith(b"refuse"):
            raise ValueError("not this one")


class Pair:
    """Two transports. The first one connects to the second."""

    def __init__(self, one: Identity, other: Identity, scheme: str = "http", **tls: ssl.SSLContext) -> None:
        self.urls = {NodeId(n): [f"{scheme}://127.0.0.1:{free_port()}"] for n in (1, 2)}
        self.one = TcpTransport(one, tls.get("client_tls"))
        self.other = TcpTransport(other, tls.get("client_tls"))
        self._server_tls = tls.get("server_tls")
        self.inbox, self.other_inbox = Inbox(), Inbox()
        self.one.set_peers(self.urls)
        self.other.set_peers(self.urls)

    async def run(self, transport: TcpTransport, inbox: Inbox) -> None:
        urls = self.urls[NodeId(1 if transport is self.one else 2)]
        async with peerport.opened(urls, self._server_tls) as port:
            port.accept = transport.accept
            await transport.run(inbox)

    async def deliver(self) -> None:
        """Wait until a message from the first one has arrived."""
        async with asyncio.timeout(30):
            while self.one.send([m.TimeoutNow(NodeId(1), NodeId(2), Term(1))]):  # noqa: ASYNC110
                await asyncio.sleep(0.01)
            while not self.other_inbox.messages:  # noqa: ASYNC110
                await asyncio.sleep(0.01)

    async def connected(self) -> bool:
        """True if a message from the first one arrives within a short time. Only False is reliable."""
        message = m.TimeoutNow(NodeId(1), NodeId(2), Term(1))
        for _ in range(40):
            if not self.one.send([message]):
                await asyncio.sleep(0.05)
                return bool(self.other_inbox.messages)
            await asyncio.sleep(0.01)
        return False


@contextlib.asynccontextmanager
async def up(pair: Pair) -> AsyncIterator[Pair]:
    async with asyncio.TaskGroup() as tasks:
        runs = [
            tasks.create_task(pair.run(pair.one, pair.inbox)),
            tasks.create_task(pair.run(pair.other, pair.other_inbox)),
        ]
        try:
            yield pair
        finally:
            for item in runs:
                item.cancel()


ME, YOU = Identity(5, NodeId(1)), Identity(5, NodeId(2))


@pytest.mark.parametrize(
    "other", [Identity(6, NodeId(2)), Identity(5, NodeId(3))], ids=["another cluster", "another member"]
)
def test_strangers_are_refused(other: Identity) -> None:
    async def test() -> None:
        async with up(Pair(ME, other)) as pair:
            assert not await pair.connected()

    run(test)


def test_messages_of_one_read_are_passed_on_together() -> None:
    async def test() -> None:
        async with up(Pair(ME, YOU)) as pair:
            await pair.deliver()
            (connection,) = pair.other.accepted
            messages = [m.TimeoutNow(NodeId(1), NodeId(2), Term(term)) for term in (2, 3)]
            connection.data_received(b"".join(frame(wire.encode_message(each)) for each in messages))
            assert pair.other_inbox.batches[-1] == messages

    run(test)


def test_the_hash_of_the_data_is_for_members_only() -> None:
    async def test() -> None:
        pair = Pair(ME, YOU)
        async with up(pair):
            await pair.deliver()
            url = pair.urls[NodeId(2)][0]
            member = pb.Hello(cluster_id=5, sender=1, to=2, ask_hash=77)
            assert (await query(url, member, None)).hash == pb.Hash(digest=9, revision=77)
            stranger = pb.Hello(cluster_id=6, sender=1, to=2, ask_hash=77)
            with pytest.raises(ConnectionRefusedError, match="cluster ID mismatch"):
                await query(url, stranger, None)

    run(test)


def test_a_removed_member_is_notified() -> None:
    async def test() -> None:
        pair = Pair(ME, YOU)
        async with up(pair):
            await pair.deliver()
            pair.other.set_peers({}, frozenset({1}))
            async with asyncio.timeout(5):
                while not pair.inbox.removed:  # noqa: ASYNC110
                    await asyncio.sleep(0.01)
            assert REMOVED

    run(test)


def test_nonsense_closes_the_connection() -> None:
    async def test() -> None:
        pair = Pair(ME, YOU)
        async with up(pair):
            host, port = "127.0.0.1", int(pair.urls[NodeId(2)][0].rpartition(":")[2])
            await pair.deliver()
            reader, writer = await asyncio.open_connection(host, port)
            writer.write(b"GET / HTTP/1.1\r\n\r\n")
            with contextlib.suppress(ConnectionError):
                assert await reader.read() == b""
            writer.close()
            await pair.deliver()

    run(test)


def test_a_slow_sender_gets_signs_of_life_and_a_silent_one_is_dropped() -> None:
    async def test() -> None:
        async with up(Pair(ME, YOU)) as pair:
            await pair.deliver()
            port = int(pair.urls[NodeId(2)][0].rpartition(":")[2])
            reader, writer = await asyncio.open_connection("127.0.0.1", port)
            writer.write(
                frame(pb.Hello(version=1, cluster_id=5, sender=3, to=2, keepalive=True).SerializeToString())
            )
            await reader.read(100)
            for byte in frame(bytes(100))[:5]:
                writer.write(bytes([byte]))
                assert await asyncio.wait_for(reader.read(100), 3) == frame(b"\0")
            with contextlib.suppress(ConnectionError):
                assert await asyncio.wait_for(reader.read(), 5) == b""
            writer.close()
            assert pair.other_inbox.lost == [], "silence is no sign of death"

    run(test)


def test_a_peer_that_closes_its_connection_is_reported() -> None:
    async def test() -> None:
        async with up(Pair(ME, YOU)) as pair:
            await pair.deliver()
            port = int(pair.urls[NodeId(2)][0].rpartition(":")[2])
            reader, writer = await asyncio.open_connection("127.0.0.1", port)
            writer.write(frame(pb.Hello(version=1, cluster_id=5, sender=3, to=2).SerializeToString()))
            await reader.read(100)
            writer.close()
            assert await poll_async(lambda: pair.other_inbox.lost, 10) == [3]

    run(test)


class Late(asyncio.Transport):
    """A connection that the system accepted before the member stopped."""

    aborted = False

    def abort(self) -> None:
        self.aborted = True


def test_a_connection_that_arrives_after_the_stop_is_closed() -> None:
    async def test() -> None:
        member = TcpTransport(ME)
        for ended in (False, True):
            late, connection = Late(), _Inbound(member)
            connection.connection_made(late)
            assert late.aborted is ended
            connection.connection_lost(None)
            async with asyncio.TaskGroup() as tasks:
                work = tasks.create_task(member.run(Inbox()))
                for _ in range(100):
                    await asyncio.sleep(0)
                work.cancel()

    run(test)


def test_messages_for_the_unreachable_are_reported() -> None:
    async def test() -> None:
        pair = Pair(ME, YOU)
        assert pair.one.send([m.TimeoutNow(NodeId(1), NodeId(2), Term(1))]) == [2]

    run(test)


@pytest.mark.parametrize("data", [b"", b"x" * 3_000_000, b"refuse"], ids=["empty", "large", "refused"])
def test_snapshots_stream_on_their_own_connection(data: bytes) -> None:
    async def test() -> None:
        async with up(Pair(ME, YOU)) as pair:
            await pair.deliver()
            header = m.InstallSnapshot(NodeId(1), NodeId(2), Term(1), SnapshotMeta(Index(3), Term(1)))
            send = pair.one.send_snapshot(header, iter([data]) if data else iter(()))
            if data == b"refuse":
                with pytest.raises(ConnectionError, match="not this one"):
                    await send
            else:
                await send
                assert pair.other_inbox.snapshot == data

    run(test)


def test_mutual_tls_carries_a_cluster(tmp_path: Path) -> None:
    async def test() -> None:
        server, client = contexts(tmp_path)
        async with running(tmp_path, 3, peer_server_tls=server, peer_client_tls=client) as cluster:
            for name in cluster.members:
                await cluster.put(name, name.encode())

    run(test)


@pytest.mark.parametrize("wrong", ["another CA", "no certificate"])
def test_a_peer_without_our_certificate_does_not_get_in(tmp_path: Path, wrong: str) -> None:
    async def test() -> None:
        server, client = contexts(tmp_path)
        pair = Pair(ME, YOU, "https", server_tls=server, client_tls=client)
        if wrong == "another CA":
            _, bad = contexts(tmp_path / "other")
        else:
            bad = tlsutil.client_context(tmp_path / "ca.pem")
        pair.one = TcpTransport(ME, bad)
        pair.one.set_peers(pair.urls)
        async with up(pair):
            assert not await pair.connected()

    run(test)


def test_https_without_certificates_is_refused_by_name() -> None:
    async def test() -> None:
        with pytest.raises(ConfigurationError, match="--peer-cert-file"):
            await peerport.opened([f"https://127.0.0.1:{free_port()}"], None).__aenter__()

    run(test)


def test_a_peer_that_comes_back_is_connected_at_once(monkeypatch: pytest.MonkeyPatch) -> None:
    """The pause between two attempts ends when the peer connects."""

    async def test() -> None:
        pausing = asyncio.Event()

        def pause(_: Backoff) -> float:
            pausing.set()
            return 3600.0

        monkeypatch.setattr(Backoff, "next", pause)
        pair = Pair(ME, YOU)
        async with asyncio.TaskGroup() as tasks:
            runs = [tasks.create_task(pair.run(pair.one, pair.inbox))]
            await pausing.wait()
            runs.append(tasks.create_task(pair.run(pair.other, pair.other_inbox)))
            await pair.inbox.reached.wait()
            for each in runs:
                each.cancel()

    run(test)


@pytest.mark.parametrize("to", [1, 2, 3, 4], ids=["itself", "removed", "no longer a member", "without URLs"])
def test_who_is_no_peer(to: int) -> None:
    async def test() -> None:
        async with up(Pair(ME, YOU)) as pair:
            await pair.deliver()
            urls = [f"http://127.0.0.1:{free_port()}"]
            pair.one.set_peers({NodeId(3): urls}, removed={2})
            pair.one.set_peers({NodeId(1): urls, NodeId(4): []}, removed={2})
            assert pair.one.send([m.TimeoutNow(NodeId(1), NodeId(to), Term(1))]) == [to]
            with pytest.raises(ConnectionError, match="is not a peer"):
                await pair.one.send_snapshot(Mock(to=to), iter(()))

    run(test)
