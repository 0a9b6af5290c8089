"""The interfaces of a cloud: instances, routes and load balancers.

They follow Kubernetes' `cloudprovider.Interface`. Each call is idempotent: if the manager is killed
after a call and before it records the result, the next one simply repeats the call.
"""

from __future__ import annotations

from dataclasses import dataclass
from ipaddress import IPv4Address
from typing import Protocol

from kubeclient.manager.loops import TryAgain


class CloudError(TryAgain):
    """The cloud refused or failed; the message names the call and the reason."""


@dataclass(frozen=True, slots=True, order=True)
class Route:
    """Packets for `cidr` go to the node with the InternalIP `target`."""

    cidr: str
    target: str


@dataclass(frozen=True, slots=True)
class Instance:
    """A machine of the cloud. `provider_id` is the Node's providerID, for example `lab://lab/worker-0`."""

    provider_id: str
    addresses: tuple[tuple[str, str], ...]  # (type, address) as in NodeAddress
    instance_type: str = ""
    zone: str = ""
    region: str = ""


@dataclass(frozen=True, slots=True, order=True)
class Listener:
    """Protocol ("TCP", "UDP", "SCTP") and port that a balancer accepts."""

    protocol: str
    port: int


@dataclass(frozen=True, slots=True)
class Balancer:
    """One load balancer: an address, its listeners, and the InternalIPs of the nodes behind it.

    A node gets traffic only while `http://<node>:<health_port><health_path>` returns 200.
    """

    address: str
    listeners: tuple[Listener, ...]
    targets: tuple[str, ...]
    health_port: int
    health_path: str


class Instances(Protocol):
    """The machines of the cloud. Both methods raise CloudError."""

    async def instance(self, name: str, provider_id: str) -> Instance | None:
        """The machine of a node, by name and, if it has one, by provider id; None when it does not exist."""
        ...

    async def is_shut_down(self, instance: Instance) -> bool:
        """True if the machine exists but does not run."""
        ...


class Routes(Protocol):
    """Routes between nodes. All methods raise CloudError."""

    async def list_routes(self) -> list[Route]:
        """The routes that this cluster has created."""
        ...

    async def create_route(self, route: Route) -> None:
        """Create the route. It replaces one for the same CIDR."""
        ...

    async def delete_route(self, route: Route) -> None:
        """Delete the route; a missing one is no error."""
        ...


class Balancers(Protocol):
    """Load balancers. All methods except `pool` raise CloudError."""

    @property
    def pool(self) -> tuple[IPv4Address, ...]:
        """The cloud's addresses for balancers; none when it has no balancers."""
        ...

    async def list_balancers(self) -> list[str]:
        """The addresses that are announced now."""
        ...

    async def ensure_balancer(self, balancer: Balancer) -> None:
        """Create the balancer for this address, or update the existing one."""
        ...

    async def delete_balancer(self, address: str) -> None:
        """Delete the balancer; a missing one is no error."""
        ...


class Cloud(Instances, Routes, Balancers, Protocol):
    """All interfaces of a cloud."""

    async def run(self) -> None:
        """Endless work of the cloud, such as health checks of nodes. It runs while the manager leads."""
        ...
