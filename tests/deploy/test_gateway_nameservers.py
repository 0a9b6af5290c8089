"""The gateway queries the machine's name servers as glibc does. The servers are mocks on loopback."""

from __future__ import annotations

import asyncio
import contextlib
import time
from collections.abc import AsyncIterator
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import pytest
from dnslib import RCODE, RR, A, DNSRecord

from clusterdns import forward
from componentbase import udp, virtualtime
from deploy.gateway.nameservers import Settings, parse
from deploy.gateway.resolver import Resolver
from tests.support.ports import free_port

ADDRESSES = ("127.0.0.2", "127.0.0.3", "127.0.0.4")


@dataclass
class Server(asyncio.DatagramProtocol):
    """Treats each query as the next word of its `script` says, and repeats the last word.

    A word is an rcode, `lost`, `referral`, or the seconds after which the server's own address is the answer.
    """

    address: str
    script: list[str]
    queries: list[tuple[int, float]]  # of all servers: which one was queried, and when
    transport: Any = field(init=False)

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.transport = transport

    def datagram_received(self, data: bytes, addr: Any) -> None:
        self.queries.append((ADDRESSES.index(self.address), time.monotonic()))
        word = self.script.pop(0) if len(self.script) > 1 else self.script[0]
        reply = DNSRecord.parse(data).reply(ra=int(word != "referral"), aa=0)
        if word.isdigit():
            reply.add_answer(RR(reply.q.qname, rdata=A(self.address)))
        elif word.isupper():
            reply.header.rcode = getattr(RCODE, word)
        if word != "lost":
            delay = int(word) if word.isdigit() else 0
            asyncio.get_running_loop().call_later(delay, self._send, bytes(reply.pack()), addr)

    def _send(self, data: bytes, client: Any) -> None:
        if not self.transport.is_closing():
            self.transport.sendto(data, client)


@dataclass
class Machine:
    resolver: Resolver
    queries: list[tuple[int, float]]

    async def look_up(self) -> tuple[int | str, str]:
        """Return the server that has answered, or the rcode; and each query as `server@second`."""
        self.queries.clear()
        began, query = time.monotonic(), DNSRecord.question("git.corp.test")
        reply = DNSRecord.parse(await self.resolver.respond(bytes(query.pack()), tcp=False))
        assert reply.header.id == query.header.id
        result = ADDRESSES.index(str(reply.a.rdata)) if reply.rr else RCODE[reply.header.rcode]
        return result, " ".join(f"{server}@{round(at - began, 1):g}" for server, at in self.queries)


@contextlib.asynccontextmanager
async def machine(folder: Path, scripts: list[str], options: str = "") -> AsyncIterator[Machine]:
    """A machine whose resolv.conf has a server for each script. Nothing listens for the script `closed`."""
    lines = [f"nameserver {address}\n" for address in ADDRESSES[: len(scripts)]]
    (folder / "resolv.conf").write_text(f"{''.join(lines)}options {options}\n")
    made = Machine(Resolver(folder / "resolv.conf", "", lambda: None), [])
    with contextlib.ExitStack() as stack:
        for address, script in zip(ADDRESSES, scripts, strict=False):
            if script != "closed":
                server = Server(address, script.split(), made.queries)
                stack.callback((await udp.open_transport(server, local_addr=(address, forward.PORT))).close)
        yield made
        await asyncio.sleep(60)  # all sockets close meanwhile


