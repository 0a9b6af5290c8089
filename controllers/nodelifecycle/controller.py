"""The node lifecycle controller notices that a node is lost, and has its pods moved elsewhere.

That takes several loops. None calls another. Each reads what an earlier one wrote into the Node:

1. The heartbeats stop. After the grace period, this file sets the conditions to Unknown (`health.py`).
2. `tainting.py` adds a NoSchedule taint, and `readiness.py` takes the pods out of their Services.
3. This file adds a NoExecute taint, as fast as the state of the zone allows (`zones.py`).
4. `eviction.py` deletes each pod when its toleration ends. The pod's own controller replaces it.

Silence causes no event. So this loop has no queue, and looks at all nodes every `--node-monitor-period`.

Invariants:

- Only silence since we became the leader counts. Before that, the API itself may have been down.
- A node is silent only if the API confirms that its Lease was not renewed. Our watch may be behind.
- A NoExecute taint is added at the zone's rate, but swapped or removed at once.
- A node that cannot be written does not stop the others.

Upstream: `pkg/controller/nodelifecycle/node_lifecycle_controller.go`.
"""

from __future__ import annotations

import asyncio
import math
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import replace
from functools import partial
from typing import ClassVar

from apimachinery import errors, objects
from apimachinery.api import Node, NodeCondition
from componentbase import features
from componentbase.failures import Contained
from componentbase.log import V1, V2
from controllers.nodelifecycle import health, metrics, nodetaints, zones
from controllers.nodelifecycle.readiness import PodReadinessController
from controllers.nodelifecycle.tainting import NodeTaintController
from controllers.runtime import Context, Periodic, gather_limited
from kubeclient.ratelimit import TokenBucket
from kubeclient.resources import LEASES, NODES

LEASE_NAMESPACE = "kube-node-lease"
WORKERS = 8  # nodes written in parallel


def _describe_taints(node: Node) -> str:
    """The log message for a node whose NoExecute taints have just changed."""
    ready = objects.condition_status(node, "Ready")
    if ready == "True":
        return "Node is healthy again, removed all taints"
    if not nodetaints.is_tainted_for_eviction(node):
        return "Evictions are suspended, removed all taints"
    if ready == "False":
        return "Node is NotReady. Added the NoExecute taint"
    return "Node is unresponsive. Added the NoExecute taint"


