"""Links between members: frames of protobuf over TCP, with mutual TLS for https URLs.

A connection carries Raft messages one way: from the member that opened it. Its first frame is a `Hello`. The
response, a `Welcome`, refuses members of another cluster and messages for another member. Raft repeats every
message that matters, so messages may be lost: without a connection they are dropped, and a slow connection
drops its oldest. A snapshot has a connection of its own, so that it delays no heartbeat.

An empty frame between messages is a probe. The peer sends it back, which shows the time of a round trip.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import ssl
import time
from collections.abc import AsyncIterator, Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Protocol
from urllib.parse import urlsplit

from componentbase.backoff import Backoff
from componentbase.orderedset import OrderedSet
from componentbase.tasks import spawn
from etcdlite import measures
from etcdlite.consensus import wire
from etcdlite.consensus.connections import FramedConnection, Outbound
from etcdlite.consensus.errors import ConfigurationError
from etcdlite.consensus.frames import frame
from etcdlite.pb import raft_pb2 as pb
from etcdlite.raft import messages as m
from etcdlite.raft.types import NodeId

VERSION = 1
REMOVED = "the member has been permanently removed from the cluster"
HANDSHAKE_SECONDS = 5.0
SNAPSHOT_IDLE_SECONDS = 30.0
PROBE_SECONDS = 15.0
_SNAPSHOT_FRAME = 1 << 20
_MAX_BACKOFF = 1.0

log = logging.getLogger(__name__)


class Receiver(Protocol):
    """Receiver of messages, snapshots and questions from a transport. Called on the loop."""

    def on_message(self, message: m.Message) -> None:
        """Take a message from a peer."""

    def on_connect(self, node: NodeId) -> None:
        """Messages to `node` arrive from now on."""

    def on_disconnect(self, node: NodeId) -> None:
        """The connection from `node` has closed."""

    def on_removed(self) -> None:
        """A peer reports that this member was removed from the cluster."""

    async def on_snapshot(self, header: m.InstallSnapshot, chunks: AsyncIterator[bytes]) -> None:
        """Store a snapshot that arrives. Returns when it is durable; raises if that fails."""

    def on_question(self, hello: pb.Hello) -> pb.Welcome:
        """Respond to a peer, or a member that wants to join (`ask_members`, `ask_ready`)."""

    async def on_hash_question(self, hello: pb.Hello) -> pb.Welcome:
        """Respond to a peer that asks for the hash of the data (`ask_hash`); this may take a while."""


@dataclass(frozen=True, slots=True)
class Identity:
    """Ids by which the peers know this member."""

    cluster_id: int
    member_id: NodeId


class _Inbound(FramedConnection):
    """This member's end of a connection that a peer opened."""

    def __init__(self, owner: TcpTransport) -> None:
        super().__init__()
        self._owner = owner
        self._hello: pb.Hello | None = None
        self._snapshot: asyncio.Queue[bytes | None] | None = None  # None in it: the connection has closed
        self._timer = asyncio.get_running_loop().call_later(HANDSHAKE_SECONDS, self.close)

    @property
    def sender(self) -> int:
        """Id of the peer; 0 before its Hello."""
        return self._hello.sender if self._hello is not None else 0

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        super().connection_made(transport)
        self._owner.accepted.add(self)
        if self._owner.over:
            self.close()

    def connection_lost(self, error: Exception | None) -> None:
        super().connection_lost(error)
        self._timer.cancel()
        self._owner.accepted.discard(self)
        if self._snapshot is not None:
            self._snapshot.put_nowait(None)
        if self._snapshot is None and self._hello is not None:
            self._owner.lost(NodeId(self._hello.sender))

    def on_frame(self, payload: bytes) -> None:
        if self._hello is None:
            self._handshake(pb.Hello.FromString(payload))
            return
        measures.PEERS[self._hello.sender].received_bytes += len(payload)
        if self._snapshot is not None:
            self._take_snapshot_frame(payload)
        elif not payload:
            if self.writable:  # else a peer that never reads could fill our memory
                self.write(frame(b""))
        else:
            message = wire.decode_message(payload)
            if message.sender != self._hello.sender or message.to != self._owner.identity.member_id:
                raise ValueError("message with a wrong address")
            self._owner.deliver(message)

    def _handshake(self, hello: pb.Hello) -> None:
        self._timer.cancel()
        if hello.ask_hash:
            self._owner.spawn_reply(self, hello)
            return
        if hello.ask_members or hello.ask_ready:
            self.write(frame(self._owner.respond(hello).SerializeToString()))
            if self.transport is not None:
                self.transport.close()
            return
        refused = self._owner.refusal(hello)
        self.write(frame(pb.Welcome(refused=refused, echoes=True).SerializeToString()))
        if refused:
            log.warning("refused a peer: %s", refused)
            if self.transport is not None:
                self.transport.close()
            return
        self._hello = hello
        if hello.snapshot:
            self._snapshot = asyncio.Queue()
            self._owner.spawn_snapshot(self, hello.sender)
        else:
            self._owner.met(NodeId(hello.sender))

    def _take_snapshot_frame(self, payload: bytes) -> None:
        assert self._snapshot is not None
        self._snapshot.put_nowait(payload)
        if self._snapshot.qsize() >= 4 and self.transport is not None:
            self.transport.pause_reading()

    async def snapshot_frame(self) -> bytes:
        """The next frame of the snapshot. Raises TimeoutError, ConnectionError."""
        assert self._snapshot is not None
        if self._snapshot.empty() and self.transport is not None:
            self.transport.resume_reading()
        async with asyncio.timeout(SNAPSHOT_IDLE_SECONDS):
            payload = await self._snapshot.get()
        if payload is None:
            raise ConnectionResetError("the sender hung up")
        return payload

    async def snapshot_chunks(self) -> AsyncIterator[bytes]:
        """Chunks of the snapshot. An empty frame ends them."""
        while chunk := await self.snapshot_frame():
            yield chunk


