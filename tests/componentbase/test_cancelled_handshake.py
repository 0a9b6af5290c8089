"""A daemon logs no traceback for a TLS connection that it has cancelled itself."""

from __future__ import annotations

import asyncio
import contextlib
import logging
import socket
import ssl

import pytest

from componentbase import tasks, tlsutil
from tests.componentbase.conftest import Certificates


def errors(caplog: pytest.LogCaptureFixture) -> list[str]:
    return [each.getMessage() for each in caplog.records if each.levelno >= logging.WARNING]


def respond(hello: bytes, certificates: Certificates) -> bytes:
    """Return the server's part of the handshake, after which the client's handshake is complete."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(certificates.server.cert, certificates.server.key)
    incoming, outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
    incoming.write(hello)
    with contextlib.suppress(ssl.SSLWantReadError):
        context.wrap_bio(incoming, outgoing, server_side=True).do_handshake()
    return outgoing.read()


def test_a_connection_is_cancelled_as_its_handshake_completes(
    certificates: Certificates, caplog: pytest.LogCaptureFixture
) -> None:
    async def main() -> None:
        loop, context = asyncio.get_running_loop(), tlsutil.client_context(None, None, None, insecure=True)
        with socket.create_server(("127.0.0.1", 0)) as listener:
            client = socket.create_connection(listener.getsockname())
            server, _ = listener.accept()
        with client, server:
            server.setblocking(False)
            async with asyncio.TaskGroup() as group:
                connecting = group.create_task(
                    loop.create_connection(asyncio.Protocol, sock=client, ssl=context, server_hostname="a")
                )
                for _ in range(100):
                    await asyncio.sleep(0)
                    with contextlib.suppress(BlockingIOError):
                        server.send(respond(server.recv(1 << 16), certificates))
                        break
                connecting.cancel()
            assert connecting.cancelled()

    with caplog.at_level(logging.DEBUG, tasks.log.name):
        assert tasks.run(main) == 0
    assert errors(caplog) == []
    assert "a TLS connection was closed before its last write" in caplog.text


def test_other_errors_of_the_loop_are_logged(caplog: pytest.LogCaptureFixture) -> None:
    def fail() -> None:
        raise RuntimeError("the handler is closed")

    async def main() -> None:
        asyncio.get_running_loop().call_soon(fail)
        await asyncio.sleep(0)

    assert tasks.run(main) == 0
    assert len(errors(caplog)) == 1 and "the handler is closed" in caplog.text
