"""Checks a whole cluster: compares each host with the API objects, and tests connectivity between hosts."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from dataclasses import replace
from typing import NamedTuple

from apimachinery import objects as o
from apimachinery.api import Pod, Service
from deploy.access.api import Api
from deploy.access.control import Refused
from deploy.bringup.finding import Finding, Topic, not_checked
from deploy.hostkinds import Chooser, access_to
from deploy.hosts.inspection import NOT_TRIED, OK
from deploy.machines import roster
from deploy.plan.state import State
from deploy.topology import ROUTER, Topology
from hardway.probes import connections, daemons, hosts, names, units
from hardway.probes.connections import Connection
from hardway.probes.layout import Layout, layout_of
from hardway.probes.observation import MAPS, End, Observation
from hardway.probes.snapshot import Snapshot, snapshot
from hardway.probes.units import HostUnits
from kubeproxy.family import FAMILIES, IPV4, IPFamily

NEIGHBOURS = 7  # each host connects to at most this many others, so the work grows linearly
# These problems do not resolve themselves, so they are reported even for a pod or Service that just changed.
LASTING = (Topic.HOST, Topic.SETTING, Topic.POD_RANGE, Topic.ROUTE, Topic.LISTENER)
MAX_PODS = 10  # the maximum number of endpoints inspected per Service


Extend = Callable[[Observation, Sequence[Connection]], Observation]
"""The type of `extend` bound to one cluster.

