"""Links between members: frames of protobuf over TCP, with mutual TLS for https URLs.

A connection carries Raft messages one way: from the member that opened it. Its first frame is a `Hello`. The
response, a `Welcome`, refuses members of another cluster and messages for another member. Raft repeats every
message that matters, so messages may be lost: without a connection they are dropped, and a slow connection
drops its oldest. A snapshot has a connection of its own, so that it delays no heartbeat.

A member may have missed any changes of members, and only a peer can tell it of them. So it accepts every peer
of its cluster that was not removed. While that peer is connected, it also tries the URLs in its `Hello`.

An empty frame between messages is a probe, which the peer sends back. Both ends close a connection on which
nothing has arrived for 4 to 6 s. On a slow network a probe can wait for longer behind other data, so the
receiver of such data sends signs of life by itself.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import ssl
from collections.abc import AsyncIterator, Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Protocol
from urllib.parse import urlsplit

from componentbase.orderedset import OrderedSet
from componentbase.tasks import spawn
from etcdlite import measures
from etcdlite.consensus import wire
from etcdlite.consensus.connections import FramedConnection, Outbound
from etcdlite.consensus.errors import ConfigurationError
from etcdlite.consensus.frames import frame
from etcdlite.consensus.link import Link
from etcdlite.pb import raft_pb2 as pb
from etcdlite.raft import messages as m
from etcdlite.raft.types import NOBODY, NodeId

VERSION = 1
REMOVED = "the member has been permanently removed from the cluster"
HANDSHAKE_SECONDS = 5.0
SNAPSHOT_IDLE_SECONDS = 30.0
PROBE_SECONDS = 2.0
_SNAPSHOT_FRAME = 1 << 20
_SIGN_OF_LIFE = frame(b"\0")

log = logging.getLogger(__name__)


class Receiver(Protocol):
    """Receiver of messages, snapshots and questions from a transport. Called on the loop."""

    def on_messages(self, messages: list[m.Message]) -> None:
        """Take the messages that have arrived together from one peer."""

    def on_connect(self, node: NodeId) -> None:
        """Messages to `node` arrive from now on."""

    def on_disconnect(self, node: NodeId) -> None:
        """The connection from `node` has closed, for another reason than its silence."""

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
        self._has_echoed = False  # since the last check
        self._has_timed_out = False
        self._arrived: list[m.Message] = []  # in the data that is being read
        self._timer = asyncio.get_running_loop().call_later(HANDSHAKE_SECONDS, self.close)

    @property
    def sender(self) -> int:
        """Id of the peer; 0 before its Hello."""
        return self._hello.sender if self._hello is not None else 0

    @property
    def peer_urls(self) -> Sequence[str]:
        """Where the peer says that it can be reached."""
        return self._hello.peer_urls if self._hello is not None else ()

    @property
    def carries_snapshot(self) -> bool:
        return self._snapshot is not None

    def check_alive(self) -> None:
        """Close the connection if the peer is silent. Otherwise make sure that it hears this member."""
        if self._hello is None or not self._hello.keepalive:
            return
        if self.checks_since_data == 0 and not self._has_echoed and self.writable:
            self.write(_SIGN_OF_LIFE)
        self._has_echoed = False
        if self.stays_silent():
            self._has_timed_out = True
            self.close()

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
            self._owner.lost(NodeId(self._hello.sender), timed_out=self._has_timed_out)

    def data_received(self, data: bytes) -> None:
        """Pass on the messages of one read together, so that they share a reply and an fsync."""
        super().data_received(data)
        if self._arrived:
            messages, self._arrived = self._arrived, []
            self._owner.deliver(messages)

    def on_frame(self, payload: bytes) -> None:
        if self._hello is None:
            self._handshake(pb.Hello.FromString(payload))
            return
        measures.PEERS[self._hello.sender].received_bytes += len(payload)
        if self._snapshot is not None:
            self._take_snapshot_frame(payload)
        elif not payload:
            self._has_echoed = True
            if self.writable:  # else a peer that never reads could fill our memory
                self.write(frame(b""))
        else:
            message = wire.decode_message(payload)
            if message.sender != self._hello.sender or message.to != self._owner.identity.member_id:
                raise ValueError("message with a wrong address")
            self._arrived.append(message)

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


class TcpTransport:
    """The network of a member, over TCP and TLS. Its `accept` serves the connections of a `peerport`."""

    def __init__(self, identity: Identity, client_tls: ssl.SSLContext | None = None) -> None:
        self.identity = identity
        self._client_tls = client_tls
        self._peers: Mapping[NodeId, Sequence[str]] = {}
        self._links: dict[NodeId, Link] = {}
        self._receiving_snapshot = asyncio.Lock()
        self._tasks: asyncio.TaskGroup | None = None
        self._receiver: Receiver | None = None
        self._removed: Collection[int] = ()
        self.accepted: OrderedSet[_Inbound] = OrderedSet()
        self.over = False
        """The member has stopped. A connection may still arrive that the system accepted before."""

    # -- for consensus ---------------------------------------------------------------------------------------

    async def run(self, receiver: Receiver) -> None:
        """Keep links until cancelled."""
        self._receiver, self.over = receiver, False
        try:
            async with asyncio.TaskGroup() as tasks:
                self._tasks = tasks
                self._update_links()
                while True:
                    await asyncio.sleep(PROBE_SECONDS)
                    for link in self._links.values():
                        link.check_alive()
                    for connection in list(self.accepted):
                        connection.check_alive()
        finally:
            self._tasks, self.over = None, True
            self._links.clear()
            for connection in list(self.accepted):
                connection.close()

    def accept(self) -> asyncio.Protocol:
        """This member's end of a new connection."""
        return _Inbound(self)

    def set_peers(self, peers: Mapping[NodeId, Sequence[str]], removed: Collection[int] = ()) -> None:
        """Set the URLs of the members, with those of this one. Members in `removed` are refused."""
        greeted_with = self._own_urls()
        self._peers = peers
        self._removed = removed
        for connection in list(self.accepted):
            if connection.sender in removed:
                connection.close()  # it connects again, and is then refused with the reason
        if not set(self._own_urls()) <= set(greeted_with):
            for node in list(self._links):
                self._drop_link(node)  # a peer that is behind learns the new URLs only from a Hello
        self._update_links()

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
        connection = await self.dial(link.url, header.to, snapshot=True)
        link.snapshots.add(connection)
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
            link.snapshots.discard(connection)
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
            peer_urls=self._own_urls(),
            keepalive=not snapshot,
        )
        try:
            connection, welcome = await _handshake(url, hello, self._client_tls)
        except ConnectionRefusedError as refusal:
            if str(refusal) == REMOVED and self._receiver is not None:
                self._receiver.on_removed()
            raise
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
        if hello.sender in self._removed:
            return REMOVED  # also if it calls a former member: it may know none of the current ones
        if hello.to != mine.member_id:
            return f"member ID mismatch: meant for {hello.to:x}, this is {mine.member_id:x}"
        if hello.sender in (NOBODY, mine.member_id):
            return f"member {hello.sender:x} is no peer"
        return ""

    def deliver(self, messages: list[m.Message]) -> None:
        """Pass messages on to the receiver."""
        if self._receiver is not None:
            self._receiver.on_messages(messages)

    def met(self, node: NodeId) -> None:
        """A peer has connected to this member."""
        self._update_links()
        link = self._links.get(node)
        if link is not None:
            link.hurry()

    def linked(self, node: NodeId) -> None:
        """Notify the receiver that messages to a peer arrive."""
        if self._receiver is not None:
            self._receiver.on_connect(node)

    def lost(self, node: NodeId, *, timed_out: bool) -> None:
        """Notify the receiver that a peer's connection has closed, unless it has opened a new one."""
        self._update_links()
        if timed_out:  # the peer may only be slow, and the election timeout decides on that
            return
        if any(each.sender == node and not each.carries_snapshot for each in self.accepted):
            return
        if self._receiver is not None and self._tasks is not None:
            self._receiver.on_disconnect(node)

    def spawn_snapshot(self, connection: _Inbound, sender: int) -> None:
        """Receive a snapshot in a task of its own. It ends earlier ones, whose senders have given up."""
        for other in list(self.accepted):
            if other.carries_snapshot and other is not connection:
                other.close()
        if spawn(self._tasks, self._receive_snapshot(connection), f"snapshot from {sender:x}") is None:
            connection.close()

    def spawn_reply(self, connection: _Inbound, hello: pb.Hello) -> None:
        """Serve a slow request in a task of its own."""
        if spawn(self._tasks, self._reply_hash(connection, hello), "hash for a peer") is None:
            connection.close()

    # -- inside ----------------------------------------------------------------------------------------------

    def _own_urls(self) -> Sequence[str]:
        return self._peers.get(self.identity.member_id, ())

    def _urls_of_peers(self) -> dict[NodeId, list[str]]:
        """Where to call each peer. Either side may be the one that is behind, so both views count."""
        found: dict[NodeId, list[str]] = {}
        greetings = [(NodeId(each.sender), each.peer_urls) for each in self.accepted]
        for node, urls in (*greetings, *self._peers.items()):
            if urls and node != self.identity.member_id and node not in self._removed:
                found[node] = list(dict.fromkeys([*found.get(node, ()), *urls]))
        return found

    def _update_links(self) -> None:
        """Have one link to each peer. A connection stays for as long as its URL is valid."""
        if self._tasks is None:
            return
        wanted = self._urls_of_peers()
        for node, link in list(self._links.items()):
            if link.url not in wanted.get(node, ()):
                self._drop_link(node)
        for node, urls in wanted.items():
            if node in self._links:
                self._links[node].urls = urls
            else:
                link = self._links[node] = Link(self, node, urls)
                link.task = spawn(self._tasks, link.run(), f"link to {node:x}")

    def _drop_link(self, node: NodeId) -> None:
        link = self._links.pop(node)
        if link.task is not None:
            link.task.cancel()

    async def _receive_snapshot(self, connection: _Inbound) -> None:
        refused = ""
        try:
            header = wire.decode_message(await connection.snapshot_frame())
            if not isinstance(header, m.InstallSnapshot) or self._receiver is None:
                raise ValueError("a snapshot begins with its header")
            async with self._receiving_snapshot:  # two attempts may write the same file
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
