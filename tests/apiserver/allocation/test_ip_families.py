"""A Service gets a cluster IP of each of its families."""

from __future__ import annotations

import ipaddress

import pytest

from apimachinery.objects import Object
from apiserver.allocation.services import ServiceAllocator
from componentbase import virtualtime
from tests.apiserver.storage.memory import MemoryStore

IPV4, IPV6 = "10.0.0.0/24", "fd00::/112"


def service(policy: str) -> Object:
    return {
        "metadata": {"namespace": "ns", "name": "a"},
        "spec": {"type": "ClusterIP", "ports": [{"port": 80}], "ipFamilyPolicy": policy},
    }


@pytest.mark.parametrize("ranges", [(IPV4, IPV6), (IPV6, IPV4)])
@pytest.mark.parametrize("is_update", [False, True])
def test_a_dual_stack_service_gets_an_address_of_each_range(ranges: tuple[str, str], is_update: bool) -> None:
    old = service("SingleStack") if is_update else None
    new = service("RequireDualStack")

    async def write() -> None:
        allocator = ServiceAllocator(MemoryStore(), ",".join(ranges), "30000-30001")
        if old is not None:
            await allocator.reserve(old, None, dry_run=False)
        await allocator.reserve(new, old, dry_run=False)

    virtualtime.run(write())
    for address, network in zip(new["spec"]["clusterIPs"], ranges, strict=True):
        assert ipaddress.ip_address(address) in ipaddress.ip_network(network)
    if old is not None:
        assert new["spec"]["clusterIP"] == old["spec"]["clusterIP"]


@pytest.mark.parametrize("network", [IPV4, IPV6])
@pytest.mark.parametrize("policy", ["PreferDualStack", "RequireDualStack"])
def test_no_address_is_taken_of_a_family_that_the_cluster_lacks(network: str, policy: str) -> None:
    """A headless Service may name both families. Validation then refuses the update that makes it so."""
    old, new = service("SingleStack"), service(policy)
    new["spec"]["clusterIP"] = "None"

    async def write() -> None:
        allocator = ServiceAllocator(MemoryStore(), network, "30000-30001")
        await allocator.reserve(old, None, dry_run=False)
        await allocator.reserve(new, old, dry_run=False)

    virtualtime.run(write())
    assert new["spec"]["clusterIPs"] == ["None"]
