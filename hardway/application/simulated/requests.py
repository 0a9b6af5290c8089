"""Simulates a request by tracing a packet through the kube-proxy rules of a worker."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable
from typing import NamedTuple

from apimachinery import objects as o
from apimachinery.objects import AnyObject
from hardway.application.run.traffic import Request
from hardway.application.verdict.policies import OUTSIDE
from hardway.chaos.checks.observed import Observed, Requests, Via
from hardway.chaos.objects import pods
from hardway.chaos.running.maintenance import workloads
from hardway.simulation.cluster import SimulatedCluster
from kubeproxy.rules import RuleSet
from kubeproxy.trace import Packet, Tracer

RATE = 40  # requests per second to each port
RATE_IN_LONG_RUNS = 10  # sufficient when outages last about a minute
GOLDEN_RATIO = (1 + 5**0.5) / 2
Endpoint = tuple[str, int]


class _Route(NamedTuple):
    """The endpoints to which a rule set routes a Service port. None marks a pod that lacks the port."""

    rules: RuleSet
    endpoints: list[Endpoint | None]


class SimulatedSender:
    """A `traffic.Sender` that traces packets through kube-proxy's rules, caching routes until they change."""

    def __init__(self, cluster: SimulatedCluster, observed: Observed, rate: int = RATE) -> None:
        self._cluster = cluster
        self._observed = observed
        self._rate = rate
        self._sent: Counter[Endpoint] = Counter()
        self._routes: dict[Request, _Route] = {}

    def interval(self, ports: int) -> float:
        return 1 / self._rate

    def send(self, request: Request, to: Requests, done: Callable[[bool], None]) -> None:
        done(self.is_served(request, to))

    def is_served(self, request: Request, to: Requests) -> bool:
        cluster, worker = self._cluster, request.worker
        rules = cluster.proxy_rules(worker)
        if rules is None:
            return False
        route = self._routes.get(request)
        if route is None or route.rules is not rules:
            endpoints = [
                None if self._lacks_port(each, to) else each for each in self._trace(rules, request, to)
            ]
            route = self._routes[request] = _Route(rules, endpoints)
        endpoint = self._choose(request, route) if route.endpoints else None
        if endpoint is None:
            return False
        address, port = endpoint
        host = cluster.host_that_serves(address, port)
        if host is None:
            return False
        return cluster.network.passes(worker, host, port) and cluster.network.passes(host, worker, port)

    def _choose(self, request: Request, route: _Route) -> Endpoint | None:
        """Pick the next endpoint, spreading requests evenly with multiples of the golden ratio.

        A random choice could miss a dead pod for a while, and so split one outage into several.
        """
        self._sent[request.address, request.port] += 1
        share = self._sent[request.address, request.port] * GOLDEN_RATIO % 1
        return route.endpoints[int(share * len(route.endpoints))]

    def _lacks_port(self, endpoint: Endpoint, to: Requests) -> bool:
        """Return True if the endpoint's pod does not listen on the target port after an upgrade.

        A simulated container serves every port, which would otherwise hide that an upgrade changed the port.
        """
        if not to.earlier:
            return False
        address, port = endpoint
        behind: list[AnyObject] = [
            each.pod for each in self._observed.pods if workloads.selects(to.service, each.pod)
        ]
        return any(
            o.status(pod).get("podIP") == address and pods.lacks_port(pod, port, behind) for pod in behind
        )

    def _trace(self, rules: RuleSet, request: Request, to: Requests) -> list[Endpoint]:
        """Return all endpoints that a request can reach.

        The request is traced through kube-proxy's rules once for each random choice that they can make.
        """
        own_address = self._cluster.address(request.worker)
        packet = Packet(own_address, request.address, request.port, from_host=True)
        if to.via == Via.LOAD_BALANCER:
            packet = Packet(OUTSIDE, request.address, request.port)
        choice = 0
        choices = 1

        def choose(limit: int) -> int:
            nonlocal choices
            choices = limit
            return choice

        found = []
        while choice < choices:
            outcome = Tracer(rules, frozenset({own_address}), choose).send(packet)
            if outcome.verdict == "accept":
                found.append(outcome.destination)
            choice += 1
        return found
