"""The balancer with its own configuration, in front of two servers on loopback."""

from __future__ import annotations

import asyncio
import contextlib
import ssl
from collections.abc import AsyncIterator, Awaitable, Callable
from dataclasses import dataclass, field, replace
from pathlib import Path

import pytest

from componentbase.tasks import run
from deploy.plan.balancer import haproxy_config
from deploy.topology import TOPOLOGIES, load
from pki import layout
from tests.support.polling import poll_async
from tests.support.ports import free_port

TOPOLOGY = load(TOPOLOGIES / "lab.yaml")
WAIT_TIMEOUT = 60.0

pytestmark = [pytest.mark.medium, pytest.mark.needs("haproxy")]


@dataclass
class ApiServer:
    """Serves /readyz with a status, and all other requests with its name."""

    name: str
    port: int = field(default_factory=free_port)
    status: int | None = 200  # None: it closes the connection of a check without a response
    checks: list[int | None] = field(default_factory=list)  # the status at each check

    async def serve(self, context: ssl.SSLContext) -> asyncio.Server:
        return await asyncio.start_server(self._respond, "127.0.0.1", self.port, ssl=context)

    async def _respond(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with contextlib.suppress(asyncio.IncompleteReadError, OSError):
            while head := await reader.readuntil(b"\r\n\r\n"):
                if b"/readyz" in head:
                    self.checks.append(self.status)
                    end = b" \r\ncontent-length: 0\r\nconnection: close\r\n\r\n"
                    writer.write(f"HTTP/1.1 {self.status}".encode() + end if self.status else b"")
                    break
                writer.write(self.name.encode() + b"\r\n\r\n")
        writer.close()


@dataclass
class Client:
    """A connection through the balancer."""

    reader: asyncio.StreamReader
    writer: asyncio.StreamWriter

    async def ask(self) -> str:
        """The name of the server, or "" if the connection is closed."""
        try:
            self.writer.write(b"GET / HTTP/1.1\r\n\r\n")
            return (await self.reader.readuntil(b"\r\n\r\n")).decode().strip()
        except asyncio.IncompleteReadError, OSError:
            return ""


@dataclass
class Cluster:
    port: int
    trust: ssl.SSLContext
    servers: list[ApiServer]
    listening: list[asyncio.Server] = field(default_factory=list)

    async def connect(self) -> Client:
        name = "kubernetes"
        return Client(
            *await asyncio.open_connection("127.0.0.1", self.port, ssl=self.trust, server_hostname=name)
        )

    async def reached(self) -> set[str]:
        """The servers that get new connections."""
        names = set()
        for _ in range(6):
            try:
                client = await self.connect()
            except OSError:
                names.add("")
                continue
            names.add(await client.ask())
            client.writer.close()
        return names


@contextlib.asynccontextmanager
async def balanced(directory: Path, machine: str = "") -> AsyncIterator[Cluster]:
    """Two servers behind haproxy with the cluster's configuration and certificates, or a machine's."""
    inventory = layout.generate(directory, TOPOLOGY.cluster_names())
    context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
    context.load_cert_chain(inventory.path("apiserver.pem"), inventory.path("apiserver-key.pem"))
    trust = ssl.create_default_context(cafile=str(inventory.path("ca.pem")))
    cluster = Cluster(free_port(), trust, [ApiServer("a"), ApiServer("b")])
    text = haproxy_config(TOPOLOGY, replace(TOPOLOGY.host("balancer"), machine=machine))
    text = text.replace("/etc/kubernetes/pki/ca.pem", str(inventory.path("ca.pem")))
    text = text.replace(f"bind {TOPOLOGY.host('balancer').address}:6443", f"bind 127.0.0.1:{cluster.port}")
    *used, unused = TOPOLOGY.by_role("controller")
    for server, controller in zip(cluster.servers, used, strict=True):
        text = text.replace(f"{controller.address}:6443", f"127.0.0.1:{server.port}")
    text = "".join(line for line in text.splitlines(keepends=True) if unused.name not in line)
    text = text.replace("rand(2)", "rand(1)").replace("rand(3)", "rand(2)")
    path = directory / "haproxy.cfg"
    path.write_text(text)
    cluster.listening = [await server.serve(context) for server in cluster.servers]
    haproxy = await asyncio.create_subprocess_exec("haproxy", "-db", "-f", path)
    try:
        yield cluster
    finally:
        haproxy.terminate()
        await haproxy.wait()
        for each in cluster.listening:
            each.close()


async def until(check: Callable[[], Awaitable[bool]]) -> None:
    """Repeat the check until it holds. It costs six TLS handshakes, and haproxy needs seconds to react."""
    await poll_async(check, WAIT_TIMEOUT, pause=0.4)


@pytest.mark.slow
def test_a_server_that_is_not_ready_keeps_its_connections_and_gets_no_new_ones(tmp_path: Path) -> None:
    async def check() -> None:
        async with balanced(tmp_path) as cluster:

            async def both() -> bool:
                return await cluster.reached() == {"a", "b"}

            async def only_b() -> bool:
                return await cluster.reached() == {"b"}

            await until(both)
            clients = [await cluster.connect() for _ in range(4)]
            before = [await client.ask() for client in clients]
            assert set(before) == {"a", "b"}
            cluster.servers[0].status = 500
            await until(only_b)
            assert [await client.ask() for client in clients] == before
            cluster.servers[0].status = 200
            await until(both)
            assert [await client.ask() for client in clients] == before

    assert run(check) == 0


@pytest.mark.parametrize("machine", ["", "ssh://10.0.0.30"])
def test_connections_go_on_if_no_server_passes_its_checks(tmp_path: Path, machine: str) -> None:
    async def check() -> None:
        async with balanced(tmp_path, machine) as cluster:

            async def are_reached(*names: str) -> bool:
                return await cluster.reached() == set(names)

            await until(lambda: are_reached("a", "b"))
            cluster.servers[0].status = 500
            await until(lambda: are_reached("b"))
            cluster.servers[1].status = 500
            await until(lambda: are_reached("a", "b"))

    assert run(check) == 0


@pytest.mark.slow
def test_a_connection_from_a_time_without_ready_servers_is_closed_if_its_server_fails_later(
    tmp_path: Path,
) -> None:
    async def check() -> None:
        async with balanced(tmp_path) as cluster:
            a, b = cluster.servers

            async def are_reached(*names: str) -> bool:
                return await cluster.reached() == set(names)

            a.status = None
            await until(lambda: are_reached("b"))
            b.status = None
            await until(lambda: are_reached("a", "b"))
            while await (client := await cluster.connect()).ask() != "a":
                client.writer.close()
            a.status = 200
            # Random choices may all reach it too. Only a second check shows that haproxy has seen the first.
            await poll_async(lambda: a.checks.count(200) >= 2, WAIT_TIMEOUT)
            assert await are_reached("a")
            assert await client.ask() == "a", "a recovery closes nothing"
            a.status, b.status = None, 200
            async with asyncio.timeout(WAIT_TIMEOUT):
                while await client.ask():
                    await cluster.reached()
                    await asyncio.sleep(0.05)

    assert run(check) == 0


@pytest.mark.slow
def test_only_failures_are_logged(tmp_path: Path, capfd: pytest.CaptureFixture[str]) -> None:
    async def check() -> None:
        async with balanced(tmp_path) as cluster:

            async def are_reached(*names: str) -> bool:
                return await cluster.reached() == set(names)

            await until(lambda: are_reached("a", "b"))
            assert "no response" not in capfd.readouterr().err
            for each in cluster.listening:
                each.close()
            said = ""
            async with asyncio.timeout(WAIT_TIMEOUT):
                while "no server available" not in said or "no response for 127.0.0.1" not in said:
                    if "no server available" in said:  # before that, each connection is retried for seconds
                        await cluster.reached()
                    await asyncio.sleep(0.1)
                    said += capfd.readouterr().err
            assert "apiservers/controller-0 is DOWN" in said

    assert run(check) == 0
