"""Copies the standard streams of one process to and from the shim's clients. Standard library only.

Both sides of a connection send frames: the channel (1 byte), the length (4 bytes) and the data.

Nothing is dropped, and no buffer grows without limit. While a client is behind, the relay does not read the
process's output, so the process blocks on its pipe. Input slows the client down in the same way.
"""

from __future__ import annotations

import contextlib
import fcntl
import functools
import json
import os
import select
import socket
import struct
import termios
from collections.abc import Callable

HEAD = struct.Struct("!BI")
STDIN = 0  # an empty frame closes it
STDOUT = 1
STDERR = 2
RESULT = 3  # the last frame, as JSON: {"code": exit status} or {"error": message}
RESIZE = 4  # the terminal's size, as JSON
CHUNK = 64 * 1024
BUFFER_LIMIT = 4 * CHUNK  # above this many unsent bytes, their source is not read
LARGEST_PIPE = 1 << 20  # pipe(7), "pipe-max-size"
LINGER = 300.0  # seconds for which a client may take nothing, after the process has exited

Watches = dict[int, tuple[int, Callable[[], object]]]
"""For each descriptor: the events to wait for, and their handler. A hang-up always calls the handler."""


def frame(channel: int, data: bytes) -> bytes:
    return HEAD.pack(channel, len(data)) + data


def handle_events(watches: Watches, timeout: float | None = None) -> bool:
    """One turn of an event loop. False if nothing has happened within `timeout` seconds."""
    poll = select.poll()
    for descriptor, (events, _) in watches.items():
        poll.register(descriptor, events)
    ready = poll.poll(None if timeout is None else timeout * 1000)
    for descriptor, _ in ready:
        _, handler = watches[descriptor]
        handler()
    return bool(ready)


class Client:
    """An attached connection."""

    def __init__(self, sock: socket.socket) -> None:
        self.sock = sock
        self.received = bytearray()
        self.unsent = bytearray()

    def has_hung_up(self) -> bool:
        return handle_events({self.sock.fileno(): (select.POLLHUP, lambda: None)}, timeout=0)


