"""Implements `hardway trace URL`, which follows an HTTP request through the ingress proxy to a pod.

The rules come from running the proxy's own compiler on the API objects, so `follow` does no I/O. The
connections to and from the proxy are tested as in any other trace, and a GET or HEAD request is really sent
(`requests.py`). If a pod sends the request, it resolves the URL's host itself, and the proxy is not involved
when that host is a Service or a pod.
"""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from functools import partial
from typing import NamedTuple
from urllib.parse import urlsplit

from apimachinery import objects as o
from apimachinery.api import Pod
from apimachinery.ipfamilies import host_port
from controllers.ingress import loadbalancers as services
from controllers.ingress import matching
from controllers.ingress.cache import Cache
from controllers.ingress.matching import Request
from controllers.ingress.model import (
    Access,
    Backend,
    DirectResponse,
    Filters,
    Frontend,
    LoadBalancer,
    Redirect,
    Rule,
    Upstream,
)
from controllers.ingress.plan import Plan, compute_plan
from deploy.access.api import Api
from deploy.gateway.services import HOST_PORT, ON_LOCALHOST, Row
from deploy.plan.state import State
from deploy.topology import Topology
from hardway.probes import responses, survey
from hardway.probes.connections import HOST_NAME
from hardway.probes.observation import Observation
from hardway.probes.snapshot import Snapshot, snapshot
from hardway.trace import ingress, observed, requests
from hardway.trace import packet as packets
from hardway.trace.hops import Answer, Trace, TraceError

PROXY = "proxy"
PORTS = {"http": 80, "https": 443}
Follow = Callable[[str, str], Trace]
"""A function that traces a connection from a source to a target."""


class Asked(NamedTuple):
    """The HTTP request to trace. `source` is the pod that sends it, or empty if this machine does."""

    scheme: str
    server: str
    port: int
    request: Request
    source: str = ""

    @classmethod
    def parse(cls, url: str, method: str, headers: Sequence[str], source: str = "") -> Asked:
        """Parse the URL, method and headers from the command line. Raises TraceError if they are invalid."""
        if wrong := [each for each in headers if ":" not in each]:
            raise TraceError(f"the header {wrong[0]!r} must have the form 'NAME: VALUE'")
        pairs = tuple((name.strip(), value.strip()) for name, _, value in (h.partition(":") for h in headers))
        with contextlib.suppress(ValueError):
            parts = urlsplit(url)
            if parts.scheme in PORTS and parts.hostname:
                request = Request.to(url, method.upper(), pairs)
                return cls(parts.scheme, parts.hostname, parts.port or PORTS[parts.scheme], request, source)
        raise TraceError(f"{url!r} is not an http or https URL")


