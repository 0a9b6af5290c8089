"""Explains why a Service is not responding."""

from __future__ import annotations

import contextlib
import difflib
import ipaddress
import re

from apimachinery import objects as o
from apimachinery import publishing, selectors
from apimachinery.objects import Object
from hardway.why import components as by
from hardway.why import daemons, policies, workloads
from hardway.why.chain import Chain, Ref, Step, count, listed, pairs
from hardway.why.clusterstate import ClusterState, said
from kubeclient.resources import DAEMONSETS, DEPLOYMENTS, ENDPOINTSLICES, PODS, SERVICES, STATEFULSETS

UNDECLARED = "No container declares the targetPort"  # prefix of a note that a connection test removes
PING = "`ping` cannot test a Service"  # prefix of a note that is removed if a fault is found
IN_CLUSTER = re.compile(r"([^.]+)\.([^.]+)(\.svc(\..+?)?)?\.?")
MAX_COMPARED = 200


def service(cluster: ClusterState, obj: Object) -> Chain:
    if o.spec(obj).get("type") == "ExternalName":
        return _alias(cluster, obj)
    _note_limits(cluster, obj)
    if o.spec(obj).get("selector"):
        return _selected(cluster, obj) or _balancer(cluster, obj)
    if _has_endpoints(cluster, obj):
        return _unnamed_ports(cluster, obj) or _balancer(cluster, obj)
    advice = "Give it a selector, or create an EndpointSlice for it."
    return [Step(obj, "It has no selector, and no ready endpoints", by.SLICES, advice=advice)]


def _alias(cluster: ClusterState, obj: Object) -> Chain:
    """Diagnose an ExternalName Service. DNS returns its target verbatim, without applying search domains."""
    target = str(o.spec(obj).get("externalName", ""))
    with contextlib.suppress(ValueError):
        advice = "For an address, use a Service without a selector, and create an EndpointSlice for it."
        title = f"Its externalName {ipaddress.ip_address(target)} is an address, but DNS treats it as a name"
        return [Step(obj, title, by.DNS, advice=advice)]
    parts = IN_CLUSTER.fullmatch(target if "." in target else f"{target}.{o.namespace(obj)}")
    other = cluster.get(SERVICES, parts[2], parts[1]) if parts else None
    if parts and other and not parts[4]:
        advice = (
            f"Use {parts[1]}.{parts[2]}.svc followed by the cluster domain, which is usually cluster.local."
        )
        return [Step(obj, f"Its externalName {target} is not a fully qualified name", by.DNS, advice=advice)]
    if parts and parts[4] == ".cluster.local" and cluster.lacks(SERVICES, parts[2], parts[1]):
        return [Step(obj, f"It is an alias for Service {parts[2]}/{parts[1]}, which does not exist", by.DNS)]
    if other and (cause := cluster.why(other)):
        return [Step(obj, f"It is an alias for Service {o.key(other)}", by.DNS), *cause]
    cluster.note(
        f"Service {o.name(obj)} is only a DNS alias for {target}. It maps no ports, and clients still send"
        " their own name in the Host header and for TLS."
    )
    cluster.cannot_check(target)
    return []


def _note_limits(cluster: ClusterState, obj: Object) -> None:
    """Add notes for valid settings that make a Service work only for some clients."""
    spec, name = o.spec(obj), o.name(obj)
    for port in spec.get("ports") or () if spec.get("clusterIP") == "None" else ():
        if isinstance(target := port.get("targetPort"), int) and target != port["port"]:
            cluster.note(
                f"Service {name} is headless, so clients must use port {target}, not {port['port']}."
            )
    if ranges := spec.get("loadBalancerSourceRanges"):
        cluster.note(f"The load balancer of Service {name} admits only {', '.join(ranges)}.")
    endpoints = (each for part in _slices(cluster, obj) or () for each in part.get("endpoints") or ())
    ready = (each for each in endpoints if o.dig(each, "conditions", "ready") is not False)
    nodes = ", ".join(sorted({each["nodeName"] for each in ready if each.get("nodeName")})[:10])
    if nodes and spec.get("externalTrafficPolicy") == "Local":
        cluster.note(f"With `externalTrafficPolicy: Local`, the node ports of {name} work only on {nodes}.")
    if nodes and spec.get("internalTrafficPolicy") == "Local":
        cluster.note(f"With `internalTrafficPolicy: Local`, {name} works only for pods on {nodes}.")


def note_ping(cluster: ClusterState, obj: Object) -> None:
    """Add a note on the tests that fail for a working Service: ping, and a request from the machine."""
    ports = [str(each["port"]) for each in o.spec(obj).get("ports") or ()]
    if o.spec(obj).get("clusterIP") not in (None, "", "None") and _has_endpoints(cluster, obj):
        text = f"{PING}, because a cluster IP forwards only its ports ({listed(ports)})."
        if o.spec(obj).get("type", "ClusterIP") == "ClusterIP":
            text += (
                " Its address and its name work only inside the cluster. From outside, use "
                "`kubectl port-forward`, an Ingress, or the type LoadBalancer or NodePort."
            )
        elif opened := [str(each["nodePort"]) for each in o.spec(obj)["ports"] if "nodePort" in each]:
            text += (
                f" From outside, use a node's address, not localhost, with the node port ({listed(opened)})."
            )
        cluster.note(text)