class _Link:
    """Connection to one peer. It is opened again whenever it closes."""

    def __init__(self, owner: TcpTransport, node: NodeId, urls: Sequence[str]) -> None:
        self.node, self.urls, self._owner = node, tuple(urls), owner
        self.connection: Outbound | None = None
        self.task: asyncio.Task[None] | None = None
        self._traffic = measures.PEERS[node]
        self._is_up = asyncio.Event()  # the peer has connected to this member since the last attempt

    def hurry(self) -> None:
        """Connect now and not after the back-off, since the peer is up."""
        self._is_up.set()

    async def _pause(self, seconds: float) -> None:
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(seconds):
                await self._is_up.wait()

    def send(self, frames: Sequence[bytes]) -> bool:
        """Send, or queue behind a slow connection. Returns False if there is none."""
        connection = self.connection
        if connection is None:
            self._traffic.unsent_messages += len(frames)
            return False
        data = b"".join(frames)
        self._traffic.sent_bytes += len(data)
        if connection.writable:
            connection.write(data)
        else:
            if len(connection.on_writable) == connection.on_writable.maxlen:
                self._traffic.unsent_messages += 1  # a full queue drops its oldest
            connection.on_writable.append(data)
        return True

    async def run(self) -> None:
        """Keep a connection for as long as the peer is a member."""
        backoff, number, text = Backoff(0.05, _MAX_BACKOFF), 0, ""
        while True:
            url = self.urls[number % len(self.urls)]
            number += 1
            self._is_up.clear()
            try:
                connection = await self._owner.dial(url, self.node, snapshot=False)
            except Exception as reason:  # one member's bad URL must not close the links to the others
                if str(reason) == REMOVED:
                    self._owner.removed()
                if str(reason) != text:
                    text = str(reason)
                    log.warning(
                        "cannot reach member %x at %s: %s",
                        self.node,
                        url,
                        str(reason) or type(reason).__name__,
                    )
                await self._pause(backoff.next())
                continue
            text, self.connection = "", connection
            backoff.reset()
            log.info("connected to member %x at %s", self.node, url)
            self._owner.linked(self.node)
            try:
                await self._probe_until_closed(connection)
            finally:
                self.connection = None
                connection.close()
            await self._pause(backoff.next())

    async def _probe_until_closed(self, connection: Outbound) -> None:
        with contextlib.suppress(ConnectionError):
            while connection.echoes and not connection.closed.done():
                began = time.perf_counter()
                connection.write(frame(b""))
                await connection.read_frame()
                self._traffic.round_trips.add(time.perf_counter() - began)
                await asyncio.wait({connection.closed}, timeout=PROBE_SECONDS)
        await asyncio.shield(connection.closed)


