"""Finds the Services that a pod tries to reach, and repeats its DNS lookups and connections.

The names come from the pod's command and environment, and from errors in its log. A failure is reported only
if it can be reproduced now or, for a pod that has terminated, if the objects explain it.
Connections go only to the cluster's Services and pods, never to external addresses.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace
from typing import NamedTuple

from apimachinery import objects as o
from apimachinery import selectors
from apimachinery.api import Pod, Service
from apimachinery.objects import AnyObject
from deploy.bringup.finding import Finding, Topic
from deploy.hosts.inspection import OK
from hardway.probes import connections, names, survey
from hardway.probes.connections import HOST_NAME, Connection
from hardway.probes.observation import End, Observation
from hardway.probes.snapshot import Snapshot
from hardway.why import containers
from hardway.why.chain import Ref, Step
from hardway.why.live.outcome import PROGRAM, Outcome, step
from kubeproxy.family import of_address

Log = Callable[[Pod], Sequence[str]]
"""A function that returns the last log lines of a pod's containers."""
MAX_TARGETS = 8
MAX_CLIENTS = 3
MAX_LINE = 500
LOOPBACK = ("localhost", "127.0.0.1")
HOST = r"([A-Za-z0-9_][\w.-]{0,252}+)(?![$({%])"
URL = re.compile(rf"\b([a-z][a-z0-9+]{{1,15}})://(?:[^@/\s]{{0,200}}@)?{HOST}(?::(\d{{1,5}})\b)?")
WITH_PORT = re.compile(rf"(?<![\w./:@$}})-]){HOST}:(\d{{2,5}})(?![\w.:-]\w)\b")
HOST_VARIABLE = re.compile(r"(.*?)_?(?:HOST|HOSTNAME|SERVER|ADDR|ADDRESS)", re.IGNORECASE)
CLIENT_COMMAND = re.compile(
    r"\b(wget|curl|nc|nslookup|dig|getent|telnet|pg_isready|redis-cli|mysql\w*)\b([^;|&\n]*)"
)
NAME_ERROR = re.compile(
    r"bad address|no such host|not known|ENOTFOUND|EAI_AGAIN|UnknownHost|NXDOMAIN|host not found|getaddrinfo"
    r"|(?:not|n't|unable to|failed to) (?:translate|resolve)|name resolution|unknown (?:\w+ ){0,2}host"
    r"|\blookup \S+ on ",
    re.IGNORECASE,
)
CONNECTION_ERROR = re.compile(
    r"refused|timed ?out|i/o timeout|timeout ?(?:expired|exce|error)|no route to host|unreachable"
    r"|(?:not|n't|failed to|unable to|error) connect|connection (?:attempt )?(?:fail|error)|link failure"
    r"|not reachable|ETIMEDOUT",
    re.IGNORECASE,
)
GAVE_UP = re.compile(
    r"(?:not|n't|failed to|unable to|error) connect(?:ing)? to (?:the )?[a-z]+(?: server)?(?:\. |, |\W*$)"
    r"|connection attempt failed|link failure",
    re.IGNORECASE,
)
UNRESOLVED = re.compile(
    rf"(?:\blookup (?=\S+ on |\S+: )|ENOTFOUND |EAI_AGAIN |UnknownHostException: |resolve host: "
    rf"|(?:address|host|host name|upstream|resolve)[ =]['\"]){HOST}"
)


class Target(NamedTuple):
    """A host that appears in a pod's configuration or log. The port is 0 if it is unknown."""

    name: str
    port: int = 0

    def __str__(self) -> str:
        return f"{self.name}:{self.port}" if self.port else self.name


def _addresses_in(text: str) -> Iterator[Target]:
    for scheme, name, port in URL.findall(text):
        yield Target(name, int(port or {"http": 80, "https": 443}.get(scheme, 0)))
    yield from (Target(name, int(port)) for name, port in WITH_PORT.findall(text))


def _is_in_cluster(objects: Snapshot, name: str) -> bool:
    """Return True for a Service or pod IP, or for a name whose first or second label is a Service name."""
    labels = name.split(".")[:2]
    is_service = any(o.name(each) in labels for each in objects.services)
    return is_service or bool(objects.services_at(name) or objects.pod_at(name))


def configured(objects: Snapshot, pod: Pod) -> Iterator[Target]:
    """Yield the hosts that appear in a pod's commands, arguments and literal environment variables."""
    for container in (*pod["spec"].get("initContainers", ()), *pod["spec"]["containers"]):
        variables = {each["name"]: each.get("value", "") for each in container.get("env") or ()}
        for name, value in variables.items():
            yield from _addresses_in(value)
            if (stem := HOST_VARIABLE.fullmatch(name)) and (HOST_NAME.fullmatch(value) or value in LOOPBACK):
                port = variables.get(f"{stem[1]}_PORT", "")
                yield Target(value, int(port) if port.isdecimal() else 0)
        yield from _in_command(objects, container)


