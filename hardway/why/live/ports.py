"""Tests the ports of a Service on its pods, on its cluster IP and on a node port."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import replace

from apimachinery import objects as o
from apimachinery.api import Pod, Service
from deploy.bringup.finding import Finding
from deploy.hosts.inspection import NOT_TRIED, OK, REFUSED
from hardway.probes import survey
from hardway.probes.connections import Connection
from hardway.probes.observation import End, Observation
from hardway.why.chain import count
from hardway.why.live.outcome import Outcome
from hardway.why.workloads import MAX_PODS
from kubeproxy.family import of_address

MAX_PORTS = 5  # the maximum number of ports tested per Service
MAX_CLIENTS = 200  # the maximum number of client pods checked against a Service's NetworkPolicies


def _node_of(pod: Pod) -> End:
    return End(pod["spec"]["nodeName"], pod["status"].get("hostIP", ""))


def to_endpoints(seen: Observation, service: Service) -> Iterator[Connection]:
    """Yield a test connection to each pod of a Service from its own node, which policies never block.

    Only the Service's primary IP family is tested, because many servers listen on just one. Nothing is sent
    to a UDP port, but the pod's sockets are read.
    """
    objects = seen.objects
    for each in objects.slices(o.namespace(service), o.name(service)):
        if each["addressType"] != (service["spec"].get("ipFamilies") or ["IPv4"])[0]:
            continue
        ports = [
            (port["port"], port.get("protocol", "TCP")) for port in each.get("ports") or () if "port" in port
        ]
        ready = [end for end in each.get("endpoints") or () if o.dig(end, "conditions", "ready") is not False]
        for endpoint in ready[:MAX_PODS]:
            address, name = endpoint["addresses"][0], o.dig(endpoint, "targetRef", "name")
            pod = objects.pod(o.namespace(service), name) if name else objects.pod_at(address)
            if pod is None or o.is_terminating(pod):
                continue
            if service["spec"].get("publishNotReadyAddresses") and o.condition_status(pod, "Ready") != "True":
                continue
            for port, protocol in ports[:MAX_PORTS]:
                yield Connection(
                    _node_of(pod), End.of(pod, of_address(address)), port, protocol=protocol.lower()
                )


def to_cluster_ip(seen: Observation, service: Service) -> Iterator[Connection]:
    """Yield test connections to a Service's cluster IP from one pod per node, ignoring NetworkPolicies."""
    family = of_address(service["spec"].get("clusterIP", ""))
    for client in survey.clients(seen.objects, family):
        yield from _from(seen, End.of(client, family), service)


def _from(seen: Observation, source: End, service: Service) -> Iterator[Connection]:
    for port in seen.ports(source.host, service, of_address(source.address))[:MAX_PORTS]:
        if port.internal_endpoints:
            yield Connection(source, End("", port.cluster_ip), port.port, protocol=port.protocol)


def _neighbours(seen: Observation, service: Service) -> list[Pod]:
    """Return the running pods that might be clients of a Service, most likely first."""
    objects, behind = seen.objects, seen.objects.pods_behind(service)
    pods = [pod for node in objects.nodes for pod in objects.pods_on(o.name(node)) if pod not in behind]
    pods = [pod for pod in pods if o.namespace(pod) != "kube-system" or o.namespace(service) == "kube-system"]
    pods.sort(key=lambda pod: (o.namespace(pod) != o.namespace(service), not survey.is_open(objects, pod)))
    return pods[:MAX_CLIENTS]


def _by_policy(seen: Observation, service: Service) -> tuple[list[Connection], list[Connection]]:
    """Return the connections from a Service's potential clients, split into allowed and denied by policy."""
    family = of_address(service["spec"].get("clusterIP", ""))
    direct = list(to_endpoints(seen, service))
    admitted, blocked = [], []
    for pod in _neighbours(seen, service) if seen.objects.policies and direct else ():
        source = End.of(pod, family)
        ways = list(_from(seen, source, service)) or [replace(each, source=source) for each in direct]
        if open_way := next((each for each in ways if not each.is_denied(seen)), None):
            admitted.append(open_way)
        else:
            blocked.append(ways[0])
    return admitted, blocked


def from_clients(seen: Observation, service: Service) -> list[Connection]:
    """Return the test connections to a Service that NetworkPolicies allow, and that are expected to work."""
    pods = seen.objects.pods_behind(service)
    if not pods:
        return []
    found = [each for each in to_cluster_ip(seen, service) if not each.is_denied(seen)]
    if any(seen.objects.isolating(pod, "Ingress") for pod in pods):
        return found or _by_policy(seen, service)[0][:1]
    return [*found, *_to_node_port(seen, service, pods[0])]


def _to_node_port(seen: Observation, service: Service, pod: Pod) -> Iterator[Connection]:
    """Yield a test connection from another node to the Service's node port on the node of `pod`.

    That node serves the port under both values of `externalTrafficPolicy`.
    """
    node = _node_of(pod)
    others = [each for each in map(_node_of, survey.clients(seen.objects)) if each.host != node.host]
    for port in (service["spec"].get("ports") or [])[:MAX_PORTS] if others and node.address else ():
        # Between real machines, a firewall may legitimately drop this.
        if port.get("nodePort") and port.get("protocol", "TCP") == "TCP" and not seen.topology.on_machines:
            yield Connection(others[0], node, port["nodePort"])
            return