def note_near_misses(cluster: ClusterState, workload: Object, pods: list[Object]) -> None:
    """Report a Service that selects no pod, but shares its name or a label's value with a workload."""
    for pod in pods[:1]:
        for each in cluster.all(SERVICES, o.namespace(pod)):
            wanted, labels = o.spec(each).get("selector") or {}, o.labels(pod)
            is_alike = o.name(each) == o.name(workload) or set(wanted.values()) <= set(labels.values())
            labelled = str(selectors.from_set(wanted))
            if wanted and is_alike and cluster.find(PODS, o.namespace(pod), labels=labelled) == []:
                cluster.doubt(
                    f"Service {o.name(each)} selects no pod: its selector is {pairs(wanted)}, and pod "
                    f"{o.name(pod)} has {pairs(dict(labels))}."
                )


def _slices(cluster: ClusterState, obj: Object) -> list[Object] | None:
    return cluster.find(ENDPOINTSLICES, o.namespace(obj), labels=f"kubernetes.io/service-name={o.name(obj)}")


def _unnamed_ports(cluster: ClusterState, obj: Object) -> Chain:
    """Return the cause if manually managed endpoints have no port with the name of a Service port."""
    offered = {
        each.get("name", "") for part in _slices(cluster, obj) or () for each in part.get("ports") or ()
    }
    for port in o.spec(obj).get("ports") or () if offered else ():
        if (name := port.get("name", "")) not in offered:
            words = f"Its name is {name!r}, but the endpoints have {', '.join(map(repr, sorted(offered)))}."
            advice = "Give the port the same name in the Service and in its Endpoints or EndpointSlice."
            return [Step(obj, f"Its port {port['port']} has no endpoints", by.SLICES, words, advice)]
    return []


def _has_endpoints(cluster: ClusterState, obj: Object) -> bool:
    slices = _slices(cluster, obj)
    endpoints = (each for part in slices or () for each in part.get("endpoints") or ())
    return slices is None or any(o.dig(each, "conditions", "ready") is not False for each in endpoints)


def _selected(cluster: ClusterState, obj: Object) -> Chain:
    found = cluster.find(PODS, o.namespace(obj), labels=str(selectors.from_set(o.spec(obj)["selector"])))
    if found is None:
        return []
    pods = [pod for pod in found if not o.is_finished(pod)]
    if not pods:
        return _without_pods(cluster, obj)
    ready = [p for p in pods if o.condition_status(p, "Ready") == "True" and not o.is_terminating(p)]
    ready = pods if o.spec(obj).get("publishNotReadyAddresses") else ready
    if not ready:
        title = f"It has no endpoints: it selects {count(len(pods), 'pod')}, and none is ready"
        return [Step(obj, title, by.SLICES), *workloads.worst_pod(cluster, pods)]
    if len(ready) < len(pods):
        report = cluster.note if all(p in ready or o.is_terminating(p) for p in pods) else cluster.doubt
        report(f"Only {len(ready)} of the {len(pods)} pods of Service {o.name(obj)} are ready.")
    if chain := _ports(cluster, obj, ready[: workloads.MAX_PODS]):
        return chain
    if cause := workloads.worst_pod(cluster, ready):
        return [Step(obj, "One of its pods is not working", by.SLICES), *cause]
    if not _has_endpoints(cluster, obj):
        return daemons.awaited(cluster, obj, "Its ready pods are not yet its endpoints", by.SLICES, ready)
    return []


def _without_pods(cluster: ClusterState, obj: Object) -> Chain:
    wanted, namespace = o.spec(obj)["selector"], o.namespace(obj)
    title = f"It has no endpoints: no pod matches its selector {pairs(wanted)}"
    for kind in (DEPLOYMENTS, STATEFULSETS, DAEMONSETS):
        for each in cluster.all(kind, namespace):
            if selectors.from_set(wanted).matches(o.dig(each, "spec", "template", "metadata", "labels")):
                cause = cluster.why(each)
                if kind is DAEMONSETS and _is_optional(cluster, obj, cause):
                    words = f"DaemonSet {o.name(each)} targets no node. {cause[-1].words}"
                    cluster.doubt(f"Service {o.name(obj)} has no endpoints, because {words}".rstrip())
                    return []
                return [Step(obj, title, by.SLICES), *cause]
    advice = "Correct the selector or the labels. A Service selects only pods in its own namespace."
    matching = cluster.all(PODS, labels=str(selectors.from_set(wanted)))
    if ended := [pod for pod in matching if o.namespace(pod) == namespace]:
        title = f"It has no endpoints: its pod {o.name(ended[0])} has terminated"
        return [Step(obj, title, by.SLICES), *cluster.why(ended[0])]
    offered = {
        pairs({k: v for k, v in o.labels(pod).items() if k in wanted} or dict(o.labels(pod))): o.name(pod)
        for pod in cluster.all(PODS, namespace)[:MAX_COMPARED]
    }
    nearest = difflib.get_close_matches(pairs(wanted), filter(None, offered), 1, 0)
    words = f"The closest match is pod {offered[nearest[0]]} with {nearest[0]}." if nearest else ""
    words += f" Pod {o.key(matching[0])} matches, but is in another namespace." if matching else ""
    return [Step(obj, title, by.SLICES, words.strip(), advice, "selector")]


