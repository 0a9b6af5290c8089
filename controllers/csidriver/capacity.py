"""Publishes the free storage of a node: what external-provisioner does with `--enable-capacity`.

For each storage class of the driver there is a CSIStorageCapacity per node. The scheduler reads them before
it chooses a node for a new volume (KEP-1472).
"""

from __future__ import annotations

import hashlib
from typing import Any, ClassVar

from apimachinery import objects as o
from apimachinery.api import Node
from apimachinery.objects import Object
from componentbase.csi.client import invoke
from componentbase.csi.pb import csi_pb2 as pb
from componentbase.failures import Contained
from controllers.localpath.plan import Settings
from controllers.runtime import Context, Periodic, ignore_not_found
from kubeclient.resources import CSISTORAGECAPACITIES, NODES, STORAGECLASSES

PERIOD = 60.0  # seconds between two looks at the disk
MANAGER = "csi.storage.k8s.io/managed-by"
DRIVER = "csi.storage.k8s.io/drivername"
STEP = 1 << 24  # smaller changes of the free space, in bytes, are not written


def new_capacity(storage_class: str, free: int, node: Node, topology: pb.Topology, driver: str) -> Object:
    """The object for one class on one node. It is deleted together with the Node."""
    digest = hashlib.sha256(f"{storage_class}/{o.name(node)}".encode()).hexdigest()[:10]
    owner = {"apiVersion": "v1", "kind": "Node", "name": o.name(node), "uid": o.uid(node)}
    return {
        "apiVersion": CSISTORAGECAPACITIES.api_version,
        "kind": CSISTORAGECAPACITIES.kind,
        "metadata": {
            "name": f"csisc-{digest}",
            "labels": {MANAGER: f"external-provisioner-{o.name(node)}", DRIVER: driver},
            "ownerReferences": [owner],
        },
        "storageClassName": storage_class,
        "nodeTopology": {"matchLabels": dict(topology.segments)},
        "capacity": f"{free // STEP * STEP >> 20}Mi",
    }


class CapacityController(Periodic):
    """Compares the objects of this node with the disk. `driver` is the stub of the Controller service."""

    name: ClassVar[str] = "csi-capacity"

    def __init__(
        self, ctx: Context, settings: Settings, driver: Any, node: str, topology: pb.Topology
    ) -> None:
        super().__init__(ctx, period=PERIOD, component=settings.provisioner)
        self.settings, self.driver, self.node, self.topology = settings, driver, node, topology
        self.classes = ctx.informers.informer(STORAGECLASSES)
        self.classes.add_handler(self.wake, self.wake, self.wake)

    async def step(self) -> None:
        node = await ignore_not_found(self.client.get(NODES, self.node))
        if node is None:
            return
        response = await invoke(self.driver, "GetCapacity", pb.GetCapacityRequest(), 15.0)
        mine = [c for c in self.classes.store.list() if c.get("provisioner") == self.settings.provisioner]
        wanted = {}
        for each in mine:
            made = new_capacity(
                o.name(each), response.available_capacity, node, self.topology, self.settings.provisioner
            )
            wanted[o.name(made)] = made
        selector = f"{MANAGER}=external-provisioner-{self.node},{DRIVER}={self.settings.provisioner}"
        found = await self.client.list(CSISTORAGECAPACITIES, self.settings.namespace, label_selector=selector)
        held = {o.name(each): each for each in found["items"]}
        for name, made in wanted.items():
            with Contained(self.log, "capacity not published", key=name):
                if name not in held:
                    await self.client.create(CSISTORAGECAPACITIES, made, self.settings.namespace)
                elif held[name].get("capacity") != made["capacity"]:
                    await self.client.update(
                        CSISTORAGECAPACITIES, {**held[name], "capacity": made["capacity"]}
                    )
        for name in held.keys() - wanted.keys():
            with Contained(self.log, "capacity not withdrawn", key=name):
                await ignore_not_found(
                    self.client.delete(CSISTORAGECAPACITIES, name, self.settings.namespace)
                )
