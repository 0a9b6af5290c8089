"""Verifies an explanation against the hosts, because API objects do not show routes or sockets."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, field, replace
from functools import cached_property
from typing import cast
from urllib.parse import urlencode

from apimachinery import objects as o
from apimachinery import selectors
from apimachinery.api import Pod, Service
from apimachinery.objects import Object
from deploy.access.api import Api, APIError, Unreachable
from deploy.advice import hardway
from deploy.bringup.finding import Finding, Topic
from deploy.hosts.inspection import NOT_TRIED, OK, REFUSED
from deploy.topology import ROUTER
from hardway.probes import survey, throughapi
from hardway.probes.connections import Connection
from hardway.probes.observation import MAPS, End, Observation
from hardway.probes.responses import Response
from hardway.probes.snapshot import Snapshot, snapshot
from hardway.status.inspector import Inspector
from hardway.why import claimuse, containers, variables
from hardway.why import components as by
from hardway.why.chain import Explanation, Ref, count
from hardway.why.live import dependencies, imagevolumes, kubeletprobes, limits, ports, resolver
from hardway.why.live.outcome import Outcome, step, title_of
from hardway.why.pods import ENDS_IN_ERROR
from hardway.why.services import PING, UNDECLARED
from hardway.why.terminal import Reader
from hardway.why.workloads import MAX_PODS
from kubeclient.resources import NODES, PODS

WORKLOADS = ("Deployment", "ReplicaSet", "StatefulSet", "DaemonSet", "ReplicationController", "Job")
BUILT_IN = ("v1", "apps/v1", "batch/v1", "networking.k8s.io/v1")
COREFILE = Ref("v1", "ConfigMap", throughapi.SYSTEM, throughapi.COREFILE)
RUN_PODS = ("kubelet", "containerd")
LOG_LINES = 30  # lines of each container's log that are searched for network errors
MAX_CONTAINERS = 4
PROXY_LOG_LINES = 500


@dataclass
class _Cluster:
    """Provides access to a cluster's API and hosts. Each round of test connections extends `seen`.

    It records every test connection, so that no check can drop one that failed or could not be made.
    """

    inspector: Inspector
    api: Api
    all_paths: bool = False
    tried: dict[Connection, Observation] = field(default_factory=dict)
    missed: list[str] = field(default_factory=list)

    @cached_property
    def seen(self) -> Observation:
        return Observation(self.inspector.topology, snapshot(self.api), {})

    def extend(self, seen: Observation, tried: Sequence[Connection]) -> Observation:
        return self.record(survey.extend(self.inspector.state, seen, tried, self.inspector.chooser), tried)

    def record(self, seen: Observation, tried: Sequence[Connection]) -> Observation:
        self.seen = seen
        self.tried |= {each: seen for each in tried if each.is_sent}
        return seen

    def unreported(self) -> Outcome:
        """Return the test connections that failed or could not be made, and the unreadable logs."""
        outcome = Outcome(missed=list(self.missed))
        for each, seen in self.tried.items():
            if each.has_failed(seen):
                outcome.doubt(each.cause(seen))
            elif each.outcome(seen) == NOT_TRIED:
                outcome.missed.append(f"connections from {each.source}")
            elif each.request and not 0 < (response := Response.to(each, seen)).status < 500:
                outcome.doubt(f"A request to {each.target} got {response}.")
        return outcome

    def log(self, pod: Pod) -> list[str]:
        """Return the last log lines of a pod's containers, including the previous run of restarting ones."""
        lines = []
        started = [
            each for each in containers.in_pod(dict(pod)) if not (each.must_exit and each.status.get("ready"))
        ]
        for each in started[:MAX_CONTAINERS]:
            is_restarting = each.status.get("restartCount") and not each.status.get("ready")
            for previous in ("true", "false") if is_restarting else ("false",):
                lines += self._log(pod, container=each.name, previous=previous, tailLines=LOG_LINES)
        return lines

    def resolved(self, pod: Pod) -> Pod:
        """Return the pod with the values of the variables that it takes from ConfigMaps."""
        return cast(Pod, Reader(self.api).ask(lambda cluster: variables.resolved(cluster, dict(pod))))

    def proxy_log(self, pod: Pod, since: float) -> list[str]:
        container = pod["spec"]["containers"][0]["name"]
        return self._log(pod, container=container, sinceTime=o.format_time(since), tailLines=PROXY_LOG_LINES)

    def _log(self, pod: Pod, **query: object) -> list[str]:
        path = f"{PODS.path(o.namespace(pod), o.name(pod), 'log')}?{urlencode(query)}"
        try:
            return self.api.text(path).splitlines()
        except (APIError, Unreachable) as error:
            # The API server returns 400 if the container has not run yet, and 404 if the pod is gone.
            if not (isinstance(error, APIError) and error.code in (400, 404)):
                self.missed.append(f"the log of pod {o.name(pod)}")
            return []

    def metrics(self, node: str) -> str:
        """Return a node's cAdvisor metrics, or "" if its kubelet does not respond."""
        try:
            return self.api.text(NODES.path("", node, "proxy") + "/metrics/cadvisor")
        except APIError, Unreachable:
            return ""


