"""The agent of the overlay network: flags, and the loop that keeps the device in line with the Nodes.

apiserver --list+watch--> Nodes --plan--> tables --device--> kernel

It runs on each node, and on the router for all senders that are no nodes. The entries outlive the process.
"""

from __future__ import annotations

import asyncio
import ipaddress
import logging
import os
import sys
from collections.abc import Sequence
from pathlib import Path
from typing import NamedTuple

from apimachinery import atomicfile, nodenetwork
from apimachinery.api import Node
from componentbase import flags, tasks, version
from componentbase import log as logs
from componentbase.backoff import Backoff
from componentbase.log import Lasting
from componentbase.tasks import wait_at_most
from kubeclient.informer import InformerFactory
from kubeclient.reload import reconnecting
from kubeclient.resources import NODES
from kubeclient.rest import RestClient
from kubeproxy.overlay.device import Device
from kubeproxy.overlay.plan import compute_tables, place

log = logging.getLogger(__name__)

AGENT = "overlay"
# Seconds between comparisons with the kernel's tables, which other programs may change.
PERIOD = 30.0


class CniConfig(NamedTuple):
    """The CNI configuration of a node that has no other: a template, and the folder for the result."""

    template: Path
    folder: Path

    def write(self, pod_cidr: str) -> None:
        """Blocks. Raises OSError."""
        content = self.template.read_bytes().replace(b"$POD_CIDR", pod_cidr.encode())
        atomicfile.write_if_changed(self.folder / self.template.name, content)


def declare_flags() -> flags.Flags:
    """All flags; any other is refused by name."""
    declared = flags.Flags(
        AGENT, "Carries packets for pods of other nodes through a tunnel.", version=version.GIT_VERSION
    )
    declared.string(
        "kubeconfig", "", "The kubeconfig of a user who may list and watch Nodes. A pod needs none."
    )
    declared.string("node-ip", "", "The IPv4 address of this host, at which the tunnels end.")
    declared.strings(
        "tunnel-ends", (), "More hosts with tunnels than the nodes and those in the network of this host."
    )
    declared.string("netns", "", "The network namespace to work in, if it is not that of the process.")
    declared.string(
        "cni-template", "", "A file to copy to --cni-conf-dir, with this node's range for $POD_CIDR."
    )
    declared.string("cni-conf-dir", "/etc/cni/net.d", "The runtime's folder of CNI configurations.")
    declared.integer("v", 0, "Log verbosity.", short="v")
    return declared


def main(argv: Sequence[str]) -> int:
    """Run until SIGTERM. Returns 2 for unusable flags."""
    values = declare_flags().parse(argv)
    logs.setup(AGENT, values.v)
    try:
        own = str(ipaddress.IPv4Address(values.node_ip))
    except ValueError:
        print(f"{AGENT}: --node-ip must be an IPv4 address, not {values.node_ip!r}", file=sys.stderr)
        return 2
    if not values.kubeconfig and "KUBERNETES_SERVICE_HOST" not in os.environ:
        print(f"{AGENT}: --kubeconfig is required", file=sys.stderr)
        return 2
    cni = CniConfig(Path(values.cni_template), Path(values.cni_conf_dir)) if values.cni_template else None
    return tasks.run(lambda: run(values.kubeconfig, Device(own, values.netns), values.tunnel_ends, cni))


async def run(
    kubeconfig: str, device: Device, ends: Sequence[str] = (), cni: CniConfig | None = None
) -> None:
    """Run until cancelled. When the kubeconfig is replaced, the connection is opened again."""

    async def serve() -> None:
        async with RestClient.connect(kubeconfig, user_agent=AGENT) as client:
            await Controller(client, device, ends, cni).run()

    await reconnecting(kubeconfig, serve)


class Controller:
    """Keeps the device in line with the Nodes."""

    def __init__(
        self, client: RestClient, device: Device, ends: Sequence[str] = (), cni: CniConfig | None = None
    ) -> None:
        self._device, self._ends, self._cni = device, ends, cni
        self._problems = Lasting(log)
        self._factory = InformerFactory(client)
        self._nodes = self._factory.informer(NODES)
        self._nodes.add_handler(self._touch, self._compare, self._touch)
        self._changed = asyncio.Event()

    async def run(self) -> None:
        """Run until cancelled. Nothing is changed before all Nodes have been listed."""
        async with asyncio.TaskGroup() as group:
            group.create_task(self._factory.run(), name="informers")
            await self._factory.until_synced(AGENT)
            backoff = Backoff(1.0, PERIOD)
            while True:
                self._changed.clear()
                delay = PERIOD
                try:
                    await self.sync()
                    backoff.reset()
                except (OSError, TimeoutError) as error:
                    delay = backoff.next()
                    log.error("tunnels not up to date: %s", error, extra={"retry": f"{delay:.1f}s"})
                await wait_at_most(delay, self._changed)

    async def sync(self) -> None:
        """Compare once, and repair every difference. Raises OSError, TimeoutError."""
        if await self._device.ensure():
            log.info("created the device", extra={"address": self._device.own})
        await self._close_to_pods()
        for node in self._nodes.store.list():
            for text in nodenetwork.unusable(node):
                fields = {"node": node["metadata"]["name"], "value": text}
                log.warning("no tunnel for an invalid value", extra=fields)
        present = await self._device.tables()
        wanted = compute_tables(self._nodes.store.list(), self._device.own, present)
        if wanted != present:
            await self._device.change(present, wanted)
            log.info("tunnels changed", extra={"before": len(present.routes), "now": len(wanted.routes)})
        if self._cni:
            ranges = dict(map(place, self._nodes.store.list())).get(self._device.own)
            if not ranges:
                raise OSError("this node has no spec.podCIDR; kubeadm init needs --pod-network-cidr for that")
            await asyncio.to_thread(self._cni.write, ranges[0])

    async def _close_to_pods(self) -> None:
        """Keep pods out of the tunnels. Without nftables, there are tunnels all the same, and a warning."""
        try:
            nodes = (place(node)[0] for node in self._nodes.store.list())
            await self._device.close_to_pods({*self._ends, *filter(None, nodes)})
        except (OSError, TimeoutError) as error:
            self._problems.warning(f"pods can send into the tunnels, and so evade NetworkPolicies: {error}")

    def _touch(self, _: Node) -> None:
        self._changed.set()

    def _compare(self, old: Node, new: Node) -> None:
        if place(old) != place(new):
            self._changed.set()
