"""The DaemonSet loop."""

from __future__ import annotations

from collections.abc import Sequence
from typing import ClassVar

from apimachinery import objects as o
from apimachinery.api import ControllerRevision, DaemonSet, Node, Pod
from componentbase.backoff import Backoff
from componentbase.log import V2, kobj
from controllers import history, pods
from controllers.claims import Claimer, enqueue_adopters, selector_of
from controllers.daemonset import plan as dp
from controllers.podcontrol import PodControl, enqueue_owner, enqueue_when_available, run_for_all
from controllers.runtime import (
    SETTLE_RETRY,
    Context,
    Controller,
    TryAgain,
)
from kubeclient.resources import CONTROLLERREVISIONS, DAEMONSETS, NODES, PODS

FAILED_POD_BACKOFF = (1.0, 900.0)  # shortest and longest seconds before a failed daemon pod is replaced
FAILURES_EXPIRE = 900.0  # seconds after the end of a back-off; a later failure counts as the first


class DaemonSetController(Controller):
    name: ClassVar[str] = "daemonset-controller"
    queue_name: ClassVar[str] = "daemonset"
    account: ClassVar[str] = "daemon-set-controller"

    def __init__(self, ctx: Context) -> None:
        super().__init__(ctx, workers=ctx.options.concurrent_daemonset_syncs)
        self.sets = self.watch(DAEMONSETS, self.enqueue)
        wake = enqueue_owner(self, DAEMONSETS.kind, enqueue_adopters(self, self.sets))
        self.pods = self.watch(PODS, wake)
        self.nodes = self.ctx.informers.informer(NODES)
        self.nodes.add_handler(self._all, self._on_node_update, self._all)
        self.revisions = self.watch(CONTROLLERREVISIONS, wake)
        self.written = self.written_to(PODS)
        self.wrote_revisions = self.written_to(CONTROLLERREVISIONS)
        self.control = PodControl(self, DAEMONSETS, self.written)
        self.claimer = Claimer(self.client, DAEMONSETS, self.pods)
        self.revision_claimer = Claimer(self.client, DAEMONSETS, self.revisions)
        self._failed: dict[tuple[str, str], tuple[Backoff, float]] = {}

    async def sync(self, key: str) -> float | None:
        ds = self.sets.store.get(key)
        if ds is None:
            self.written.forget(key)
            self.wrote_revisions.forget(key)
            self._failed = {at: entry for at, entry in self._failed.items() if at[0] != key}
            return None
        if not (self.written.settled(key) and self.wrote_revisions.settled(key)):
            return SETTLE_RETRY
        selector = selector_of(ds)
        if selector.is_empty:
            text = "This daemon set is selecting all pods. A non-empty selector is required."
            self.warn(ds, DAEMONSETS, "SelectingAll", text)
            return None
        if o.is_terminating(ds):
            return None
        mine = await self.claimer.claim(ds, selector)
        current, past = await self._revision(ds, mine)
        wait = await self._place(ds, mine, history.hash_of(current))
        await history.drop_surplus(self.client, ds, past, self.wrote_revisions)
        return wait

    async def _revision(
        self, ds: DaemonSet, mine: Sequence[Pod]
    ) -> tuple[ControllerRevision, history.History]:
        owned = await self.revision_claimer.claim(ds, selector_of(ds))
        hashes = {o.labels(pod).get(history.HASH_LABEL) for pod in mine}
        in_use = {o.name(each) for each in owned if history.hash_of(each) in hashes}
        past = history.compute_history(ds, DAEMONSETS, owned, in_use)
        try:
            return await history.ensure_current(self.client, ds, DAEMONSETS, past), past
        except history.NameCollision as collision:
            count = int(o.status(ds).get("collisionCount") or 0) + 1
            await self.write_status(DAEMONSETS, ds, {**o.status(ds), "collisionCount": count})
            raise TryAgain(str(collision)) from collision

    async def _place(self, ds: DaemonSet, mine: Sequence[Pod], current: str) -> float | None:
        """Create and delete pods until every suitable node has one; only then continue the rolling update."""
        now = self.clock.now()
        enqueue_when_available(self, ds, mine)
        nodes, placed = sorted(self.nodes.store.list(), key=o.name), dp.by_node(mine)
        plan = dp.compute_placement(ds, nodes, placed, current, now)
        plan, wait = self._back_off_failed(ds, plan)
        strategy = (o.spec(ds).get("updateStrategy") or {}).get("type", "RollingUpdate")
        if not plan.create and not plan.delete and strategy == "RollingUpdate":
            plan = dp.compute_rolling(ds, nodes, placed, current, now)
        error: Exception | None = None
        try:
            await self._execute(ds, plan, current)
        except Exception as failure:  # raised again once the status is written
            error = failure
        await self.write_status(DAEMONSETS, ds, dp.compute_status(ds, nodes, placed, current, now))
        if error is not None:
            raise error
        return wait

    async def _execute(self, ds: DaemonSet, plan: dp.Plan, current: str) -> None:
        """Pods are deleted even if a creation fails: that may free the quota which it needs."""
        if plan.create:
            fields = {"daemonset": kobj(ds), "createCount": len(plan.create)}
            self.log.log(V2, "Nodes needing daemon pods for daemon set, creating", extra=fields)
        templates = [dp.template_for(ds, node, current) for node in plan.create]
        writes = self.control.create_pods(ds, templates), self.control.delete_pods(ds, plan.delete)
        await run_for_all(writes, lambda write: write)

    def _back_off_failed(self, ds: DaemonSet, plan: dp.Plan) -> tuple[dp.Plan, float | None]:
        """Keep failed pods while the back-off of their node lasts. A new spec or node starts over.

        Returns the reduced plan and the seconds until the next failed pod may be replaced.
        """
        now, waiting, held = self.clock.monotonic(), [], set()
        for expired in [at for at, (_, until) in self._failed.items() if now > until + FAILURES_EXPIRE]:
            del self._failed[expired]
        for pod in plan.finished:
            where = f"daemon pod {o.key(pod)} on node {dp.target_node(pod)}"
            if pods.phase(pod) == "Succeeded":
                text = f"Found succeeded {where}, will try to delete it"
                self.event(ds, DAEMONSETS, "SucceededDaemonPod", text)
                continue
            node = self.nodes.store.get(dp.target_node(pod)) or {}
            at = (o.key(ds), f"{o.uid(ds)}/{o.generation(ds)}/{o.uid(node)}")
            backoff, until = self._failed.get(at, (Backoff(*FAILED_POD_BACKOFF), 0.0))
            if now < until:
                held.add(o.uid(pod))
                waiting.append(until - now)
                continue
            self._failed[at] = (backoff, now + backoff.next())
            self.warn(ds, DAEMONSETS, "FailedDaemonPod", f"Found failed {where}, will try to kill it")
        kept = tuple(pod for pod in plan.delete if o.uid(pod) not in held)
        return dp.Plan(plan.create, kept), min(waiting, default=None)

    # -- waking up -------------------------------------------------------------------------------------------

    def _all(self, _node: Node) -> None:
        for ds in self.sets.store.list():
            self.enqueue(ds)

    def _on_node_update(self, old: Node, new: Node) -> None:
        """Ignore heartbeats: only changed labels and taints matter."""
        if o.labels(old) != o.labels(new) or o.spec(old).get("taints") != o.spec(new).get("taints"):
            self._all(new)
