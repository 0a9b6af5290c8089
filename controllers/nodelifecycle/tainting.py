"""Keeps a node's NoSchedule taints in line with its conditions and `spec.unschedulable`.

It reacts to each change at once: a node that has become ready gets pods immediately, a
cordoned one gets none. It also keeps the beta labels for OS and architecture, which old manifests select.
"""

from __future__ import annotations

from typing import ClassVar

from apimachinery import objects
from apimachinery.api import Node
from controllers.nodelifecycle import nodetaints
from controllers.runtime import Context, Controller, ignore_not_found
from kubeclient.resources import NODES

WORKERS = 8


def compute_beta_labels(node: Node) -> dict[str, str]:
    """The beta labels that the node lacks, or that differ from the stable ones (`reconcileNodeLabels`)."""
    labels = objects.labels(node)
    changes = {}
    for stable in ("kubernetes.io/os", "kubernetes.io/arch"):
        beta = f"beta.{stable}"
        if stable in labels and labels.get(beta) != labels[stable]:
            changes[beta] = labels[stable]
    return changes


def compute_update(node: Node, now: float) -> Node | None:
    """A copy of the node with the right taints and labels; None if it has them."""
    taints = nodetaints.compute_no_schedule(node, now)
    beta_labels = compute_beta_labels(node)
    if taints is None and not beta_labels:
        return None
    labels = {**objects.labels(node), **beta_labels}
    labeled: Node = {**node, "metadata": {**objects.meta(node), "labels": labels}}
    return labeled if taints is None else nodetaints.with_taints(labeled, taints)


class NodeTaintController(Controller):
    """A part of the node lifecycle controller. Keys are nodes."""

    name: ClassVar[str] = "node-lifecycle-controller-taints"
    queue_name: ClassVar[str] = "node_lifecycle_controller"
    account: ClassVar[str] = "node-controller"

    def __init__(self, ctx: Context) -> None:
        super().__init__(ctx, workers=WORKERS, component="node-controller")
        self.nodes = self.watch(NODES, self._on_node)

    async def sync(self, key: str) -> float | None:
        node = self.nodes.store.get(key)
        if node is None:
            return None
        updated = compute_update(node, self.clock.now())
        if updated is not None:
            await ignore_not_found(self.client.update(NODES, updated))
        return None

    def _on_node(self, node: Node) -> None:
        """Enqueue the node only if it needs a change: most updates are heartbeats."""
        if compute_update(node, self.clock.now()) is not None:
            self.queue.add(objects.name(node))
