"""Forwards a local port to debugpy on a host's loopback interface, so that an editor can attach.

A debugger can run any code as root. The port therefore accepts only the cluster's owner, and only clients
that start with a Debug Adapter Protocol header, which a web page cannot send.
"""

from __future__ import annotations

import contextlib
import os
import select
import socket
import sys
import threading

from componentbase import accounts, portguard
from deploy.access.control import Control, HostDown
from deploy.gateway import router
from deploy.system import polling

FIRST_BYTES = b"Content-Length:"
TIMEOUT = 30.0
RETRY = 0.1


class EditorPort:
    """Forwards an editor's connection to debugpy on a host. Like debugpy, it serves one editor at a time."""

    def __init__(self, port: int, host: Control) -> None:
        """Listen on a loopback port. Raises ValueError if the port is in use."""
        try:
            self._listener = socket.create_server(("127.0.0.1", port))
        except OSError as error:
            raise ValueError(f"cannot listen on 127.0.0.1:{port}: {error.strerror}") from error
        self._port = port
        self._host = host
        asking, owners = router.owners(os.environ)
        self._guard = portguard.Guard(accounts.Accounts(asking), owners)

    def start(self) -> None:
        """Start accepting editor connections in a background thread, which runs until this process exits."""
        threading.Thread(target=self._serve, name="editor-port", daemon=True).start()

    def _serve(self) -> None:
        while True:
            editor, _ = self._listener.accept()
            with editor, contextlib.suppress(OSError, HostDown):
                self._serve_editor(editor)

    def _serve_editor(self, editor: socket.socket) -> None:
        if refusal := self._guard.of_connection(editor.getpeername(), editor.getsockname()):
            print(f"hardway: refused a connection: {refusal}", file=sys.stderr)
            return
        editor.settimeout(TIMEOUT)
        for expected in FIRST_BYTES:
            if editor.recv(1) != bytes([expected]):
                return
        with self._dial_debugpy() as debugpy:
            debugpy.sendall(FIRST_BYTES)
            _relay(editor, debugpy)

    def _dial_debugpy(self) -> socket.socket:
        """Connect to debugpy on the host, retrying in case debugpy is not listening yet."""
        return polling.retry(
            lambda: self._host.dial(self._port, TIMEOUT), ConnectionRefusedError, TIMEOUT, RETRY
        )


def _relay(one: socket.socket, other: socket.socket) -> None:
    """Copy data between two sockets in both directions, until either side closes."""
    peers = {one: other, other: one}
    while True:
        for source in select.select(list(peers), [], [])[0]:
            data = source.recv(1 << 16)
            if not data:
                return
            peers[source].sendall(data)
