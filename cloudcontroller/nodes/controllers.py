"""Two loops over Nodes: one initializes new nodes, the other deletes nodes without an instance."""

from __future__ import annotations

from typing import ClassVar

from apimachinery import objects as o
from apimachinery.api import Node
from apimachinery.objects import Object
from cloudcontroller.cloud import CloudError
from cloudcontroller.nodes import plan
from cloudcontroller.nodes.taints import SHUT_DOWN, UNINITIALIZED, has_taint, without_taint
from cloudcontroller.runtime import Context, Periodic
from componentbase import tasks
from componentbase.failures import Contained
from kubeclient.manager.loops import ignore_not_found
from kubeclient.resources import NODES


class NodeController(Periodic):
    """Sets a node's providerID, labels and addresses, then removes the taint that kept pods away.

    All nodes are checked again every `--node-status-update-frequency`.
    """

    name: ClassVar[str] = "cloud-node-controller"

    def __init__(self, ctx: Context) -> None:
        super().__init__(ctx, period=ctx.options.node_status_update_frequency)
        self.cloud = ctx.options.cloud
        self.nodes = ctx.informers.informer(NODES)
        self.nodes.add_handler(self.wake, self._on_update, lambda _: None)

    def _on_update(self, old: Node, new: Node) -> None:
        if has_taint(new, UNINITIALIZED) or o.labels(old) != o.labels(new):
            self.wake()

    async def step(self) -> None:
        for node in self.nodes.store.list():
            with Contained(self.log, "node not updated", node=o.name(node)) as attempt:
                await ignore_not_found(self._look_at(node))
            if attempt.failed:
                self.clock.call_later(self.ctx.options.node_monitor_period, self.wake)

    async def _look_at(self, node: Node) -> None:
        name = o.name(node)
        instance = await self.cloud.instance(name, plan.provider_id(node))
        if instance is None:
            if has_taint(node, UNINITIALIZED):
                raise CloudError(f"no instance of the name {name}")
            return
        addresses = plan.addresses(node, instance)
        if addresses is not None:
            # This must be a merge patch: a strategic one would merge the list with the old one.
            change = {"status": {"addresses": addresses}}
            node = await self.client.patch(NODES, name, change, subresource="status")
        if body := plan.initialisation(node, instance):
            # The whole list of taints is replaced, so this must fail if somebody has changed it. The
            # conflict means that there is a new event, and so another pass.
            body.setdefault("metadata", {})["resourceVersion"] = node["metadata"]["resourceVersion"]
            await self.client.patch(NODES, name, body)
            self.log.info("node initialized", extra={"node": name, "id": instance.provider_id})


class NodeLifecycleController(Periodic):
    """Checks silent nodes every `--node-monitor-period`.

    A node without an instance is deleted. A node whose instance is switched off has a taint until
    it is on again.
    """

    name: ClassVar[str] = "cloud-node-lifecycle-controller"

    def __init__(self, ctx: Context) -> None:
        super().__init__(ctx, period=ctx.options.node_monitor_period)
        self.cloud = ctx.options.cloud
        self.nodes = ctx.informers.informer(NODES)

    async def step(self) -> None:
        nodes = iter(self.nodes.store.list())  # the workers share it

        async def work() -> None:
            for node in nodes:
                with Contained(self.log, "node not checked", node=o.name(node)):
                    await ignore_not_found(self._look_at(node))

        await tasks.all_of(work() for _ in range(self.ctx.options.concurrent_node_lifecycle_syncs))

    async def _look_at(self, node: Node) -> None:
        if not plan.is_silent(node):
            if has_taint(node, SHUT_DOWN):
                await self._set_taints(node, without_taint(node, SHUT_DOWN))
            return
        if has_taint(node, UNINITIALIZED):
            return  # not initialized yet, so it may not belong to this cloud
        instance = await self.cloud.instance(o.name(node), plan.provider_id(node))
        if instance is None:
            await self._delete(node)
        elif await self.cloud.is_shut_down(instance):
            taints = plan.with_shutdown_taint(node, self.clock.now())
            if taints is not None:
                await self._set_taints(node, taints)

    async def _delete(self, node: Node) -> None:
        name = o.name(node)
        text = f"Deleting node {name} because it does not exist in the cloud provider"
        self.event(node, NODES, "DeletingNode", text)
        self.log.info("deleting node: it is not in the cloud", extra={"node": name})
        await self.client.delete_object(NODES, node)

    async def _set_taints(self, node: Node, taints: list[Object]) -> None:
        version = {"resourceVersion": node["metadata"]["resourceVersion"]}
        body = {"metadata": version, "spec": {"taints": taints or None}}
        await self.client.patch(NODES, o.name(node), body)