@pytest.fixture(autouse=True)
def port(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(forward, "PORT", free_port())


@pytest.mark.parametrize(
    ("scripts", "options", "lookups"),
    [
        (["0", "0"], "", [(0, "0@0")] * 2),
        (["lost 0", "NXDOMAIN"], "", [("NXDOMAIN", "0@0 1@5"), (0, "0@0"), (0, "0@0")]),
        (["lost 3", "NXDOMAIN"], "", [("NXDOMAIN", "0@0 1@5"), (0, "0@0")]),
        (["NXDOMAIN", "0"], "", [("NXDOMAIN", "0@0")]),
        (["NOERROR", "0"], "", [("NOERROR", "0@0")]),
        *(([word, "0"], "", [(1, "0@0 1@0")] * 2) for word in ("REFUSED", "SERVFAIL", "NOTIMP", "referral")),
        (["closed", "0"], "", [(1, "1@0")]),
        (["3", "3"], "", [(0, "0@0")]),
        (["7"], "", [(0, "0@0 0@5")]),
        (["SERVFAIL 0"], "", [(0, "0@0 0@0")]),
        (["REFUSED", "REFUSED"], "", [("REFUSED", "0@0 1@0 0@0 1@0")]),
        (["lost"] * 3, "", [("SERVFAIL", "0@0 1@5 2@8 0@14 1@19 2@22")]),
        (["lost"] * 2, "timeout:1 attempts:3", [("SERVFAIL", "0@0 1@1 0@2 1@3 0@4 1@5")]),
        (["lost"], "attempts:1", [("SERVFAIL", "0@0")]),
        (["0", "0", "REFUSED"], "rotate", [(0, "0@0"), (1, "1@0"), (0, "2@0 0@0"), (0, "0@0")]),
    ],
)
def test_order_and_retries(
    tmp_path: Path, scripts: list[str], options: str, lookups: list[tuple[int | str, str]]
) -> None:
    async def scenario() -> None:
        async with machine(tmp_path, scripts, options) as made:
            assert [await made.look_up() for _ in lookups] == lookups

    virtualtime.run(scenario())


@pytest.mark.parametrize(("delay", "first_result"), [("0", (0, "0@0")), ("3", (1, "0@0 1@0.5"))])
def test_a_server_that_is_gone_delays_lookups_only_briefly_until_it_is_back(
    tmp_path: Path, delay: str, first_result: tuple[int, str]
) -> None:
    async def scenario() -> None:
        async with machine(tmp_path, [f"{'lost ' * 5}{delay}", "0"]) as made:
            found = [await made.look_up() for _ in range(5)]
            assert found == [(1, "0@0 1@5")] * 3 + [(1, "0@0 1@0.5")] * 2
            await asyncio.sleep(10)
            assert await made.look_up() == first_result
            await asyncio.sleep(3)
            assert await made.look_up() == (0, "0@0")

    virtualtime.run(scenario())


def test_a_changed_file_is_read_again(tmp_path: Path) -> None:
    async def scenario() -> None:
        async with machine(tmp_path, ["0", "0"]) as made:
            assert await made.look_up() == (0, "0@0")
            (tmp_path / "resolv.conf").write_text(f"nameserver {ADDRESSES[1]}\n")
            assert await made.look_up() == (1, "1@0")

    virtualtime.run(scenario())


@pytest.mark.parametrize(
    ("text", "addresses", "options"),
    [
        ("", ["127.0.0.1"], {}),
        ("#nameserver 192.0.2.1\n;nameserver 192.0.2.2\nnameserver\nnameserver x.test", ["127.0.0.1"], {}),
        ("nameserver\t192.0.2.1 # VPN\r\nnameserver fe80::1%wlan0", ["192.0.2.1", "fe80::1%wlan0"], {}),
        ("".join(f"nameserver ::{n}\n" for n in "x1234"), ["::1", "::2", "::3"], {}),
        ("options timeout:1 rotate\noptions edns0 timeout:2", ["127.0.0.1"], {"timeout": 2, "rotate": True}),
        ("options timeout:99 attempts:99", ["127.0.0.1"], {"timeout": 30, "attempts": 5}),
        ("options timeout:0 attempts:x use-vc", ["127.0.0.1"], {"timeout": 1, "use_tcp": True}),
    ],
)
def test_resolv_conf(text: str, addresses: list[str], options: dict[str, Any]) -> None:
    assert parse(text) == Settings(tuple((address, forward.PORT) for address in addresses), **options)
