"""Every combination of a Service's options in every mode, and the endpoints that a port leaves out."""

from __future__ import annotations

import itertools
import re
from dataclasses import replace
from typing import Any

import pytest

from apimachinery.objects import Object
from kubeproxy.compiler import Settings
from kubeproxy.family import IPFamily
from kubeproxy.ipvs import compiler as ipvs
from kubeproxy.model import PROXY_NAME_LABEL, Endpoint, ServicePort, service_ports
from kubeproxy.rules import RuleSet
from kubeproxy.userspace import compiler as userspace
from tests.kubeproxy.objects import endpoint, service, slice_of
from tests.kubeproxy.packets import HOST, MODES, NODE, OUTSIDE, SETTINGS, fate, modes_and_families, send
from tests.support.families import both_families, translated

HERE, THERE = Endpoint("10.200.0.5", 8080, True), Endpoint("10.200.1.6", 8080)
INNER, OUTER = "10.32.0.10", "203.0.113.4"
PORT = ServicePort("default", "web", "", "tcp", 80, INNER)


def rules_of(mode: str, port: ServicePort, settings: Settings) -> RuleSet:
    program = MODES[mode].assemble([MODES[mode].compile_port(port, settings)], settings)
    return ipvs.traced(ipvs.tables(program, HOST, settings)) if mode == "ipvs" else program


def expected(port: ServicePort, *, local: bool, masquerades: bool) -> set[str]:
    found = {f"{each.ip}:8080" + " masq" * masquerades for each in (port.node if local else port.cluster)}
    return found or {"drop" if port.cluster else "reject"}


@modes_and_families
@pytest.mark.parametrize("endpoints", [(), (THERE,), (HERE, THERE)])
def test_a_client_outside_the_cluster(mode: str, family: IPFamily, endpoints: tuple[Endpoint, ...]) -> None:
    for inner, outer, sticky, balanced, masquerade in itertools.product((False, True), repeat=5):
        port = replace(PORT, cluster=endpoints, node=endpoints[:-1], load_balancer_ips=(OUTER,) * balanced)
        port = replace(port, internal_local=inner, external_local=outer, affinity_seconds=int(sticky))
        port = translated(family, port)
        rules = rules_of(mode, port, Settings(masquerade_all=masquerade, family=family))
        for ip, local, masquerades in [(INNER, inner, masquerade), (OUTER, outer, not outer)][: 1 + balanced]:
            found = {fate(send(rules, *translated(family, (OUTSIDE, ip)), 80, pick=pick)) for pick in (0, 1)}
            assert found == expected(port, local=local, masquerades=masquerades), (ip, port)
        text = repr(rules)
        assert not re.search(r"(networks|targets|chains)=\(\)|port=0|seconds=0", text), (
            "the kernel refuses it"
        )
        assert ("Remember" in text) <= sticky
        own = [name for name in rules.chains if re.match(r"service-|local-|nat/KUBE-SVL", name)]
        assert all(f"chain='{name}'" in text for name in own), "a chain that nothing uses"


@pytest.mark.parametrize("compiler", [*MODES.values(), userspace])
def test_a_service_with_only_an_ipv6_address_has_no_inner_frontend(compiler: Any) -> None:
    (port,) = service_ports(service(ip="fd00::1"), [slice_of("web", endpoint(HERE.ip))], NODE)
    assert not re.search(r"ip=''|[({]''", repr(compiler.compile_port(port, SETTINGS)))


def test_with_ipvs_the_filters_come_before_the_translation() -> None:
    chains = ipvs.tables({}, HOST, SETTINGS).rules.chains
    at = {name: chain.hook.priority for name, chain in chains.items() if chain.hook}
    assert at["filter-prerouting"] < at["nat-prerouting"]
    assert at["filter-output-before"] < at["filter-output"] < at["nat-output"]


@pytest.mark.parametrize(
    ("ip", "ranges", "added"),
    [
        (OUTER, ("10.240.0.0/24", "9.0.0.0/8"), (f"{OUTER}/32",)),
        (OUTER, ("0.0.0.0/0",), ()),
        ("172.16.0.1", ("10.240.0.0/24",), ()),
    ],
)
def test_with_ipvs_an_admitted_node_sends_from_the_balancer(ip: str, ranges: Any, added: Any) -> None:
    plan = ipvs.compile_port(replace(PORT, load_balancer_ips=(ip,), source_ranges=ranges), SETTINGS)
    chain = ipvs.tables(plan, {*HOST, "172.16.0.1"}, SETTINGS).rules.chains[f"firewall-{ip}/tcp/80"]
    assert chain.rules[0].matches[0].networks == ranges + added


@pytest.mark.parametrize(
    "fields", [{"node_port": 30080, "cluster": (HERE,)}, {"external_ips": ("127.0.0.2",)}]
)
def test_with_ipvs_loopback_serves_no_node_port_and_no_empty_service(fields: Any) -> None:
    plan = ipvs.compile_port(replace(PORT, **fields), SETTINGS)
    assert ipvs.tables(plan, {"127.0.0.1"}, SETTINGS).rules.maps[ipvs.LOOPBACK_IPS] == {}


READY, FAR = endpoint(HERE.ip), endpoint(THERE.ip, "node-b")


@pytest.mark.parametrize(
    ("given", "cluster", "node"),
    [
        (slice_of("web", READY, port_name="other"), (), ()),
        (slice_of("web", READY, protocol="UDP"), (), ()),
        (slice_of("web", READY, port=None), (), ()),
        (slice_of("web", READY) | {"addressType": "FQDN"}, (), ()),
        (slice_of("web", endpoint(HERE.ip, ready=False, serving=True)), (), ()),
        (slice_of("web", endpoint(HERE.ip, ready=False, terminating=True)), (HERE,), (HERE,)),
        (slice_of("web", endpoint(HERE.ip, ready=False, serving=False, terminating=True)), (), ()),
        (
            slice_of("web", endpoint(THERE.ip, "node-b", ready=False, serving=True, terminating=True)),
            (THERE,),
            (),
        ),
        (slice_of("web", READY | {"hints": {"forNodes": [{"name": NODE}]}}, FAR), (HERE, THERE), (HERE,)),
    ],
)
@both_families
def test_usable_endpoints(family: IPFamily, given: Object, cluster: Any, node: Any) -> None:
    (port,) = service_ports(*translated(family, (service(), [given])), NODE, family)
    assert (port.cluster, port.node) == translated(family, (cluster, node))


def test_what_is_left_to_others() -> None:
    status = {"loadBalancer": {"ingress": [{"hostname": "a"}, {"ip": OUTER, "ipMode": "Proxy"}]}}
    (port,) = service_ports(
        service(loadBalancerSourceRanges=["fd00::/8", "9.0.0.0/8"]) | {"status": status}, [], NODE
    )
    assert (port.load_balancer_ips, port.source_ranges) == ((), ("9.0.0.0/8",))
    assert service_ports(service(type="ExternalName"), [], NODE) == []
    assert service_ports(service() | {"metadata": {"labels": {PROXY_NAME_LABEL: "a"}}}, [], NODE) == []
