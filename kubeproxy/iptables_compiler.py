"""Compiles service ports to rules for iptables. Pure.

iptables has no maps, so each service is one rule in a list that every new connection passes through. The cost
grows with the number of services. The chains have kube-proxy's names; here they are written `table/CHAIN`.

    nat/KUBE-SERVICES -> KUBE-SVC- (balance) or KUBE-SVL- (this node) -> KUBE-SEP- (endpoint, DNAT)
                      -> KUBE-EXT- (masquerade, policy) -> one of these; KUBE-FW- before it with source ranges
    filter/KUBE-SERVICES, KUBE-EXTERNAL-SERVICES, KUBE-PROXY-FIREWALL: refused connections
    filter/KUBE-FORWARD: packets to accept although the machine drops forwarded packets
    filter/KUBE-NODEPORTS: health checks to accept although the machine drops incoming packets
"""

from __future__ import annotations

import base64
import hashlib
from collections.abc import Iterable

from apimachinery.ipfamilies import host_port
from kubeproxy.compiler import MASQUERADE_MARKED, Fragment, Settings, outside_pods
from kubeproxy.model import Endpoint, ServicePort
from kubeproxy.rules import (
    Accept,
    Chain,
    DestinationIn,
    DestinationIsHost,
    DestinationPort,
    Dnat,
    Drop,
    Hook,
    InvalidState,
    Jump,
    Marked,
    Match,
    NewConnection,
    OneIn,
    OpenConnection,
    Protocol,
    Reject,
    Remember,
    Rule,
    RuleSet,
    SeenWithin,
    SetMark,
    SourceIn,
    SourceIsHost,
)

SERVICES, NODE_PORTS = "nat/KUBE-SERVICES", "nat/KUBE-NODEPORTS"
MARK, POSTROUTING = "nat/KUBE-MARK-MASQ", "nat/KUBE-POSTROUTING"
REFUSED, EXTERNAL = "filter/KUBE-SERVICES", "filter/KUBE-EXTERNAL-SERVICES"
FIREWALL, FORWARDED = "filter/KUBE-PROXY-FIREWALL", "filter/KUBE-FORWARD"
HEALTH_CHECKS = "filter/KUBE-NODEPORTS"
_SHARED = (SERVICES, NODE_PORTS, REFUSED, EXTERNAL, FIREWALL, HEALTH_CHECKS)
_NEW = (NewConnection(),)


def _hooked(kind: str, point: str, priority: int, *jumps: str) -> Chain:
    matches = _NEW if kind == "filter" else ()
    return Chain(tuple(Rule(matches, Jump(name)) for name in jumps), Hook(kind, point, priority))


HOOKED = {
    "nat/PREROUTING": _hooked("nat", "prerouting", -100, SERVICES),
    "nat/OUTPUT": _hooked("nat", "output", -100, SERVICES),
    "nat/POSTROUTING": _hooked("nat", "postrouting", 100, POSTROUTING),
    "filter/INPUT": Chain(
        (Rule(_NEW, Jump(FIREWALL)), Rule((), Jump(HEALTH_CHECKS)), Rule(_NEW, Jump(EXTERNAL))),
        Hook("filter", "input", 0),
    ),
    "filter/FORWARD": Chain(
        (
            *(Rule(_NEW, Jump(name)) for name in (FIREWALL, REFUSED, EXTERNAL)),
            Rule((), Jump(FORWARDED)),
        ),
        Hook("filter", "forward", 0),
    ),
    "filter/OUTPUT": _hooked("filter", "output", 0, FIREWALL, REFUSED),
}
"""The kernel's own chains, shared with other programs: only the rules listed here are ours."""


def chain_name(kind: str, port: ServicePort, endpoint: Endpoint | None = None) -> str:
    """`nat/KUBE-SVC-` and 16 characters of a hash, in kube-proxy's format."""
    text = port.display_name + port.protocol + (host_port(endpoint.ip, endpoint.port) if endpoint else "")
    digest = base64.b32encode(hashlib.sha256(text.encode()).digest()).decode()[:16]
    return f"nat/KUBE-{kind}-{digest}"


