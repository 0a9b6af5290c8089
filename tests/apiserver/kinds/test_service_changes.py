"""Services that change their type, and the Endpoints and EndpointSlices behind Services."""

from __future__ import annotations

from typing import Any

import pytest

from apimachinery.objects import Object
from tests.apiserver.kinds.helpers import kind_of, made
from tests.apiserver.kinds.writes import refused, with_metadata, write

SERVICE, ENDPOINTS = kind_of("", "services"), kind_of("", "endpoints")
SLICE = kind_of("discovery.k8s.io", "endpointslices")


def ports(*node_ports: int) -> list[Object]:
    return [{"name": f"p{at}", "port": at, "nodePort": port} for at, port in enumerate(node_ports, 1)]


POLICY, HEALTH, CLASS = "externalTrafficPolicy", "healthCheckNodePort", "loadBalancerClass"


def balancer(**spec: Any) -> Object:
    usual = {"type": "LoadBalancer", "ports": ports(30001, 30002), POLICY: "Local", HEALTH: 30009, CLASS: "a"}
    return made(SERVICE, spec=usual | spec, status={"loadBalancer": {"ingress": [{"hostname": "h"}]}})


@pytest.mark.parametrize(
    ("change", "expected"),
    [
        ({}, {"nodePort", POLICY, HEALTH, CLASS, "ingress"}),
        ({POLICY: "Cluster"}, {"nodePort", POLICY, CLASS, "ingress"}),
        ({"type": "NodePort"}, {"nodePort", POLICY}),
        ({"type": "ClusterIP", "externalIPs": ["192.0.2.1"]}, {POLICY}),
        ({"type": "ClusterIP", "ports": ports(30002, 0)}, set()),
    ],
)
def test_the_fields_that_a_load_balancer_keeps(change: Object, expected: set[str]) -> None:
    stored, invalid = write(balancer(**change), balancer())
    present = {*stored["spec"], *stored["spec"]["ports"][0], *stored["status"]["loadBalancer"]}
    assert (present & {"nodePort", POLICY, HEALTH, CLASS, "ingress"}, invalid) == (expected, [])


@pytest.mark.parametrize(
    ("change", "expected"),
    [
        ({CLASS: "b"}, f"{CLASS} Forbidden"),
        ({HEALTH: 30008}, f"{HEALTH} Invalid"),
        ({POLICY: "Cluster"}, f"{POLICY} Invalid"),
        ({"ports": ports(30001, 30003)}, "ports[0].nodePort Forbidden, ports[1].nodePort Forbidden"),
    ],
)
def test_a_field_that_changes_with_the_type_is_not_dropped(change: Object, expected: str) -> None:
    assert refused(balancer(type="ClusterIP", **change), balancer()) == expected


@pytest.mark.parametrize(("seconds", "expected"), [(0, "Invalid"), (1, ""), (86400, ""), (86401, "Invalid")])
def test_session_affinity_lasts_a_day_at_most(seconds: int, expected: str) -> None:
    given = balancer(
        sessionAffinity="ClientIP", sessionAffinityConfig={"clientIP": {"timeoutSeconds": seconds}}
    )
    assert refused(given, below="spec.sessionAffinityConfig.clientIP.timeoutSeconds") == expected


ADDRESS = {"ip": "192.0.2.1"}


@pytest.mark.parametrize(
    ("subset", "expected"),
    [
        ({"ports": [{"port": 1}]}, "Required"),
        ({"notReadyAddresses": [ADDRESS], "ports": [{"port": 1}]}, ""),
        ({"addresses": [ADDRESS | {"hostname": "a.b", "nodeName": "a.b"}]}, "addresses[0].hostname Invalid"),
        (
            {"addresses": [ADDRESS], "ports": [{"port": 1, "name": "a"}, {"port": 2}]},
            "ports[1].name Required",
        ),
    ],
)
def test_subsets_are_validated_when_they_change(subset: Object, expected: str) -> None:
    given = made(ENDPOINTS, subsets=[subset])
    assert refused(given, made(ENDPOINTS), below="subsets[0]") == expected
    assert refused(given, given) == ""


def endpoint_slice(address_type: str = "IPv4", count: int = 1, **endpoint: Any) -> Object:
    return made(SLICE, addressType=address_type, endpoints=[{"addresses": ["192.0.2.1"], **endpoint}] * count)


@pytest.mark.parametrize(
    ("address_type", "address", "expected"),
    [
        ("IPv4", "0.0.0.0", "Invalid"),
        ("IPv4", "127.0.0.2", "Invalid"),
        ("IPv4", "224.0.0.255", "Invalid"),
        ("IPv4", "224.0.1.0", ""),
        ("IPv4", "name", "Invalid"),
        ("IPv6", "fe80::1", "Invalid"),
        ("IPv6", "ff02::1", "Invalid"),
        ("IPv6", "2001:db8::1", ""),
        ("FQDN", "a.b.", ""),
        ("FQDN", "a.", "Invalid"),
        ("FQDN", "", "Required"),
    ],
)
def test_addresses_in_slices(address_type: str, address: str, expected: str) -> None:
    given = endpoint_slice(address_type, addresses=[address])
    assert refused(given, below="endpoints[0].addresses[0]") == expected


def named(names: str) -> list[Object]:
    return [{"name": name} for name in names]


@pytest.mark.parametrize(
    ("given", "expected"),
    [
        (endpoint_slice(count=1000), ""),
        (endpoint_slice(count=1001), "endpoints TooMany"),
        (endpoint_slice(addresses=["192.0.2.1"] * 100), ""),
        (endpoint_slice(addresses=["192.0.2.1"] * 101), "addresses TooMany"),
        (endpoint_slice(hostname="", nodeName=""), "hostname Invalid, nodeName Invalid"),
        (endpoint_slice(hints={"forZones": named("abcdefgh")}), ""),
        (endpoint_slice(hints={"forZones": named("abcdefghi")}), "hints.forZones TooMany"),
        (
            endpoint_slice(hints={"forZones": named("A"), "forNodes": named("A")}),
            "hints.forNodes[0].name Invalid",
        ),
        (endpoint_slice() | {"ports": [{}, {"name": "a"}, {"name": ""}]}, "ports[2].name Duplicate"),
    ],
)
def test_slices(given: Object, expected: str) -> None:
    assert refused(given, below="endpoints[0]") == expected


@pytest.mark.parametrize(("member", "generation"), [("labels", 6), ("annotations", 5)])
def test_new_labels_are_a_new_generation_of_a_slice(member: str, generation: int) -> None:
    old = with_metadata(endpoint_slice(), generation=5)
    assert write(with_metadata(old, **{member: {"a": "b"}}), old)[0]["metadata"]["generation"] == generation


@pytest.mark.parametrize(
    ("spec", "expected"),
    [
        ({CLASS: "a"}, f"{CLASS} Forbidden"),
        ({POLICY: "Local"}, f"{POLICY} Invalid"),
        ({"trafficDistribution": "PreferSameNode"}, ""),
        ({"type": "LoadBalancer", POLICY: "Local", HEALTH: 30009}, ""),
    ],
)
def test_fields_added_to_a_cluster_ip_service(spec: Object, expected: str) -> None:
    plain = {"ports": ports(0)}
    assert refused(made(SERVICE, spec=plain | spec), made(SERVICE, spec=plain)) == expected
