"""Attaches routes to Gateways, and gives the frontends and the status of each Gateway. Pure."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from itertools import groupby

from apimachinery import objects as o
from apimachinery.objects import Object
from controllers.ingress import conditions, grants, loadbalancers
from controllers.ingress.cache import Cache
from controllers.ingress.listeners import Listener
from controllers.ingress.model import CONTROLLER, Broken, Certificate, Frontend, Unsupported
from controllers.ingress.routes import Route
from controllers.ingress.schema import Malformed

# Fields with which a Gateway is not served at all, and the reasons. To ignore them could be dangerous.
REFUSED = {
    ("addresses",): "UnsupportedAddress",
    ("infrastructure", "parametersRef"): "InvalidParameters",
    ("tls",): "Invalid",
}
FIELDS = frozenset({"gatewayClassName", "listeners"})
FEATURES = (
    *("GRPCRoute", "Gateway", "GatewayHTTPListenerIsolation", "GatewayPort8080", "HTTPRoute"),
    *("HTTPRoute303RedirectStatusCode", "HTTPRoute307RedirectStatusCode", "HTTPRoute308RedirectStatusCode"),
    *("HTTPRouteBackendProtocolH2C", "HTTPRouteBackendProtocolWebSocket"),
    *("HTTPRouteBackendRequestHeaderModification", "HTTPRouteHostRewrite", "HTTPRouteMethodMatching"),
    "HTTPRouteNamedRouteRule",
    *("HTTPRouteParentRefPort", "HTTPRoutePathRedirect", "HTTPRoutePathRewrite", "HTTPRoutePortRedirect"),
    *("HTTPRouteQueryParamMatching", "HTTPRouteResponseHeaderModification", "HTTPRouteSchemeRedirect"),
    "ReferenceGrant",
)


class Gateway:
    """One Gateway of ours."""

    def __init__(self, cache: Cache, obj: Object) -> None:
        self.obj = obj
        self.listeners = [Listener(cache, obj, each) for each in o.spec(obj)["listeners"]]
        self.refused = [
            Broken(reason, f"spec.{'.'.join(path)} is not supported")
            for path, reason in REFUSED.items()
            if o.dig(obj, "spec", *path)
        ]

    def attach(self, route: Route, parent: Object) -> Broken | None:
        """Give a route to the listeners that its `parentRef` names. Returns the reason if none takes it."""
        name, namespace = f"Gateway {o.key(self.obj)}", o.namespace(route.obj)
        section, port = parent.get("sectionName"), parent.get("port")
        named = [
            each for each in self.listeners if section in (None, each.name) and port in (None, each.port)
        ]
        if not named:
            wanted = " with port ".join(str(each) for each in (section, port) if each)
            return Broken("NoMatchingParent", f"{name} has no listener {wanted}")
        if not (allowing := [each for each in named if each.allows(route.kind, namespace)]):
            return Broken(
                "NotAllowedByListeners", f"{name} allows no {route.kind}s of {namespace} (allowedRoutes)"
            )
        if not (fitting := [each for each in allowing if any(each.hosts(route.obj))]):
            served = ", ".join(each.host.name for each in allowing)
            return Broken("NoMatchingListenerHostname", f"{name} serves only the hostnames {served}")
        if not (free := [each for each in fitting if not each.rival(route)]):
            return Broken("HostnameConflict", f"the older {fitting[0].rival(route)} has one of its hostnames")
        for listener in free:
            listener.take(route)
        return None

    def frontends(self, target_of: Callable[[int], int]) -> Iterator[Frontend]:
        """One frontend for each port. A request belongs to the listener with the most specific hostname."""
        served = [] if self.refused else [each for each in self.listeners if not each.problems]
        served.sort(key=lambda each: (each.port, each.host.rank))
        for port, group in groupby(served, lambda each: each.port):
            listeners = list(group)
            rules = tuple(rule for each in listeners for rule in each.rules())
            named = tuple(Certificate(pem, each.host.name) for each in listeners for pem in each.certificates)
            yield Frontend(port, target_of(port), rules, next(iter(listeners[-1].certificates), b""), named)

    def status(self, address: str) -> Object:
        """The status without times. `address` is empty until the Gateway is served there."""
        accepted = self._accepted()
        waiting = None
        if accepted["status"] == "False":
            waiting = Broken("Invalid", accepted["message"])
        elif not address:
            message = (
                f"the Service {loadbalancers.NAMESPACE}/{loadbalancers.service_name(self.obj)} has no "
                "address or no ready pod. In a cluster without a load balancer, use its node ports"
            )
            waiting = Broken("AddressNotAssigned", message)
        return {
            **({} if waiting else {"addresses": [{"type": "IPAddress", "value": address}]}),
            "conditions": [accepted, conditions.unless(self.obj, "Programmed", [waiting] if waiting else [])],
            "listeners": [each.status(waiting) for each in self.listeners],
        }

    def _accepted(self) -> Object:
        if self.refused:
            return conditions.unless(self.obj, "Accepted", self.refused)
        if invalid := [each for each in self.listeners if each.problems]:
            message = "; ".join(
                f"listener {each.name}: {conditions.summary(each.problems)}" for each in invalid
            )
            some = len(invalid) < len(self.listeners)
            return conditions.condition(self.obj, "Accepted", some, "ListenersNotValid", message)
        ignored = ", ".join(f"spec.{name}" for name in sorted(o.spec(self.obj).keys() - FIELDS))
        return conditions.condition(
            self.obj, "Accepted", True, "Accepted", ignored and f"not supported: {ignored}"
        )


def malformed_status(gateway: Object, error: Malformed) -> Object:
    """The status of a Gateway that cannot be read, without times."""
    problems = [Broken("Invalid", str(error))]
    unmet = [conditions.unless(gateway, kind, problems) for kind in ("Accepted", "Programmed")]
    return {"conditions": unmet, "listeners": []}


def parent_key(route: Object, parent: object) -> str:
    """The key of the Gateway that a `parentRef` of any type names. It is empty if it names none."""
    group, kind, namespace, name = (o.dig(parent, each) for each in ("group", "kind", "namespace", "name"))
    if group not in (None, grants.GROUP) or kind not in (None, "Gateway") or name is None:
        return ""
    return f"{namespace or o.namespace(route)}/{name}"


def attach(cache: Cache, obj: Object, checked: Object | Malformed, gateways: Mapping[str, Gateway]) -> Object:
    """Attach a route to its parents among our Gateways. Returns our part of its status.

    `obj` is the route as it is stored, and `checked` is the result of its check.
    """
    named = o.dig(obj, "spec", "parentRefs")
    parents = [each for each in named if parent_key(obj, each) in gateways] if isinstance(named, list) else []
    if not parents:
        return {"parents": []}
    if isinstance(checked, Malformed):
        refused = conditions.unless(obj, "Accepted", [Unsupported(str(checked))])
        outcomes = [[refused, conditions.unless(obj, "ResolvedRefs", [])] for _ in parents]
    else:
        route = Route(cache, checked)
        outcomes = [route.conditions(gateways[parent_key(obj, each)].attach(route, each)) for each in parents]
    return {
        "parents": [
            {"parentRef": parent, "controllerName": CONTROLLER, "conditions": outcome}
            for parent, outcome in zip(parents, outcomes, strict=True)
        ]
    }


def class_status(gateway_class: Object) -> Object:
    """The status of a GatewayClass of ours, without times."""
    refused = o.spec(gateway_class).get("parametersRef")
    problems = [Broken("InvalidParameters", "spec.parametersRef is not supported")] if refused else []
    return {
        "conditions": [conditions.unless(gateway_class, "Accepted", problems)],
        "supportedFeatures": [{"name": name} for name in FEATURES],
    }
