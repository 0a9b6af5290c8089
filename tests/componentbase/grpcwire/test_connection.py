"""Both endpoints of a connection without a socket. Bytes go from one to the other, or are random."""

from __future__ import annotations

from collections.abc import Callable

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from componentbase.grpcwire import messages, rpc
from componentbase.grpcwire.client import _parse
from componentbase.grpcwire.clientconn import ClientConnection
from componentbase.grpcwire.connection import Limits, Stream
from componentbase.grpcwire.serverconn import ServerConnection
from componentbase.grpcwire.status import Code, RpcError
from componentbase.http2 import frames
from componentbase.http2.connection import Connection
from componentbase.http2.frames import ErrorCode
from componentbase.http2.hpack import Encoder, Fields

REQUEST: Fields = (
    (":method", "POST"),
    (":scheme", "http"),
    (":path", "/a.B/C"),
    ("content-type", "application/grpc"),
)


class Received:
    """A receiver that records everything."""

    def __init__(self) -> None:
        self.stream: Stream
        self.messages: list[bytes] = []
        self.status: list[Code | None] = []
        self.ended = False
        self.reset: RpcError | None = None
        self.writable = 0

    def on_headers(self, fields: Fields) -> None:
        self.status.append(_parse(fields).code)

    def on_message(self, message: bytes) -> None:
        self.messages.append(message)

    def on_end(self) -> None:
        self.ended = True

    def on_reset(self, error: RpcError) -> None:
        self.reset = error

    def on_writable(self) -> None:
        self.writable += 1


class Pair:
    """A client and a server. `talk` passes on their bytes."""

    def __init__(self, *, server: Limits | None = None, client: Limits | None = None) -> None:
        self.now = 0.0
        self.calls: list[Received] = []
        self.server = ServerConnection(server or Limits(), lambda: self.now, self._accept)
        self.client = ClientConnection(client or Limits(), lambda: self.now)
        self.talk()

    def _accept(self, stream: Stream, request: rpc.Request) -> None:
        received = Received()
        received.stream, stream.receiver = stream, received
        self.calls.append(received)

    def talk(self, piece: int = 0) -> None:
        while self.client.out or self.server.out:
            for sender, receiver in ((self.client, self.server), (self.server, self.client)):
                data = b"".join(sender.out)
                sender.out.clear()
                for start in range(0, len(data), piece or max(len(data), 1)):
                    receiver.receive(data[start : start + (piece or len(data))])

    def open(self) -> tuple[Received, Received]:
        received = Received()
        received.stream = self.client.open(REQUEST, received)
        self.talk()
        return received, self.calls[-1]


def failure_of(connection: Connection[Stream]) -> ErrorCode | None:
    return connection.failure.code if connection.failure is not None else None


def test_a_unary_call() -> None:
    pair = Pair()
    received = Received()
    pair.client.call(REQUEST, received, b"request")
    pair.talk()
    served = pair.calls[0]
    assert served.messages == [b"request"]
    assert served.ended
    pair.server.respond(served.stream, b"response")
    pair.talk()
    assert (received.messages, received.status, received.ended) == ([b"response"], [None, Code.OK], True)
    assert not pair.client.streams
    assert not pair.server.streams


def test_an_error_before_the_client_has_sent_all() -> None:
    pair = Pair()
    received, served = pair.open()
    pair.server.respond_status(served.stream, Code.NOT_FOUND, "nothing here")
    pair.talk()
    assert received.status == [Code.NOT_FOUND]
    received.stream.send_message(b"late")
    pair.talk()
    assert pair.server.failure is None
    assert not pair.client.streams
    assert not pair.server.streams


@given(st.lists(st.binary(max_size=40_000), min_size=1, max_size=6), st.integers(1, 30_000))
def test_large_streams_both_ways_within_small_windows(wanted: list[bytes], piece: int) -> None:
    small = Limits(stream_window=65_535, connection_window=70_000)
    pair = Pair(server=small, client=small)
    received, served = pair.open()
    for message in wanted:
        received.stream.send_message(message)
        served.stream.send_message(message)
    pair.client.send_data(received.stream, b"", end=True)
    pair.talk(piece)
    pair.server.respond_status(served.stream, Code.OK, "")
    pair.talk(piece)
    assert received.messages == served.messages == wanted
    assert received.ended
    assert pair.client.unsent == pair.server.unsent == pair.client.buffered == pair.server.buffered == 0
    assert not pair.client.streams
    assert not pair.server.streams


def test_each_piece_of_a_large_message_permits_another_ping() -> None:
    """Go measures the bandwidth with a PING after each piece, for example of a snapshot."""
    pair = Pair(client=Limits(stream_window=65_535, connection_window=70_000))
    received, served = pair.open()
    pair.server.respond_headers(served.stream)
    served.stream.send_message(b"x" * 300_000)
    pair.server.sent_data = False  # a PING has arrived
    pair.talk()
    assert pair.server.sent_data and len(received.messages) == 1


