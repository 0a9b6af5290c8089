"""Keeps addresses and listeners in line with the plan."""

from __future__ import annotations

import logging
from random import Random
from types import TracebackType
from typing import Any

from componentbase import metrics
from componentbase.clock import Clock, RealClock
from componentbase.log import Lasting
from componentbase.tasks import Background, forever
from kubeproxy.addresses import Addresses, Assigned, Device
from kubeproxy.compiler import Settings
from kubeproxy.userspace import compiler
from kubeproxy.userspace.compiler import Frontend, Plan, Route
from kubeproxy.userspace.director import Director
from kubeproxy.userspace.tcp import Relays, TcpListener
from kubeproxy.userspace.udp import Flows, UdpListener

log = logging.getLogger(__name__)

EXPIRY = 10.0
"""Seconds between two checks for idle UDP flows."""

_listening = metrics.gauge("hardway_userspace_listeners", "Addresses and ports that are listened on.")
_unopened = metrics.gauge("hardway_userspace_unopened", "Addresses and ports that cannot be listened on.")


class Userspace:
    """Serves the plan in this process, on addresses of its network namespace, while the context is entered.

    The addresses stay afterwards, so that clients get a refusal and no timeout.
    """

    def __init__(
        self, settings: Settings, *, addresses: Addresses | None = None, clock: Clock | None = None
    ) -> None:
        self._settings = settings
        self._addresses = addresses or Device()
        self._clock = clock or RealClock()
        self._background = Background("relay")
        self._director = Director(settings, self._clock, Random())
        self._relays = Relays(self._director, self._background)
        self._flows = Flows(self._director)
        self._plan = Plan()
        self._open: dict[Frontend, TcpListener | UdpListener] = {}
        self._foreign: frozenset[str] = frozenset()
        self._problems = Lasting(log)

    async def __aenter__(self) -> Userspace:
        await self._background.__aenter__()
        self._background.spawn("expiry", forever("expiry", self._expire, EXPIRY, clock=self._clock))
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        for frontend in list(self._open):
            self._open.pop(frontend).close()
        await self._background.__aexit__(kind, error, trace)

    async def program(self, old: Any, new: Plan) -> bool:
        """Serve `new`. True if that changed anything, or if `old` is None.

        A port that cannot be opened is logged and tried again; the others are still served. Raises OSError,
        TimeoutError when the node's addresses cannot be changed.
        """
        changed = new != self._plan or old is None
        for full_name in sorted(set(new.unserved) - set(self._plan.unserved)):
            log.warning("not served: mode userspace relays TCP and UDP only", extra={"service": full_name})
        self._plan = new
        await self._converge(await self._addresses.held())
        return changed

    async def differences(self, programmed: Plan) -> list[str]:
        """Our addresses that another program has removed.

        It also starts to serve new addresses of the node, and tries again to open ports that failed.
        """
        held = await self._addresses.held()
        missing = programmed.addresses - self._foreign - held.ours - held.own
        if not missing:
            await self._converge(held)
        return [f"address {address}" for address in sorted(missing)]

    async def _converge(self, held: Assigned) -> None:
        foreign = compiler.foreign(self._plan, held.own, held.networks, self._settings)
        for ip in sorted(foreign - self._foreign):
            log.warning(
                "not served: other machines or pods have the addresses of that network", extra={"ip": ip}
            )
        self._foreign = foreign
        wanted = self._plan.addresses - held.own - foreign
        missing = wanted - held.ours
        await self._addresses.change(missing, ())
        self._director.own = held.own | held.ours | missing
        frontends = compiler.listeners(self._plan, held.own, self._settings)
        await self._listen(
            {frontend: route for frontend, route in frontends.items() if frontend.ip not in foreign}
        )
        # An address must stay while an open connection uses it.
        await self._addresses.change((), held.ours - wanted - self._relays.addresses)

    async def _listen(self, wanted: dict[Frontend, Route]) -> None:
        changes = compiler.difference({frontend: each.route for frontend, each in self._open.items()}, wanted)
        for frontend in changes.closed:
            self._open.pop(frontend).close()
        for frontend, route in changes.rerouted.items():
            self._open[frontend].reroute(route)
        failed: dict[Frontend, str] = {}
        for frontend, route in changes.opened.items():
            listener = self._listener(frontend, route)
            try:
                await listener.open()
            except OSError as error:
                failed[frontend] = str(error)
            else:
                self._open[frontend] = listener
        self._warn(failed)

    def _listener(self, frontend: Frontend, route: Route) -> TcpListener | UdpListener:
        if frontend.protocol == "tcp":
            return TcpListener(frontend, route, self._relays)
        return UdpListener(frontend, route, self._flows)

    def _warn(self, failed: dict[Frontend, str]) -> None:
        for frontend, stderr in failed.items():
            self._problems.warning(
                f"cannot listen on {frontend.ip}:{frontend.port}/{frontend.protocol}: {stderr}"
            )
        _listening.set(len(self._open))
        _unopened.set(len(failed))

    async def _expire(self) -> None:
        self._flows.expire()
