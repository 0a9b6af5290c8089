"""Compiles service ports to virtual servers of IPVS, and to the few rules around them. Pure.

IPVS takes packets that are addressed to this host. So the addresses of services are added to a dummy device,
and a node port is one virtual server for each address of the node. IPVS neither refuses nor masquerades:

    input, output  ->  service-ips (refuse, drop, or mark)  ->  IPVS  ->  postrouting (masquerade if marked)
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass, replace
from typing import NamedTuple

from kubeproxy.compiler import (
    BEFORE_DNAT,
    FIREWALL,
    HAIRPIN,
    MARK,
    REJECT,
    SERVICE_IPS,
    Settings,
    outside_pods,
    postrouting,
)
from kubeproxy.family import serves_node_ports, within
from kubeproxy.model import Endpoint, ServicePort
from kubeproxy.rules import (
    AddressSet,
    Chain,
    DestinationInSet,
    DnatSpread,
    Drop,
    Goto,
    Hairpin,
    Hook,
    Jump,
    KeepDestination,
    Key,
    Lookup,
    NewConnection,
    Protocol,
    Reject,
    Return,
    Rule,
    RuleSet,
    ServiceKey,
    SetMark,
    SourceIn,
    SourceIsHost,
    Target,
    Verdict,
)

TABLE = "ip kube-ipvs"
EACH_ADDRESS = ""
"""In a key of a plan, it stands for each address of the node."""
BOUND, LOOPBACK_IPS = "bound-ips", "loopback-ips"
INTERNAL, LOCAL, INSIDE_ONLY = "cluster-ip", "external-local", "external-inside-only"
_EARLY = BEFORE_DNAT  # before host ports, and before IPVS takes the host's own packets


class Frontend(NamedTuple):
    """One address and port of a service. `verdict` is for its new connections, `sources` may open them."""

    verdict: Verdict
    targets: tuple[Target, ...]
    persistence: int = 0
    sources: tuple[str, ...] = ()


Plan = Mapping[ServiceKey, Frontend]


@dataclass(frozen=True, slots=True)
class Tables:
    """A plan on one node: its rules, its virtual servers, and the addresses of the dummy device."""

    rules: RuleSet
    servers: Plan
    bound: frozenset[str]


def compile_port(port: ServicePort, settings: Settings) -> Plan:
    """The frontends of one service port."""
    out = {}
    outer = _external(port)
    for ip in port.external_ips:
        out[ServiceKey(ip, port.protocol, port.port)] = outer
    for ip in port.load_balancer_ips:
        out[ServiceKey(ip, port.protocol, port.port)] = outer._replace(sources=port.source_ranges)
    if port.node_port:
        out[ServiceKey(EACH_ADDRESS, port.protocol, port.node_port)] = outer
    if port.cluster_ip:
        # No endpoint at all: refused. No endpoint on this node, as the policy requires: dropped.
        refusal: Verdict = Drop() if port.cluster else Goto(REJECT)
        verdict = Goto(INTERNAL) if port.internal_endpoints else refusal
        out[ServiceKey(port.cluster_ip, port.protocol, port.port)] = _frontend(
            port, verdict, port.internal_endpoints
        )
    return out


def _external(port: ServicePort) -> Frontend:
    """A virtual server has one list of endpoints for all clients.

    Under the policy Local these are this node's. If it has none, the others serve pods and the host.
    """
    if not port.cluster:
        return _frontend(port, Goto(REJECT), ())
    if not port.external_local:
        return _frontend(port, Goto(MARK), port.cluster)
    return _frontend(port, Goto(LOCAL if port.node else INSIDE_ONLY), port.node or port.cluster)


def _frontend(port: ServicePort, verdict: Verdict, endpoints: Iterable[Endpoint]) -> Frontend:
    return Frontend(verdict, tuple(Target(each.ip, each.port) for each in endpoints), port.affinity_seconds)


def assemble(fragments: Iterable[Plan], settings: Settings) -> Plan:
    """Join the fragments. If two services claim one key, the first one gets it."""
    plan: dict[ServiceKey, Frontend] = {}
    for fragment in fragments:
        for key, frontend in fragment.items():
            plan.setdefault(key, frontend)
    return plan


def tables(plan: Plan, own: Collection[str], settings: Settings) -> Tables:
    """The plan on a node with the addresses `own`."""
    hosts = sorted(ip for ip in own if serves_node_ports(ip, settings.node_port_networks))
    frontends = assemble(_on_the_node(plan, hosts), settings)
    servers = {key: frontend for key, frontend in frontends.items() if not _is_loopback(key.ip)}
    bound = frozenset(key.ip for key in servers) - set(own)
    chains = _fixed_chains(settings)
    maps: dict[str, dict[Key, Verdict]] = {SERVICE_IPS: {}, FIREWALL: {}, LOOPBACK_IPS: {}}
    for key, frontend in frontends.items():
        if frontend.sources:
            maps[FIREWALL][key] = Goto(name := f"firewall-{_name(key)}")
            sources = _admitted(key, frontend.sources, own, settings) if key.ip in bound else frontend.sources
            chains[name] = Chain((Rule((SourceIn(sources, negate=True),), Drop()),))
        if key in servers:
            maps[SERVICE_IPS][key] = frontend.verdict
        elif frontend.targets:
            # The kernel hands no packet for 127.0.0.0/8 from a pod to IPVS, so a rule translates it.
            maps[LOOPBACK_IPS][key] = Goto(name := f"loopback-{_name(key)}")
            checks = (Rule((), Jump(frontend.verdict.chain)),) if isinstance(frontend.verdict, Goto) else ()
            chains[name] = Chain((*checks, _spread(key, frontend)))
    endpoints = frozenset(target.ip for frontend in frontends.values() for target in frontend.targets)
    sets = {BOUND: AddressSet(bound), HAIRPIN: AddressSet(endpoints, twin=True)}
    return Tables(RuleSet(chains, maps, sets), servers, bound)


def _on_the_node(plan: Plan, hosts: Collection[str]) -> Iterator[Plan]:
    for key, frontend in plan.items():
        yield {key._replace(ip=ip): frontend for ip in hosts} if key.ip == EACH_ADDRESS else {key: frontend}


def _is_loopback(ip: str) -> bool:
    return ip.startswith("127.")


def _admitted(
    key: ServiceKey, ranges: tuple[str, ...], own: Collection[str], settings: Settings
) -> tuple[str, ...]:
    """The host sends from the load balancer's address. So that is a source too if the node is in a range."""
    node = (ip for ip in own if not _is_loopback(ip) and not within(ip, settings.cluster_cidrs))
    if any(within(ip, ranges) for ip in node) and not within(key.ip, ranges):
        return (*ranges, f"{key.ip}/32")
    return ranges