def check(
    inspector: Inspector,
    api: Api,
    explanation: Explanation,
    examined: Sequence[Ref],
    *,
    all_paths: bool = False,
) -> Explanation:
    """Extend an explanation with the results of inspecting the hosts and testing connections.

    `examined` lists the objects that the rules have visited. With `all_paths`, the paths of an Ingress or a
    route other than `/` are requested too. Raises Unreachable or APIError if an API request fails.
    """
    cluster = _Cluster(inspector, api, all_paths)
    explanation = _check(cluster, explanation, examined)
    return cluster.unreported().added_to(explanation) if explanation.state == "healthy" else explanation


def _check(cluster: _Cluster, explanation: Explanation, examined: Sequence[Ref]) -> Explanation:
    obj, api = explanation.obj, cluster.api
    if Ref.to(obj) == COREFILE:
        pods = api.get(f"/api/v1/namespaces/{throughapi.SYSTEM}/pods")["items"]
        refusals = throughapi.corefile(api, pods)
        if refusals is None:
            note = "No DNS pod reports its loaded Corefile."
            return Outcome(notes=[note], missed=["the loaded Corefile"]).added_to(explanation)
        # Trust the DNS pods rather than the events, which may be outdated.
        return replace(explanation, chain=[step(obj, each) for each in refusals])
    services = [each for each in examined if each[:2] == ("v1", "Service")]
    if services and (
        _is_kind(obj, "Ingress") or Ref.to(obj).api_version.startswith("gateway.networking.k8s.io/")
    ):
        explanation, has_sent = _check_requests(cluster, explanation)
        if has_sent and not explanation.chain:  # the proxy uses neither cluster IPs nor the other ports
            return explanation
    explanation = _check_program(cluster, _check_hosts(cluster, explanation, services))
    if explanation.state != "unhealthy":
        return explanation
    last, notes = explanation.chain[-1], [each for each in explanation.notes if not each.startswith(PING)]
    outcome = limits.check(last, lambda: cluster.seen.objects.pods, api.date, cluster.metrics)
    return outcome.added_to(replace(explanation, notes=notes))


def _check_hosts(cluster: _Cluster, explanation: Explanation, services: Sequence[Ref]) -> Explanation:
    obj, chain = explanation.obj, explanation.chain
    if _is_kind(obj, "Service") and chain and _is_kind(chain[-1].obj, "Node") and chain[-1].silent:
        return _behind_silent_node(cluster, explanation, services)
    if chain and not _is_kind(chain[-1].obj, "NetworkPolicy"):  # the policy may not be enforced
        return _find_host_cause(cluster.inspector, cluster.api, explanation)
    if _is_kind(obj, "Node"):
        findings, seen = _survey_node(cluster.inspector, cluster.api, obj)
        checked = ["its daemons, routes and rules", "its connections"] if o.name(obj) in seen.facts else []
        return _conclude(Outcome(checked=checked).added_to(explanation), findings, seen)
    if _is_kind(obj, "PersistentVolumeClaim"):
        return _check_mounts(cluster, explanation)
    if services or _is_kind(obj, "Pod", "NetworkPolicy", *WORKLOADS):
        return _check_traffic(cluster, explanation, services)
    return explanation


