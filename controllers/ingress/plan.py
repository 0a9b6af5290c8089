"""Compiles all objects into one plan: what the proxy does, and what the API is told. Pure."""

from __future__ import annotations

import contextlib
from dataclasses import dataclass, field
from functools import partial

from apimachinery import objects as o
from apimachinery.objects import Object
from controllers.ingress import classes, conditions, entrances, gateways, shapes
from controllers.ingress.entrances import NAME, NAMESPACE, Ports
from controllers.ingress.gateways import Gateway
from controllers.ingress.ingresses import Ingresses
from controllers.ingress.model import ROUTES, Broken, Entrance, Front, Notice, Ref, Upstream
from controllers.ingress.shapes import Malformed
from controllers.ingress.world import World


@dataclass
class Plan:
    """`statuses` have no times yet. `asked` are the objects to which others refer."""

    entrances: list[Entrance] = field(default_factory=list)
    endpoints: dict[Upstream, tuple[str, ...]] = field(default_factory=dict)
    statuses: dict[Ref, Object] = field(default_factory=dict)
    notices: list[Notice] = field(default_factory=list)
    asked: set[Ref] = field(default_factory=set)

    @property
    def fronts(self) -> list[Front]:
        return [front for entrance in self.entrances for front in entrance.fronts]


def compute_plan(world: World, first_port: int = entrances.FIRST_PORT) -> Plan:
    """The plan for all Ingresses and Gateways of ours. The proxy listens on ports from `first_port` on."""
    plan = Plan(asked=world.asked)
    ports = Ports(filter(entrances.is_ours, world.all("Service")), first_port)
    _add_ingresses(plan, world, ports)
    _add_gateways(plan, world, ports)
    rules = (rule for front in plan.fronts for rule in front.rules)
    destinations = {choice.backend.destination for rule in rules for choice in rule.choices}
    plan.endpoints = {each: world.endpoints(each) for each in destinations if isinstance(each, Upstream)}
    return plan


def _add_ingresses(plan: Plan, world: World, ports: Ports) -> None:
    ours = classes.our_ingresses(world)
    if address := entrances.answering(world, NAME):
        status = {"loadBalancer": {"ingress": [{"ip": address}]}}
        plan.statuses |= {Ref.of(each): {conditions.WITHDRAWN: status} for each in world.all("Ingress")}
        plan.statuses |= {Ref.of(each): status for each in ours}
    if not ours:
        return
    found = Ingresses(world)
    found.read(ours)
    plan.notices += found.notices
    rules, certificates = tuple(found.rules), tuple(found.certificates)
    fronts = [Front(80, ports.target(NAME, 80), rules)]
    fallback = certificates[0].pem if certificates else b""
    with contextlib.suppress(Broken):
        fallback = world.certificate(f"{NAMESPACE}/{entrances.FALLBACK_SECRET}")
    if fallback:
        fronts.append(Front(443, ports.target(NAME, 443), rules, fallback, certificates))
    plan.entrances.append(Entrance(NAME, "Ingresses", tuple(fronts)))


def _checked(plan: Plan, obj: Object) -> Object | Malformed:
    """The object as the rules read it, or its flaw. A malformed object harms only itself."""
    try:
        return shapes.checked(obj)
    except Malformed as error:
        plan.notices.append(Notice(Ref.of(obj), error.reason, str(error)))
        return error


def _add_gateways(plan: Plan, world: World, ports: Ports) -> None:
    ours: dict[str, Gateway] = {}
    for each in classes.our_gateways(world):
        if isinstance(found := _checked(plan, each), Malformed):
            plan.statuses[Ref.of(each)] = gateways.malformed_status(each, found)
        else:
            ours[o.key(each)] = Gateway(world, found)
    for grant in world.all("ReferenceGrant"):
        _checked(plan, grant)
    for route in world.all(*ROUTES):
        plan.statuses[Ref.of(route)] = gateways.attach(world, route, _checked(plan, route), ours)
    for gateway in ours.values():
        ref, name = Ref.of(gateway.obj), entrances.service_name(gateway.obj)
        if fronts := tuple(gateway.fronts(partial(ports.target, name))):
            plan.entrances.append(Entrance(name, str(ref), fronts))
        plan.statuses[ref] = gateway.status(entrances.answering(world, name))