@dataclass
class _Follower:
    cache: Cache
    plan: Plan
    objects: Snapshot
    connection: Follow
    forwards: Sequence[Row]
    asked: Asked
    trace: Trace = field(default_factory=Trace)
    route: requests.Route | None = None  # set when a rule matches the request

    def _address(self, balancer: LoadBalancer) -> str:
        return services.address_of(self.cache.get("Service", f"{services.NAMESPACE}/{balancer.service}"))

    def _frontends(self) -> Iterator[tuple[tuple[int, ...], LoadBalancer, Frontend]]:
        """Yield the proxy frontends that listen on the URL's port, each with a sort key.

        A frontend at the URL's address sorts first, followed by those with rules for the URL's host.
        """
        asked = self.asked
        for balancer in self.plan.load_balancers:
            for frontend in balancer.frontends:
                forward = ingress.forward(self.forwards, balancer, frontend, asked.server)
                opens_at = forward["socket"][1:] if forward else []
                if frontend.scheme == asked.scheme and asked.port in (frontend.port, *opens_at):
                    there = asked.server in (self._address(balancer), *opens_at)
                    rules = (each for each in frontend.rules if each.origin.kind != "Gateway")
                    ranks = (each.host.rank for each in rules if each.host.matches(asked.request.host))
                    yield (not there, *min(ranks, default=(True, 1))), balancer, frontend

    def run(self) -> None:
        best = min(self._frontends(), key=lambda each: each[0], default=None)
        if best is None:
            raise TraceError(
                f"no Ingress or Gateway of this cluster serves {self.asked.scheme} on port {self.asked.port}"
            )
        _, balancer, frontend = best
        proxy = self._to_proxy(balancer, frontend)
        if proxy is None:
            return
        request = self.asked.request
        if frontend.fallback:
            self.trace.add(PROXY, "TLS", f"terminated here, with {_certificate(frontend, self.asked.server)}")
        rule = matching.find(frontend, request)
        if rule is None:
            self.trace.add(
                PROXY,
                "response",
                f"404: no rule for {request.host}{request.path}{_others(frontend, request)}",
            )
            return
        self.trace.add(PROXY, "rule", f"{rule.origin}, {rule.place}: {_conditions(rule)}")
        if len(rule.choices) > 1:
            total = sum(choice.weight for choice in rule.choices)
            shares = ", ".join(
                f"{100 * weight / total:.3g}% {_named(backend)}" for backend, weight in rule.choices
            )
            self.trace.add(PROXY, "weights", f"{shares}; the trace follows the largest")
        backend = max(rule.choices, key=lambda choice: choice.weight).backend
        endpoints = self.plan.endpoints[to] if isinstance(to := backend.destination, Upstream) else ()
        self.route = requests.Route(proxy, frontend, rule, request, backend, endpoints)
        self._respond(o.key(proxy), backend)

    def _to_proxy(self, balancer: LoadBalancer, frontend: Frontend) -> Pod | None:
        """Add the hops up to the proxy pod. Returns that pod, or None if the request does not reach it."""
        key, asked = f"{services.NAMESPACE}/{balancer.service}", self.asked
        pod = requests.proxy_of(self.cache, self.objects, balancer, frontend)
        if pod is None:
            self.trace.add(
                "proxy", "stop", f"Service {key}, which serves {balancer.serves}, has no ready pod"
            )
            return None
        if asked.source:
            inner = self.connection(asked.source, f"svc/{key}:{frontend.port}")
            self.trace.extend(inner)
            return pod if inner.arrived else None
        forward = ingress.forward(self.forwards, balancer, frontend, asked.server)
        if forward is None:
            self.trace.add(
                "machine", "stop", f"port {frontend.port} of Service {key} is not open on this machine"
            )
            return None
        _, address, port = forward["socket"]
        self.trace.entrance = address, port
        if asked.server != address:
            known = forward["kind"] == ON_LOCALHOST
            how = "is" if known else "must resolve (/etc/hosts, or curl --resolve) to"
            self.trace.add("machine", "name", f"{asked.server} {how} {address}")
        if forward["kind"] == HOST_PORT:
            self.trace.add("node", "hostPort", f"{address}:{port} leads to the proxy's pod on that node")
        else:
            there = f"{o.status(pod).get('podIP')}:{frontend.target}"
            relay = f"{address}:{port} is Service {key}; a node's kube-proxy sends it to {there}"
            self.trace.add("router", "relay", relay)
        return pod

    def _respond(self, proxy: str, backend: Backend) -> None:
        request, to = self.asked.request, backend.destination
        if isinstance(to, DirectResponse):
            self.trace.add(PROXY, "response", f"{to.status}: {to.why}")
            return
        if backend.filters.access:
            self.trace.add(
                PROXY, "access", f"{_access(backend.filters.access)}; the trace assumes access is allowed"
            )
        if isinstance(to, Redirect):
            target = matching.location(request, to, backend.filters.path)
            self.trace.add(PROXY, "response", f"{to.status}: redirect to {target}")
            self.trace.arrived = True
            return
        if changes := _changes(backend.filters, matching.target(request, backend.filters.path)):
            self.trace.add(PROXY, "filters", changes)
        if not (pods := self.plan.endpoints[to]):
            self.trace.add(PROXY, "response", f"503: {_named(backend)} has no ready pod")
            return
        self.trace.add(
            PROXY, "backend", f"{_named(backend)} has {', '.join(pods[:3])}{', ...' * (len(pods) > 3)}"
        )
        inner = self.connection(f"pod/{proxy}", pods[0])
        self.trace.extend(inner)
        self.trace.arrived = inner.arrived


