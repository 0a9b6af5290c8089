"""The address ranges of Nodes and ServiceCIDRs, and the spellings of a range."""

from __future__ import annotations

from typing import Any

import pytest

from apimachinery.objects import Object
from tests.apiserver.kinds.helpers import kind_of, made, warned
from tests.apiserver.kinds.writes import refused

NODE, SERVICE_CIDR = kind_of("", "nodes"), kind_of("networking.k8s.io", "servicecidrs")
IPV4, OTHER_IPV4, IPV6 = "192.0.2.0/24", "198.51.100.0/24", "2001:db8::/64"


def node(*cidrs: str, **spec: Any) -> Object:
    return made(NODE, spec={"podCIDRs": list(cidrs), **spec})


def service_cidr(*cidrs: str) -> Object:
    return made(SERVICE_CIDR, spec={"cidrs": list(cidrs)})


@pytest.mark.parametrize(
    ("old", "new", "expected"),
    [
        (None, node(IPV6, IPV4), ""),
        (None, node(IPV4, OTHER_IPV4), "podCIDRs Invalid"),
        (node(providerID="a"), node(IPV4, providerID="a"), ""),
        (node(IPV4), node(IPV4, providerID="a"), ""),
        (node(IPV4, providerID="a"), node(IPV4, IPV6), "podCIDRs Forbidden, providerID Invalid"),
        (None, service_cidr(IPV6.upper()), "cidrs[0] Invalid"),
        (None, service_cidr(IPV4, IPV6, "third"), "cidrs Invalid"),
        (service_cidr(IPV4), service_cidr(IPV4, IPV6), ""),
        (service_cidr(IPV4), service_cidr(IPV6, IPV4), "cidrs[0] Invalid"),
        (service_cidr(IPV4), service_cidr(IPV4, OTHER_IPV4), "cidrs Invalid"),
        (service_cidr(IPV4, IPV6), service_cidr(IPV4), "cidrs Invalid"),
    ],
)
def test_one_range_of_each_family(old: Object | None, new: Object, expected: str) -> None:
    assert refused(new, old) == expected


@pytest.mark.parametrize(
    ("cidr", "valid", "warning"),
    [
        ("0.0.0.0/0", True, None),
        ("192.0.2.1/32", True, None),
        ("192.0.2.1/33", False, None),
        ("192.0.2.1", False, None),
        ("192.0.2.a/32", False, None),
        ("fe80::%eth0/64", False, None),
        ("192.0.2.1/24", False, "ambiguous"),
        ("192.0.02.0/24", False, "non-standard"),
        ("192.0.2.0/024", False, "non-standard"),
        ("::ffff:192.0.2.0/120", False, IPV4),
        ("2001:DB8::/64", True, "RFC 5952"),
    ],
)
def test_spellings(cidr: str, valid: bool, warning: str | None) -> None:
    assert refused(node(cidr)) == ("" if valid else "podCIDRs[0] Invalid")
    warnings = warned(NODE, node(cidr))
    if warning is None:
        assert warnings == []
    else:
        assert len(warnings) == 1 and warning in warnings[0]


@pytest.mark.parametrize(
    ("address", "expected"), [("fd00::1", ""), ("FD00:0::1", "[0] Invalid"), ("10.1.1.1", "Invalid")]
)
def test_an_ipv6_slice_has_canonical_addresses(address: str, expected: str) -> None:
    given = made(
        kind_of("discovery.k8s.io", "endpointslices"),
        addressType="IPv6",
        endpoints=[{"addresses": [address]}],
    )
    assert refused(given, below="endpoints[0].addresses") == expected
