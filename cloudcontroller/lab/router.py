"""The cloud's router: a network namespace of this machine, in which routes are kernel routes.

Our routes have their own protocol numbers, and our rules their own table. So nothing else in the router is
ever listed, changed or removed.
"""

from __future__ import annotations

import asyncio
import ipaddress
from collections.abc import Iterable, Sequence

import orjson

from cloudcontroller.cloud import Balancer, CloudError, Route
from componentbase import programs

NODE_ROUTES = "201"  # rtnetlink protocol numbers 200-255 are free for such uses
BALANCER_ROUTES = "202"
TABLE = "ip hardway-balancers"
TIMEOUT = 10.0  # seconds for one command


class Router:
    """Runs `ip` and `nft` inside the router's namespace; only the child process enters it."""

    def __init__(self, netns: str) -> None:
        self._netns = netns

    async def links(self) -> set[str]:
        """The names of the router's interfaces.

        Each is the name of the host at the other end of the cable.
        """
        found = orjson.loads(await self._run("ip", "-j", "link", "show") or b"[]")
        return {str(each["ifname"]) for each in found}

    # -- routes to pods --------------------------------------------------------------------------------------

    async def list_routes(self) -> list[Route]:
        """Routes to pod CIDRs. Raises CloudError, as all methods here do."""
        found = await self._shown(NODE_ROUTES)
        return sorted(Route(_with_mask(r["dst"]), r["gateway"]) for r in found if "gateway" in r)

    async def create_route(self, route: Route) -> None:
        """Create the route, or replace the one for the same CIDR."""
        await self._run("ip", "route", "replace", route.cidr, "via", route.target, "proto", NODE_ROUTES)

    async def delete_route(self, route: Route) -> None:
        """Delete the route; a missing one is no error."""
        await self._delete(route.cidr, "via", route.target, "proto", NODE_ROUTES)

    # -- routes to balancers ---------------------------------------------------------------------------------

    async def announced(self) -> list[str]:
        """The addresses of balancers that have a route."""
        return sorted(str(each["dst"]) for each in await self._shown(BALANCER_ROUTES))

    async def announce(self, address: str, gateways: Sequence[str]) -> None:
        """Distribute connections to `address` over the gateways.

        Without any, it is unreachable for senders.
        """
        await self._run("ip", "route", "replace", *route_words(address, gateways))

    async def withdraw(self, address: str) -> None:
        """Delete the route to the address; a missing one is no error."""
        await self._delete(address, "proto", BALANCER_ROUTES)

    async def listen(self, pool: ipaddress.IPv4Network, balancers: Iterable[Balancer]) -> None:
        """Accept only the balancers' listeners on addresses of the pool, replaced in one transaction."""
        await self._run("nft", "-f", "-", stdin=listener_rules(pool, balancers).encode())

    # -- commands --------------------------------------------------------------------------------------------

    async def _shown(self, protocol: str) -> list[dict[str, str]]:
        # Without `table all`, ip shows only IPv4.
        output = await self._run("ip", "-j", "route", "show", "table", "all", "proto", protocol)
        return list(orjson.loads(output or b"[]"))

    async def _delete(self, *words: str) -> None:
        try:
            await self._run("ip", "route", "del", *words)
        except CloudError as error:
            if "No such process" not in str(error):  # ESRCH: the route is not there
                raise

    async def _run(self, *arguments: str, stdin: bytes | None = None) -> bytes:
        command = ("nsenter", f"--net={self._netns}", *arguments)
        try:
            async with asyncio.timeout(TIMEOUT):
                status, output, complaint = await programs.run(command, stdin)
        except TimeoutError:
            raise CloudError(f"{' '.join(command)}: no response within {TIMEOUT:g}s") from None
        except OSError as error:
            raise CloudError(f"{' '.join(command)}: {error}") from error
        if status:
            raise CloudError(f"{' '.join(command)}: exit {status}: {complaint}")
        return output


def _with_mask(destination: str) -> str:
    return destination if "/" in destination else str(ipaddress.ip_network(destination))


def route_words(address: str, gateways: Sequence[str]) -> list[str]:
    """The arguments of `ip route replace` for an announcement. Pure."""
    head = [f"{address}/32", "proto", BALANCER_ROUTES]
    if not gateways:
        return ["unreachable", *head]
    if len(gateways) == 1:
        return [*head, "via", gateways[0]]
    return [*head, *(word for gateway in gateways for word in ("nexthop", "via", gateway))]


def listener_rules(pool: ipaddress.IPv4Network, balancers: Iterable[Balancer]) -> str:
    """The router's table for balancers, as input of `nft -f`. It replaces the old table. Pure."""
    listened = sorted(
        f"{balancer.address} . {listener.protocol.lower()} . {listener.port}"
        for balancer in balancers
        for listener in balancer.listeners
    )
    elements = f"elements = {{ {', '.join(listened)} }};" if listened else ""
    return f"""\
table {TABLE}
delete table {TABLE}
table {TABLE} {{
    set listeners {{
        type ipv4_addr . inet_proto . inet_service
        {elements}
    }}
    chain forward {{
        type filter hook forward priority filter; policy accept;
        ip daddr . meta l4proto . th dport @listeners accept
        ip daddr {pool} reject with icmp type port-unreachable
    }}
}}
"""
