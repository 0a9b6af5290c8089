"""`nodePortAddresses: [primary]` means the first address of the Node."""

from __future__ import annotations

from typing import Any
from unittest.mock import AsyncMock

import pytest

from apimachinery import errors
from componentbase import virtualtime
from kubeproxy import nodeip, options
from kubeproxy.config import PRIMARY, ConfigError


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
