"""The endpoints at which the API server calls a dual-stack Service."""

from __future__ import annotations

import pytest

from apiserver.kinds import SCHEME
from apiserver.registry.backends import Backends
from tests.apiserver.harness import Harness, run

SERVICES = "/api/v1/namespaces/default/services"
SLICES = "/apis/discovery.k8s.io/v1/namespaces/default/endpointslices"
ADDRESSES = {"IPv4": "10.200.0.5", "IPv6": "fd00:200::5"}


@pytest.mark.parametrize(
    ("families", "unready", "chosen"),
    [(["IPv4", "IPv6"], "", "IPv4"), (["IPv6", "IPv4"], "", "IPv6"), (["IPv4", "IPv6"], "IPv4", "IPv6")],
)
def test_the_first_family_with_a_ready_endpoint(families: list[str], unready: str, chosen: str) -> None:
    async def body(api: Harness) -> None:
        spec = {"ipFamilies": families, "ipFamilyPolicy": "PreferDualStack", "ports": [{"port": 443}]}
        await api.ok("POST", SERVICES, {"metadata": {"name": "hook"}, "spec": spec})
        for family, address in ADDRESSES.items():
            endpoint_slice = {
                "metadata": {"name": family.lower(), "labels": {"kubernetes.io/service-name": "hook"}},
                "addressType": family,
                "ports": [{"port": 8443}],
                "endpoints": [{"addresses": [address], "conditions": {"ready": family != unready}}],
            }
            await api.ok("POST", SLICES, endpoint_slice)
        await api.ok("GET", SLICES)  # a consistent read: the cache has seen them
        assert Backends(api.server.cacher, SCHEME).addresses("default", "hook", 443) == [
            (ADDRESSES[chosen], 8443)
        ]

    run(body, "--service-cluster-ip-range=10.32.0.0/24,fd00:32::/112")