def assemble(fragments: Iterable[Fragment], settings: Settings) -> RuleSet:
    """Join the fragments and the fixed chains. If two services claim one address, the first one gets it."""
    chains = dict(HOOKED)
    shared: dict[str, list[Rule]] = {name: [] for name in _SHARED}
    for fragment in fragments:
        chains |= fragment.chains
        for name, rules in fragment.rules.items():
            shared[name] += rules
    host: tuple[Match, ...] = (DestinationIsHost(), DestinationIn((settings.family.loopback,), negate=True))
    if settings.node_port_networks:
        host = (DestinationIn(settings.node_port_networks), DestinationIsHost())
    shared[SERVICES].append(Rule(host, Jump(NODE_PORTS), "node ports, which must come last"))
    chains |= {name: Chain(tuple(rules)) for name, rules in shared.items()}
    chains[MARK] = Chain((Rule((), SetMark()),))
    chains[FORWARDED] = _forward_chain(settings)
    chains[POSTROUTING] = Chain(MASQUERADE_MARKED)
    return RuleSet(chains)


def _forward_chain(settings: Settings) -> Chain:
    rules: list[Rule] = []
    if not settings.tcp_be_liberal:
        # Such a reply is not translated back. The client would not know its source, and reset the connection.
        rules.append(Rule((InvalidState(),), Drop()))
    # With these, node ports also work on machines that drop forwarded packets by default, as Docker sets it.
    rules.append(Rule((Marked(),), Accept()))
    rules.append(Rule((OpenConnection(),), Accept()))
    return Chain(tuple(rules))


def compile_port(port: ServicePort, settings: Settings) -> Fragment:
    """The rules of one service port."""
    out = Fragment()
    cluster, local = chain_name("SVC", port), chain_name("SVL", port)
    external = bool(port.node_port or port.external_ips or port.load_balancer_ips)
    if port.cluster:
        out.chains[cluster] = _choice(out, port, port.cluster, settings)
    if port.node and (port.internal_local or (port.external_local and external)):
        out.chains[local] = _choice(out, port, port.node, settings)
    if port.cluster_ip:
        at = _at(port, port.cluster_ip)
        if port.internal_endpoints:
            _add(out, SERVICES, at, local if port.internal_local else cluster, port.display_name)
        else:
            _refuse(out, REFUSED, at, port)
    if external:
        _external(out, port, settings, cluster, local)
    if port.health_port:
        comment = f"{port.display_name} health check node port"
        out.rules[HEALTH_CHECKS] = [Rule((DestinationPort("tcp", port.health_port),), Accept(), comment)]
    return out


def _at(port: ServicePort, ip: str) -> tuple[Match, ...]:
    return (DestinationIn((ip,)), DestinationPort(port.protocol, port.port))


def _add(out: Fragment, chain: str, matches: tuple[Match, ...], target: str, comment: str = "") -> None:
    out.rules.setdefault(chain, []).append(Rule(matches, Jump(target), comment))


def _refuse(out: Fragment, chain: str, matches: tuple[Match, ...], port: ServicePort) -> None:
    """Add the rule for a port without a usable endpoint.

    It refuses if there is none at all, and drops if there is none on this node, as the policy requires.
    """
    reason = "no local endpoints" if port.cluster else "no endpoints"
    rule = Rule(matches, Drop() if port.cluster else Reject(), f"{port.display_name} has {reason}")
    out.rules.setdefault(chain, []).append(rule)


