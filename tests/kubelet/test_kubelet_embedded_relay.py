"""The shim's streams slow their writer down, and drop nothing."""

from __future__ import annotations

import contextlib
import os
import random
import socket
from collections.abc import Callable, Iterator
from dataclasses import dataclass

import pytest

from kubelet.embedded.relay import HEAD, RESIZE, STDIN, STDOUT, Client, Relay, frame, handle_events

DATA = random.Random(1).randbytes(4 << 20)


@dataclass
class Ends:
    """A relay, its client's socket, and its process's pipes."""

    relay: Relay
    client: socket.socket
    stdin: int
    stdout: int

    def settle(self) -> None:
        while handle_events(self.relay.watches(), timeout=0):
            pass

    def write_until_blocked(self, write: Callable[[bytes], int], data: bytes) -> int:
        count = 0
        with contextlib.suppress(BlockingIOError):
            while count < len(data):
                count += write(data[count : count + 4096])
                self.settle()
        return count

    def read_all(self, read: Callable[[int], bytes]) -> bytes:
        found = b""
        self.settle()
        with contextlib.suppress(BlockingIOError):
            while data := read(1 << 20):
                found += data
                self.settle()
        return found


@pytest.fixture
def ends() -> Iterator[Ends]:
    relay = Relay(stdin_once=True)
    pipes = relay.open_pipes(stdin=True)
    ours, theirs = socket.socketpair(type=socket.SOCK_STREAM | socket.SOCK_NONBLOCK)
    relay.clients.append(Client(ours))
    for pipe in pipes:
        os.set_blocking(pipe, False)
    made = Ends(relay, theirs, pipes[0], pipes[1])
    yield made
    theirs.close()
    for pipe in pipes:
        os.close(pipe)
    made.settle()
    assert relay.watches() == {}


def test_a_client_that_does_not_read_blocks_the_process(ends: Ends) -> None:
    written = ends.write_until_blocked(lambda data: os.write(ends.stdout, data), DATA)
    assert 0 < written < len(DATA) / 2
    frames, received = ends.read_all(ends.client.recv), b""
    while frames:
        channel, length = HEAD.unpack_from(frames)
        assert channel == STDOUT
        received += frames[HEAD.size : HEAD.size + length]
        frames = frames[HEAD.size + length :]
    assert received == DATA[:written]


def test_a_process_that_does_not_read_blocks_the_client(ends: Ends) -> None:
    sent = ends.write_until_blocked(lambda data: ends.client.send(frame(STDIN, data)) - HEAD.size, DATA)
    assert 0 < sent < len(DATA) / 2
    ends.client.close()
    ends.settle()
    assert ends.relay.clients == []
    assert ends.read_all(lambda size: os.read(ends.stdin, size)) == DATA[:sent]
    assert os.read(ends.stdin, 1) == b""


@pytest.mark.parametrize("size", [b"", b"[]", b"{}", b'{"Height": -1, "Width": "x"}', b"[" * 5000], ids=len)
def test_a_wrong_size_of_the_terminal_is_ignored(size: bytes) -> None:
    relay, (master, slave), (ours, theirs) = Relay(stdin_once=False), os.openpty(), socket.socketpair()
    with ours, theirs, os.fdopen(master), os.fdopen(slave):
        relay.use_terminal(master)
        relay.clients.append(Client(ours))
        theirs.send(frame(RESIZE, size) + frame(RESIZE, b'{"Height": 3, "Width": 4}'))
        handle_events(relay.watches())
        assert tuple(os.get_terminal_size(slave)) == (4, 3)
        relay.drain()
