"""Compiles Ingress and Gateway rules as their controller does, and finds their port forwards."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import NamedTuple
from urllib.parse import quote

from apimachinery.objects import Object
from controllers.ingress import certificates, loadbalancers, regex
from controllers.ingress.cache import Cache
from controllers.ingress.controller import WATCHED
from controllers.ingress.hosts import NO_PATH
from controllers.ingress.informers import VERSIONS
from controllers.ingress.ingresses import SLASH_REDIRECT
from controllers.ingress.loadbalancers import NAME, NAMESPACE
from controllers.ingress.model import Frontend, LoadBalancer, Match, Ref, Rule, Upstream
from controllers.ingress.plan import Plan
from controllers.ingress.snippets import OF_SERVER
from deploy.access.api import Api, unless_gone
from deploy.gateway.services import HOST_PORT, ON_LOCALHOST, Row
from kubeclient.resources import GVR


class ListenerAddress(NamedTuple):
    """A routing rule, with the load balancer and frontend that serve it."""

    balancer: LoadBalancer
    frontend: Frontend
    rule: Rule


def _listed(api: Api, gvr: GVR, selector: str | None) -> list[Object]:
    query = f"?fieldSelector={quote(selector)}" if selector else ""
    for version in VERSIONS.get(gvr.group, (gvr.version,)):
        served = gvr._replace(version=version)
        with unless_gone():
            items = api.get(served.path() + query)["items"]
            return [{**each, "apiVersion": served.api_version, "kind": gvr.kind} for each in items or ()]
    return []


def read(api: Api) -> Cache:
    """Read the objects that the ingress controller watches.

    Raises Unreachable or APIError if a request fails.
    """
    objects = (obj for gvr, selector in WATCHED.items() for obj in _listed(api, gvr, selector))
    return Cache(objects, certificates.error_of)


def host_port_rows(cache: Cache) -> list[Row]:
    """Return the proxy's host ports as rows in the same format as port forwards."""
    common = {"service": f"{NAMESPACE}/{NAME}", "kind": HOST_PORT, "problem": "", "pods": 1}
    return [
        {**common, "port": port, "socket": ["TCP", address, port]}
        for address in loadbalancers.node_addresses(cache)
        for port in loadbalancers.host_ports(*loadbalancers.proxies(cache))
    ]


def forward(rows: Sequence[Row], balancer: LoadBalancer, frontend: Frontend, host: str) -> Row | None:
    """Return a frontend's open port forward, or None. For `NAME.localhost`, prefer one on 127.0.0.1."""
    kinds = [ON_LOCALHOST] * f".{host}".endswith(".localhost") + ["LoadBalancer", HOST_PORT]
    key = f"{NAMESPACE}/{balancer.service}"
    mine = [
        row for row in rows if (row["service"], row["port"]) == (key, frontend.port) and not row["problem"]
    ]
    return next((row for kind in kinds for row in mine if row["kind"] == kind), None)


def upstreams_of(rule: Rule) -> list[Upstream]:
    """Return the Service ports that a rule forwards to."""
    return [to for choice in rule.choices if isinstance(to := choice.backend.destination, Upstream)]


def listeners(plan: Plan, wanted: Ref) -> Iterator[ListenerAddress]:
    """Yield the rules of the Ingress or route `wanted`.

    If `wanted` has no kind, it is treated as a Service, and the rules that route to it are yielded.
    """

    def fits(rule: Rule) -> bool:
        if rule.match.spelling or rule.place in (NO_PATH, OF_SERVER, SLASH_REDIRECT):
            return False
        if wanted.kind:
            return rule.origin == wanted
        leads_there = wanted.key in (rule.origin.key, *(each.service for each in upstreams_of(rule)))
        # A browser cannot make gRPC calls.
        return leads_there and rule.origin.kind in ("Ingress", "HTTPRoute")

    for balancer in plan.load_balancers:
        for frontend in balancer.frontends:
            yield from (ListenerAddress(balancer, frontend, rule) for rule in frontend.rules if fits(rule))


def path_of(match: Match) -> str:
    """Return a URL path that satisfies the match. For a regular expression, use its literal prefix."""
    return (regex.literal_prefix(match.path) if match.pattern else match.path) or "/"