def closed_ports(seen: Observation, service: Service) -> dict[Connection, Finding]:
    """Return a finding for each Service endpoint on which nothing listens.

    The finding is not fatal if the port is merely unused. Helm charts declare ports for disabled features,
    and a headless Service may have a placeholder port.
    """
    direct, found = list(to_endpoints(seen, service)), {}
    for each in direct:
        is_suspect = each.outcome(seen) == REFUSED or each.protocol == "udp"
        finding = next(seen.listener(each.target, each.port, each.protocol), None) if is_suspect else None
        pod, inside = seen.objects.pod_at(each.target.address), seen.inside(each.target)
        if finding is None or pod is None or inside is None:
            continue
        has_working_port = any(e.target == each.target and e.outcome(seen) == OK for e in direct)
        is_unused = (
            has_working_port if _declares(pod, each.port) else service["spec"].get("clusterIP") == "None"
        )
        if any(port == each.port for _, port in (*inside.listeners, *inside.udp_listeners)):
            found[each] = replace(finding, fatal=not (is_unused and each.protocol == "udp"))
        else:
            fix = _fix(seen, service, each, direct) or finding.fix
            found[each] = replace(finding, fatal=not is_unused, fix="" if is_unused else fix)
    return found


def may_end_at(seen: Observation, connection: Connection, ends: set[tuple[End, int]]) -> bool:
    """Return True if a connection may reach one of the given endpoints. A node port may reach any of them."""
    is_node_port = (
        connection.target.host and not connection.target.pod and connection.source != connection.target
    )
    return bool(ends.intersection(connection.endpoints(seen)) or (ends and is_node_port))


def unreachable(seen: Observation, pod: Pod, services: Sequence[Service]) -> Iterator[Finding]:
    """Yield a finding for each port that cannot be reached at the pod's IP address.

    This covers the ports that its Services target, and the declared ports on which it listens.
    """
    end = End.of(pod)
    inside = seen.inside(end) if end.pod else None
    if inside is None:
        return
    routed = (
        each for one in services if one["spec"].get("clusterIP") != "None" for each in to_endpoints(seen, one)
    )
    wanted = {each.port for each in routed if each.target == end and each.protocol == "tcp"}
    for port in sorted(wanted | {port for _, port in inside.listeners if _declares(pod, port)}):
        for finding in seen.listener(end, port):
            reason = f"a Service sends connections to port {port}, but " if port in wanted else ""
            yield replace(finding, host="", text=reason + finding.text)


def _declares(pod: Pod, port: int) -> bool:
    containers = [*pod["spec"]["containers"], *pod["spec"].get("initContainers", ())]
    return any(each["containerPort"] == port for one in containers for each in one.get("ports") or ())


def _fix(seen: Observation, service: Service, refused: Connection, direct: Sequence[Connection]) -> str:
    working = [each.target.pod for each in direct if each.port == refused.port and each.outcome(seen) == OK]
    if working:
        return (
            f"Pod {working[0]} does listen there, so only some connections fail. If the other pod belongs to"
            f" another application, narrow the selector of Service {o.name(service)}."
        )
    if not (inside := seen.inside(refused.target)) or not inside.listeners:
        return ""
    return (
        f"Service {o.name(service)} sends connections to port {refused.port}. Set its `targetPort` to the"
        " port on which the program listens. A `containerPort` does not change that port."
    )


def summary(seen: Observation, service: Service, tried: Sequence[Connection]) -> Outcome:
    """Summarize which connections to a Service succeeded, and how many pods its NetworkPolicies block."""
    outcome, spec = Outcome(), service["spec"]
    worked = [each for each in tried if each.outcome(seen) == OK and not each.name]
    if pods := {each.target for each in to_endpoints(seen, service) if each.outcome(seen) != NOT_TRIED}:
        outcome.checked.append(f"TCP to {count(len(pods), 'pod')}")
    else:
        outcome.unchecked.append("connections to its endpoints")
    if sources := {each.source for each in worked if each.target.address == spec.get("clusterIP")}:
        outcome.checked.append(f"TCP to its cluster IP from {count(len(sources), 'pod')}")
    node_ports = {port.get("nodePort") for port in spec.get("ports") or ()}
    for each in (each for each in worked if each.port in node_ports and not each.target.pod):
        outcome.checked.append(f"the node port {each.target.address}:{each.port}")
    protocols = {port.get("protocol", "TCP") for port in spec.get("ports") or ()}
    outcome.unchecked += ["HTTP", "TLS", *sorted(protocols - {"TCP"})]
    outcome.unchecked += [f"more than {MAX_PORTS} ports"] * (len(spec.get("ports") or ()) > MAX_PORTS)
    admitted, blocked = _by_policy(seen, service)
    if blocked and (denial := blocked[0].denial(seen)):
        whom = f"{len(blocked)} of the {count(len(admitted) + len(blocked), 'other pod')}"
        outcome.notes.append(
            f"Policies block {whom} from Service {o.name(service)}. {denial.text}. {denial.fix}"
        )
    return outcome