def _in_command(objects: Snapshot, container: AnyObject) -> Iterator[Target]:
    command = " ".join([*container.get("command", ()), *container.get("args", ())])
    for each in _addresses_in(command):
        if f"//{each.name}" in command or _is_in_cluster(objects, each.name):
            yield each
    for program, arguments in CLIENT_COMMAND.findall(command):
        for name, port in re.findall(rf"\s['\"]?{HOST}(?![:=])(?: (?:-[pP] )?(\d{{2,5}})\b)?", arguments):
            is_host = (program == "nc" and port) or (program, arguments.split()[0]) == ("nslookup", name)
            if is_host or _is_in_cluster(objects, name) or ".svc" in name:
                yield Target(name, int(port or 0))


def logged(objects: Snapshot, lines: Sequence[str]) -> Iterator[Target]:
    """Yield the hosts that appear in a log's network errors, newest first."""
    for line in reversed(lines):
        if NAME_ERROR.search(line):
            yield from (Target(name) for name in UNRESOLVED.findall(line))
        if NAME_ERROR.search(line) or CONNECTION_ERROR.search(line):
            # Rewrite the host and port formats of libpq and urllib3 as `host:port`.
            line = re.sub(r"""["']?(?: \([\w.:]+\))?, port[ =](?=\d)""", ":", line)
            found = (each for each in _addresses_in(line) if each.port != connections.DNS_PORT)
            yield from (each for each in found if each.name in LOOPBACK or _is_in_cluster(objects, each.name))


def _choose_targets(seen: Observation, pod: Pod, lines: Sequence[str]) -> list[Target]:
    objects, zone = seen.objects, seen.topology.network.cluster_domain

    def is_inside(name: str) -> bool:
        # Usually the program's own listen address, unless its log shows a failed connection to it.
        if name in LOOPBACK:
            failures = [line for line in lines if CONNECTION_ERROR.search(line)]
            # Many drivers do not log the address, which leaves the configuration as the only evidence.
            is_vague = bool(failures) and not any(each for line in failures for each in _addresses_in(line))
            return is_vague or any(re.search("localhost|127.0.0.1", line) for line in failures)
        if not HOST_NAME.fullmatch(name):
            return bool(objects.services_at(name) or objects.pod_at(name))
        return bool(names.cluster_labels(objects, zone, o.namespace(pod), name))

    found = [*logged(objects, lines), *(each for each in configured(objects, pod) if is_inside(each.name))]
    found.sort(key=lambda each: each.name in LOOPBACK and not any(each.name in line for line in lines))
    with_port = {each.name for each in found if each.port}
    found = [each for each in found if each.port < 1 << 16 and (each.port or each.name not in with_port)]
    return list(dict.fromkeys(found))


def of_pod(seen: Observation, pod: Pod, log: Log, extend: survey.Extend, *, is_broken: bool) -> Outcome:
    """Test the lookups and connections that a pod depends on.

    A failure normally counts as a cause only if the pod's log also shows it.
    """
    lines = [line[:MAX_LINE] for line in log(pod)]
    targets = _choose_targets(seen, pod, lines)
    if o.is_finished(pod):
        found = ((each, *_after_exit(seen, pod, each, lines)) for each in targets[:MAX_TARGETS])
        return Outcome([_step(pod, target, cause, line) for target, cause, line in found if cause and line])
    return _test_targets(seen, pod, targets, lines, extend, is_broken=is_broken)


def is_solved(error: str, reached: Sequence[str]) -> bool:
    """Return True if an error says that a lookup of one of these hosts, or a connection to it, has failed.

    A timeout does not count, because a server that accepts connections may still hang.
    """
    is_disproved = NAME_ERROR.search(error) or re.search("(?i)refused|no route to host|unreachable", error)
    return bool(is_disproved) and not set(reached).isdisjoint(re.findall(r"\w[\w.-]*\w|\w", error))


