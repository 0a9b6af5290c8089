"""Compiles NetworkPolicies to rules for the pods of one node. Pure.

A pod that a policy selects is isolated in that direction: everything that no policy allows is dropped
(networking.k8s.io/v1 NetworkPolicySpec). The rules apply only to forwarded packets, so a node always reaches
its own pods:

    forward  ->  from-pods (by source)     ->  egress-X   (a rule that allows returns; the end drops)
             ->  to-pods (by destination)  ->  ingress-Y

Pods selected by the same policies share a chain. Peers are named sets of addresses, so an added or removed
pod changes one element, for any number of rules.

A new pod has its address a moment before the API shows it. So two chains drop the packets of the node's pod
addresses that no pod has reported:

    to-unknown     while any policy isolates for ingress. Nobody has a reason to connect to such an address
    from-unknown   only while a selected pod has no address. It would delay the first packets of other pods
"""

from __future__ import annotations

import enum
import hashlib
import ipaddress
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from operator import attrgetter
from typing import NamedTuple

from apimachinery import api
from apimachinery.api import NetworkPolicy, NetworkPolicyPeer, NetworkPolicyPort
from apimachinery.objects import AnyObject
from apimachinery.selectors import label_selector_from
from kubeproxy.family import IPV4, IPV6, IPFamily
from kubeproxy.labelindex import LabelIndex
from kubeproxy.rules import (
    AddressKey,
    AddressSet,
    Chain,
    DestinationIn,
    DestinationInSet,
    DestinationPortInSet,
    Drop,
    Hook,
    Jump,
    Key,
    Lookup,
    Match,
    NeighbourDiscovery,
    OpenConnection,
    PortsIn,
    Protocol,
    Return,
    Rule,
    RuleSet,
    SourceIn,
    SourceInSet,
    SourceIsHost,
    Verdict,
)

TABLE = "ip hardway-policy"
FORWARD, FROM_PODS, TO_PODS = "forward", "from-pods", "to-pods"
KNOWN_PODS = "known-pods"
_AFTER_DNAT = 0
_LAST_PORT = 65535


class Pod(NamedTuple):
    """A pod with an address of its own. `ports` are its named ports: (name, protocol, number)."""

    namespace: str
    name: str
    ip: str
    labels: Mapping[str, str]
    node: str
    ports: tuple[tuple[str, str, int], ...] = ()


def pod_of(obj: api.Pod, family: IPFamily = IPV4) -> Pod | None:
    """Convert an API pod to a Pod. Return None if it has no IP, has terminated, or uses the host network."""
    spec, status = obj.get("spec") or {}, obj.get("status") or {}
    addresses = family.addresses([status.get("podIP"), *(each["ip"] for each in status.get("podIPs") or ())])
    if not _needs_address(obj) or not addresses:
        return None
    # Restartable init containers are sidecars, and their named ports count too.
    containers = [*(spec.get("containers") or []), *(spec.get("initContainers") or [])]
    ports = tuple(
        (str(port["name"]), str(port.get("protocol", "TCP")).lower(), int(port["containerPort"]))
        for container in containers
        for port in container.get("ports") or []
        if port.get("name")
    )
    metadata = obj["metadata"]
    return Pod(
        metadata["namespace"],
        metadata["name"],
        addresses[0],
        metadata.get("labels") or {},
        spec.get("nodeName", ""),
        ports,
    )


def _needs_address(obj: api.Pod) -> bool:
    spec, status = obj.get("spec") or {}, obj.get("status") or {}
    return not spec.get("hostNetwork") and status.get("phase") not in ("Succeeded", "Failed")


def inputs_of(obj: api.Pod) -> object:
    """Return the fields of a pod that the rules depend on, so that other pod updates can be ignored."""
    spec, status, metadata = obj.get("spec") or {}, obj.get("status") or {}, obj["metadata"]
    addresses = (status.get("podIP"), status.get("podIPs"))
    # The ports of a pod cannot change, so its UID stands for them.
    return metadata.get("uid"), metadata.get("labels"), spec.get("nodeName"), _needs_address(obj), addresses


