"""Taint-based eviction: deletes pods that do not tolerate a NoExecute taint.

This happens at once or after the pod's `tolerationSeconds`. Time in which the machine slept does not count.
The whole cluster may have stood still before a manager got its lease, or got it back. So the manager gives an
unready node one grace period to report again, but no more than the pod tolerates.
"""

from __future__ import annotations

import math
from collections.abc import Sequence
from typing import ClassVar

from apimachinery import objects as o
from apimachinery.objects import Object
from apimachinery.tolerations import tolerates
from componentbase.log import V2
from controllers import pods
from controllers import taints as tt
from controllers.nodelifecycle.health import is_marked
from controllers.podgc import failed_status, patch_status
from controllers.runtime import Context, Controller, ignore_not_found, on_node
from kubeclient.informer import Informer
from kubeclient.resources import NODES, PODS


def tolerated_for(pod: Object, taints: Sequence[Object]) -> float:
    """The seconds for which a pod may stay on a node with these taints; infinite if it may stay for ever.

    For each taint the first matching toleration counts, and of those the shortest.
    """
    seconds = math.inf
    for taint in _executing(taints):
        found = next((each for each in o.spec(pod).get("tolerations") or () if tolerates(each, taint)), None)
        given = 0 if found is None else found.get("tolerationSeconds")
        seconds = seconds if given is None else min(seconds, max(given, 0))
    return seconds


def tainted_since(pod: Object, taints: Sequence[Object], now: float) -> float:
    """The start of a pod's wait: the time since which it has been on the node with all these taints.

    It comes from the objects, so a restarted manager does not start over. A taint without a time is new.
    """
    scheduled = o.parse_time((o.condition(pod, "PodScheduled") or {}).get("lastTransitionTime"))
    added = (o.parse_time(taint.get("timeAdded")) or now for taint in _executing(taints))
    return min(max(o.created_at(pod), scheduled, *added), now)


def _executing(taints: Sequence[Object]) -> list[Object]:
    return [taint for taint in taints if taint.get("effect") == tt.NO_EXECUTE]


class TaintEvictionController(Controller):
    """Evicts pods that do not tolerate a NoExecute taint of their node. The keys are pods.

    A pod is checked when it or its node's taints change, and when its time is over.
    """

    name: ClassVar[str] = "taint-eviction-controller"
    queue_name: ClassVar[str] = "noexec_taint_pod"
    account: ClassVar[str] = "node-controller"

    def __init__(self, ctx: Context) -> None:
        super().__init__(ctx, workers=8)
        self.nodes = ctx.informers.informer(NODES)
        self.nodes.add_handler(self._on_node, self._on_node_update, self._on_node_gone)
        self.pods: Informer = ctx.informers.informer(PODS)
        self.pods.add_handler(self.enqueue, self._on_pod_update, self._on_pod_gone)
        self._since: dict[str, float] = {}  # pod key -> monotonic start of its wait; later taints keep it
        self._started = self.clock.monotonic()

    async def run(self) -> None:
        self._started = self.clock.monotonic()
        await super().run()

    async def sync(self, key: str) -> float | None:
        pod = self.pods.store.get(key)
        node = self.nodes.store.get(pods.node_name(pod)) if pod else None
        if pod is None or node is None or o.is_terminating(pod):
            return None
        now, seconds = self.clock.now(), tolerated_for(pod, tt.taints(node))
        if seconds == math.inf:
            if self._since.pop(key, None) is not None:
                self.log.log(V2, "Cancelling deletion of pod", extra={"pod": key})
                self.event(pod, PODS, "TaintManagerEviction", f"Cancelling deletion of Pod {key}")
            return None
        monotonic, waited = self.clock.monotonic(), now - tainted_since(pod, tt.taints(node), now)
        if key not in self._since:
            fields = {"pod": key, "node": o.name(node), "tolerationSeconds": seconds}
            self.log.log(V2, "Not all taints are tolerated for ever for pod on node", extra=fields)
        due = self._since.setdefault(key, monotonic - waited) + seconds
        if is_marked(node):
            leading_since = max(self._started, self.ctx.leading_since)
            due = max(due, leading_since + min(seconds, self.ctx.options.node_monitor_grace_period))
        if (left := due - monotonic) > 0:
            return left
        await self._evict(key, pod)
        return None

    async def _evict(self, key: str, pod: Object) -> None:
        self.event(pod, PODS, "TaintManagerEviction", f"Marking for deletion Pod {key}")
        reason, text = "DeletionByTaintManager", "Taint manager: deleting due to NoExecute taint"
        marked = {**failed_status(pod, reason, text, self.clock.now()), "phase": pods.phase(pod)}
        if await patch_status(self.client, pod, marked) is None:
            return
        self.log.info(
            "Deleting pod", extra={"controller": self.name, "pod": key, "node": pods.node_name(pod)}
        )
        options = {"preconditions": {"uid": o.uid(pod)}}
        await ignore_not_found(self.client.delete(PODS, o.name(pod), o.namespace(pod), options=options))

    def _on_node(self, node: Object) -> None:
        for pod in on_node(self.pods, o.name(node)):
            self.enqueue(pod)

    def _on_node_update(self, old: Object, new: Object) -> None:
        if o.spec(old).get("taints") != o.spec(new).get("taints"):
            self._on_node(new)

    def _on_node_gone(self, node: Object) -> None:
        for pod in on_node(self.pods, o.name(node)):
            self._since.pop(o.key(pod), None)

    def _on_pod_update(self, old: Object, new: Object) -> None:
        tolerations = [o.spec(side).get("tolerations") for side in (old, new)]
        if pods.node_name(old) != pods.node_name(new) or tolerations[0] != tolerations[1]:
            self.enqueue(new)

    def _on_pod_gone(self, pod: Object) -> None:
        self._since.pop(o.key(pod), None)