class NodeLifecycleController(Periodic):
    name: ClassVar[str] = "node-lifecycle-controller"
    account: ClassVar[str] = "node-controller"

    def __init__(self, ctx: Context) -> None:
        super().__init__(ctx, period=ctx.options.node_monitor_period, component="node-controller")
        self.nodes = ctx.informers.informer(NODES)
        self.leases = ctx.informers.informer(LEASES, namespace=LEASE_NAMESPACE)
        self.parts = (NodeTaintController(ctx), PodReadinessController(ctx))
        options = ctx.options
        self.grace = health.GracePeriods(options.node_monitor_grace_period, options.node_startup_grace_period)
        self.rates = zones.Rates(
            options.node_eviction_rate,
            options.secondary_node_eviction_rate,
            options.large_cluster_size_threshold,
            options.unhealthy_zone_threshold,
        )
        # What the last pass saw, by the name of the node or zone.
        self._uids: dict[str, str] = {}
        self._health: dict[str, health.NodeHealth] = {}
        self._was_ready: dict[str, bool] = {}
        self._zone_states: dict[str, zones.ZoneState] = {}
        self._all_down_at = -math.inf  # the last time at which no node was ready
        self._buckets: dict[str, tuple[float, TokenBucket]] = {}  # by zone, each with its rate

    async def run(self) -> None:
        async with asyncio.TaskGroup() as group:
            group.create_task(super().run(), name=self.name)
            for part in self.parts:
                group.create_task(part.run(), name=part.name)

    async def step(self) -> None:
        """One pass over all nodes (`monitorNodeHealth`)."""
        nodes = sorted(self.nodes.store.list(), key=objects.name)
        self._note_added_and_deleted(nodes)
        nodes = await self._mark_silent_nodes(nodes)
        for node in nodes:
            self._report_readiness(node)
        await self._taint_for_eviction(nodes)

    async def _try_write(self, node: Node, write: Callable[[Node], Awaitable[Node]]) -> Node:
        """The node after `write`, or as it was if that fails. The next pass tries again."""
        with Contained(self.log, "node not written, trying again", node=objects.name(node)):
            try:
                return await write(node)
            except errors.StatusError as error:
                if not errors.is_conflict(error):
                    raise
                # Our copy is outdated, and the kubelet may be back. So `write` decides again.
                current = await self.client.get(NODES, objects.name(node))
                return await write(current)
        return node

    # -- from silence to conditions --------------------------------------------------------------------------

    async def _mark_silent_nodes(self, nodes: Sequence[Node]) -> list[Node]:
        """Returns all nodes as they are afterwards, since the cache does not show that yet."""
        latest = {objects.name(node): node for node in nodes}

        async def mark_node(node: Node) -> None:
            latest[objects.name(node)] = await self._try_write(node, self._write_unknown_conditions)

        newly_silent = [node for node in nodes if self._check_heartbeats(node) is not None]
        await gather_limited((partial(mark_node, node) for node in newly_silent), WORKERS)
        return list(latest.values())

    def _check_heartbeats(self, node: Node) -> list[NodeCondition] | None:
        """Update the node's record. Returns the conditions to write, if it has become silent."""
        name = objects.name(node)
        monotonic = self.clock.monotonic()
        lease = self.leases.store.get(f"{LEASE_NAMESPACE}/{name}")
        record = health.observe_heartbeats(node, lease, self._health.get(name), monotonic, self.grace)
        if record.heard_at < self.ctx.leading_since:
            record = replace(record, heard_at=self.ctx.leading_since)
        self._health[name] = record
        if not health.is_silent(record, monotonic):
            return None
        return health.compute_unknown_conditions(node, self.clock.now())

    async def _has_missed_a_renewal(self, name: str) -> bool:
        """True if the node's stored Lease is not the one that its record is from.

        The manager's own identity reads it, because the role of an older API server does not allow that.
        """
        found = await self.ctx.client.list(LEASES, LEASE_NAMESPACE, field_selector=f"metadata.name={name}")
        seen = self._health[name].lease_heartbeat
        return any((objects.spec(lease).get("renewTime") or "") != seen for lease in found["items"])

    async def _write_unknown_conditions(self, node: Node) -> Node:
        name = objects.name(node)
        if features.enabled("NodeControllerLeaseCircuitBreaker") and await self._has_missed_a_renewal(name):
            self.log.warning("Node seems silent, but the cache of Leases is behind", extra={"node": name})
            return node
        conditions = self._check_heartbeats(node)
        if conditions is None:
            return node
        silence = self.clock.monotonic() - self._health[name].heard_at
        self.log.log(V2, "Node hasn't been updated", extra={"node": name, "duration": f"{silence:.0f}s"})
        updated = objects.with_status(node, {**objects.status(node), "conditions": conditions})
        return await self.client.update(NODES, updated, subresource="status")

    # -- from conditions to NoExecute taints -----------------------------------------------------------------

    async def _taint_for_eviction(self, nodes: Sequence[Node]) -> None:
        """Add, swap or remove the NoExecute taints (`doNoExecuteTaintingPass`)."""
        counted = [node for node in nodes if zones.EXCLUDED not in objects.labels(node)]
        states = zones.compute_states(counted, self.rates.unhealthy_threshold)
        rate_by_zone = zones.compute_rates(states, zones.count_nodes(counted), self.rates)
        self._report_zones(states, counted)
        # If we are the ones who are cut off, our earlier taints are in doubt too. So they are removed.
        evicting = not zones.are_all_down(states)
        if not evicting:
            self._all_down_at = self.clock.monotonic()

        due = []
        for node in nodes:
            if nodetaints.compute_no_execute(node, self.clock.now(), evicting=evicting) is None:
                continue
            begins_eviction = not nodetaints.is_tainted_for_eviction(node)
            if begins_eviction and (self._may_yet_report(node) or not self._take_token(node, rate_by_zone)):
                continue
            due.append(node)
        write = partial(self._write_no_execute_taints, evicting=evicting)
        await gather_limited((partial(self._try_write, node, write) for node in due), WORKERS)

    def _may_yet_report(self, node: Node) -> bool:
        """After an outage of all nodes, one is the first to report. The others get a grace period."""
        now = self.clock.monotonic()
        outage_was_recent = now <= self._all_down_at + self.grace.running
        return outage_was_recent and health.is_silent(self._health[objects.name(node)], now)

    def _take_token(self, node: Node, rate_by_zone: dict[str, float]) -> bool:
        """True if the rate of the node's zone allows one more eviction now."""
        zone = zones.zone_of(node)
        rate = rate_by_zone.get(zone, self.rates.normal)
        if rate <= 0:
            return False
        now = self.clock.monotonic()
        old_rate, bucket = self._buckets.get(zone, (None, None))
        if bucket is None or old_rate != rate:
            was_empty = bucket is not None and not bucket.is_full(now)
            bucket = TokenBucket(rate, 1, now)
            if was_empty:
                bucket.try_take(now)  # a change of the rate grants no extra eviction (`SwapLimiter`)
            self._buckets[zone] = (rate, bucket)
        return bucket.try_take(now)

    async def _write_no_execute_taints(self, node: Node, *, evicting: bool) -> Node:
        taints = nodetaints.compute_no_execute(node, self.clock.now(), evicting=evicting)
        if taints is None:
            return node
        stored = await self.client.update(NODES, nodetaints.with_taints(node, taints))
        if nodetaints.is_tainted_for_eviction(stored) and not nodetaints.is_tainted_for_eviction(node):
            metrics.count_eviction(node)
        self.log.log(V2, _describe_taints(stored), extra={"node": objects.name(node)})
        return stored

    # -- what has changed since the last pass ----------------------------------------------------------------

    def _report_readiness(self, node: Node) -> None:
        """Record an event when a node stops being ready."""
        name = objects.name(node)
        is_ready = health.is_ready(node)
        if self._was_ready.get(name) and not is_ready:
            fields = {"status": "NodeNotReady", "node": name}
            self.log.log(V2, "Recording status change event message for node", extra=fields)
            self.event(node, NODES, "NodeNotReady", f"Node {name} status is now: NodeNotReady")
        self._was_ready[name] = is_ready

    def _report_zones(self, states: dict[str, zones.ZoneState], nodes: Sequence[Node]) -> None:
        """Log the changes that speed up, slow down or stop evictions, and set the gauges."""
        before = self._zone_states
        self._zone_states = states
        metrics.report_zones(states.keys() | before.keys(), nodes)
        if zones.are_all_down(states) and not zones.are_all_down(before):
            self.log.info("Controller detected that all Nodes are not-Ready. Entering master disruption mode")
        elif states and zones.are_all_down(before) and not zones.are_all_down(states):
            self.log.info("Controller detected that some Nodes are Ready. Exiting master disruption mode")
        for zone, state in states.items():
            if state is not before.get(zone):
                fields = {"zone": zone.strip(":"), "newState": state.value}
                self.log.info("Controller detected that zone is now in new state", extra=fields)

    def _note_added_and_deleted(self, nodes: Sequence[Node]) -> None:
        """Events go by name (`classifyNodes`). But a node with a new UID starts without records."""
        before = self._uids
        self._uids = {objects.name(node): objects.uid(node) for node in nodes}
        for name, _ in before.items() - self._uids.items():
            self._health.pop(name, None)
            self._was_ready.pop(name, None)
        for name in sorted(before.keys() - self._uids.keys()):
            self.log.log(V1, "Controller observed a Node deletion", extra={"node": name})
            text = f"Node {name} event: Removing Node {name} from Controller"
            self.event({"metadata": {"name": name}}, NODES, "RemovingNode", text)
        for node in nodes:
            name = objects.name(node)
            if name not in before:
                self.log.log(V1, "Controller observed a new Node", extra={"node": name})
                text = f"Node {name} event: Registered Node {name} in Controller"
                self.event(node, NODES, "RegisteredNode", text)
        for zone in self._buckets.keys() - {zones.zone_of(node) for node in nodes}:
            del self._buckets[zone]