def test_who_is_not_read_from_is_held_up_alone() -> None:
    pair = Pair(server=Limits(stream_window=65_535, connection_window=1 << 20))
    slow, served = pair.open()
    served.on_message = lambda message: pair.server.unread(served.stream, len(message))  # type: ignore[method-assign]
    for _ in range(200):
        slow.stream.send_message(b"x" * 1000)
    pair.talk()
    assert pair.client.unsent > 100_000
    assert pair.server.buffered <= 65_535
    quick = Received()
    pair.client.call(REQUEST, quick, b"q")
    pair.talk()
    pair.server.respond(pair.calls[-1].stream, b"a")
    pair.talk()
    assert quick.messages == [b"a"], "another stream is served"
    while pair.server.buffered:
        pair.server.consumed(served.stream, 1000)
        pair.talk()
    assert pair.client.unsent == 0
    assert slow.writable == 1


def test_messages_without_end_are_bounded() -> None:
    limits = Limits(max_message=1 << 20, max_buffered=300_000, stream_window=65_535)
    pair = Pair(server=limits)
    streams = [pair.open() for _ in range(8)]
    for received, _ in streams:
        pair.client.send_data(received.stream, messages.prefix(1 << 20) + b"x" * 60_000)
        pair.talk()
    refused = [received.status for received, _ in streams if received.status]
    assert refused
    assert all(status == [Code.RESOURCE_EXHAUSTED] for status in refused)
    assert pair.server.buffered <= 300_000


def test_too_many_streams() -> None:
    pair = Pair(server=Limits(max_streams=2))
    pair.open(), pair.open()
    assert pair.client.full
    received = Received()
    pair.client.open(REQUEST, received)
    pair.talk()
    assert received.reset is not None
    assert (received.reset.code, received.reset.sent) == (Code.UNAVAILABLE, False)


def test_rapid_reset_closes_the_connection() -> None:
    pair = Pair()
    for _ in range(20_000):
        received = Received()
        stream = pair.client.open(REQUEST, received)
        pair.client.reset(stream)
        pair.talk()
        if pair.server.failure is not None:
            break
    assert failure_of(pair.server) is ErrorCode.ENHANCE_YOUR_CALM
    assert len(pair.calls) < 6_000


def test_slow_resets_do_not() -> None:
    pair = Pair()
    for _ in range(8_000):
        received = Received()
        pair.client.reset(pair.client.open(REQUEST, received))
        pair.now += 0.01
        pair.talk()
    assert pair.server.failure is None


def test_goaway_lets_calls_finish_and_refuses_new_ones() -> None:
    pair = Pair()
    received, served = pair.open()
    pair.server.drain(final=False)
    pair.server.drain(final=True)
    late = Received()
    pair.client.open(REQUEST, late)
    pair.talk()
    assert late.reset is not None
    assert not late.reset.sent
    assert not pair.client.usable
    pair.server.respond_status(served.stream, Code.OK, "")
    pair.talk()
    assert received.status == [Code.OK]


def preface(*parts: bytes) -> bytes:
    return frames.PREFACE + frames.settings({}) + b"".join(parts)


def listening(limits: Limits | None = None) -> ServerConnection:
    def accept(stream: Stream, _request: rpc.Request) -> None:
        stream.receiver = Received()

    return ServerConnection(limits or Limits(), lambda: 0.0, accept)


def opened(id: int = 1, *, end: bool = False) -> bytes:
    return frames.headers(id, Encoder().encode(REQUEST), end=end, limit=16_384)


def test_nothing_counts_after_a_connection_error() -> None:
    server = listening()
    server.receive(preface(opened(), frames.window_update(0, 0)))
    server.receive(opened(3))
    assert failure_of(server) is ErrorCode.PROTOCOL_ERROR
    assert not server.streams


def test_floods_of_frames_that_cost_nothing() -> None:
    piece = frames.header(0, frames.CONTINUATION, 0, 1)
    floods = {
        "continuation": preface(frames.header(1, frames.HEADERS, 0, 1) + b"\x82") + piece * 10_000,
        "settings": preface() + frames.settings({}) * 10_000,
        "empty data": preface(opened()) + frames.header(0, frames.DATA, 0, 1) * 10_000,
        "priority": preface() + (frames.header(5, frames.PRIORITY, 0, 1) + b"12345") * 10_000,
        "unknown": preface() + frames.header(0, 99, 0, 0) * 10_000,
        "goaway": preface() + frames.goaway(0, ErrorCode.NO_ERROR) * 10_000,
        "provoked resets": preface(*(opened(id) + frames.window_update(id, 0) for id in range(1, 11_000, 2))),
    }
    for name, flood in floods.items():
        server = listening()
        server.receive(flood)
        assert failure_of(server) is ErrorCode.ENHANCE_YOUR_CALM, name