class Relay:
    """Our ends of a process's streams.

    With `stdin_once`, the end of one client's input is the end of the process's input. `on_output` gets each
    channel's data too, and b"" at its end.
    """

    def __init__(self, *, stdin_once: bool, on_output: Callable[[int, bytes], None] | None = None) -> None:
        self.clients: list[Client] = []
        self.outputs: dict[int, int] = {}  # the channel of each open descriptor
        self._stdin_once = stdin_once
        self._on_output = on_output
        self._terminal: int | None = None
        self._input: int | None = None
        self._unwritten = bytearray()
        self._input_has_ended = False

    def open_pipes(self, *, stdin: bool) -> list[int]:
        """Create pipes. Returns the three ends for the process, which the caller closes."""
        if stdin:
            their_input, self._input = os.pipe()
            os.set_blocking(self._input, False)
        else:
            their_input = os.open(os.devnull, os.O_RDONLY)
        theirs = [their_input]
        for channel in (STDOUT, STDERR):
            reading, writing = os.pipe()
            os.set_blocking(reading, False)
            self.outputs[reading] = channel
            theirs.append(writing)
        return theirs

    def use_terminal(self, master: int) -> None:
        """Use the master end of a terminal in place of pipes."""
        os.set_blocking(master, False)
        self._terminal = master
        self.outputs[os.dup(master)] = STDOUT
        self._input = os.dup(master)

    def watches(self) -> Watches:
        """What the relay waits for now."""
        watches: Watches = {}
        if all(len(client.unsent) < BUFFER_LIMIT for client in self.clients):
            for descriptor in self.outputs:
                watches[descriptor] = (select.POLLIN, functools.partial(self._read_output, descriptor))
        if self._input is not None and self._unwritten:
            watches[self._input] = (select.POLLOUT, self._write_input)
        for client in self.clients:
            events = select.POLLOUT if client.unsent else 0
            if len(self._unwritten) < BUFFER_LIMIT:
                events |= select.POLLIN
            watches[client.sock.fileno()] = (events, functools.partial(self._serve, client))
        return watches

    def drain(self) -> None:
        """Take what an exited process has left in its pipes. Others that hold them open are not awaited."""
        for descriptor in list(self.outputs):
            total = 0
            while total <= LARGEST_PIPE and (count := self._read_output(descriptor)):
                total += count
            if descriptor in self.outputs:
                self._close_output(descriptor)

    def finish(self, result: dict[str, object]) -> None:
        """Send the rest of the output, and then the result."""
        for client in self.clients:
            client.unsent += frame(RESULT, json.dumps(result).encode())
        # Clients close first. If we did so with their input unread, they would get a reset.
        self._close_input()
        while self.clients and handle_events(self.watches(), LINGER):
            pass

    # -- the process's side

    def _read_output(self, descriptor: int) -> int:
        """Read once. Returns the number of bytes."""
        try:
            data = os.read(descriptor, CHUNK)
        except BlockingIOError:
            return 0
        except OSError:  # the last process has closed the terminal
            data = b""
        if not data:
            self._close_output(descriptor)
            return 0
        channel = self.outputs[descriptor]
        for client in self.clients:
            client.unsent += frame(channel, data)
        if self._on_output is not None:
            self._on_output(channel, data)
        return len(data)

    def _close_output(self, descriptor: int) -> None:
        channel = self.outputs.pop(descriptor)
        os.close(descriptor)
        if self._terminal is not None:
            self._close_input()  # nobody reads it any more
        if self._on_output is not None:
            self._on_output(channel, b"")

    def _write_input(self) -> None:
        if self._input is None:
            return
        try:
            while self._unwritten:
                written = os.write(self._input, self._unwritten)
                del self._unwritten[:written]
        except BlockingIOError:
            return
        except OSError:  # the process has closed its input
            self._input_has_ended = True
        if self._input_has_ended:
            self._close_input()

    def _end_input(self) -> None:
        """A client has no more input. A terminal has no end of input: there, the user types Ctrl-D."""
        if self._stdin_once and self._terminal is None:
            self._input_has_ended = True
            self._write_input()

    def _close_input(self) -> None:
        self._unwritten.clear()
        if self._input is not None:
            os.close(self._input)
            self._input = None

    # -- the clients' side

    def _serve(self, client: Client) -> None:
        try:
            while client.unsent:
                sent = client.sock.send(client.unsent)
                del client.unsent[:sent]
        except BlockingIOError:
            pass
        except OSError:  # it has gone, but its last input may still be unread
            client.unsent.clear()
        if len(self._unwritten) < BUFFER_LIMIT or client.has_hung_up():
            self._receive(client)

    def _receive(self, client: Client) -> None:
        try:
            data = client.sock.recv(CHUNK)
        except BlockingIOError:
            return
        except OSError:
            data = b""
        if not data:
            self.clients.remove(client)
            client.sock.close()
            self._end_input()
            return
        client.received += data
        while len(client.received) >= HEAD.size:
            channel, length = HEAD.unpack_from(client.received)
            end = HEAD.size + length
            if len(client.received) < end:
                return
            self._take_frame(channel, bytes(client.received[HEAD.size : end]))
            del client.received[:end]

    def _take_frame(self, channel: int, data: bytes) -> None:
        if channel == RESIZE:
            self._resize(data)
        elif not data:
            self._end_input()
        elif self._input is not None:
            self._unwritten += data

    def _resize(self, message: bytes) -> None:
        if self._terminal is None:
            return
        # The message is the user's. A wrong one must not end the shim, and the container with it.
        with contextlib.suppress(ValueError, LookupError, TypeError, RecursionError, struct.error, OSError):
            size = json.loads(message)
            packed = struct.pack("HHHH", size["Height"], size["Width"], 0, 0)
            fcntl.ioctl(self._terminal, termios.TIOCSWINSZ, packed)