def _after_exit(
    seen: Observation, pod: Pod, target: Target, lines: Sequence[str]
) -> tuple[Finding | None, str]:
    """Return what the objects show about a target of a terminated pod, and the error in its log."""
    objects, zone = seen.objects, seen.topology.network.cluster_domain
    if target.name in LOOPBACK:
        is_alone = len(pod["spec"]["containers"]) == 1 and End.of(pod).pod and target.port
        return _own_port(seen, pod, target) if is_alone else None, _last(CONNECTION_ERROR, lines)
    if HOST_NAME.fullmatch(target.name) and (line := _name_error(lines, target.name)):
        if (own := names.own_resolver(pod)) and names.cluster_labels(
            objects, zone, o.namespace(pod), target.name
        ):
            text = (
                f"pod {o.key(pod)} cannot resolve {target.name}, because {own[0]} bypasses the cluster's DNS"
            )
            return Finding(Topic.DNS, "", text, own[1]), line
        if finding := _sibling(pod, target) or names.unresolved(objects, zone, pod, target.name):
            return finding, line
    service = names.service_named(objects, zone, o.namespace(pod), target.name)
    connection = _connection(seen, pod, o.spec(service or {}).get("clusterIP") or target.name, target)
    return connection.service_problem(seen) if connection else None, _last(CONNECTION_ERROR, lines)


def _step(pod: Pod, target: Target, finding: Finding, line: str) -> Step:
    finding = replace(finding, text=re.sub(rf"^pod {re.escape(o.key(pod))} ", "it ", finding.text))
    words = f"Its log says: {line.strip()}" if line else f"It is configured to use {target}."
    return step({"apiVersion": "v1", "kind": "Pod", **pod}, finding, words, PROGRAM)


def of_service(seen: Observation, service: Service, log: Log, extend: survey.Extend) -> Outcome:
    """Test a Service from the pods that refer to it, using the same name and port as they do."""
    objects, total, clients = seen.objects, Outcome(), []
    for pod in (each for each in objects.pods if o.status(each).get("phase") in ("Pending", "Running")):
        targets = [
            each for each in _choose_targets(seen, pod, ()) if _refers_to(objects, pod, each.name, service)
        ]
        if targets and o.status(pod).get("podIP") and not o.is_terminating(pod):
            clients.append((pod, targets))
    clients.sort(key=lambda each: o.namespace(each[0]) != o.namespace(service))
    one_of_each_workload = {o.dig(o.controller_of(pod), "uid") or o.uid(pod): (pod, t) for pod, t in clients}
    for pod, targets in list(one_of_each_workload.values())[:MAX_CLIENTS]:
        outcome = _test_targets(
            seen, pod, targets, [line[:MAX_LINE] for line in log(pod)], extend, is_broken=False
        )
        if all(_is_guess(pod, each.name, service) for each in targets):
            for each in outcome.causes:
                total.doubt(f"{Ref.to(each.obj)}: {each.title}. {each.advice}")
        else:
            total.causes += outcome.causes
        total.notes += outcome.notes
        total.failed += outcome.failed
        total.checked += [f"{each} from its client {o.name(pod)}" for each in outcome.checked]
    return total


def _refers_to(objects: Snapshot, pod: Pod, name: str, service: Service) -> bool:
    """Return True if a name refers to this Service or one of its pods, or was probably meant to."""
    labels = name.split(".")
    if o.name(service) not in labels[:2]:
        return name == service["spec"].get("clusterIP")
    rest = labels[labels.index(o.name(service)) + 1 :]
    namespace = rest[0] if rest and rest[0] != "svc" else o.namespace(pod)
    return namespace == o.namespace(service) or objects.service(namespace, o.name(service)) is None


def _is_guess(pod: Pod, name: str, service: Service) -> bool:
    """Return True if a pod in another namespace uses the Service's short name, which is ambiguous."""
    is_explicit = o.namespace(service) in name.split(".")[1:] or name == service["spec"].get("clusterIP")
    return o.namespace(pod) != o.namespace(service) and not is_explicit


def _test_targets(
    seen: Observation,
    pod: Pod,
    targets: Sequence[Target],
    lines: Sequence[str],
    extend: survey.Extend,
    *,
    is_broken: bool,
) -> Outcome:
    outcome, targets = Outcome(), targets[:MAX_TARGETS]
    hosts = (each.name for each in targets if each.name not in LOOPBACK)
    queries = {name: connections.lookup(pod, name) for name in hosts if HOST_NAME.fullmatch(name)}
    seen = extend(seen, list(queries.values()))
    addresses = {name: query.reply(seen).address for name, query in queries.items()}
    made = {each: _connection(seen, pod, addresses.get(each.name, each.name), each) for each in targets}
    seen = extend(seen, [each for each in made.values() if each])
    for target, connection in made.items():
        query = queries.get(target.name)
        if query and query.has_failed(seen):
            finding, line = _sibling(pod, target) or query.cause(seen), _name_error(lines, target.name)
        elif connection and connection.has_failed(seen) and _is_steady(seen, connection.target):
            finding, line = _failure(seen, pod, target, connection), _last(CONNECTION_ERROR, lines)
        else:
            if connection and connection.outcome(seen) == OK:
                outcome.checked.append(f"TCP to {target}")
                outcome.reached += [target.name, connection.target.address]
            continue
        # A program is often configured with its own address only to advertise it, and never connects to it.
        is_blocked = finding.text.startswith("NetworkPolicy") and not _is_own(seen.objects, pod, target)
        is_awaited = (
            is_broken and o.status(pod).get("phase") == "Pending" and _in_init(seen.objects, pod, target)
        )
        if (line and (finding.fatal or is_broken)) or (is_blocked and not is_broken) or is_awaited:
            outcome.causes.append(_step(pod, target, finding, line))
        else:
            outcome.doubt(finding)
    return outcome


