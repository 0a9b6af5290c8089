"""Runs the directed nodes of a process: the numbered ones, and one for each Node that a test creates.

Such a Node is *adopted*. It keeps its labels, taints and resources, and its kubelet stops when it is deleted.
"""

from __future__ import annotations

import asyncio
import itertools
from collections import deque
from dataclasses import replace

from apimachinery import objects as o
from apimachinery.api import Node, Pod
from componentbase.clock import TimerClock
from componentbase.tasks import Background
from kubeclient.informer import Informer
from kubeclient.manager.loops import ignore_not_found
from kubeclient.resources import NODES, PODS
from kubeclient.rest import RestClient
from kubelet.base.supervisor import supervise
from kubelet.config.settings import Settings
from kubelet.node.status import extended, node_object
from kubelet.pods.behaviour import DOMAIN
from kubelet.server.app import run_servers
from kubelet.simulated.directed import DirectedKubelet, DirectedRuntime, Directions
from kubelet.simulated.hollow import BETWEEN_STARTS, HollowNodes, Shared


class AdoptedKubelet(DirectedKubelet):
    """The agent of a Node that exists already."""

    async def adopt(self, node: Node) -> None:
        """Take over the Node's resources, and add the usual labels that it lacks."""
        status = o.status(node)
        capacity = status.get("capacity") or {}
        allocatable = status.get("allocatable") or {}
        # A test may give a resource in only one of the two.
        self._given_capacity = {**allocatable, **capacity}
        self._given_allocatable = {**capacity, **allocatable}
        # Admission shares this mapping. It reads extended resources from the Node.
        for name in self._given_allocatable.keys() - extended(self._given_allocatable).keys():
            self.allocatable[name] = self._given_allocatable[name]

        self.node.restored_labels = {}  # the test may give its Node any platform
        self.node.removes_stale_entries = False  # and further addresses
        usual_labels = o.labels(node_object(self.spec, self.machine))
        missing = {key: value for key, value in usual_labels.items() if key not in o.labels(node)}
        await ignore_not_found(self.client.patch(NODES, o.name(node), {"metadata": {"labels": missing}}))

    def _count_further_resources(self, reported: dict[str, str]) -> tuple[dict[str, str], dict[str, str]]:
        # As on a real node, anybody may change an extended resource later.
        for name, amount in extended(reported).items():
            if amount != self._given_capacity.get(name):
                self._given_capacity.pop(name, None)
                self._given_allocatable.pop(name, None)
        return self._given_capacity, self._given_allocatable


def is_left_to_the_test(node: Node) -> bool:
    """True if the creator of a Node wants no kubelet, which would make it Ready."""
    if o.annotations_of(node).get(f"{DOMAIN}/run") == "false":
        return True
    ready = o.condition(node, "Ready")
    return ready is not None and ready.get("status") != "True"


class DirectedNodes:
    """All directed nodes of this process."""

    def __init__(self, hollow_nodes: HollowNodes, client: RestClient, clock: TimerClock) -> None:
        self._hollow_nodes = hollow_nodes
        self._client = client
        self._clock = clock
        self._shared = Shared(client, clock)
        self._directions = Directions(client, self._shared)
        self._tasks = Background("directed")
        self._numbered = {hollow_nodes.settings(number).node_name for number in range(hollow_nodes.nodes)}
        self._next_numbers = itertools.count(hollow_nodes.nodes)  # a number decides a node's addresses
        self._adopted: dict[str, asyncio.Task[None]] = {}
        self._deleted: set[str] = set()  # the names of Nodes that were adopted once

    async def run(self) -> None:
        """Run until cancelled."""
        async with self._tasks, asyncio.TaskGroup() as group:
            group.create_task(supervise("namespaces", self._directions.run, self._clock), name="namespaces")
            group.create_task(self._shared.run(), name="shared")
            if self._hollow_nodes.adopts:
                nodes: Informer[Node] = Informer(self._client, NODES)
                nodes.add_handler(self._adopt_node, self._handle_node_update, self._stop_node)
                self._shared.pods.add_handler(self._release_pod, lambda _, new: self._release_pod(new))
                group.create_task(supervise("nodes", nodes.run, self._clock), name="nodes")
            for number in range(self._hollow_nodes.nodes):
                settings = self._hollow_nodes.settings(number)
                group.create_task(self._run_node(number, settings), name=settings.node_name)
                await self._clock.sleep(BETWEEN_STARTS)

    async def _run_node(self, number: int, settings: Settings, adopted: Node | None = None) -> None:
        """Run one kubelet and its server. All its tasks end with it."""
        async with Background(settings.node_name) as tasks, asyncio.TaskGroup() as group:
            runtime = DirectedRuntime(
                self._clock.now,
                calls=deque(maxlen=0),
                subnet=self._hollow_nodes.subnet(number),
                directions=self._directions,
                tasks=tasks,
            )
            parts = (settings, self._client, runtime, self._clock, tasks, self._shared)
            if adopted is None:
                kubelet = DirectedKubelet(*parts)
            else:
                kubelet = AdoptedKubelet(*parts)
                await kubelet.adopt(adopted)
            group.create_task(kubelet.run(), name="kubelet")
            group.create_task(run_servers(kubelet), name="server")

    def _adopt_node(self, node: Node) -> None:
        name = o.name(node)
        self._deleted.discard(name)
        if name in self._numbered or is_left_to_the_test(node):
            return
        number = next(self._next_numbers)
        usual = self._hollow_nodes.settings(number)
        # A kubelet that registers would bring a deleted Node back.
        settings = replace(usual, node_name=name, config=replace(usual.config, register_node=False))
        running = supervise(name, lambda: self._run_node(number, settings, node), self._clock)
        self._adopted[name] = self._tasks.spawn(name, running)

    def _handle_node_update(self, old: Node, new: Node) -> None:
        if o.uid(old) != o.uid(new):  # it was replaced while the watch was broken
            self._stop_node(old)
            self._adopt_node(new)

    def _stop_node(self, node: Node) -> None:
        name = o.name(node)
        if name not in self._adopted:
            return
        self._adopted.pop(name).cancel()
        self._shared.remove_node(name)
        self._deleted.add(name)
        for pod in self._shared.pods.store.by_index("node", name):
            self._shared.statuses.forget_pod(o.uid(pod))
            self._release_pod(pod)

    def _release_pod(self, pod: Pod) -> None:
        """Confirm the deletion of a pod whose node is gone.

        The pod garbage collector would do so after a minute, and the test's namespace would stay that long.
        """
        if pod["spec"].get("nodeName") in self._deleted and pod["metadata"].get("deletionGracePeriodSeconds"):
            self._tasks.spawn(o.key(pod), self._delete_at_once(pod))

    async def _delete_at_once(self, pod: Pod) -> None:
        await ignore_not_found(self._client.delete_object(PODS, pod, gracePeriodSeconds=0))
