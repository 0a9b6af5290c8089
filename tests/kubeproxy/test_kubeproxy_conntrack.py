"""Which UDP flows are stale, and when the table is read."""

from __future__ import annotations

import asyncio
from typing import Any

import pytest

from kubeproxy import conntrack
from kubeproxy.family import IPFamily
from kubeproxy.model import ServicePort, service_ports
from tests.kubeproxy.objects import endpoint, entry, service, slice_of
from tests.support.families import both_families, translated

FRONT, POD = "10.32.0.53:53", "10.200.0.5:53"
READY, OTHER = endpoint("10.200.0.5", "node-b"), endpoint("10.200.0.6")
SERVING = READY | {"conditions": {"ready": False, "serving": True, "terminating": True}}
STOPPED = READY | {"conditions": {"ready": False, "serving": False, "terminating": True}}


def ports(*endpoints: Any, protocol: str = "UDP", **spec: Any) -> list[ServicePort]:
    port = {"name": "dns", "port": 53, "nodePort": 30053, "protocol": protocol}
    slices = [slice_of("dns", *endpoints, port=53, port_name="dns", protocol=protocol)]
    return service_ports(service("dns", ip="10.32.0.53", ports=[port], **spec), slices, "node-a")


@pytest.mark.parametrize(
    ("now", "frontend", "replier", "stale"),
    [
        (ports(READY, OTHER), FRONT, POD, False),
        (ports(SERVING, OTHER), FRONT, POD, False),
        (ports(READY, OTHER, internalTrafficPolicy="Local"), FRONT, POD, False),
        (ports(STOPPED, OTHER), FRONT, POD, True),
        (ports(OTHER), FRONT, POD, True),
        (ports(), FRONT, POD, True),
        (ports(READY), FRONT, "10.200.0.5:5353", True),  # the target port has changed
        (ports(READY), FRONT, FRONT, True),  # it began before the rules
        (ports(), FRONT, FRONT, False),
        (ports(READY), "10.240.0.20:30053", POD, False),
        (ports(OTHER), "10.240.0.20:30053", POD, True),
        (ports(OTHER, externalIPs=["192.0.2.1"]), "192.0.2.1:53", POD, True),
        (ports(OTHER), POD, POD, False),
        (ports(OTHER, protocol="TCP"), FRONT, POD, False),
    ],
)
@both_families
def test_stale_flows(
    family: IPFamily, now: list[ServicePort], frontend: str, replier: str, stale: bool
) -> None:
    now, line = translated(family, (now, entry(frontend, replier)))
    (flow,) = conntrack.parse_flows(line * 2)
    assert conntrack.is_stale(flow, conntrack.serving_endpoints(now)) == stale


def test_the_table_is_read_when_there_is_cause(monkeypatch: pytest.MonkeyPatch) -> None:
    cleaner = conntrack.Cleaner()

    def sync(now: list[ServicePort], *, is_full: bool = False, status: int = 0) -> list[str]:
        actions = []

        async def capture(_: str, action: str, *filters: str) -> tuple[int, bytes, str]:
            actions.append(action)
            return status, entry(FRONT, POD).encode(), ""

        monkeypatch.setattr(conntrack, "capture", capture)
        cleaner.note_rules(now, is_full=is_full)
        asyncio.run(cleaner.clean_if_due())
        return actions

    assert sync(ports(OTHER), is_full=True) == ["-L", "-D"], "the pod left while the proxy was down"
    assert sync(ports(READY)) == ["-L"]
    assert sync(ports(READY)) == []
    assert sync(ports(READY), is_full=True) == ["-L"]
    assert sync([], status=1) == ["-L"]
    assert sync([]) == ["-L", "-D"], "the deleted service is remembered until its flows are gone"
    assert sync([], is_full=True) == []
