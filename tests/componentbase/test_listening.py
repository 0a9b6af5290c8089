"""Which clients the socket of a server takes."""

from __future__ import annotations

import asyncio
import errno
import socket
from typing import Any

import pytest

from componentbase import listening
from componentbase.health import respond
from componentbase.http.server import serve


def reaches(host: str, port: int) -> bool:
    try:
        socket.create_connection((host, port), 5).close()
    except ConnectionRefusedError:
        return False
    return True


@pytest.mark.needs("ipv6")
@pytest.mark.parametrize(
    ("host", "by_ipv4", "by_ipv6"),
    [
        ("0.0.0.0", True, True),
        ("::", True, True),
        ("", True, True),
        ("127.0.0.1", True, False),
        ("::1", False, True),
    ],
)
def test_a_wildcard_takes_both_families(host: str, by_ipv4: bool, by_ipv6: bool) -> None:
    with listening.listen(host, 0) as listener:
        port = listener.getsockname()[1]
        assert (reaches("127.0.0.1", port), reaches("::1", port)) == (by_ipv4, by_ipv6)


@pytest.mark.parametrize("host", listening.WILDCARDS)
def test_a_wildcard_works_on_a_kernel_without_ipv6(host: str, monkeypatch: pytest.MonkeyPatch) -> None:
    class OnlyIpv4(socket.socket):
        def __init__(self, family: int, *more: int) -> None:
            if family == socket.AF_INET6:
                raise OSError(errno.EAFNOSUPPORT, "Address family not supported by protocol")
            super().__init__(family, *more)

    monkeypatch.setattr(socket, "socket", OnlyIpv4)
    with listening.listen(host, 0) as listener:
        assert reaches("127.0.0.1", listener.getsockname()[1])


def test_a_server_listens_on_each_address_of_its_name(monkeypatch: pytest.MonkeyPatch) -> None:
    addresses = ["127.0.0.1", "127.0.0.2"]
    found = [(socket.AF_INET, socket.SOCK_STREAM, 0, "", (each, 0)) for each in addresses]
    monkeypatch.setattr(socket, "getaddrinfo", lambda *_, **__: found)

    async def test() -> list[str]:
        loop = asyncio.get_running_loop()
        async with await loop.create_server(
            asyncio.Protocol, **listening.server_address("localhost", 0)
        ) as server:
            return sorted(each.getsockname()[0] for each in server.sockets)

    assert asyncio.run(test()) == addresses


def test_a_port_that_is_taken_for_one_family_is_refused() -> None:
    with listening.listen("127.0.0.1", 0) as first:
        port = first.getsockname()[1]
        with pytest.raises(OSError, match=f"cannot listen on 0.0.0.0:{port}: Address already in use"):
            listening.listen("0.0.0.0", port)


@pytest.mark.needs("ipv6")
@pytest.mark.parametrize("host", ["127.0.0.1", "::1"])
def test_an_application_sees_the_address_that_its_client_has(host: str) -> None:
    async def app(scope: Any, receive: Any, send: Any) -> None:
        await respond(send, 200, f"<{scope['client'][0]} {scope['server'][0]}>".encode())

    async def test() -> bytes:
        port: asyncio.Future[int] = asyncio.get_running_loop().create_future()
        async with asyncio.TaskGroup() as group:
            server = group.create_task(serve(app, host="0.0.0.0", on_listening=port.set_result))
            reader, writer = await asyncio.open_connection(host, await port)
            writer.write(b"GET / HTTP/1.0\r\n\r\n")
            response = await reader.read()
            writer.close()
            server.cancel()
        return response

    assert f"<{host} {host}>".encode() in asyncio.run(test())