def test_a_header_block_in_many_pieces_and_one_that_is_too_large() -> None:
    limits = Limits(max_header_list=20_000)
    accepted: list[rpc.Request] = []

    def accept(stream: Stream, request: rpc.Request) -> None:
        stream.receiver = Received()
        accepted.append(request)

    server = ServerConnection(limits, lambda: 0.0, accept)
    fields = (*REQUEST, *((f"x-{n}", "v" * 100) for n in range(100)))
    server.receive(preface(frames.headers(1, Encoder().encode(fields), end=False, limit=1_000)))
    assert len(accepted[0].metadata) == 100
    large = (*REQUEST, ("x-large", "v" * 21_000))
    server.out.clear()
    server.receive(frames.headers(3, Encoder().encode(large), end=True, limit=16_384))
    assert len(accepted) == 1
    assert b"431" in b"".join(server.out)
    assert server.failure is None
    server.receive(frames.headers(5, b"\0" * 50_000, end=True, limit=16_384))
    assert failure_of(server) is ErrorCode.ENHANCE_YOUR_CALM


def test_data_beyond_the_windows() -> None:
    server = listening(Limits(stream_window=65_535))
    server.receive(preface(opened()))
    server.streams[1].window = 10
    server.out.clear()
    server.receive(frames.header(11, frames.DATA, 0, 1) + messages.prefix(100) + b"x" * 6)
    assert b"".join(server.out) == frames.rst_stream(1, ErrorCode.FLOW_CONTROL_ERROR)
    assert server.failure is None


Make = Callable[[], Connection[Stream]]
MAKES: list[Make] = [
    listening,
    lambda: ClientConnection(Limits(), lambda: 0.0),
]
FRAME = st.builds(
    lambda kind, flags, id, payload: frames.header(len(payload), kind, flags, id) + payload,
    st.integers(0, 12),
    st.sampled_from([0, 1, 4, 5, 8, 13, 0x20, 0x2D, 255]),
    st.sampled_from([0, 1, 2, 3, 5, 1 << 31 | 1]),
    st.one_of(st.binary(max_size=30), st.just(Encoder().encode(REQUEST)), st.binary(min_size=8, max_size=8)),
)


@pytest.mark.medium
@pytest.mark.parametrize("make", MAKES, ids=["server", "client"])
@settings(max_examples=300)
@given(st.lists(FRAME, max_size=25), st.integers(1, 50))
def test_fuzz(make: Make, story: list[bytes], piece: int) -> None:
    """Random frames in random pieces raise nothing, and flow control still counts correctly."""
    connection = make()
    if isinstance(connection, ClientConnection):
        for _ in range(3):
            connection.open(REQUEST, Received())
        data = frames.settings({}) + b"".join(story)
    else:
        data = preface(*story)
    for start in range(0, len(data), piece):
        connection.receive(data[start : start + piece])
    if connection.failure is not None:
        assert not connection.streams
    held = sum(stream.held + stream.unread for stream in connection.streams.values())
    assert connection.buffered == held
    assert connection.unsent == sum(stream.pending_bytes for stream in connection.streams.values())


@settings(max_examples=200)
@given(st.binary(max_size=200))
def test_fuzz_of_bytes(data: bytes) -> None:
    for make in MAKES:
        connection = make()
        connection.receive(data)
        connection.receive(frames.PREFACE + data)


@pytest.mark.parametrize(
    ("stream", "failure"), [(1, None), (2, ErrorCode.PROTOCOL_ERROR), (3, ErrorCode.PROTOCOL_ERROR)]
)
def test_late_headers_are_ignored_only_on_a_stream_that_was_open(
    stream: int, failure: ErrorCode | None
) -> None:
    """RFC 9113, 5.1: frames may cross a reset, but none may arrive on an idle stream."""
    pair = Pair()
    received, _ = pair.open()
    pair.client.reset(received.stream, ErrorCode.CANCEL)
    pair.client.receive(frames.headers(stream, Encoder().encode(rpc.RESPONSE), end=True, limit=1000))
    assert failure_of(pair.client) is failure
    assert pair.client.usable == (failure is None)
    assert received.status == []


def test_response_headers_that_are_too_large_fail_only_their_call() -> None:
    pair = Pair(client=Limits(max_header_list=1000))
    received, _ = pair.open()
    block = Encoder().encode((*rpc.RESPONSE, ("x-large", "v" * 1000)))
    pair.client.receive(frames.headers(1, block, end=False, limit=16_384))
    assert received.reset is not None and received.reset.code is Code.INTERNAL
    assert pair.client.usable