Code that needs several rounds of test connections takes this as a parameter, so that it does no I/O itself.
"""


class Survey(NamedTuple):
    """The findings of a cluster survey, with root causes first, and the observation behind them."""

    findings: list[Finding]
    seen: Observation


def observe(
    topology: Topology,
    state: State,
    objects: Snapshot,
    tried: Iterable[Connection] = (),
    only: Collection[str] | None = None,
    chooser: Chooser = access_to,
    known: Sequence[HostUnits] = (),
) -> Observation:
    """Inspect all hosts, or those listed in `only`, and attempt the connections in `tried`.

    If the caller has just read the units of all hosts, it can pass them in `known` to avoid a second read.
    Each node also connects to the API, because a node that cannot has outdated rules and pod statuses.
    """
    layout = layout_of(topology, state)
    joined = [] if layout.is_local else roster.joined_among(topology, objects.nodes)
    chosen = [host for host in (*layout.hosts, *joined) if only is None or host.name in only]
    listed = [each for each in known if each.host in chosen] or units.read_all(
        topology, state, [host for host in chosen if host not in joined], chooser
    )
    # A host that refused the request for its units is still reachable, so it can be inspected.
    failed = {
        each.host.name: each.cause for each in listed if each.error and not isinstance(each.error, Refused)
    }
    reachable = [host for host in chosen if host.name not in failed]
    to_api = [] if layout.api_host else connections.to_api(topology, objects)
    requests = _requests(topology, objects, [*tried, *to_api])
    facts, missed = hosts.inspect_all(topology, state, reachable, requests, chooser)
    # A machine that ssh cannot reach may still be healthy, so it is listed in `missed` and is not a finding.
    judged = [each for each in listed if layout.is_local or not each.is_unknown]
    found = [
        finding for each in judged for finding in daemons.problems(layout, each, facts.get(each.host.name))
    ]
    seen = Observation(topology, objects, facts, missed | failed, found)
    cut_off = {
        each.source.host: connections.api_cause(seen, each) for each in to_api if each.has_failed(seen)
    }
    return replace(seen, cut_off=cut_off)


def extend(
    state: State, seen: Observation, tried: Sequence[Connection], chooser: Chooser = access_to
) -> Observation:
    """Attempt more connections, and add the facts from the hosts on their paths to the observation."""
    topology, objects = seen.topology, seen.objects
    needed = set(_requests(topology, objects, tried))
    if not needed:
        return seen
    on_the_way = {ROUTER}
    for service in objects.services_at(topology.network.cluster_dns) if any(e.name for e in tried) else ():
        on_the_way |= {pod["spec"]["nodeName"] for pod in objects.pods_behind(service)}
    more = observe(topology, state, objects, tried, needed | (on_the_way - set(seen.facts)), chooser)
    facts = {**seen.facts, **more.facts}
    for name in seen.facts.keys() & more.facts.keys():
        old, new = seen.facts[name], more.facts[name]
        facts[name] = replace(new, pods={**old.pods, **new.pods}, replies={**old.replies, **new.replies})
    daemons = list(dict.fromkeys([*seen.daemons, *more.daemons]))
    missed, cut_off = {**seen.missed, **more.missed}, {**more.cut_off, **seen.cut_off}
    return Observation(topology, objects, facts, missed, daemons, cut_off)


def _requests(topology: Topology, objects: Snapshot, tried: Iterable[Connection]) -> dict[str, hosts.Request]:
    requests: dict[str, hosts.Request] = defaultdict(hosts.Request)
    unseen = Observation(topology, objects, {})
    for each in tried:
        if each.is_sent:
            requests[each.source.host].attempts.append(each.attempt)
        for end in (each.source, *(end for end, _ in each.endpoints(unseen)[:MAX_PODS])):
            if end.address not in requests[end.host].pods:
                requests[end.host].pods.append(end.address)
    return requests


def confirmed(
    api: Api, seen: Observation, judge: Callable[[Observation], Iterable[Finding]]
) -> list[Finding]:
    """Return the findings of `judge` that still hold after the API objects are read again.

    This avoids false findings when, for example, a pod was deleted between the snapshot and the inspection.
    Raises Unreachable or APIError if the second read fails.
    """
    found = list(dict.fromkeys(judge(seen)))
    if set(found) - set(seen.daemons):
        again = set(judge(replace(seen, objects=snapshot(api))))
        found = [each for each in found if each in again]
    return found


def survey(
    topology: Topology,
    state: State,
    api: Api | None,
    only: Collection[str] | None = None,
    chooser: Chooser = access_to,
    known: Sequence[HostUnits] = (),
) -> Survey:
    """Check the hosts, pod network and DNS of a cluster. If `api` is None, only the hosts are checked.

    Raises Unreachable or APIError if an API request fails.
    """
    objects, layout = snapshot(api) if api else Snapshot(), layout_of(topology, state)
    tried = [*between_hosts(layout), *between_pods(topology, objects), *to_dns(topology, objects)]
    tried = [each for each in tried if only is None or each.target.host in ("", *only)]
    spare = [
        each for each in from_nodes_to_dns(topology, objects) if only is None or each.source.host in only
    ]
    seen = observe(topology, state, objects, [*tried, *spare], only, chooser, known)

    def judge(seen: Observation) -> Iterator[Finding]:
        yield from seen.daemons
        for host in seen.facts:
            yield from of_host(seen, host)
        # The API may list pods that do not exist on any host, because their node is simulated or has just
        # booted.
        yield from failures(seen, [each for each in tried if not each.target.pod or seen.inside(each.target)])
        yield from _spare_queries(seen, tried, spare)
        yield from seen.cut_off.values()
        for rules in seen.rules.values() if seen.has_our_network and layout.is_local else ():
            yield from rules.firewalls()

    return Survey(one_of_each_kind(confirmed(api, seen, judge) if api else judge(seen)), seen)


def one_of_each_kind(findings: Iterable[Finding]) -> list[Finding]:
    """Sort findings by rank, and keep only the first for each topic, host and unit.

    Otherwise one fault, such as a flushed rule table, would be reported for every Service.
    """
    first: dict[tuple[str, str, str], Finding] = {}
    for each in sorted(findings, key=lambda each: each.rank):
        first.setdefault((each.topic, each.host, each.unit), each)
    return list(first.values())


# -- test connections ----------------------------------------------------------------------------------------


def _ring(ends: Sequence[End]) -> Iterator[Connection]:
    for index, source in enumerate(ends):
        following = [*ends[index + 1 :], *ends[:index]]
        yield from (Connection(source, target) for target in following[:NEIGHBOURS])


def between_hosts(layout: Layout) -> Iterator[Connection]:
    """Yield test connections between local hosts.

    Real machines are not tested, because a firewall between them may legitimately drop these connections.
    """
    if layout.is_local:
        yield from _ring([End(host.name, host.address) for host in layout.hosts if host.name != ROUTER])


def clients(objects: Snapshot, family: IPFamily = IPV4) -> list[Pod]:
    """Choose one pod per node as the source of test connections.

    The pod is not isolated by any NetworkPolicy. Pods in kube-system are preferred, and then the oldest pod.
    """
    chosen = []
    for node in objects.nodes:
        pods = [pod for pod in objects.pods_on(o.name(node)) if is_open(objects, pod)]
        pods = [pod for pod in pods if End.of(pod, family).address]
        chosen += sorted(pods, key=lambda pod: (o.namespace(pod) != "kube-system", o.created_at(pod)))[:1]
    return chosen


def is_open(objects: Snapshot, pod: Pod) -> bool:
    """Return True if no NetworkPolicy isolates the pod."""
    return not any(objects.isolating(pod, direction) for direction in MAPS)


def between_pods(topology: Topology, objects: Snapshot) -> Iterator[Connection]:
    for family in FAMILIES if topology.network.ipv6 else (IPV4,):
        yield from _ring([End.of(pod, family) for pod in clients(objects, family)])


def is_dns_open(topology: Topology, objects: Snapshot) -> bool:
    """Return True if every pod should be able to reach cluster DNS.

    That is not the case if a NetworkPolicy isolates the DNS pods, or if the cluster was created without
    kube-proxy.
    """
    if not topology.network.has_proxy:
        return False
    services = objects.services_at(topology.network.cluster_dns)
    return not any(
        objects.isolating(pod, "Ingress") for each in services for pod in objects.pods_behind(each)
    )


def to_dns(topology: Topology, objects: Snapshot) -> Iterator[Connection]:
    """Yield one cluster DNS query per node.

    The query comes from the node's newest pod, because that pod reflects the kubelet's current DNS setting.
    """
    for client in clients(objects) if is_dns_open(topology, objects) else ():
        pods = [pod for pod in objects.pods_on(client["spec"]["nodeName"]) if is_open(objects, pod)]
        asker = max(pods, key=lambda pod: (_is_ready(pod), objects.is_settled(pod), o.created_at(pod)))
        newest = None if names.own_resolver(asker) else connections.dns_query(topology, objects, asker)
        yield from filter(None, [newest or connections.cluster_dns_query(topology, objects, End.of(client))])


def _is_ready(pod: Pod) -> bool:
    return o.condition_status(pod, "Ready") == "True"


def from_nodes_to_dns(topology: Topology, objects: Snapshot) -> Iterator[Connection]:
    """Yield a cluster DNS query from each node itself, in case none of its pods can send one.

    If a NetworkPolicy isolates the DNS pods, each node queries only its own, which it can always reach.
    """
    unseen = Observation(topology, objects, {})
    for host in topology.nodes if topology.network.has_proxy else ():
        query = connections.cluster_dns_query(topology, objects, End(host.name, host.address))
        if query is None or not (servers := query.endpoints(unseen)):
            continue
        own = (replace(query, target=end, port=port) for end, port in servers if end.host == host.name)
        yield from [query] if is_dns_open(topology, objects) else own


# -- findings ------------------------------------------------------------------------------------------------


def failures(seen: Observation, tried: Iterable[Connection]) -> Iterator[Finding]:
    """Yield the cause of each failed connection, unless a recent change at either end may explain it."""
    for each in tried:
        ends = (each.source, each.target)
        if each.has_failed(seen) and all(_pod_of(seen, end) for end in ends if end.pod):
            cause = each.cause(seen)
            if cause.topic in LASTING or all(is_steady(seen, end) for end in ends):
                yield cause


def _spare_queries(
    seen: Observation, tried: Sequence[Connection], spare: Sequence[Connection]
) -> Iterator[Finding]:
    """Judge DNS on each node where no pod could send a query, and report where no query has succeeded."""
    for query in (each for each in spare if each.source.host in seen.facts):
        host = query.source.host
        of_pods = [each for each in tried if each.name and each.source.host == host]
        sent = [each for each in of_pods if each.outcome(seen) != NOT_TRIED] or [query]
        if causes := list(failures(seen, sent)):
            yield from causes
        elif all(each.outcome(seen) != OK for each in (*sent, query)):
            text = f"a DNS query has not succeeded ({query.outcome(seen)})"
            yield not_checked(host, text, "If the DNS pods have just changed, try again in a few seconds.")


def _pod_of(seen: Observation, end: End) -> Pod | None:
    return next((pod for pod in seen.objects.pods_on(end.host) if o.key(pod) == end.pod), None)


def is_steady(seen: Observation, end: End) -> bool:
    """Return True if the nodes have had time to apply the last change to one end of a connection.

    The end is either a Service, or a pod together with the NetworkPolicies in its namespace.
    """
    objects = seen.objects
    if end.pod:
        pod = _pod_of(seen, end)
        policies = [each for each in objects.policies if pod and o.namespace(each) == o.namespace(pod)]
        return pod is not None and objects.is_settled(pod) and all(map(objects.is_settled, policies))
    services = objects.services_at(end.address or seen.topology.network.cluster_dns)
    return bool(end.host) or any(map(objects.has_settled_endpoints, services))


def of_host(seen: Observation, host: str) -> Iterator[Finding]:
    """Yield the differences between one host's settings, routes and rules and the API objects."""
    for family in seen.families:
        yield from seen.settings(host, family)
    node = seen.objects.node(host)
    if node is None or seen.objects.is_new(node):
        return
    for family in seen.families:
        yield from seen.bridge_filter(host, family)
        yield from seen.pod_range(host, family)
        for other in seen.objects.nodes:
            pods = list(filter(seen.objects.is_settled, seen.objects.pods_on(o.name(other))))
            for pod in pods if other is node else pods[:1]:
                yield from seen.routes(host, End.of(pod, family))
            if not pods and other is not node and not seen.objects.is_new(other):
                yield from seen.route_to_range(host, o.name(other), family)
    for service in seen.objects.services:
        yield from of_service(seen, host, service)
    for pod in seen.objects.pods_on(host):
        yield from of_policies(seen, pod)


def of_service(seen: Observation, node: str, service: Service) -> Iterator[Finding]:
    """Yield the differences between a node's rules for a Service and its endpoints.

    A Service that has just changed is skipped, because kube-proxy may not have updated the rules yet.
    """
    if seen.objects.has_settled_endpoints(service) or seen.idle_agents(node):
        for family in seen.families:
            for port in seen.ports(node, service, family):
                # Rules that lack an endpoint block no connection, but show that kube-proxy does not work.
                yield from (replace(each, fatal=True) for each in seen.service_rules(node, port))


def of_policies(seen: Observation, pod: Pod) -> Iterator[Finding]:
    """Yield a finding for each direction in which the pod's NetworkPolicies are not enforced.

    A pod or policy that has just changed is skipped, because the node may not have updated its rules yet.
    """
    for direction in MAPS:
        inputs = [pod, *seen.objects.isolating(pod, direction)]
        if all(map(seen.objects.is_settled, inputs)) or seen.idle_agents(pod["spec"]["nodeName"]):
            for family in seen.families:
                yield from seen.policy_rules(pod, direction, family)