def _check_mounts(cluster: _Cluster, explanation: Explanation) -> Explanation:
    """Check that the data of the pods that use a claim does not go into a `VOLUME` of their image."""
    inspector, objects = cluster.inspector, cluster.seen.objects
    pods = _pods(objects, explanation.obj, ())[:MAX_PODS]
    if not pods:
        return explanation
    nodes = {pod["spec"]["nodeName"] for pod in pods}
    seen = survey.observe(inspector.topology, inspector.state, objects, only=nodes, chooser=inspector.chooser)
    return _conclude(imagevolumes.check(seen, pods).added_to(explanation), [], seen)


def _check_requests(cluster: _Cluster, explanation: Explanation) -> tuple[Explanation, bool]:
    """Send test requests through the ingress proxy for an Ingress or route.

    Returns the updated explanation, and whether the proxy has any route for the object.
    """
    # Imported here because these modules load the ingress controller's compiler, which no other kind needs.
    from hardway.trace import ingress
    from hardway.why.live import frontdoor

    routes = frontdoor.routes(
        ingress.read(cluster.api), cluster.seen.objects, explanation.obj, all_paths=cluster.all_paths
    )
    if not routes:
        return Outcome(unchecked=["requests through its proxy"]).added_to(explanation), False
    outcome = frontdoor.check(cluster.seen, explanation.obj, routes, cluster.extend, cluster.proxy_log)
    if explanation.chain:  # keep the cause found through the API, and add only the response status
        said = [each.words for each in outcome.causes[:1] if each.words]
        outcome = Outcome(notes=[*outcome.notes, *said])
    explanation = _without_guesses(outcome.added_to(explanation))
    return _conclude(explanation, [], cluster.seen), True


def _check_program(cluster: _Cluster, explanation: Explanation) -> Explanation:
    """Look for a cause in the pod's application: the ports it listens on, and the hosts it connects to."""
    obj, last = explanation.obj, explanation.chain[-1] if explanation.chain else None
    if last is None and _is_kind(obj, "Service"):
        service = cluster.seen.objects.service(o.namespace(obj), o.name(obj))
        if service is None:
            return explanation
        return dependencies.of_service(cluster.seen, service, cluster.log, cluster.extend).added_to(
            explanation
        )
    pods: list[Pod] = []
    if last is None and _is_kind(obj, "Pod", *WORKLOADS):
        pods = _pods(cluster.seen.objects, obj, ())
    elif last and _is_kind(last.obj, "Pod") and (last.log or last.by == by.PROBES):
        pods = [pod for pod in cluster.seen.objects.pods if o.uid(pod) == o.uid(last.obj)]
        if last.by == by.PROBES and not last.passing:
            explanation = kubeletprobes.check(cluster.seen, last, cluster.extend).added_to(explanation)
        if not explanation.chain[-1].log or ".resources" in last.field:  # the cause is not in the log
            return explanation
    if not pods or not (o.status(pods[0]).get("podIP") or o.is_finished(pods[0])):
        return explanation
    outcome = dependencies.of_pod(
        cluster.seen, cluster.resolved(pods[0]), cluster.log, cluster.extend, is_broken=bool(last)
    )
    if outcome.causes:  # the pod does use Services
        notes = [each for each in explanation.notes if resolver.DOUBT not in each]
        explanation = replace(explanation, notes=notes)
    elif last is None:
        explanation = explanation if outcome.failed else _without_solved(explanation, outcome.reached)
        explanation = limits.of_running(pods[0], cluster.log(pods[0]), cluster.metrics).added_to(explanation)
    return outcome.added_to(explanation)


def _without_solved(explanation: Explanation, reached: Sequence[str]) -> Explanation:
    """Turn a logged network error into a plain note if the connection works now. Clients rarely log that."""
    solved = {
        each: each.replace(ENDS_IN_ERROR, "has logged that a connection failed, which works now")
        for each in explanation.failed
        if dependencies.is_solved(each.partition(ENDS_IN_ERROR)[2], reached)
    }
    return replace(
        explanation,
        failed=[each for each in explanation.failed if each not in solved],
        notes=[solved.get(each, each) for each in explanation.notes],
    )