def _external(out: Fragment, port: ServicePort, settings: Settings, cluster: str, local: str) -> None:
    chain = chain_name("EXT", port)
    at_node: tuple[Match, ...] = (DestinationPort(port.protocol, port.node_port),)
    if port.cluster:
        out.chains[chain] = Chain(_external_rules(port, settings, cluster, local))
        for ip in port.external_ips:
            _add(out, SERVICES, _at(port, ip), chain, f"{port.display_name} external IP")
        balanced = _firewall(out, port, chain)
        for ip in port.load_balancer_ips:
            _add(out, SERVICES, _at(port, ip), balanced, f"{port.display_name} loadbalancer IP")
        if port.node_port:
            _add(out, NODE_PORTS, at_node, chain, port.display_name)
    if not port.external_endpoints:
        for ip in (*port.external_ips, *port.load_balancer_ips):
            _refuse(out, EXTERNAL, _at(port, ip), port)
        if port.node_port:
            _refuse(out, EXTERNAL, (DestinationIsHost(), *at_node), port)


def _firewall(out: Fragment, port: ServicePort, chain: str) -> str:
    """Apply loadBalancerSourceRanges, and return the chain at which packets enter.

    With source ranges, only packets from them are translated.

    All others keep their address and are dropped.
    """
    if not port.source_ranges:
        return chain
    name = chain_name("FW", port)
    out.chains[name] = Chain((Rule((SourceIn(port.source_ranges),), Jump(chain)),))
    dropped = [
        Rule(_at(port, ip), Drop(), f"{port.display_name} traffic not accepted")
        for ip in port.load_balancer_ips
    ]
    out.rules.setdefault(FIREWALL, []).extend(dropped)
    return name


def _external_rules(port: ServicePort, settings: Settings, cluster: str, local: str) -> tuple[Rule, ...]:
    if not port.external_local:
        # The endpoint may be on another node, so replies must come back through this one.
        return (Rule((), Jump(MARK)), Rule((), Jump(cluster)))
    rules: list[Rule] = []
    if settings.cluster_cidrs:
        rules.append(Rule((SourceIn(settings.cluster_cidrs),), Jump(cluster), "pod traffic"))
    rules.append(Rule((SourceIsHost(),), Jump(MARK), "host traffic"))
    rules.append(Rule((SourceIsHost(),), Jump(cluster), "host traffic"))
    if port.node:
        rules.append(Rule((), Jump(local)))
    return tuple(rules)


def _choice(out: Fragment, port: ServicePort, endpoints: tuple[Endpoint, ...], settings: Settings) -> Chain:
    """Select the endpoint remembered for the client, otherwise a random one.

    The rules are tried in order, so their probabilities differ: with 3 endpoints they are 1/3, then 1/2 of
    the rest, then all of the rest.
    """
    rules: list[Rule] = []
    origin = outside_pods(settings)
    if port.cluster_ip and origin is not None:
        rules.append(
            Rule((*origin, *_at(port, port.cluster_ip)), Jump(MARK), f"{port.display_name} cluster IP")
        )
    targets = [chain_name("SEP", port, endpoint) for endpoint in endpoints]
    if port.affinity_seconds:
        rules += [Rule((SeenWithin(_memory(each), port.affinity_seconds),), Jump(each)) for each in targets]
    for number, (endpoint, target) in enumerate(zip(endpoints, targets, strict=True)):
        left = len(endpoints) - number
        comment = f"{port.display_name} -> {host_port(endpoint.ip, endpoint.port)}"
        rules.append(Rule((OneIn(left),) if left > 1 else (), Jump(target), comment))
        out.chains[target] = _endpoint(port, endpoint, target)
    return Chain(tuple(rules))


def _endpoint(port: ServicePort, endpoint: Endpoint, chain: str) -> Chain:
    rules = [Rule((SourceIn((endpoint.ip,)),), Jump(MARK))]
    if port.affinity_seconds:
        rules.append(Rule((), Remember(_memory(chain))))
    rules.append(Rule((Protocol(port.protocol),), Dnat(endpoint.ip, endpoint.port)))
    return Chain(tuple(rules))


def _memory(chain: str) -> str:
    return chain.partition("/")[2]