def _certificate(frontend: Frontend, server: str) -> str:
    names = {each.name for each in frontend.certificates}
    found = next((name for name in (server, f"*.{server.partition('.')[2]}") if name in names), "")
    if found:
        return f"the certificate for {found}"
    return "a certificate that has this name, or the fallback" if "" in names else "the fallback certificate"


def _conditions(rule: Rule) -> str:
    match = rule.match
    kind = "path" if match.exact else "expression" if match.pattern else "prefix"
    parts = [f"host {rule.host.name or '*'}", f"{kind} {match.path or '/'}"]
    parts += [f"another spelling of {match.spelling_of or '/'}"] if match.spelling else []
    parts += [f"method {match.method}"] if match.method else []
    parts += [f"header {name}: {value}" for name, value in match.headers]
    parts += [f"header {name} matches a regular expression" for name, _ in match.header_patterns]
    parts += [f"cookie {name}={value}" for name, value in match.cookies]
    return ", ".join([*parts, *(f"parameter {name}={value}" for name, value in match.query)])


def _others(frontend: Frontend, request: Request) -> str:
    """Return a hint that lists the paths routed for the request's host, or else the hosts with rules."""
    paths = [
        rule.match.path or "/"
        for rule in frontend.rules
        if rule.host.matches(request.host) and not rule.match.spelling
    ]
    shown = list(dict.fromkeys(paths or (rule.host.name for rule in frontend.rules)))
    return f" (there are rules for {', '.join(shown[:5])}{', ...' * (len(shown) > 5)})" if shown else ""


def _named(backend: Backend) -> str:
    to = backend.destination
    return f"Service {to.service}:{to.port}" if isinstance(to, Upstream) else f"status {to.status}"


def _access(access: Access) -> str:
    ranges = [] if access.allowed is None else [f"an address in {', '.join(access.allowed[:5]) or 'IPv6'}"]
    needs = (" or " if access.either else " and ").join(ranges + ["a password"] * bool(access.users))
    parts = [f"the client needs {needs}"] if needs else []
    return "; ".join(parts + [f"403 for {', '.join(access.denied[:5])}"] * bool(access.denied))


def _changes(filters: Filters, path: str) -> str:
    parts = [f"the path becomes {path}"] if filters.path else []
    parts += [f"413 for a body above {filters.max_body} bytes"] if filters.max_body else []
    parts += ["503 for a client that exceeds the rate limits"] if filters.limits else []
    parts += ["the response gets CORS headers"] if filters.cors else []
    parts += [f"the cookie {filters.affinity.name} chooses the pod"] if filters.affinity else []
    for side, changes in (("header", filters.request), ("response header", filters.response)):
        parts += [f"{verb} {side} {name}{value and f': {value}'}" for verb, name, value, _ in changes]
    return "; ".join(parts)


def follow(
    cache: Cache, objects: Snapshot, connection: Follow, forwards: Sequence[Row], asked: Asked
) -> tuple[Trace, requests.Route | None]:
    """Trace one request through the proxy. Return the trace, and the route if a rule matches.

    Raises TraceError if nothing serves the request's port. An HTTP error status does not raise.
    """
    forwards = ingress.host_port_rows(cache) or forwards
    follower = _Follower(cache, compute_plan(cache), objects, connection, forwards, asked)
    follower.run()
    return follower.trace, follower.route


