"""The fifth host resolves the registries' names, and relays what it cannot serve itself."""

from __future__ import annotations

import asyncio
import socket

import pytest
from dnslib import RCODE, DNSRecord
from starlette.requests import Request

from deploy.bare import layout, registry, relays
from deploy.hosts import network
from deploy.topology import API_PORT


class World:
    """A resolver beyond the hosts. It refuses each query, and every server is on the loopback."""

    async def respond(self, data: bytes, *, tcp: bool) -> bytes:
        reply = DNSRecord.parse(data).reply()
        reply.header.rcode = RCODE.REFUSED
        return bytes(reply.pack())

    async def addresses(self, name: str) -> list[str]:
        return ["127.0.0.1"]


@pytest.mark.parametrize(
    ("name", "kind", "has_egress", "code", "addresses"),
    [
        ("Registry.K8s.io", "A", True, RCODE.NOERROR, [layout.REGISTRY.address]),
        ("registry.k8s.io", "AAAA", True, RCODE.NOERROR, []),
        (layout.API_NAME, "A", False, RCODE.NOERROR, [node.address for node in layout.NODES]),
        ("example.org", "A", True, RCODE.REFUSED, []),
        ("example.org", "A", False, RCODE.NXDOMAIN, []),
        ("server", "A", True, RCODE.NXDOMAIN, []),
        ("server.kubernetes.local", "A", True, RCODE.NXDOMAIN, []),
    ],
)
def test_only_names_of_the_world_are_passed_on(
    name: str, kind: str, has_egress: bool, code: int, addresses: list[str]
) -> None:
    names = registry.Names(World() if has_egress else None)
    reply = DNSRecord.parse(asyncio.run(names.respond(DNSRecord.question(name, kind).pack(), tcp=False)))
    assert (reply.header.rcode, [str(each.rdata) for each in reply.rr]) == (code, addresses)


@pytest.mark.needs("root")
@pytest.mark.usefixtures("machine")
def test_a_pull_is_passed_on_only_to_a_real_registry_that_can_be_reached(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    def may_have(
        name: str, repository: str = "library/python", real: relays.RealRegistries | None = None
    ) -> bool:
        scope = {
            "type": "http",
            "path": f"/v2/{repository}/manifests/1",
            "headers": [(b"host", name.encode())],
        }
        return asyncio.run((real or with_egress).may_have(Request(scope)))

    monkeypatch.setenv("no_proxy", "*")
    with_egress, name = relays.RealRegistries(World()), layout.REGISTRY_NAMES[0]
    assert not may_have(name)
    with socket.create_server(("127.0.0.1", 443)):
        assert may_have(name)
        assert not any([may_have("hardway.internal"), may_have(name, "hardway/overlay")])
        assert not may_have(name, real=relays.RealRegistries(None))


@pytest.mark.needs("root", "ip", "nsenter")
@pytest.mark.usefixtures("machine")
def test_the_machine_reaches_the_first_node_that_has_an_api_server() -> None:
    async def greet(_: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        writer.write(writer.get_extra_info("sockname")[0].encode())
        writer.close()

    async def ask() -> bytes:
        listener = socket.create_server(("127.0.0.1", API_PORT))
        servers = await asyncio.start_server(greet, [node.address for node in layout.NODES[1:]], API_PORT)
        async with servers, relays.serving_api(""), relays.serving_api(str(listener.detach())):
            reader, writer = await asyncio.open_connection("127.0.0.1", API_PORT)
            greeting = await reader.read()
            writer.close()
            await asyncio.gather(writer.wait_closed(), *asyncio.all_tasks() - {asyncio.current_task()})
            return greeting

    network.run("/proc/self/ns/net", [f"address add {node.address} dev lo" for node in layout.NODES])
    assert asyncio.run(ask()).decode() == layout.NODES[1].address
