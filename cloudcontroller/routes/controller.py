"""The route loop: compares the cloud's routes with the nodes' pod CIDRs.

It runs every `--route-reconciliation-period`.
"""

from __future__ import annotations

from typing import ClassVar

from apimachinery import errors, nodenetwork
from apimachinery import objects as o
from apimachinery.api import Node
from cloudcontroller.cloud import CloudError, Route
from cloudcontroller.routes.plan import compute_plan, network_condition
from cloudcontroller.runtime import Context, Periodic
from componentbase.failures import Contained
from kubeclient.manager.loops import ignore_not_found
from kubeclient.resources import NODES


class RouteController(Periodic):
    """Keeps the cloud's routes in line with the nodes. A new or changed node triggers a pass at once."""

    name: ClassVar[str] = "node-route-controller"

    def __init__(self, ctx: Context) -> None:
        super().__init__(ctx, period=ctx.options.route_reconciliation_period, component="route_controller")
        self.cloud = ctx.options.cloud
        self.nodes = ctx.informers.informer(NODES)
        self.nodes.add_handler(self.wake, self._on_update, self.wake)

    async def step(self) -> None:
        nodes = self.nodes.store.list()
        plan = compute_plan(nodes, await self.cloud.list_routes(), self.ctx.options.cluster_cidr)
        for route in plan.delete:
            self.log.info("deleting route", extra={"cidr": route.cidr, "via": route.target})
            with Contained(self.log, "route not deleted", cidr=route.cidr):
                await self.cloud.delete_route(route)
        failed = {route for route in plan.create if not await self._created(route, nodes)}
        for node in nodes:
            for text in nodenetwork.unusable(node):
                self.log.warning("no route for an invalid value", extra={"node": o.name(node), "value": text})
            mine = plan.wanted[o.name(node)]
            if mine:
                with Contained(self.log, "node not updated", node=o.name(node)):
                    await self._set_condition(node, routed=not failed.intersection(mine))

    async def _created(self, route: Route, nodes: list[Node]) -> bool:
        try:
            await self.cloud.create_route(route)
        except CloudError as error:
            self.log.warning("route not created: %s", error, extra={"cidr": route.cidr})
            node = next((n for n in nodes if route.cidr in (n["spec"].get("podCIDRs") or ())), None)
            if node is not None:
                text = f"Could not create route for node {o.name(node)} {route.cidr}: {error}"
                self.event(node, NODES, "FailedToCreateRoute", text, "Warning")
            return False
        self.log.info("created route", extra={"cidr": route.cidr, "via": route.target})
        return True

    async def _set_condition(self, node: Node, *, routed: bool) -> None:
        conditions = network_condition(node, routed, self.clock.now())
        if conditions is None:
            return
        version = {"uid": o.uid(node), "resourceVersion": node["metadata"]["resourceVersion"]}
        body = {"metadata": version, "status": {"conditions": conditions}}
        try:
            patched = self.client.patch(NODES, o.name(node), body, subresource="status")
            await ignore_not_found(patched)
        except errors.StatusError as error:
            if not errors.is_conflict(error):
                raise
            self.wake()  # the kubelet has changed the node in the meantime: check again

    def _on_update(self, old: Node, new: Node) -> None:
        addresses = [(side.get("status") or {}).get("addresses") for side in (old, new)]
        ranges = [(side.get("spec") or {}).get("podCIDRs") for side in (old, new)]
        if ranges[0] != ranges[1] or addresses[0] != addresses[1]:
            self.wake()