def is_for_proxy(cache: Cache, objects: Snapshot, asked: Asked, address: str) -> bool:
    """Return True if a pod's request goes to the ingress proxy.

    `address` is empty if the host did not resolve.
    """
    plan = compute_plan(cache)
    proxies = {f"{services.NAMESPACE}/{each.service}" for each in plan.load_balancers}
    if found := objects.services_at(address) if address else []:
        return o.key(found[0]) in proxies
    if address and (pod := objects.pod_at(address)) and not pod["spec"].get("hostNetwork"):
        return False
    if address in (services.address_of(cache.get("Service", key)) for key in proxies) and address:
        return True
    # Ingress hostnames are rarely in DNS, so assume that the client knows the proxy's address.
    hosts = (rule.host for frontend in plan.frontends for rule in frontend.rules)
    return any(host.name and host.matches(asked.request.host) for host in hosts)


def trace(
    api: Api,
    topology: Topology,
    state: State,
    modes: Mapping[str, str],
    forwards: Sequence[Row],
    asked: Asked,
) -> Trace:
    """Trace an HTTP request and test its connections.

    Raises TraceError if the trace cannot start, Unreachable or APIError if an API request fails, and OSError.
    """
    cache, objects = ingress.read(api), snapshot(api)
    unseen, extend = Observation(topology, objects, {}), partial(survey.extend, state)
    answer: Answer | None = None

    def connection(source: str, target: str) -> Trace:
        model = packets.follow(objects, topology, source, target, modes, lookup=lambda pod, name: answer)
        # Skip the DNS test, because the client does not use the Service name of the proxy.
        return observed.check(topology, state, objects, model, resolves=False)

    if asked.source:
        is_name = HOST_NAME.fullmatch(asked.server)
        sender = packets.sender_of(objects, topology, asked.source)
        answer = observed.resolve(topology, state, objects, sender, asked.server) if is_name else None
        if not is_for_proxy(
            cache, objects, asked, answer.reply.address if answer else asked.server * (not is_name)
        ):
            return _send_directly(
                connection(asked.source, host_port(asked.server, asked.port)), asked, unseen, extend
            )
    found, route = follow(cache, objects, connection, forwards, asked)
    if answer and answer.problem:
        found.evidence.insert(
            0, f"assumed: the pod sends the request to the proxy, although it cannot resolve {asked.server}"
        )
    observed.check_entrance(found)
    _add_result(found, requests.send(unseen, [route], extend)[1][0] if route else None)
    return found


def _add_result(found: Trace, result: requests.Result | None) -> None:
    if result is None or not result.was_sent:
        found.evidence.append("computed: what the proxy does with the request, since none was sent")
        found.is_tested = False
        return
    found.evidence.append(f"observed: the proxy's response to {result}")
    found.is_tested &= result.is_conclusive
    if result.finding and found.arrived:
        found.cause, found.fix = str(result.finding), result.finding.fix
        found.arrived = result.has_arrived or not result.finding.fatal


def _send_directly(found: Trace, asked: Asked, unseen: Observation, extend: survey.Extend) -> Trace:
    """Send a pod's request directly over the traced connection, and add the response to the trace."""
    request, tls = asked.request, asked.scheme == "https"
    if not found.arrived or found.sent is None or request.method not in requests.SAFE_METHODS:
        found.evidence.append("computed: the request itself, since none was sent")
        found.is_tested = False
        return found
    connection = observed.connection_of(unseen.topology, unseen.objects, found.sent)
    path = matching.target(request, None)
    write = partial(
        responses.request, connection, asked.server, path, method=request.method, headers=request.headers
    )
    sent, other = write(tls=tls), write(tls=not tls)
    response = responses.Response.to(sent, extend(unseen, [sent]))
    found.evidence.append(f"observed: the response to {request.method} {path}: {response}")
    is_suspect = response.status in (0, 400) and not response.has_timed_out
    if is_suspect and responses.needs_other_scheme(
        response, responses.Response.to(other, extend(unseen, [other]))
    ):
        found.arrived, found.fix = False, f"Use {'http' if tls else 'https'}:// for this port."
        found.cause = f"port {asked.port} of {asked.server} speaks {'plain HTTP' if tls else 'TLS'}"
    elif not response.status and not response.is_http2:
        found.arrived, found.cause = False, f"port {asked.port} of {asked.server} returns {response}"
    elif response.status >= 500:
        found.cause = f"port {asked.port} of {asked.server} returns {response}"
    return found