def _without_guesses(explanation: Explanation) -> Explanation:
    return replace(explanation, notes=[each for each in explanation.notes if not each.startswith(UNDECLARED)])


def _is_kind(obj: Object, *kinds: str) -> bool:
    """Return True if the object is one of these built-in kinds, and not a custom kind with the same name."""
    return obj["kind"] in kinds and obj["apiVersion"] in BUILT_IN


def _missed(seen: Observation) -> list[str]:
    return [f"{host} could not be looked at: {cause}." for host, cause in seen.missed.items()]


def _conclude(explanation: Explanation, findings: Iterable[Finding], seen: Observation) -> Explanation:
    """Make the first fatal finding the explanation's cause. The other findings are failed checks."""
    ranked = survey.one_of_each_kind(findings)
    causes = [each for each in ranked if each.fatal][:1]
    others = [each for each in ranked if not each.fatal]
    is_related = not causes and _is_kind(explanation.obj, "Node", "Service")
    elsewhere = [each for each in seen.daemons if each.fatal and is_related]
    outcome = Outcome(
        notes=[*map(_see_status, [*others, *elsewhere]), *_missed(seen)],
        failed=list(map(_see_status, others)),
        missed=[f"the host {each}" for each in seen.missed],
    )
    chain = [step(explanation.obj, each) for each in causes] or explanation.chain
    return outcome.added_to(replace(explanation, chain=chain, inspected=list(seen.facts)))


def _see_status(finding: Finding) -> str:
    return f"{title_of(finding)}; see `{hardway('status')}`."


# -- nodes ---------------------------------------------------------------------------------------------------


def _survey_node(inspector: Inspector, api: Api, node: Object) -> survey.Survey:
    name = o.name(node)
    findings, seen = inspector.survey(api)

    def concerns_it(finding: Finding) -> bool:
        is_between = finding.host in ("", ROUTER) and finding.topic is not Topic.DNS
        return finding.host == name or (is_between and name in re.findall(r"[\w.-]+", finding.text))

    own = list(filter(concerns_it, findings))
    if not any(each.fatal for each in own):
        own += throughapi.kubelets(api, [node])
    return survey.Survey(own, seen)


def _silences(finding: Finding, daemon: str) -> bool:
    if finding.topic is Topic.DAEMON:
        return finding.unit == daemon
    return not finding.unit and finding.topic in (Topic.HOST, Topic.CONNECTION)


def _find_host_cause(inspector: Inspector, api: Api, explanation: Explanation) -> Explanation:
    """Look for a deeper cause on the node, if the chain ends at an unresponsive node or an unstarted pod."""
    last = explanation.chain[-1]
    if _is_kind(last.obj, "Node") and last.silent:
        findings, seen = _survey_node(inspector, api, last.obj)
        causes = [each for each in findings if _silences(each, last.silent)]
        if not any(each.fatal for each in causes) and last.silent == by.KUBELET and not seen.missed:
            # A healthy kubelet also fails to renew its lease if etcd is rejecting writes.
            alarms = (each for each in inspector.api_problems() if "alarm:" in each.text)
            causes += [Finding(Topic.DAEMON, "", str(each), each.fix, "etcdlite") for each in alarms]
    elif _is_kind(last.obj, "Pod") and last.by == by.STARTING and not last.field:
        node = o.spec(last.obj).get("nodeName", "")
        findings, seen = inspector.survey(api, [node])
        causes = [
            each for each in findings if each.unit in RUN_PODS or each.topic in (Topic.HOST, Topic.POD_RANGE)
        ]
        causes += seen.cut_off.values()
    else:
        return explanation
    steps = [step(last.obj, each) for each in causes if each.fatal]
    evidence = [] if steps else [*map(_see_status, causes), *_missed(seen)]
    chain, notes = [*explanation.chain, *steps[:1]], [*explanation.notes, *evidence]
    return replace(explanation, chain=chain, notes=notes, inspected=list(seen.facts))


