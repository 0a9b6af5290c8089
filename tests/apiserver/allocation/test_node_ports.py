"""The allocation of node ports, from a range of two."""

from __future__ import annotations

import copy
from typing import Any

import pytest

from apimachinery.errors import StatusError
from apimachinery.objects import Object
from apiserver.allocation.services import ServiceAllocator
from componentbase import virtualtime
from tests.apiserver.storage.memory import MemoryStore

FIRST, LAST = 30000, 30001
LOCAL: Object = {"type": "LoadBalancer", "externalTrafficPolicy": "Local"}
DIRECT: Object = {"type": "LoadBalancer", "allocateLoadBalancerNodePorts": False}


def port(number: int, node_port: int = 0, protocol: str = "TCP") -> Object:
    return {
        "name": f"{protocol.lower()}-{number}",
        "port": number,
        "nodePort": node_port,
        "protocol": protocol,
    }


def service(*ports: Object, name: str = "a", **spec: Any) -> Object:
    return {
        "metadata": {"namespace": "ns", "name": name},
        "spec": {"type": "NodePort", "ports": list(ports), **spec},
    }


async def ports_after(writes: list[Object]) -> list[int]:
    """Create or update the Services in this order. Returns the node ports of the last one."""
    allocator = ServiceAllocator(MemoryStore(), "10.0.0.0/24", f"{FIRST}-{LAST}")
    stored: dict[str, Object] = {}
    for new in copy.deepcopy(writes):
        name = new["metadata"]["name"]
        reservation = await allocator.reserve(new, stored.get(name), dry_run=False)
        await reservation.commit()
        stored[name] = new
    return [each["nodePort"] for each in new["spec"]["ports"]]


ONE = service(port(1, FIRST))


@pytest.mark.parametrize(
    ("writes", "expected"),
    [
        pytest.param([service(port(1, FIRST), port(2))], [FIRST, LAST], id="one named and one chosen"),
        pytest.param(
            [service(port(1), port(1, LAST, "UDP"))], [LAST, LAST], id="TCP follows the port that UDP names"
        ),
        pytest.param(
            [service(port(1, FIRST), port(1, LAST, "UDP"))],
            [FIRST, LAST],
            id="TCP and UDP name different ports",
        ),
        pytest.param([service(port(1), **DIRECT)], [0], id="a balancer without node ports"),
        pytest.param(
            [ONE, service(port(1, FIRST), **DIRECT)], [FIRST], id="a named port stays on such a balancer"
        ),
        pytest.param(
            [ONE, service(port(1), **DIRECT), service(port(1, FIRST), name="b")],
            [FIRST],
            id="such a balancer frees an unnamed port",
        ),
        pytest.param([ONE, service(port(1))], [FIRST], id="an update that omits the port keeps it"),
        pytest.param(
            [ONE, service(port(1, FIRST), port(2))], [FIRST, LAST], id="an added port gets the free one"
        ),
        pytest.param(
            [ONE, service(port(1, LAST), port(1, LAST, "UDP"))],
            [LAST, LAST],
            id="an update names one port for TCP and UDP",
        ),
        pytest.param(
            [ONE, service(port(1, LAST)), service(port(1), name="b")],
            [FIRST],
            id="a changed port frees the old one",
        ),
        pytest.param(
            [service(port(1, FIRST), **LOCAL), service(port(1), **LOCAL)],
            [FIRST],
            id="an update keeps the port beside a health check",
        ),
        pytest.param(
            [service(port(1, FIRST), **LOCAL), ONE, service(port(1), name="b")],
            [LAST],
            id="a dropped health check frees its port",
        ),
    ],
)
def test_the_ports_that_a_service_gets(writes: list[Object], expected: list[int]) -> None:
    assert virtualtime.run(ports_after(writes)) == expected


@pytest.mark.parametrize(
    ("writes", "refusal"),
    [
        ([service(port(1, FIRST - 1))], "valid ports is 30000-30001"),
        ([service(port(1, LAST + 1))], "valid ports is 30000-30001"),
        ([service(port(1), ipFamilies=["IPv6"])], "not configured on this cluster"),
        ([service(port(1), port(2), port(3))], "range is full"),
        ([service(port(1), port(2), **LOCAL)], "range is full"),
        ([service(port(1, FIRST), port(2, FIRST))], "already allocated"),
        ([ONE, service(port(1), name="b"), service(port(1, LAST))], "already allocated"),
        ([ONE, service(port(1, FIRST), port(2, FIRST))], "duplicate nodePort: {TCP 30000}"),
        ([service(port(1, FIRST), healthCheckNodePort=FIRST, **LOCAL)], "HealthCheck NodePort 30000"),
    ],
)
def test_refusals(writes: list[Object], refusal: str) -> None:
    with pytest.raises(StatusError, match=refusal):
        virtualtime.run(ports_after(writes))