class TcpTransport:
    """The network of a member, over TCP and TLS. `identity` may be set until `run` is called."""

    def __init__(
        self,
        identity: Identity,
        listen_urls: Sequence[str],
        *,
        server_tls: ssl.SSLContext | None = None,
        client_tls: ssl.SSLContext | None = None,
    ) -> None:
        self.identity = identity
        self._listen_urls, self._server_tls, self._client_tls = listen_urls, server_tls, client_tls
        self._links: dict[NodeId, _Link] = {}
        self._tasks: asyncio.TaskGroup | None = None
        self._receiver: Receiver | None = None
        self._removed: Collection[int] = ()
        self.accepted: OrderedSet[_Inbound] = OrderedSet()
        self.over = False
        """The member has stopped. A connection may still arrive that the system accepted before."""

    # -- for consensus ---------------------------------------------------------------------------------------

    async def run(self, receiver: Receiver) -> None:
        """Listen and keep links until cancelled."""
        self._receiver, self.over = receiver, False
        servers = [await self._server(url) for url in self._listen_urls]
        try:
            for server in servers:
                await server.start_serving()
            async with asyncio.TaskGroup() as tasks:
                self._tasks = tasks
                for link in self._links.values():
                    link.task = tasks.create_task(link.run(), name=f"link to {link.node:x}")
                await asyncio.get_running_loop().create_future()
        finally:
            self._tasks, self.over = None, True
            for server in servers:
                server.close()
            for connection in list(self.accepted):
                connection.close()

    def set_peers(self, peers: Mapping[NodeId, Sequence[str]], removed: Collection[int] = ()) -> None:
        """Link to exactly these members. Members in `removed` are refused with that reason."""
        self._removed = removed
        for connection in list(self.accepted):
            if connection.sender in removed:
                connection.close()  # it connects again, and is then refused with the reason
        for node, link in list(self._links.items()):
            if tuple(peers.get(node, ())) != link.urls:
                del self._links[node]
                if link.task is not None:
                    link.task.cancel()
        for node, urls in peers.items():
            if node not in self._links and node != self.identity.member_id and urls:
                link = self._links[node] = _Link(self, node, urls)
                link.task = spawn(self._tasks, link.run(), f"link to {node:x}")

    def send(self, messages: Iterable[m.Message]) -> list[NodeId]:
        """Send without waiting, in one write for each member. Returns those whose messages were dropped."""
        by_node: dict[NodeId, list[bytes]] = {}
        for message in messages:
            by_node.setdefault(message.to, []).append(frame(wire.encode_message(message)))
        dropped: list[NodeId] = []
        for node, frames in by_node.items():
            link = self._links.get(node)
            if link is None or not link.send(frames):
                dropped.append(node)
        return dropped

    def connected(self) -> frozenset[NodeId]:
        """Ids of the members that this one has a connection to."""
        return frozenset(node for node, link in self._links.items() if link.connection is not None)

    async def send_snapshot(self, header: m.InstallSnapshot, chunks: Iterator[bytes]) -> None:
        """Stream a snapshot over a connection of its own, until the peer has it on disk.

        Raises OSError, TimeoutError.
        """
        link = self._links.get(header.to)
        if link is None:
            raise ConnectionError(f"member {header.to:x} is not a peer")
        connection = await self.dial(link.urls[0], header.to, snapshot=True)
        try:
            connection.write(frame(wire.encode_message(header)))
            while chunk := await asyncio.to_thread(next, chunks, b""):
                if not connection.responses.empty():
                    break  # the peer has refused it already
                measures.PEERS[header.to].sent_bytes += len(chunk)
                for start in range(0, len(chunk), _SNAPSHOT_FRAME):
                    connection.write(frame(chunk[start : start + _SNAPSHOT_FRAME]))
                    async with asyncio.timeout(SNAPSHOT_IDLE_SECONDS):
                        await connection.drain()
            connection.write(frame(b""))
            async with asyncio.timeout(SNAPSHOT_IDLE_SECONDS * 10):
                response = pb.Welcome.FromString(await connection.read_frame())
            if response.refused:
                raise ConnectionRefusedError(f"the peer could not take the snapshot: {response.refused}")
        finally:
            connection.close()

    # -- for the connections ---------------------------------------------------------------------------------

    async def dial(self, url: str, to: NodeId, *, snapshot: bool) -> Outbound:
        """Connect and shake hands. Raises OSError, TimeoutError; ConnectionRefusedError if refused."""
        hello = pb.Hello(
            version=VERSION,
            cluster_id=self.identity.cluster_id,
            sender=self.identity.member_id,
            to=to,
            snapshot=snapshot,
        )
        connection, welcome = await _handshake(url, hello, self._client_tls)
        connection.echoes = welcome.echoes
        return connection

    def respond(self, hello: pb.Hello) -> pb.Welcome:
        """The response to a peer's request. Anyone with a peer certificate may ask."""
        if hello.version != VERSION:
            return pb.Welcome(refused=f"peer protocol {hello.version} is not supported (this is {VERSION})")
        if self._receiver is None:
            return pb.Welcome(refused="the member is not running")
        return self._receiver.on_question(hello)

    def refusal(self, hello: pb.Hello) -> str:
        """Reason to refuse a peer; empty if it is accepted."""
        mine = self.identity
        if hello.version != VERSION:
            return f"peer protocol {hello.version} is not supported (this is {VERSION})"
        if hello.cluster_id != mine.cluster_id:
            return f"cluster ID mismatch: peer {hello.cluster_id:x}, here {mine.cluster_id:x}"
        if hello.to != mine.member_id:
            return f"member ID mismatch: meant for {hello.to:x}, this is {mine.member_id:x}"
        if hello.sender in self._removed:
            return REMOVED
        if hello.sender not in self._links:
            return f"member {hello.sender:x} is not in this cluster"
        return ""

    def deliver(self, message: m.Message) -> None:
        """Pass a message on to the receiver."""
        if self._receiver is not None:
            self._receiver.on_message(message)

    def removed(self) -> None:
        """Notify the receiver that this member was removed from the cluster."""
        if self._receiver is not None:
            self._receiver.on_removed()

    def met(self, node: NodeId) -> None:
        """A peer has connected to this member."""
        link = self._links.get(node)
        if link is not None:
            link.hurry()

    def linked(self, node: NodeId) -> None:
        """Notify the receiver that messages to a peer arrive."""
        if self._receiver is not None:
            self._receiver.on_connect(node)

    def lost(self, node: NodeId) -> None:
        """Notify the receiver that a peer's connection has closed."""
        if self._receiver is not None and self._tasks is not None:
            self._receiver.on_disconnect(node)

    def spawn_snapshot(self, connection: _Inbound, sender: int) -> None:
        """Receive a snapshot in a task of its own."""
        if spawn(self._tasks, self._receive_snapshot(connection), f"snapshot from {sender:x}") is None:
            connection.close()

    def spawn_reply(self, connection: _Inbound, hello: pb.Hello) -> None:
        """Serve a slow request in a task of its own."""
        if spawn(self._tasks, self._reply_hash(connection, hello), "hash for a peer") is None:
            connection.close()

    # -- inside ----------------------------------------------------------------------------------------------

    async def _receive_snapshot(self, connection: _Inbound) -> None:
        refused = ""
        try:
            header = wire.decode_message(await connection.snapshot_frame())
            if not isinstance(header, m.InstallSnapshot) or self._receiver is None:
                raise ValueError("a snapshot begins with its header")
            await self._receiver.on_snapshot(header, connection.snapshot_chunks())
        except Exception as reason:  # the peer is notified, and sends the snapshot again
            refused = str(reason) or type(reason).__name__
            log.warning("snapshot not received: %s", refused)
        connection.write(frame(pb.Welcome(refused=refused).SerializeToString()))
        if connection.transport is not None:
            connection.transport.close()

    async def _reply_hash(self, connection: _Inbound, hello: pb.Hello) -> None:
        welcome = pb.Welcome(refused=self.refusal(hello) or "the member is not running")
        if self._receiver is not None and not self.refusal(hello):
            welcome = await self._receiver.on_hash_question(hello)
        connection.write(frame(welcome.SerializeToString()))
        connection.close()

    async def _server(self, url: str) -> asyncio.Server:
        """A server that does not listen yet, so that it can be closed whenever the member stops."""
        host, port, tls = address(url, listen=True)
        if tls and self._server_tls is None:
            raise ConfigurationError(f"{url} needs a peer certificate (--peer-cert-file, --peer-key-file)")
        loop = asyncio.get_running_loop()
        context = self._server_tls if tls else None
        return await loop.create_server(
            lambda: _Inbound(self), host, port, ssl=context, reuse_address=True, start_serving=False
        )