def _behind_silent_node(cluster: _Cluster, explanation: Explanation, names: Sequence[Ref]) -> Explanation:
    """Test a Service whose pod is on an unresponsive node.

    The pod may keep serving traffic until the node is marked NotReady.
    """
    tried = _check_traffic(cluster, replace(explanation, chain=[]), names)
    seen, services = cluster.seen, _services(cluster.seen.objects, names)
    direct = [each for service in services for each in ports.to_endpoints(seen, service)]
    has_all_ports = all(len(each["spec"].get("ports") or ()) <= ports.MAX_PORTS for each in services)
    if not (direct and has_all_ports and all(each.outcome(seen) == OK for each in direct)):
        return _find_host_cause(cluster.inspector, cluster.api, explanation)
    last = explanation.chain[-1]
    note = (
        f"It may soon lose its pods on {o.name(last.obj)}; see "
        f"`{hardway('why', f'node/{o.name(last.obj)}')}`."
    )
    return replace(tried, notes=[*tried.notes, note])


# -- pods, Services and policies -----------------------------------------------------------------------------


def _check_traffic(cluster: _Cluster, explanation: Explanation, names: Sequence[Ref]) -> Explanation:
    inspector, seen, obj = cluster.inspector, cluster.seen, explanation.obj
    services, own = _services(seen.objects, names), [] if names else _pods(seen.objects, obj, ())[:MAX_PODS]
    tried = [*_attempts(seen, obj, services, own)]
    queries = [query for pod in own if (query := resolver.query(seen, pod))]
    sent = [*tried, *queries]
    seen = survey.observe(seen.topology, inspector.state, seen.objects, sent, chooser=inspector.chooser)
    cluster.record(seen, sent)
    findings = survey.confirmed(cluster.api, seen, lambda seen: judge(seen, obj, names, tried))
    outcome = _summary(seen, services, own, tried)
    for pod, problem in ((pod, found) for pod in own if (found := resolver.problem(seen, pod))):
        if problem.fatal:
            findings.append(problem)
        elif pod is own[0]:
            outcome.doubt(problem)
    if not findings:
        findings += throughapi.corefile(cluster.api, _pods(seen.objects, obj, names)) or ()
    if explanation.chain:
        findings = [each for each in findings if each.topic is Topic.POLICY_RULES]
    if any(each.fatal for each in findings):
        outcome.notes, outcome.failed = [], []
    explanation = outcome.added_to(explanation)
    if not _is_kind(obj, "NetworkPolicy"):
        explanation = imagevolumes.check(seen, own).added_to(explanation)
    return _conclude(explanation if seen.missed else _without_guesses(explanation), findings, seen)


def _summary(
    seen: Observation, services: Sequence[Service], own: Sequence[Pod], tried: Sequence[Connection]
) -> Outcome:
    """Summarize the connections that were tested, and add notes for problems that may be intentional."""
    outcome = Outcome()
    for service in services:
        summary = ports.summary(seen, service, tried)
        outcome.checked += summary.checked
        outcome.unchecked += summary.unchecked
        outcome.notes += summary.notes
        unused = {
            each.port: found for each, found in ports.closed_ports(seen, service).items() if not found.fatal
        }
        for finding in unused.values():
            outcome.doubt(f"A port of Service {o.name(service)} is closed: {finding.text}.")
    if len(services) > 1 and outcome.checked:
        outcome.checked = [f"TCP to the pods of {len(services)} Services"]
    if resolving := [
        pod for pod in own if (query := resolver.query(seen, pod)) and query.outcome(seen) == OK
    ]:
        outcome.checked.append(f"DNS from {count(len(resolving), 'pod')}")
    for pod in own[:1]:
        selecting = [each for each in seen.objects.services if pod in seen.objects.pods_behind(each)]
        outcome.unchecked += [f"Service {o.name(each)}" for each in selecting[:3]] + [
            "the application's behaviour"
        ]
        for each in ports.unreachable(seen, pod, selecting):
            outcome.doubt(each)
    return outcome


def _services(objects: Snapshot, names: Sequence[Ref]) -> list[Service]:
    return [service for each in names if (service := objects.service(each.namespace, each.name))]