def _is_optional(cluster: ClusterState, obj: Object, cause: Chain) -> bool:
    """Return True if the user asked about a ClusterIP Service whose workload intentionally has no pods."""
    is_internal = o.spec(obj).get("type", "ClusterIP") == "ClusterIP"
    return bool(cause) and cause[-1].may_be_meant and is_internal and cluster.is_subject(obj)


def _ports(cluster: ClusterState, obj: Object, pods: list[Object]) -> Chain:
    """Return the cause if a Service port reaches none of the pods.

    A NetworkPolicy that blocks only some of the ports may be intentional, so it only adds a note.
    """
    by_port = [[_port(cluster, obj, port, pod) for pod in pods] for port in o.spec(obj).get("ports") or ()]
    dead = [chains[0] for chains in by_port if all(chains)]
    is_headless = o.spec(obj).get("clusterIP") == "None"
    for chain in dead:
        is_policy = chain[-1].by == by.NETWORK_POLICY
        if len(dead) == len(by_port) or not (is_policy or is_headless):
            return chain
    for chains in by_port:
        if wrong := next(filter(None, chains), None):
            cluster.doubt(f"Some connections may fail. {Ref.to(wrong[-1].obj)}: {wrong[-1].title}.")
    return []


def _port(cluster: ClusterState, obj: Object, port: Object, pod: Object) -> Chain:
    """Return the cause if this Service port cannot reach the given pod."""
    target, protocol = port.get("targetPort") or port["port"], port.get("protocol", "TCP")
    containers = [*o.spec(pod)["containers"], *o.spec(pod).get("initContainers", ())]
    declared = [
        (each["containerPort"], each.get("protocol", "TCP"), each.get("name", ""))
        for container in containers
        for each in container.get("ports") or ()
    ]
    shown = ", ".join(f"{number}/{kind}{name and f' ({name})'}" for number, kind, name in declared)
    match = next((each for each in declared if target in (each[0], each[2]) and each[1] == protocol), None)
    advice = "Set `targetPort` to the port on which the program listens."
    if match is None and isinstance(target, str):
        title = f"Its targetPort {target} does not match any named {protocol} port of pod {o.name(pod)}"
        return [Step(obj, title, by.SLICES, f"The pod declares {shown or 'no port'}.", advice)]
    if match is None and o.spec(obj).get("clusterIP") == "None":
        return []  # a headless Service often has a port only as a placeholder
    if match is None and declared:  # a program need not declare its ports, so this is only a guess
        cluster.note(f"{UNDECLARED} {target}/{protocol} of Service {o.name(obj)}, only {shown}.")
    cause = policies.closed(cluster, pod, match or (target, protocol, ""))
    return [Step(obj, f"Its port {port['port']} is blocked", by.NETWORK_POLICY), *cause] if cause else []


def _port_conflict(obj: Object, kind: str, part: str) -> Chain:
    conflict = publishing.error(obj, kind)
    advice = "Stop the other program, which `ss -ltunp` shows, or give the Service another port."
    title = f"Its {part} has a port conflict on this machine"
    return [Step(obj, title, by.BALANCERS, conflict, advice)] if conflict else []


def _balancer(cluster: ClusterState, obj: Object) -> Chain:
    # A conflict on the machine does not affect clients in the cluster, such as the ingress proxy.
    if chain := _port_conflict(obj, publishing.BALANCER_ERROR, "load balancer"):
        return chain if cluster.is_subject(obj) or "hardway.dev/serves" in o.annotations_of(obj) else []
    if cluster.is_subject(obj) and (chain := _port_conflict(obj, publishing.NODE_PORT_ERROR, "node port")):
        return chain
    if o.spec(obj).get("type") != "LoadBalancer" or o.dig(obj, "status", "loadBalancer", "ingress"):
        return []
    title, wanted = "It has no external address", o.spec(obj).get("loadBalancerClass")
    words = f"It is waiting for a load balancer of class {wanted}." if wanted else said(cluster.warnings(obj))
    return [Step(obj, title, by.BALANCERS, words), *daemons.leader(cluster, by.CLOUD)]
