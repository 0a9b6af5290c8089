"""Sets the annotation node.alpha.kubernetes.io/ttl.

It is the number of seconds for which a kubelet may cache Secrets and ConfigMaps.
The more nodes, the longer.
"""

from __future__ import annotations

from typing import ClassVar

from apimachinery import objects as o
from apimachinery.api import Node
from controllers.runtime import Context, Controller, ignore_not_found
from kubeclient.resources import NODES

ANNOTATION = "node.alpha.kubernetes.io/ttl"
# fewest nodes (with fewer: previous row), most nodes (with more: next row), seconds
BOUNDARIES = ((0, 100, 0), (90, 500, 15), (450, 1000, 30), (900, 2000, 60), (1800, 10**9, 300))


def next_step(step: int, nodes: int) -> int:
    """The row of the table for this number of nodes.

    The rows overlap, so that a cluster near a limit does not switch back and forth. Example: the second row
    applies from the 101st node until fewer than 90 are left.
    """
    while step + 1 < len(BOUNDARIES) and nodes > BOUNDARIES[step][1]:
        step += 1
    while step and nodes < BOUNDARIES[step][0]:
        step -= 1
    return step


class TTLController(Controller):
    name: ClassVar[str] = "ttl-controller"
    queue_name: ClassVar[str] = "ttlcontroller"
    account: ClassVar[str] = "ttl-controller"

    def __init__(self, ctx: Context) -> None:
        super().__init__(ctx)
        self.nodes = self.watch(NODES, self._on_node)
        self._step = 0

    async def sync(self, key: str) -> float | None:
        node = self.nodes.store.get(key)
        if node is None:
            return None
        seconds = str(BOUNDARIES[self._step][2])
        if o.annotations_of(node).get(ANNOTATION) != seconds:
            body = {"metadata": {"annotations": {ANNOTATION: seconds}}}
            await ignore_not_found(self.client.patch(NODES, key, body))
        return None

    def _on_node(self, node: Node) -> None:
        step = next_step(self._step, len(self.nodes.store.list()))
        if step == self._step:
            self.enqueue(node)
            return
        self._step = step
        for other in self.nodes.store.list():
            self.enqueue(other)