def awaits_isolation(obj: api.Pod, policies: Iterable[NetworkPolicy], node: str) -> bool:
    """True for a pod of this node that a policy selects, and whose address is not reported yet."""
    is_here = (obj.get("spec") or {}).get("nodeName") == node
    if not is_here or not _needs_address(obj) or (obj.get("status") or {}).get("podIP"):
        return False
    metadata = obj["metadata"]
    return any(_selects(policy, metadata["namespace"], metadata.get("labels") or {}) for policy in policies)


class Role(enum.Enum):
    """How NetworkPolicies affect a pod: not at all, as a peer, or by isolating it."""

    NONE = enum.auto()
    PEER = enum.auto()
    ISOLATED = enum.auto()


def role_of(pod: Pod, policies: Sequence[NetworkPolicy], namespaces: Mapping[str, Mapping[str, str]]) -> Role:
    """Decide whether the policies isolate the pod, name it as a peer, or ignore it.

    `namespaces` are the labels of each namespace by its name.
    """
    if any(_selects(policy, pod.namespace, pod.labels) for policy in policies):
        return Role.ISOLATED
    index = _PodIndex(
        [pod], {pod.namespace: namespaces[pod.namespace]} if pod.namespace in namespaces else {}
    )
    for policy in policies:
        spec = policy["spec"]
        peers = [peer for entry in spec.get("ingress") or () for peer in entry.get("from") or ()]
        peers += [peer for entry in spec.get("egress") or () for peer in entry.get("to") or ()]
        for peer in peers:
            if not peer.get("ipBlock") and index.peers(policy["metadata"]["namespace"], peer):
                return Role.PEER
    return Role.NONE


def _selects(policy: NetworkPolicy, namespace: str, labels: Mapping[str, str]) -> bool:
    if policy["metadata"]["namespace"] != namespace:
        return False
    return label_selector_from(policy["spec"].get("podSelector") or {}).matches(labels)


class _Direction(NamedTuple):
    """The field and map names for one policy direction, ingress or egress."""

    name: str
    type: str
    peers: str
    map: str


_INGRESS = _Direction("ingress", "Ingress", "from", TO_PODS)
_EGRESS = _Direction("egress", "Egress", "to", FROM_PODS)


class _PodIndex:
    """Finds pods by namespace and labels, in time that grows with the result and not with the cluster."""

    def __init__(self, pods: Sequence[Pod], namespaces: Mapping[str, Mapping[str, str]]) -> None:
        grouped: dict[str, list[Pod]] = {}
        for pod in pods:
            grouped.setdefault(pod.namespace, []).append(pod)
        self._all = LabelIndex(pods, attrgetter("labels"))
        self._by_namespace = {
            name: LabelIndex(group, attrgetter("labels")) for name, group in grouped.items()
        }
        self._namespaces = namespaces
        self._namespace_index = LabelIndex(namespaces, namespaces.__getitem__)

    def select(self, namespace: str, selector: api.LabelSelector | None) -> list[Pod]:
        """Return the pods of one namespace that match the selector."""
        index = self._by_namespace.get(namespace)
        return index.select(selector or {}) if index else []

    def peers(self, namespace: str, peer: NetworkPolicyPeer) -> list[Pod]:
        """Return the pods that a peer of a policy in this namespace selects."""
        spaces, selector = peer.get("namespaceSelector"), peer.get("podSelector")
        if spaces is None:
            return self.select(namespace, selector)
        if not spaces:
            return [pod for pod in self._all.select(selector or {}) if pod.namespace in self._namespaces]
        return [pod for name in self._namespace_index.select(spaces) for pod in self.select(name, selector)]


@dataclass(slots=True)
class _Compilation:
    pods: list[Pod]
    index: _PodIndex
    local_index: _PodIndex  # only the pods of this node
    family: IPFamily = IPV4
    chains: dict[str, Chain] = field(default_factory=dict)
    maps: dict[str, dict[Key, Verdict]] = field(default_factory=lambda: {FROM_PODS: {}, TO_PODS: {}})
    sets: dict[str, AddressSet] = field(default_factory=dict)

    def named_set(
        self, members: Callable[[], Iterable[str]], identity: object, *, ports: bool = False
    ) -> str:
        """Return the name of the set with this identity. `members` is called only for a new set."""
        digest = hashlib.sha256(repr(identity).encode()).hexdigest()[:16]
        name = f"{'ports' if ports else 'peers'}-{digest}"
        if name not in self.sets:
            self.sets[name] = AddressSet(frozenset(members()), ports=ports)
        return name


