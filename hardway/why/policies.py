"""Checks which ports a pod's NetworkPolicies allow, without following a packet as `hardway trace` does."""

from __future__ import annotations

from apimachinery import objects as o
from apimachinery.objects import Object
from apimachinery.selectors import isolates
from deploy.advice import hardway
from hardway.why import components as by
from hardway.why.chain import Chain, Step
from hardway.why.clusterstate import ClusterState
from kubeclient.resources import NETWORKPOLICIES

DNS = (53, "UDP", "dns")
Port = tuple[int, str, str]  # number, protocol, name


def isolating(cluster: ClusterState, pod: Object, direction: str) -> list[Object]:
    """Return the NetworkPolicies that isolate a pod in the given direction (`Ingress` or `Egress`)."""
    return [each for each in cluster.all(NETWORKPOLICIES, o.namespace(pod)) if isolates(each, pod, direction)]


def closed(cluster: ClusterState, pod: Object, port: Port) -> Chain:
    """Return the cause if NetworkPolicies block a pod's port for every client."""
    found = isolating(cluster, pod, "Ingress")
    if not found or _opens(found, "ingress", port):
        return []
    title = f"It isolates pod {o.name(pod)}, and no policy allows its port {port[0]}"
    advice = "Add a policy with an ingress rule for this port. Use the pod's port, not the Service's."
    return [Step(found[0], title, by.NETWORK_POLICY, advice=advice)]


def note_isolation(cluster: ClusterState, pod: Object) -> None:
    if (found := isolating(cluster, pod, "Ingress")) and not _admits_all(found, "ingress", "from"):
        cluster.note(
            f"NetworkPolicy {_names(found)} limits who may connect; `{hardway('trace FROM TO')}` tests a "
            f"client."
        )
    if (found := isolating(cluster, pod, "Egress")) and not _admits_all(found, "egress", "to"):
        dns = "" if _opens(found, "egress", DNS) else ", and does not allow DNS (port 53/UDP)"
        cluster.note(f"NetworkPolicy {_names(found)} limits outgoing connections{dns}.")


def _admits_all(policies: list[Object], direction: str, peers: str) -> bool:
    """Return True if any rule of these NetworkPolicies allows all peers and all ports."""
    rules = (rule for policy in policies for rule in o.spec(policy).get(direction) or ())
    return any(not rule.get(peers) and not rule.get("ports") for rule in rules)


def _names(policies: list[Object]) -> str:
    return ", ".join(map(o.name, policies))


def _opens(policies: list[Object], direction: str, port: Port) -> bool:
    rules = (rule for policy in policies for rule in o.spec(policy).get(direction) or ())
    return any(not rule.get("ports") or any(_covers(each, port) for each in rule["ports"]) for rule in rules)


def _covers(allowed: Object, port: Port) -> bool:
    (number, protocol, name), first = port, allowed.get("port")
    if allowed.get("protocol", "TCP") != protocol:
        return False
    return (
        first <= number <= allowed.get("endPort", first) if isinstance(first, int) else first in (None, name)
    )
