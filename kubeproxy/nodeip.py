"""Finds the address that `nodePortAddresses: [primary]` means. Upstream: `GetNodeHostIPs`."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Mapping

from apimachinery import objects as o
from apimachinery.api import Node
from apimachinery.errors import StatusError
from componentbase.backoff import Backoff
from componentbase.clock import Clock
from componentbase.tasks import until_one_returns
from kubeclient.informer import Informer
from kubeclient.resources import NODES
from kubeclient.rest import ConnectionFailed, RestClient
from kubeproxy.family import IPV4, IPFamily

log = logging.getLogger(__name__)


def primary_ip(node: Node, family: IPFamily = IPV4) -> str | None:
    """The Node's first internal address of this family, or else its first external one."""
    for kind in ("InternalIP", "ExternalIP"):
        for each in o.status(node).get("addresses") or ():
            if each["type"] == kind and family.has(each["address"]):
                return each["address"]
    return None


async def wait_for_primary_ip(
    client: RestClient, name: str, clock: Clock, family: IPFamily = IPV4
) -> str | None:
    """The proxy may start before the kubelet has registered its Node. That need not have IPv6."""
    backoff = Backoff(0.5, 10.0)
    while True:
        try:
            node = await client.get(NODES, name)
            if primary_ip(node):
                return primary_ip(node, family)
            problem = "the Node has no IPv4 address yet"
        except (StatusError, ConnectionFailed) as error:
            problem = str(error)
        log.warning("Waiting for the primary address of the node", extra={"node": name, "err": problem})
        await clock.sleep(backoff.next())


def ranges_of(address: str | None, family: IPFamily) -> tuple[str, ...]:
    """The ranges of node ports. Without an address only the loopback is left, where none is served."""
    return family.ranges([address or family.loopback])


async def wait_for_change(client: RestClient, name: str, served: Mapping[IPFamily, tuple[str, ...]]) -> None:
    """Wait until the Node has other primary addresses than those `served`. To have none is no change."""
    changed = asyncio.Event()

    def compare(node: Node) -> None:
        current = {family: ranges_of(primary_ip(node, family), family) for family in served}
        if primary_ip(node) and current != served:
            changed.set()

    informer: Informer[Node] = Informer(client, NODES, field_selector=f"metadata.name={name}")
    informer.add_handler(compare, lambda _, new: compare(new))
    await until_one_returns(informer.run(), changed.wait())
