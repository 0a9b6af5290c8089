"""Decides whether NetworkPolicies allow a connection, and explains a denial. No I/O.

The decision uses the same compiled rules as the node's policy agent, so the two cannot interpret a policy
differently.
"""

from __future__ import annotations

from collections.abc import Iterator

from apimachinery import objects as o
from apimachinery.api import NetworkPolicy, Pod
from apimachinery.objects import AnyObject
from apimachinery.selectors import label_selector_from
from deploy.bringup.finding import Finding, Topic
from hardway.probes.snapshot import Snapshot
from kubeproxy import policy
from kubeproxy.family import IPFamily, of_address
from kubeproxy.rules import RuleSet
from kubeproxy.trace import Packet, Tracer

PEERS = {"Ingress": "from", "Egress": "to"}
NOT_FOR_SELECTORS = ("-hash", "pod-name", "-index", "-generation", "managed-by", "version", "chart")
MAX_RULES = 4  # the maximum number of rules that one explanation lists


class Policies:
    """Evaluates the NetworkPolicies of a cluster. The rules of each node are compiled once and cached."""

    def __init__(self, objects: Snapshot) -> None:
        self._objects = objects
        self._compiled: dict[tuple[str, str], RuleSet] = {}

    def rules(self, node: str, family: IPFamily) -> RuleSet:
        if (node, family.name) not in self._compiled:
            objects = self._objects
            pods = [pod for each in objects.pods if (pod := policy.pod_of(each, family)) is not None]
            labels = {o.name(each): o.labels(each) for each in objects.namespaces}
            compiled = policy.compile_policies(objects.policies, pods, labels, node, family=family)
            self._compiled[node, family.name] = compiled
        return self._compiled[node, family.name]

    def denying(self, packet: Packet) -> tuple[Pod, str] | None:
        """Return the pod and direction whose NetworkPolicies drop the packet, or None if it is allowed."""
        for direction, address in (("Egress", packet.source), ("Ingress", packet.destination)):
            pod = self._objects.pod_at(address) if self._objects.policies else None
            if pod is None or not self._objects.isolating(pod, direction):
                continue
            # Policies apply only to forwarded packets, and traffic from the pod itself or its node is not
            # forwarded.
            if packet.source in (packet.destination, o.status(pod).get("hostIP")):
                continue
            outcome = Tracer(self.rules(pod["spec"]["nodeName"], of_address(address))).send(packet)
            if outcome.verdict != "accept" and outcome.path[-1].startswith(f"{direction.lower()}-"):
                return pod, direction
        return None

    def denial(self, packet: Packet) -> Finding | None:
        """Explain why NetworkPolicies drop a packet. Returns None if they allow it."""
        if (denying := self.denying(packet)) is None:
            return None
        pod, direction = denying
        address = packet.source if direction == "Ingress" else packet.destination
        peer = self._objects.pod_at(address)
        peer = None if peer is None or peer["spec"].get("hostNetwork") else peer
        who = f"pod {o.key(peer)}" if peer else address
        names = ", ".join(map(o.key, self._objects.isolating(pod, direction)))
        text = f"NetworkPolicy {names} isolates pod {o.key(pod)}, and no {direction.lower()} rule allows"
        text += f" port {packet.port}/{packet.protocol.upper()} {PEERS[direction]} {who}"
        wanted = f"pods with {_pairs(o.labels(peer))} in the namespace {o.namespace(peer)}" if peer else ""
        wanted = wanted or f"the address {address} (an ipBlock)"
        fix = f"{self.allowed(pod, direction)} Allow port {packet.port} {PEERS[direction]} {wanted}."
        return Finding(Topic.CONNECTION, "", text, fix)

    def has_rules(self, pod: Pod, direction: str) -> bool:
        """Return True if any NetworkPolicy that selects the pod has a rule for this direction."""
        return any(o.spec(each).get(direction.lower()) for each in self._objects.isolating(pod, direction))

    def allowed(self, pod: Pod, direction: str) -> str:
        """Return one sentence that describes the traffic that a pod's NetworkPolicies allow."""
        policies = self._objects.isolating(pod, direction)
        rules = [text for each in policies for text in self._described(each, direction)]
        if not rules:
            return f"No {direction.lower()} is allowed."
        shown = [*rules[:MAX_RULES], *(["..."] if rules[MAX_RULES:] else [])]
        return f"The rules allow only this: {'; '.join(shown)}."

    def _described(self, its_policy: NetworkPolicy, direction: str) -> Iterator[str]:
        spec: AnyObject = its_policy["spec"]
        for rule in spec.get(direction.lower()) or ():
            ports = ", ".join(map(_port, rule.get("ports") or ()))
            peers = (self._peer(o.namespace(its_policy), each) for each in rule.get(PEERS[direction]) or ())
            which = f"port {ports}" if ports else "any port"
            yield f"{which} {PEERS[direction]} {' or '.join(peers) or 'anywhere'}"

    def _peer(self, namespace: str, peer: AnyObject) -> str:
        """Describe a NetworkPolicy peer, with a note if its selectors match no namespace or pod."""
        if block := peer.get("ipBlock"):
            return " except ".join([block["cidr"], *(block.get("except") or ())])
        selector = label_selector_from(peer.get("podSelector") or {})
        text = "all pods" if selector.is_empty else f"pods with {selector}"
        spaces = [namespace]
        if peer.get("namespaceSelector") is None:
            text += f" in the namespace {namespace}"
        else:
            chosen = label_selector_from(peer["namespaceSelector"])
            text += " in any namespace" if chosen.is_empty else f" in namespaces with {chosen}"
            spaces = [o.name(each) for each in self._objects.namespaces if chosen.matches(o.labels(each))]
        if not spaces:
            return f"{text} (no namespace has such labels)"
        pods = (each for each in self._objects.pods if o.namespace(each) in spaces)
        return text if any(selector.matches(o.labels(each)) for each in pods) else f"{text} (there are none)"


def _port(port: AnyObject) -> str:
    numbers = "-".join(str(port[key]) for key in ("port", "endPort") if key in port)
    return f"{numbers or '*'}/{port.get('protocol', 'TCP')}"


def _pairs(labels: AnyObject) -> str:
    """Format up to three pod labels as a selector, omitting labels that change with each revision or pod."""
    chosen = sorted(key for key in labels if not key.endswith(NOT_FOR_SELECTORS))
    return ",".join(f"{key}={labels[key]}" for key in chosen[:3]) or "no labels"