async def _handshake(
    url: str, hello: pb.Hello, tls: ssl.SSLContext | None, *, timeout: float = HANDSHAKE_SECONDS
) -> tuple[Outbound, pb.Welcome]:
    """Connect and exchange Hello and Welcome. Raises OSError, ConfigurationError."""
    host, port, secure = address(url)
    if secure and tls is None:
        raise ConfigurationError(f"{url} needs a peer certificate (--peer-cert-file, --peer-key-file)")
    try:
        return await _exchange(host, port, hello, tls if secure else None, timeout)
    except (wire.DecodeError, ValueError) as reason:  # not a member's response, or a bad host name
        raise ConnectionError(f"{url}: {reason}") from reason


async def _exchange(
    host: str, port: int, hello: pb.Hello, tls: ssl.SSLContext | None, timeout: float
) -> tuple[Outbound, pb.Welcome]:
    async with asyncio.timeout(timeout):
        _, connection = await asyncio.get_running_loop().create_connection(
            Outbound, host, port, ssl=tls, server_hostname=host if tls is not None else None
        )
        try:
            connection.write(frame(hello.SerializeToString()))
            welcome = pb.Welcome.FromString(await connection.read_frame())
            if welcome.refused:
                raise ConnectionRefusedError(welcome.refused)
        except BaseException:
            connection.close()
            raise
    return connection, welcome


async def query(
    url: str, question: pb.Hello, tls: ssl.SSLContext | None, *, timeout: float = HANDSHAKE_SECONDS
) -> pb.Welcome:
    """Query the member at a peer URL. Raises OSError, TimeoutError; ConnectionRefusedError if refused."""
    question.version = VERSION
    connection, welcome = await _handshake(url, question, tls, timeout=timeout)
    connection.close()
    return welcome


def address(url: str, *, listen: bool = False) -> tuple[str, int, bool]:
    """Host, port and TLS of a peer URL. Port 0 is for listening only: the system chooses one."""
    parts, port = urlsplit(url), None
    with contextlib.suppress(ValueError):  # the port is no number, or out of range
        port = parts.port
    if parts.scheme not in ("http", "https") or not parts.hostname or port is None or not (port or listen):
        raise ConfigurationError(f"peer URL {url!r} must be http(s)://host:port")
    return parts.hostname, port, parts.scheme == "https"
