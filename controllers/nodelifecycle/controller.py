"""The node monitor: checks every `--node-monitor-period` that nodes still post their status."""

from __future__ import annotations

import asyncio
import math
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import replace
from functools import partial
from typing import ClassVar

from apimachinery import errors
from apimachinery import objects as o
from apimachinery.objects import Object
from componentbase.log import V1, V2
from controllers.nodelifecycle import health as hp
from controllers.nodelifecycle import metrics
from controllers.nodelifecycle.readiness import PodReadinessController
from controllers.nodelifecycle.tainting import NodeTaintController
from controllers.runtime import Context, Periodic, gather_limited
from kubeclient.ratelimit import TokenBucket
from kubeclient.resources import LEASES, NODES
from kubeclient.rest import ConnectionFailed

LEASE_NAMESPACE = "kube-node-lease"
WORKERS = 8  # nodes written in parallel


def _all_zones_down(states: dict[str, hp.ZoneState]) -> bool:
    return bool(states) and all(state is hp.ZoneState.FULL for state in states.values())


def _describe_taints(node: Object) -> str:
    """The log message for a node whose NoExecute taints have just changed."""
    ready = hp.ready_status(node)
    if ready == "True":
        return "Node is healthy again, removed all taints"
    if not hp.is_marked(node):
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
        opts = ctx.options
        self.grace = hp.Grace(opts.node_monitor_grace_period, opts.node_startup_grace_period)
        self.rates = hp.Rates(
            opts.node_eviction_rate,
            opts.secondary_node_eviction_rate,
            opts.large_cluster_size_threshold,
            opts.unhealthy_zone_threshold,
        )
        self._uids: dict[str, str] = {}  # of the nodes of the last pass
        self._seen: dict[str, hp.Seen] = {}
        self._ready: dict[str, str] = {}
        self._zone_states: dict[str, hp.ZoneState] = {}
        self._all_down_at = -math.inf  # the last time at which no node was ready
        self._buckets: dict[str, tuple[float, TokenBucket]] = {}

    async def run(self) -> None:
        async with asyncio.TaskGroup() as group:
            group.create_task(super().run(), name=self.name)
            for part in self.parts:
                group.create_task(part.run(), name=part.name)

    async def step(self) -> None:
        nodes = sorted(self.nodes.store.list(), key=o.name)
        self._note_arrivals(nodes)
        fresh = {o.name(node): node for node in nodes}

        async def mark_unknown(node: Object) -> None:
            fresh[o.name(node)] = await self._written(node, self._write_conditions)

        silent = [node for node in nodes if self._unknown(node) is not None]
        await gather_limited((partial(mark_unknown, node) for node in silent), WORKERS)
        for node in fresh.values():
            self._on_readiness(node)
        await self._taint_for_eviction(list(fresh.values()))

    def _unknown(self, node: Object) -> list[Object] | None:
        """The conditions to write if the node has become silent, otherwise None."""
        name, monotonic = o.name(node), self.clock.monotonic()
        lease = self.leases.store.get(f"{LEASE_NAMESPACE}/{name}")
        seen = hp.observe(node, lease, self._seen.get(name), monotonic, self.grace)
        seen = self._seen[name] = replace(seen, at=max(seen.at, self.ctx.leading_since))
        return hp.unknown_conditions(node, self.clock.now()) if hp.is_silent(seen, monotonic) else None

    async def _write_conditions(self, node: Object) -> Object:
        conditions = self._unknown(node)
        if conditions is None:
            return node
        silence = self.clock.monotonic() - self._seen[o.name(node)].at
        self.log.log(
            V2, "Node hasn't been updated", extra={"node": o.name(node), "duration": f"{silence:.0f}s"}
        )
        status = {**o.status(node), "conditions": conditions}
        return await self.client.update(NODES, o.with_status(node, status), subresource="status")

    async def _written(self, node: Object, write: Callable[[Object], Awaitable[Object]]) -> Object:
        """The node after `write`.

        If the cached node is out of date, as often in a busy cluster, `write` decides again on the current
        one. A node that cannot be written does not stop the others; the next pass tries again.
        """
        try:
            try:
                return await write(node)
            except errors.StatusError as error:
                if not errors.is_conflict(error):
                    raise
                return await write(await self.client.get(NODES, o.name(node)))
        except (errors.StatusError, ConnectionFailed) as error:
            self.log.warning("node not written, trying again: %s", error, extra={"node": o.name(node)})
            return node

    def _on_readiness(self, node: Object) -> None:
        """Record an event when a node stops being ready. `readiness.py` takes care of its pods."""
        name, ready = o.name(node), hp.ready_status(node)
        if ready != "True" and self._ready.get(name) == "True":
            fields = {"status": "NodeNotReady", "node": name}
            self.log.log(V2, "Recording status change event message for node", extra=fields)
            self.event(node, NODES, "NodeNotReady", f"Node {name} status is now: NodeNotReady")
        self._ready[name] = ready

    async def _taint_for_eviction(self, nodes: Sequence[Object]) -> None:
        """Update the NoExecute taints: remove or swap them at once, add them at the zone's rate.

        When every zone is down, all of these taints are removed: probably the manager itself is cut off, so
        its earlier decisions are in doubt too.
        """
        counted = [node for node in nodes if hp.EXCLUDED not in o.labels(node)]
        states = hp.zone_states(counted, self.rates.unhealthy_threshold)
        allowed = hp.eviction_rates(states, hp.zone_sizes(counted), self.rates)
        self._report_zones(states, counted)
        evicting = not _all_zones_down(states)
        if not evicting:
            self._all_down_at = self.clock.monotonic()
        due = [
            node
            for node in nodes
            if hp.execute_taints(node, self.clock.now(), evicting=evicting) is not None
            and (not evicting or hp.is_marked(node) or self._may_evict(node, allowed))
        ]
        write = partial(self._write_execute_taints, evicting=evicting)
        await gather_limited((partial(self._written, node, write) for node in due), WORKERS)

    async def _write_execute_taints(self, node: Object, *, evicting: bool) -> Object:
        taints = hp.execute_taints(node, self.clock.now(), evicting=evicting)
        if taints is None:
            return node
        stored = await self.client.update(NODES, hp.with_taints(node, taints))
        if hp.is_marked(stored) and not hp.is_marked(node):
            metrics.count_eviction(node)
        self.log.log(V2, _describe_taints(stored), extra={"node": o.name(node)})
        return stored

    def _report_zones(self, states: dict[str, hp.ZoneState], nodes: Sequence[Object]) -> None:
        """Log the changes that speed up, slow down or stop evictions, and set the gauges."""
        before = self._zone_states
        self._zone_states = states
        metrics.report_zones(states.keys() | before.keys(), nodes)
        if _all_zones_down(states) and not _all_zones_down(before):
            self.log.info("Controller detected that all Nodes are not-Ready. Entering master disruption mode")
        elif states and _all_zones_down(before) and not _all_zones_down(states):
            self.log.info("Controller detected that some Nodes are Ready. Exiting master disruption mode")
        for zone, state in states.items():
            if state is not before.get(zone):
                fields = {"zone": zone.strip(":"), "newState": state.value}
                self.log.info("Controller detected that zone is now in new state", extra=fields)

    def _may_evict(self, node: Object, allowed: dict[str, float]) -> bool:
        zone = hp.zone_of(node)
        rate, now = allowed.get(zone, self.rates.normal), self.clock.monotonic()
        # After a time without any ready node, the first one that reports again says nothing about the others.
        is_too_early = now <= self._all_down_at + self.grace.running
        if rate <= 0 or (is_too_early and hp.is_silent(self._seen[o.name(node)], now)):
            return False
        if zone not in self._buckets or self._buckets[zone][0] != rate:
            self._buckets[zone] = (rate, TokenBucket(rate, 1, now))
        return self._buckets[zone][1].try_take(now)

    def _note_arrivals(self, nodes: Sequence[Object]) -> None:
        """A node with a known name and another UID has left and arrived, so it starts without records."""
        before = self._uids
        self._uids = {o.name(node): o.uid(node) for node in nodes}
        for name, _ in sorted(before.items() - self._uids.items()):
            self.log.log(V1, "Controller observed a Node deletion", extra={"node": name})
            text = f"Node {name} event: Removing Node {name} from Controller"
            self.event({"metadata": {"name": name}}, NODES, "RemovingNode", text)
            self._seen.pop(name, None)
            self._ready.pop(name, None)
        for node in nodes:
            name = o.name(node)
            if before.get(name) != o.uid(node):
                self.log.log(V1, "Controller observed a new Node", extra={"node": name})
                text = f"Node {name} event: Registered Node {name} in Controller"
                self.event(node, NODES, "RegisteredNode", text)
        for zone in self._buckets.keys() - {hp.zone_of(node) for node in nodes}:
            del self._buckets[zone]
