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
from kubeproxy.config import PRIMARY, ConfigError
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


def test_primary_stands_alone() -> None:
    parse = options.declare_flags().parse
    assert options.configuration(parse(["--nodeport-addresses=primary"])).node_port_addresses == (PRIMARY,)
    with pytest.raises(ConfigError, match="primary cannot be combined"):
        options.configuration(parse(["--nodeport-addresses=primary,10.0.0.0/8"]))


@pytest.mark.parametrize("kubeconfig", ["", "kubeconfig"])
def test_node_ports_follow_the_primary_address(monkeypatch: pytest.MonkeyPatch, kubeconfig: str) -> None:
    config = options.configuration(options.declare_flags().parse(["--nodeport-addresses=primary"]))
    served: list[str] = []

    async def serve(_: Any, modes: Any, *__: Any) -> None:
        (settings,) = modes
        served.extend(settings.node_port_networks)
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
    assert served == ["10.0.0.1/32", "10.0.0.2/32", "10.0.0.3/32"]