def compile_policies(
    policies: Iterable[NetworkPolicy],
    pods: Iterable[Pod],
    namespaces: Mapping[str, Mapping[str, str]],
    node: str,
    *,
    ipvs: bool = False,
    pod_ranges: Sequence[str] = (),
    is_awaited: bool = False,
    family: IPFamily = IPV4,
) -> RuleSet:
    """Compile the NetworkPolicy rules for the pods on `node`. `namespaces` maps each namespace to its labels.

    IPVS forwards packets through the `output` hook, so with `ipvs` the rules apply there too. `pod_ranges`
    are the node's pod CIDRs. `is_awaited` means that a selected pod on the node has no address yet.
    """
    all_pods = list(pods)
    local_pods = [pod for pod in all_pods if pod.node == node]
    state = _Compilation(all_pods, _PodIndex(all_pods, namespaces), _PodIndex(local_pods, {}), family)
    ordered = sorted(policies, key=_name)
    for way in (_INGRESS, _EGRESS):
        _direction(state, [each for each in ordered if way.type in _types(each)], way)
    known = Rule((OpenConnection(),), Return())
    unknown: list[Rule] = []
    if is_awaited or any(_INGRESS.type in _types(each) for each in ordered):
        unknown = _drop_unknown(state, pod_ranges, also_from=is_awaited)
    checks = (*unknown, Rule((), Lookup(FROM_PODS)), Rule((), Lookup(TO_PODS)))
    if family is IPV6:
        # Pods of one bridge find each other with these packets. In IPv4 that is ARP, which always passes.
        checks = (Rule((NeighbourDiscovery(),), Return()), *checks)
    state.chains[FORWARD] = Chain((known, *checks), Hook("filter", "forward", _AFTER_DNAT))
    if ipvs:
        own = Rule((SourceIsHost(),), Return())
        state.chains["from-ipvs"] = Chain((known, own, *checks), Hook("filter", "output", _AFTER_DNAT))
    return RuleSet(state.chains, state.maps, state.sets)


def _drop_unknown(state: _Compilation, ranges: Sequence[str], *, also_from: bool) -> list[Rule]:
    """Add the chains that drop traffic for addresses that no pod has reported.

    Return the rules to jump there.
    """
    own = _of_family(state.family, ranges)
    if not own:
        return []
    networks = [ipaddress.ip_network(each, strict=False) for each in own]
    # Some network plugins ignore the ranges of nodes, so a pod of another node can have such an address.
    addresses = (ipaddress.ip_address(pod.ip) for pod in state.pods)
    known = {str(address) for address in addresses if any(address in network for network in networks)}
    state.sets[KNOWN_PODS] = AddressSet(frozenset(known))
    drop = Rule((), Drop())
    state.chains["from-unknown"] = Chain((Rule((SourceInSet(KNOWN_PODS),), Return()), drop))
    state.chains["to-unknown"] = Chain((Rule((DestinationInSet(KNOWN_PODS),), Return()), drop))
    rules = [Rule((DestinationIn(own),), Jump("to-unknown"))]
    if also_from:
        rules.append(Rule((SourceIn(own),), Jump("from-unknown")))
    return rules


def _of_family(family: IPFamily, ranges: Iterable[str]) -> tuple[str, ...]:
    return tuple(each for each in ranges if family.has(each.partition("/")[0]))


def _name(policy: NetworkPolicy) -> str:
    return f"{policy['metadata']['namespace']}/{policy['metadata']['name']}"


def _types(policy: NetworkPolicy) -> list[str]:
    """Return `policyTypes`, or its default: Ingress, plus Egress if the policy has egress rules."""
    spec = policy.get("spec") or {}
    return list(spec.get("policyTypes") or ["Ingress", *(["Egress"] if spec.get("egress") else [])])