def _sibling(pod: Pod, target: Target) -> Finding | None:
    """Return a finding if an unresolvable name is the name of another container in the same pod."""
    names = [each.name for each in containers.in_pod(dict(pod)) if not each.must_exit]
    if target.name not in names or len(names) == 1:
        return None
    text = f"pod {o.key(pod)} cannot resolve {target.name}, which is the name of one of its own containers"
    fix = "Containers have no DNS names. The containers of a pod reach each other at `localhost`."
    return Finding(Topic.DNS, "", text, fix)


def _connection(seen: Observation, pod: Pod, address: str, target: Target) -> Connection | None:
    """Return a test connection from the pod to a target, or None if it is external or its port is unknown."""
    objects = seen.objects
    if target.name in LOOPBACK:
        return (
            Connection(End.of(pod), End("", LOOPBACK[1]), target.port)
            if End.of(pod).pod and target.port
            else None
        )
    services, other = (objects.services_at(address), objects.pod_at(address)) if address else ([], None)
    ports = {
        each["port"]: each.get("protocol", "TCP") for s in services for each in s["spec"].get("ports") or ()
    }
    port = target.port or (next(iter(ports)) if len(ports) == 1 else 0)
    if not (services or other) or not port or ports.get(port, "TCP") != "TCP":
        return None
    return Connection(
        End.of(pod, of_address(address)), connections.end_at(seen.topology, objects, address), port
    )


def _failure(seen: Observation, pod: Pod, target: Target, connection: Connection) -> Finding:
    if target.name in LOOPBACK:
        return _own_port(seen, pod, target)
    finding = connection.cause(seen)
    if finding.text.startswith("NetworkPolicy"):
        return finding
    return replace(finding, host="", text=f"pod {o.key(pod)} cannot reach {target}: {finding}")


def _own_port(seen: Observation, pod: Pod, target: Target) -> Finding:
    own = [each for each in seen.objects.services if o.namespace(each) == o.namespace(pod)]
    own = [
        each
        for each in own
        if not selectors.from_set(each["spec"].get("selector") or {}).matches(o.labels(pod))
    ]
    offers = [
        each for each in own if any(port["port"] == target.port for port in each["spec"].get("ports") or ())
    ]
    text = f"pod {o.key(pod)} connects to {target}, which is the pod itself, and nothing listens there"
    name = f": {o.name(offers[0])}:{target.port}" if offers else ""
    fix = f"To reach another pod, use the name of its Service{name}."
    return Finding(Topic.CONNECTION, "", text, fix, fatal=bool(offers))


def _in_init(objects: Snapshot, pod: Pod, target: Target) -> bool:
    """Return True if the command of the pod's unfinished init container refers to the target.

    Init containers that wait in a loop rarely log errors, so the log cannot be relied on.
    """
    unfinished = (
        each for each in containers.in_pod(dict(pod)) if each.must_exit and not each.status.get("ready")
    )
    return any(target in _in_command(objects, each.spec) for each in list(unfinished)[:1])


def _is_steady(seen: Observation, target: End) -> bool:
    return target.address in LOOPBACK or survey.is_steady(seen, target)


def _is_own(objects: Snapshot, pod: Pod, target: Target) -> bool:
    services = (objects.service(o.namespace(pod), label) for label in target.name.split(".")[:2])
    return any(each and o.key(pod) in map(o.key, objects.pods_behind(each)) for each in services)


def _last(pattern: re.Pattern[str], lines: Sequence[str]) -> str:
    return next(filter(pattern.search, reversed(lines)), "")


def _name_error(lines: Sequence[str], name: str) -> str:
    """Return the last error in the log that a failed lookup of this name may have caused.

    That is a DNS error, or else a failed connection, which mentions this name or no host at all.
    """
    own = [line for line in lines if name in line or not UNRESOLVED.search(line)]
    vague = [line for line in own if name in line or (not any(_addresses_in(line)) and GAVE_UP.search(line))]
    return _last(NAME_ERROR, own) or _last(CONNECTION_ERROR, vague)