def _name(key: ServiceKey) -> str:
    return f"{key.ip}/{key.protocol}/{key.port}"


def _spread(key: ServiceKey, frontend: Frontend) -> Rule:
    return Rule((Protocol(key.protocol),), DnatSpread(frontend.targets))


def _fixed_chains(settings: Settings) -> dict[str, Chain]:
    # The host sends from the service's own address, to which no reply would find its way.
    from_host = Rule((SourceIsHost(),), Goto(MARK))
    origin = outside_pods(settings)
    from_pods = [Rule((SourceIn(settings.cluster_cidrs),), Return())] if settings.cluster_cidrs else []
    to_bound = (DestinationInSet(BOUND),)
    to_firewall, to_services = (
        Rule((NewConnection(),), each) for each in (Lookup(FIREWALL), Jump("services"))
    )
    # To the rules of host ports, the addresses of services look like the node's.
    translating = (Rule(to_bound, KeepDestination()), Rule((), Lookup(LOOPBACK_IPS)))
    return {
        MARK: Chain((Rule((), SetMark()),)),
        REJECT: Chain((Rule((), Reject()),)),
        INTERNAL: Chain((from_host, *([] if origin is None else [Rule(origin, Goto(MARK))]))),
        LOCAL: Chain((from_host,)),
        INSIDE_ONLY: Chain((from_host, *from_pods, Rule((), Drop()))),
        "hairpin": Chain((Rule((SourceIsHost(),), Return()), Rule((), SetMark()))),
        # Without the refusal, programs that listen on all addresses would reply on a service's other ports.
        "services": Chain((Rule((), Lookup(SERVICE_IPS)), Rule(to_bound, Reject()))),
        "filter-prerouting": Chain((to_firewall,), Hook("filter", "prerouting", _EARLY - 1)),
        "filter-input": Chain((to_services,), Hook("filter", "input", 0)),
        "filter-output-before": Chain((to_firewall,), Hook("filter", "output", _EARLY - 2)),
        "filter-output": Chain((to_services,), Hook("filter", "output", _EARLY - 1)),
        "nat-prerouting": Chain(translating, Hook("nat", "prerouting", _EARLY)),
        "nat-output": Chain(translating, Hook("nat", "output", _EARLY)),
        "nat-postrouting": postrouting(Rule((Hairpin(HAIRPIN, translated=False),), Jump("hairpin"))),
    }


def traced(found: Tables) -> RuleSet:
    """The rules, with chains that stand for IPVS, so that `kubeproxy.trace` can follow a packet."""
    served = {key: f"ipvs-{_name(key)}" for key, frontend in found.servers.items() if frontend.targets}
    chains = {name: Chain((_spread(key, found.servers[key]),)) for key, name in served.items()}
    chains["filter-input"] = replace(found.rules.chains["filter-input"], hook=Hook("filter", "prerouting", 0))
    for name, point in (("ipvs-input", "prerouting"), ("ipvs-output", "output")):
        chains[name] = Chain((Rule((), Lookup("ipvs")),), Hook("nat", point, 1))
    virtual: dict[Key, Verdict] = {key: Goto(name) for key, name in served.items()}
    return RuleSet({**found.rules.chains, **chains}, {**found.rules.maps, "ipvs": virtual}, found.rules.sets)