def _direction(state: _Compilation, policies: list[NetworkPolicy], way: _Direction) -> None:
    selected: dict[tuple[str, str, str], tuple[Pod, list[int]]] = {}
    for number, policy in enumerate(policies):
        for pod in state.local_index.select(
            policy["metadata"]["namespace"], policy["spec"].get("podSelector")
        ):
            selected.setdefault(pod[:3], (pod, []))[1].append(number)
    by_policies: dict[tuple[int, ...], list[Pod]] = {}
    for _, (pod, selecting) in sorted(selected.items()):
        by_policies.setdefault(tuple(selecting), []).append(pod)
    for numbers, isolated in by_policies.items():
        chosen = [policies[number] for number in numbers]
        names = [_name(each) for each in chosen]
        name = f"{way.name}-{hashlib.sha256(' '.join(names).encode()).hexdigest()[:16]}"
        allowed = [rule for policy in chosen for rule in _rules(state, policy, isolated, way)]
        state.chains[name] = Chain((*dict.fromkeys(allowed), Rule((), Drop())))
        for pod in isolated:
            state.maps[way.map][AddressKey(pod.ip)] = Jump(name)


def _rules(state: _Compilation, policy: NetworkPolicy, isolated: list[Pod], way: _Direction) -> list[Rule]:
    """Return one rule for each allowed peer and port. An entry without peers or ports allows all of them."""
    rules: list[Rule] = []
    # The rules of the two directions have different types, and `way` names their fields.
    spec: AnyObject = policy["spec"]
    for entry in spec.get(way.name) or []:
        peers = entry.get(way.peers) or []
        ends = [_peer(state, policy["metadata"]["namespace"], peer, way) for peer in peers] or [()]
        ports = [
            _port(state, port, isolated if way is _INGRESS else None) for port in entry.get("ports") or []
        ]
        rules += [Rule((*end, *port), Return(), _name(policy)) for end in ends for port in (ports or [()])]
    return rules


def _peer(state: _Compilation, namespace: str, peer: NetworkPolicyPeer, way: _Direction) -> tuple[Match, ...]:
    if block := peer.get("ipBlock"):
        if not _of_family(state.family, [block["cidr"]]):
            # The other address family: an empty set, so that no packet matches.
            return _in_set(state.named_set(tuple, "nobody"), way)
        excepted = _of_family(state.family, block.get("except") or ())
        kind = SourceIn if way is _INGRESS else DestinationIn
        return (kind((block["cidr"],)), *((kind(excepted, negate=True),) if excepted else ()))
    identity = _identity(namespace, peer)
    return _in_set(
        state.named_set(lambda: (pod.ip for pod in state.index.peers(namespace, peer)), identity), way
    )


def _identity(namespace: str, peer: NetworkPolicyPeer) -> tuple[str, str, str]:
    """Return a key for a policy peer, so that equal peers share one address set.

    A peer without a namespace selector means the policy's own namespace, which is then part of the key.
    """
    spaces = peer.get("namespaceSelector")
    where = namespace if spaces is None else ""
    return where, repr(spaces), repr(peer.get("podSelector"))


def _in_set(name: str, way: _Direction) -> tuple[Match, ...]:
    return (SourceInSet(name) if way is _INGRESS else DestinationInSet(name),)


def _port(state: _Compilation, port: NetworkPolicyPort, targets: list[Pod] | None) -> tuple[Match, ...]:
    """Return the match for one port. A named port is looked up in `targets`, or else in all pods.

    Egress rules use all pods, because the match of the peer narrows them.
    """
    protocol = str(port.get("protocol") or "TCP").lower()
    number = port.get("port")
    if number is None:
        return (Protocol(protocol),)
    if isinstance(number, int):
        return (PortsIn(protocol, number, min(int(port.get("endPort") or number), _LAST_PORT)),)

    def members() -> Iterator[str]:
        for pod in state.pods if targets is None else targets:
            opened = (each for name, spoken, each in pod.ports if (name, spoken) == (number, protocol))
            yield from (f"{pod.ip} . {each}" for each in opened)

    among = None if targets is None else sorted(pod.ip for pod in targets)
    named = state.named_set(members, (number, protocol, among), ports=True)
    return (DestinationPortInSet(named, protocol),)
