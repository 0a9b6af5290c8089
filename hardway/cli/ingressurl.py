"""Finds the URL at which `hardway open` reaches an Ingress or a route from this machine."""

from __future__ import annotations

import time
from collections.abc import Sequence
from typing import NamedTuple

from apimachinery import objects as o
from apimachinery.objects import Object
from controllers.ingress import loadbalancers
from controllers.ingress.cache import Cache
from controllers.ingress.loadbalancers import NAMESPACE
from controllers.ingress.model import Ref
from controllers.ingress.plan import Plan, compute_plan
from deploy.access.api import Api, APIError, Unreachable, unless_gone
from deploy.advice import hardway
from deploy.gateway import urls
from deploy.gateway.services import ON_LOCALHOST, Row
from deploy.gateway.urls import NotReachable
from deploy.plan.state import State
from hardway.trace.ingress import (
    ListenerAddress,
    forward,
    host_port_rows,
    listeners,
    path_of,
    read,
    upstreams_of,
)
from kubeclient.resources import SERVICES

WAIT_TIMEOUT = 60.0  # seconds to wait for the proxy, which starts when the first Ingress is created
POLL = 0.5
KINDS = {"ing": "Ingress", "ingress": "Ingress", "ingresses": "Ingress"}
KINDS |= {"httproute": "HTTPRoute", "httproutes": "HTTPRoute", "route": "HTTPRoute"}


class Way(NamedTuple):
    """A URL that is reachable from this machine, and advice on any setup that the user needs for it."""

    url: str
    advice: str = ""


def best_listener(plan: Plan, wanted: Ref) -> ListenerAddress | None:
    """Return the rule for `wanted` that is easiest to reach from a browser, or None if there is no rule."""

    def effort(place: ListenerAddress) -> tuple[int, ...]:
        host, match = place.rule.host.name, place.rule.match
        more = any((match.headers, match.header_patterns, match.cookies, match.query))
        more = more or match.method not in ("", "GET")
        # If an Ingress redirects to HTTPS, prefer its HTTPS rule.
        detour = place.rule.origin.kind == "Ingress" and not upstreams_of(place.rule)
        return more, detour, bool(host), not host.endswith("localhost"), len(match.path), place.frontend.port

    return min(listeners(plan, wanted), key=effort, default=None)


def way_to(place: ListenerAddress, rows: Sequence[Row]) -> Way | None:
    """Return the URL for a rule, or None if its port forward is not open yet."""
    host, scheme = place.rule.host.name.replace("*", "www"), place.frontend.scheme
    row = forward(rows, place.balancer, place.frontend, host)
    if row is None or not row["pods"]:
        return None
    _, address, port = row["socket"]
    shown = "" if (scheme, port) in (("http", 80), ("https", 443)) else f":{port}"
    url = f"{scheme}://{host or address}{shown}{path_of(place.rule.match)}"
    if not host or row["kind"] == ON_LOCALHOST:
        return Way(url)
    resolve = f"`curl --resolve {host}:{port}:{address}`, or the line `{address} {host}` in /etc/hosts"
    return Way(url, f"{host} must resolve to {address}: use {resolve}")


def _service(api: Api, key: str) -> Object | None:
    with unless_gone():
        return dict(api.get(SERVICES.path(*o.split_key(key))))
    return None


def _wanted(api: Api, text: str) -> Ref | None:
    """Resolve the argument of `hardway open` to an object reference.

    Returns None for a Service that can be opened directly. Raises ValueError if the argument is malformed.
    """
    first, _, rest = text.partition("/")
    if first in KINDS and rest:
        # `ingress/web` could also mean the Service `web` in a namespace named `ingress`.
        if "/" not in rest and _service(api, text) is not None:
            return None
        return Ref(KINDS[first], urls.parse_service(rest))
    key = urls.parse_service(text)
    service = _service(api, key)
    return None if o.spec(service or {}).get("type") in ("LoadBalancer", "NodePort") else Ref("", key)


def _pending_reason(cache: Cache, plan: Plan, place: ListenerAddress) -> str:
    """Return the reason why a rule cannot serve requests yet, or "" if it is ready."""
    status = o.status(cache.get(*place.rule.origin) or {})
    # After a port conflict an Ingress has no address, although the proxy may be open on another port.
    is_withheld = loadbalancers.conflict(cache, place.balancer.service)
    if not (status.get("parents") or o.dig(status, "loadBalancer", "ingress") or is_withheld):
        return "the proxy has not loaded it yet"
    upstreams = upstreams_of(place.rule)
    return "no pod behind it is ready" if upstreams and not any(map(plan.endpoints.get, upstreams)) else ""


def find(api: Api, state: State, text: str) -> Way | None:
    """Wait until the Ingress or route given to `hardway open` is ready, and return its URL.

    Returns None if the argument does not refer to an Ingress or route. Raises NotReachable if it cannot be
    reached, and ValueError if the argument is malformed.
    """
    deadline, wanted = time.monotonic() + WAIT_TIMEOUT, None
    try:
        wanted = _wanted(api, text)
        while wanted is not None:
            plan = compute_plan(cache := read(api))
            place = best_listener(plan, wanted)
            if place is None and not wanted.kind:
                return None
            if place is None:
                problem = "none of its rules is served" if cache.get(*wanted) else "it does not exist"
                raise NotReachable(_refusal(wanted, problem))
            if (rows := host_port_rows(cache)) and not place.balancer.on_nodes:
                command = hardway("open", f"{NAMESPACE}/{place.balancer.service}")
                raise NotReachable(
                    f"{place.balancer.serves} is exposed only on node ports: `{command}` opens one"
                )
            problem, way = _pending_reason(cache, plan, place), way_to(place, rows or urls.reachable(state))
            if way is not None and not problem:
                return way
            if time.monotonic() > deadline:
                closed = loadbalancers.conflict(cache, place.balancer.service) or "its address is not open"
                raise NotReachable(_refusal(place.rule.origin, problem or closed))
            time.sleep(POLL)
    except (Unreachable, APIError) as error:
        if wanted is not None and wanted.kind:
            raise NotReachable(f"{wanted}: {error}") from error
    return None  # a Service's port forward works even while the API is down


def _refusal(ref: Ref, problem: str) -> str:
    namespace, name = o.split_key(ref.key)
    return (
        f"{ref}: {problem}; `{hardway('why', f'{ref.kind.lower()}/{name}', '-n', namespace)}` may show the "
        f"cause"
    )
