"""Marks pods on silent nodes as not ready, so that Services stop sending traffic to them.

Keys are pods. Several workers write each pod on its own, because a zone of many nodes has thousands of pods.
So neither a conflict of one pod nor the check of the next node has to wait for all others.

Upstream: `MarkPodsNotReady` in `pkg/controller/util/node`.
"""

from __future__ import annotations

from typing import ClassVar

from apimachinery import objects
from apimachinery.api import Node, Pod, PodCondition
from componentbase.log import V2
from controllers import pods
from controllers.runtime import Context, Controller, on_node
from kubeclient.resources import NODES, PODS

WORKERS = 8
RECHECK_DELAY = 10.0  # seconds; a kubelet that is back has reported its node by then


def compute_not_ready(pod: Pod, node: Node | None, now: float) -> list[PodCondition] | None:
    """The pod's conditions with Ready set to False; None when nothing has to change.

    A node without a Ready condition has not reported yet, so its pods keep theirs.
    """
    ready = objects.condition(pod, "Ready")
    if ready is None or ready.get("status") != "True" or not is_unreachable(node):
        return None
    condition: PodCondition = {**ready, "status": "False", "lastTransitionTime": objects.format_time(now)}
    return objects.set_condition(objects.status(pod).get("conditions") or [], condition)


def is_unreachable(node: Node | None) -> bool:
    """True if the node was found silent. A kubelet that reports NotReady still reports its pods itself."""
    return node is not None and objects.condition_status(node, "Ready") == "Unknown"


class PodReadinessController(Controller):
    """A part of the node lifecycle controller."""

    name: ClassVar[str] = "node-lifecycle-controller-pods"
    queue_name: ClassVar[str] = "node_lifecycle_controller_pods"
    account: ClassVar[str] = "node-controller"

    def __init__(self, ctx: Context) -> None:
        super().__init__(ctx, workers=WORKERS, component="node-controller")
        self.nodes = ctx.informers.informer(NODES)
        self.nodes.add_handler(self._on_node, lambda _, new: self._on_node(new))
        self.pods = ctx.informers.informer(PODS)
        self.pods.add_handler(self._on_pod, self._on_pod_update)

    async def sync(self, key: str) -> float | None:
        pod = self.pods.store.get(key)
        if pod is None:
            return None
        conditions = compute_not_ready(pod, self.nodes.store.get(pods.node_name(pod)), self.clock.now())
        if conditions is None:
            return None
        self.log.log(V2, "Updating ready status of pod to false", extra={"pod": key})
        if await self.write_status(PODS, pod, {**objects.status(pod), "conditions": conditions}):
            self.warn(pod, PODS, "NodeNotReady", "Node is not ready")
        return None

    def _on_node(self, node: Node) -> None:
        if is_unreachable(node):
            for pod in on_node(self.pods, objects.name(node)):
                self._enqueue_ready(pod)

    def _on_pod(self, pod: Pod) -> None:
        if is_unreachable(self.nodes.store.get(pods.node_name(pod))):
            self._enqueue_ready(pod)

    def _on_pod_update(self, old: Pod, new: Pod) -> None:
        """A kubelet that lives sets Ready again at once. Without a delay, both would write without end."""
        if pods.is_ready(new) and is_unreachable(self.nodes.store.get(pods.node_name(new))):
            self.queue.add_after(objects.key(new), RECHECK_DELAY)

    def _enqueue_ready(self, pod: Pod) -> None:
        if pods.is_ready(pod):
            self.enqueue(pod)
