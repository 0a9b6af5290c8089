"""`nodePortAddresses: [primary]` means the first address of the Node."""

from __future__ import annotations

import asyncio
import contextlib
from typing import Any
from unittest.mock import AsyncMock, Mock

import pytest

from apimachinery import errors
from componentbase import virtualtime
from kubeclient import reload
from kubeproxy import app, nodeip, options
from kubeproxy.config import PRIMARY, Config, ConfigError
from tests.support.fakeapi.api import running


def node(*addresses: tuple[str, str]) -> Any:
    return {"status": {"addresses": [{"type": kind, "address": address} for kind, address in addresses]}}


def test_the_proxy_waits_for_the_first_internal_address() -> None:
    known = node(("ExternalIP", "192.0.2.1"), ("InternalIP", "fd00::1"), ("InternalIP", "10.0.0.1"))
    client = AsyncMock()
    client.get.side_effect = [errors.not_found("", "nodes", "n"), node(("Hostname", "n")), known]

    async def scenario() -> None:
        assert await nodeip.wait_for_primary_ip(client, "n", virtualtime.running_clock()) == "10.0.0.1"

    virtualtime.run(scenario())


def configured(addresses: str) -> Config:
    return options.configuration(options.declare_flags().parse([f"--nodeport-addresses={addresses}"]))


@pytest.mark.parametrize(
    ("addresses", "expanded"),
    [
        ("primary", (PRIMARY,)),
        ("10.0.0.0/8,primary", (PRIMARY, "10.0.0.0/8")),
        ("localhost", ("127.0.0.0/8", "::1/128")),
        ("primary,all,10.0.0.0/8", ()),
    ],
)
def test_keywords_and_ranges_can_be_combined(addresses: str, expanded: tuple[str, ...]) -> None:
    assert configured(addresses).node_port_addresses == expanded


def test_a_keyword_cannot_be_repeated() -> None:
    with pytest.raises(ConfigError, match="primary is given twice"):
        configured("primary,primary")


@pytest.mark.parametrize("kubeconfig", ["", "kubeconfig"])
def test_node_ports_follow_the_primary_address(monkeypatch: pytest.MonkeyPatch, kubeconfig: str) -> None:
    config = configured("primary,10.0.0.3/32,192.0.2.0/24")
    served: list[tuple[str, ...]] = []

    async def serve(_: Any, modes: Any, *__: Any) -> None:
        (settings,) = modes
        served.append(settings.node_port_networks)
        await asyncio.Event().wait()

    monkeypatch.setattr(reload, "replaced", lambda *_: asyncio.Event().wait())
    monkeypatch.setattr(app, "_serve", serve)
    monkeypatch.setattr(app, "_enable_forwarding", Mock())

    async def scenario() -> None:
        async with running() as (api, client), asyncio.TaskGroup() as group:
            monkeypatch.setattr(app, "_connect", lambda *_: contextlib.nullcontext(client))
            proxy = group.create_task(app.run(config, kubeconfig, "n", Mock()))
            for address in ("10.0.0.1", "10.0.0.1", "10.0.0.2", None, "10.0.0.3"):
                if address is None:
                    api.remove("/api/v1/nodes/n")
                else:
                    api.store("/api/v1/nodes", {"metadata": {"name": "n"}, **node(("InternalIP", address))})
                await asyncio.sleep(5)
            proxy.cancel()

    virtualtime.run(scenario())
    assert [ranges[0] for ranges in served] == ["10.0.0.1/32", "10.0.0.2/31", "10.0.0.3/32"]
    assert {ranges[-1] for ranges in served} == {"192.0.2.0/24"}
