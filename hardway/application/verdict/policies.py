"""Checks NetworkPolicies by compiling them with kube-proxy's compiler and tracing packets through the rules.

The real clients of a port are unknown, so a port passes if any plausible client can reach it. If none can,
the packets are traced again as if every rule for peers outside the application allowed all traffic. If a
packet then gets through, the port is reported as not judged. Otherwise no client can reach it.
"""

from __future__ import annotations

import copy
from collections.abc import Sequence
from typing import Any, cast

from apimachinery import objects as o
from apimachinery.api import Service
from apimachinery.objects import Object
from hardway.application.verdict.findings import Cause, Judgement
from hardway.chaos.checks.observed import Snapshot
from hardway.chaos.objects import pods, references, services
from hardway.chaos.running.maintenance import workloads
from hardway.why.chain import Ref
from kubeclient.resources import SERVICES
from kubeproxy import policy
from kubeproxy.trace import Packet, Tracer

# These addresses are reserved for documentation (RFC 5737). No packet is sent.
OUTSIDE, IN_OTHER_NAMESPACE, IN_SAME_NAMESPACE = "203.0.113.1", "203.0.113.2", "203.0.113.3"
OTHER_NAMESPACE = "(another)"
DNS_PORT = 53
# The kinds of peers that can match a client outside the cluster, in another namespace, or anywhere.
OUTSIDE_PEERS = ("ipBlock",)
OTHER_NAMESPACE_PEERS = (*OUTSIDE_PEERS, "namespaceSelector")
ANY_POD_PEERS = (*OTHER_NAMESPACE_PEERS, "podSelector")


class _Network:
    """A model network for tracing packets through NetworkPolicy rules.

    All pods are placed on one node, so that a single rule set covers both ingress and egress.
    """

    def __init__(self, snapshot: Snapshot, namespace: str) -> None:
        self._policies = snapshot.policies
        self._namespaces = {
            OTHER_NAMESPACE: {},
            **{o.name(each): o.labels(each) for each in snapshot.namespaces},
        }
        own = filter(None, (policy.pod_of(history.pod) for history in snapshot.pods))
        self.pods = [pod._replace(node="") for pod in own]
        # These two clients are on another node, so no egress rules apply to them.
        self.pods.append(policy.Pod(OTHER_NAMESPACE, "", IN_OTHER_NAMESPACE, {}, "another"))
        self.pods.append(policy.Pod(namespace, "", IN_SAME_NAMESPACE, {}, "another"))
        self._tracers: dict[tuple[str, ...], Tracer] = {}

    def passes(self, packets: Sequence[Packet], open_peers: tuple[str, ...] = ()) -> bool:
        if open_peers not in self._tracers:
            policies = [_opened(each, open_peers) for each in self._policies]
            self._tracers[open_peers] = Tracer(
                policy.compile_policies(policies, self.pods, self._namespaces, "")
            )
        return any(self._tracers[open_peers].send(packet).verdict == "accept" for packet in packets)


def _opened(network_policy: Object, open_peers: tuple[str, ...]) -> Any:
    opened = copy.deepcopy(network_policy)
    for direction, key in (("ingress", "from"), ("egress", "to")):
        for rule in pods.items(opened, "spec", direction):
            if any(kind in peer for peer in pods.items(rule, key) for kind in open_peers):
                del rule[key]
    return opened


def judge(judgement: Judgement) -> None:
    snapshot = judgement.observed.newest
    for namespace in sorted(set(map(o.namespace, snapshot.policies))):
        network = _Network(snapshot, namespace)
        for ref, obj in snapshot.objects.items():
            if ref.namespace == namespace and workloads.is_a(obj, SERVICES):
                for port in pods.items(obj, "spec", "ports"):
                    if not judgement.config.ignores(ref, port):
                        _judge_port(judgement, network, obj, port)
        for history in snapshot.pods:
            pod = policy.pod_of(history.pod)
            if pod and pod.namespace == namespace:
                query = Packet(pod.ip, IN_OTHER_NAMESPACE, DNS_PORT, "udp")
                if not network.passes([query], OTHER_NAMESPACE_PEERS):
                    text = (
                        "No NetworkPolicy allows the workload's pods to reach DNS (53/UDP), "
                        "so they cannot resolve names."
                    )
                    judgement.cannot_judge("no-dns", history.workload, text)


def _judge_port(judgement: Judgement, network: _Network, service: Object, port: Object) -> None:
    snapshot, ref = judgement.observed.newest, Ref.to(service)
    clients, sources, peers = _clients(snapshot, network, service, port)
    for history in snapshot.behind(ref):
        pod = policy.pod_of(history.pod)
        number = history.services[ref].ports.get(port.get("name", ""))
        if pod is None or number is None:
            continue
        packets = [Packet(source, pod.ip, number, port["protocol"].lower()) for source in sources]
        if network.passes(packets):
            continue
        seen = (
            f"The policies' rules dropped the packets from {clients} to port {number} of {history.workload}."
        )
        if network.passes(packets, peers):
            judgement.cannot_judge(
                "unknown-clients", ref, f"{seen} They admit only clients that are not part of this run."
            )
        else:
            text = (
                "A NetworkPolicy isolates the Service's pods, and no policy allows traffic from its clients."
            )
            change = (
                "Add an ingress rule for the clients. The rule must name the pod's port, not the Service's."
            )
            judgement.add(Cause("policy-blocks-port", ref, text, change, "spec.ports"), seen)


def _clients(
    snapshot: Snapshot, network: _Network, service: Object, port: Object
) -> tuple[str, list[str], tuple[str, ...]]:
    """Return the clients that must reach a port: a description, their IPs and the matching kinds of peers."""
    if services.is_exposed(cast("Service", service)):
        return "outside the cluster", [OUTSIDE], OUTSIDE_PEERS
    backends = [backend for obj in snapshot.objects.values() for backend in references.backends(obj)]
    if any(
        each.service == Ref.to(service) and each.port in (port["port"], port.get("name")) for each in backends
    ):
        return "an ingress controller in another namespace", [IN_OTHER_NAMESPACE], OTHER_NAMESPACE_PEERS
    return "all pods", [pod.ip for pod in network.pods], ANY_POD_PEERS
