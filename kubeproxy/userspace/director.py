"""Selects endpoints for the relays, and records the result of each attempt."""

from __future__ import annotations

from componentbase.clock import Clock
from kubeproxy.compiler import Settings
from kubeproxy.model import Endpoint
from kubeproxy.userspace.balance import Balancer, Random
from kubeproxy.userspace.compiler import Route, eligible


class Director:
    """Selects the endpoint for each connection.

    `own` are all addresses of this node, which count as inside the cluster.
    """

    def __init__(self, settings: Settings, clock: Clock, chance: Random) -> None:
        self.own: frozenset[str] = frozenset()
        self._settings, self._clock = settings, clock
        self._balancer = Balancer(chance)

    @property
    def now(self) -> float:
        return self._clock.monotonic()

    def order(self, route: Route, client: str) -> list[Endpoint]:
        """The endpoints in the order in which to try them; none when the client must be turned away."""
        return self._balancer.order(
            route, eligible(route, client, self.own, self._settings), client, self.now
        )

    def allowed(self, route: Route, client: str, endpoint: Endpoint) -> bool:
        """True if an existing flow may go on: its client is not turned away, and its endpoint serves."""
        for_new_flows = eligible(route, client, self.own, self._settings)
        return endpoint in for_new_flows or (bool(for_new_flows) and endpoint in route.serving)

    def connected(self, route: Route, client: str, endpoint: Endpoint) -> None:
        self._balancer.remember(route, client, endpoint, self.now)

    def refused(self, route: Route, client: str) -> None:
        """The client's endpoint does not respond: forget it, so that the next attempt may use another."""
        self._balancer.forget(route, client)