def _pods(objects: Snapshot, obj: Object, names: Sequence[Ref]) -> list[Pod]:
    """Return the running pods that an object selects or depends on."""
    running = [
        pod for pod in objects.pods if o.namespace(pod) == o.namespace(obj) and not o.is_terminating(pod)
    ]
    running = [
        pod for pod in running if o.status(pod).get("phase") == "Running" and o.status(pod).get("podIP")
    ]
    if _is_kind(obj, "Pod"):
        return [pod for pod in running if o.name(pod) == o.name(obj)]
    if _is_kind(obj, "PersistentVolumeClaim"):
        return [pod for pod in running if o.name(obj) in claimuse.claim_names(dict(pod))]
    if _is_kind(obj, "NetworkPolicy"):
        return [pod for pod in running if any(selectors.isolates(obj, pod, direction) for direction in MAPS)]
    if _is_kind(obj, *WORKLOADS):
        written = o.spec(obj).get("selector") or {}
        is_plain = obj["kind"] == "ReplicationController"
        selector = selectors.label_selector_from({"matchLabels": written} if is_plain else written)
        return [pod for pod in running if selector.matches(o.labels(pod))]
    return [pod for service in _services(objects, names) for pod in objects.pods_behind(service)]


def _attempts(
    seen: Observation, obj: Object, services: Sequence[Service], own: Sequence[Pod]
) -> Iterator[Connection]:
    """Yield the test connections that NetworkPolicies allow, and that are therefore expected to work."""
    for service in services:
        yield from ports.to_endpoints(seen, service)
        yield from ports.from_clients(seen, service)
    if _is_kind(obj, "Service"):
        yield from survey.to_dns(seen.topology, seen.objects)
    clients = [End.of(pod) for pod in survey.clients(seen.objects)]
    for end in (End.of(pod) for pod in own if not pod["spec"].get("hostNetwork")):
        from_others = (Connection(peer, end) for peer in clients if peer.host != end.host)
        yield from [each for each in from_others if not each.is_denied(seen)][:1]


def judge(
    seen: Observation, obj: Object, names: Sequence[Ref], tried: Sequence[Connection]
) -> Iterator[Finding]:
    """Yield the host and network problems that affect the pods and Services on which an object depends."""
    is_policy = _is_kind(obj, "NetworkPolicy")
    for pod in _pods(seen.objects, obj, names):
        node = pod["spec"]["nodeName"]
        yield from seen.down(node)
        yield from survey.of_policies(seen, pod)
        for family in seen.families if names or is_policy else ():
            yield from seen.bridge_filter(node, family)
        if is_policy:
            yield from (replace(each, fatal=False) for each in seen.idle_agents(node))
        elif not names:  # if the kubelet or runtime is down, the pod's status may be stale
            yield from (each for each in seen.daemons if each.host == node and each.unit in RUN_PODS)
            yield from filter(None, [seen.cut_off.get(node)])
    for service in _services(seen.objects, names):
        for node in seen.facts:
            yield from survey.of_service(seen, node, service)
        # A test connection reaches only one endpoint, so also check the paths to the other endpoints.
        for each in ports.to_cluster_ip(seen, service) if seen.objects.has_settled_endpoints(service) else ():
            if each.source.host in seen.facts and survey.is_steady(seen, each.source):
                yield from each.obstacles(seen)
    yield from _failures(seen, _services(seen.objects, names), tried)


def _failures(
    seen: Observation, services: Sequence[Service], tried: Sequence[Connection]
) -> Iterator[Finding]:
    """Yield the causes of the failed connections. A pod's closed port is reported only once."""
    closed = {
        each: found for service in services for each, found in ports.closed_ports(seen, service).items()
    }
    yield from (each for each in closed.values() if each.fatal)
    ends = {(each.target, each.port) for each in closed if each.protocol == "tcp"}
    is_explained = (each.outcome(seen) == REFUSED and ports.may_end_at(seen, each, ends) for each in tried)
    yield from survey.failures(
        seen, [each for each, skip in zip(tried, is_explained, strict=True) if not skip]
    )
