"""Keeps the policy table of this node in line with NetworkPolicies, Pods and Namespaces."""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections.abc import Callable, Mapping
from typing import Any

from apimachinery import objects as o
from apimachinery.api import NetworkPolicy, Pod
from apimachinery.errors import StatusError
from apimachinery.objects import AnyObject
from componentbase import metrics
from componentbase.backoff import Backoff
from componentbase.clock import Clock, RealClock
from componentbase.log import Lasting
from componentbase.policygate import NewPod
from componentbase.tasks import Background, until_one_returns
from kubeclient.informer import Informer, InformerFactory
from kubeclient.resources import NAMESPACES, NETWORKPOLICIES, NODES, PODS
from kubeclient.rest import ConnectionFailed, RestClient
from kubeproxy import policy
from kubeproxy.config import SYNC_PERIOD
from kubeproxy.deletedpods import DeletedPods, has_stopped
from kubeproxy.family import IPV4, IPV6, IPFamily
from kubeproxy.linklocal import LinkLocalFilter
from kubeproxy.metrics import policy_enforced
from kubeproxy.nft import Nft
from kubeproxy.nftables import table_of
from kubeproxy.policy_gate import Gate, InForce
from kubeproxy.reconcile import Reconciler
from kubeproxy.rules import RuleSet

log = logging.getLogger(__name__)


_sync_seconds = metrics.histogram("hardway_policy_sync_duration_seconds", "Seconds to program policies.")
_isolated = metrics.gauge("hardway_policy_isolated_pods", "Pods of this node that a policy isolates.")
MIN_SYNC_PERIOD = 0.25
PAUSE_FACTOR = 2.0  # new pods wait for the next sync, so the pause after a quick one is short too
_RESOURCES = (PODS, NAMESPACES, NETWORKPOLICIES)


class PolicyAgent:
    """Programs the rules of NetworkPolicies for this node.

    It needs get, list and watch for pods, namespaces and networkpolicies. Without these permissions it logs
    one warning and waits for them.
    """

    def __init__(
        self,
        client: RestClient,
        node: str,
        *,
        ipvs: bool = False,
        sync_period: float = SYNC_PERIOD,
        nft: Callable[[str], Nft] = Nft,
        link_local: LinkLocalFilter | None = None,
        clock: Clock | None = None,
    ) -> None:
        self._client = client
        self._node, self._ipvs = node, ipvs
        self._nft = nft
        self._tables = {IPV4: nft(policy.TABLE)}  # that of IPv6 comes with the node's first such address
        self._deleted: dict[IPFamily, DeletedPods] = {}
        self._clock = clock or RealClock()
        self._link_local = link_local or LinkLocalFilter()
        self._factory = InformerFactory(client)
        # No sync waits for this one, so policies also work without the permission to read nodes.
        self._node_factory = InformerFactory(client)
        self._nodes = self._node_factory.informer(NODES, field_selector=f"metadata.name={node}")
        self._questions = Background("policy-gate")
        self._gate = Gate(node, self._role_of, self._questions)
        self._reconciler = Reconciler(
            "policies",
            self._sync,
            self._differences,
            self._clock,
            min_sync_period=MIN_SYNC_PERIOD,
            sync_period=sync_period,
            on_failure=lambda: self._gate.report_failure(of_kernel=True),
            pause_factor=PAUSE_FACTOR,
        )
        self._has_synced = False
        policy_enforced.set_function(lambda: self.enforced)

    @property
    def enforced(self) -> bool:
        """True if the last sync has succeeded, and no comparison has found its rules changed."""
        return self._reconciler.programmed is not None

    @property
    def healthy(self) -> bool:
        """False if policies were enforced, and are no longer. A node that never could still serves."""
        return self.enforced or not self._has_synced

    async def run(self) -> None:
        """Enforce policies until cancelled. Rules stay in place when the process exits."""
        async with self._questions:
            with contextlib.closing(self._gate):
                self._gate.open()  # after a restart of the node, pods must not start before the first sync
                await self._permitted()
                await self._enforce()

    async def _enforce(self) -> None:
        pods = self._factory.informer(PODS)
        self._sync_on_change(pods, lambda pod: (policy.inputs_of(pod), has_stopped(pod)))
        self._sync_on_change(self._factory.informer(NAMESPACES), o.labels)
        self._sync_on_change(self._factory.informer(NETWORKPOLICIES), o.spec)
        self._sync_on_change(self._nodes, o.spec)
        pods.add_handler(self._observe, lambda old, new: self._observe(new), self._observe)
        async with asyncio.TaskGroup() as group:
            group.create_task(self._factory.run(), name="policy-informers")
            group.create_task(self._node_factory.run(), name="policy-node")
            await self._reconciler.run(self._factory)

    def _sync_on_change(self, informer: Informer[Any], inputs: Callable[[Any], object]) -> None:
        """Request a sync when an object is added or deleted, or when an update changes its `inputs`."""

        def on_update(old: AnyObject, new: AnyObject) -> None:
            if inputs(old) != inputs(new):
                self._reconciler.touch()

        informer.add_handler(self._touch, on_update, self._touch)

    def _touch(self, _: AnyObject) -> None:
        self._reconciler.touch()

    def _observe(self, pod: Pod) -> None:
        """A sync would miss the last status of a pod that is deleted right after it."""
        for deleted in self._deleted.values():
            deleted.observe(pod)

    async def _permitted(self) -> None:
        """Wait until all resources may be read. Missing permissions are logged once.

        In a new cluster, the add-on manager may grant them a moment after the proxy has started.
        """
        problems = Lasting(log, self._clock.monotonic)
        backoff = Backoff(1.0, 10.0)
        while True:
            missing: list[str] = []
            try:
                for resource in _RESOURCES:
                    try:
                        await self._client.list(resource, limit=1)
                    except StatusError as error:
                        if error.code != 403:
                            raise
                        missing.append(resource.qualified)
            except (StatusError, ConnectionFailed, OSError) as error:
                problems.warning("NetworkPolicies cannot be read", err=error)
                await self._pause(backoff.next())
                continue
            if not missing:
                return
            problems.warning(
                "NetworkPolicies are not enforced: get, list and watch are forbidden",
                resources=",".join(missing),
            )
            await self._pause(backoff.next())

    async def _pause(self, seconds: float) -> None:
        """Wait before the next attempt to read the API, unless a pod waits for that."""
        self._gate.report_failure(of_kernel=False)
        self._gate.is_asked.clear()
        await until_one_returns(self._clock.sleep(seconds), self._gate.is_asked.wait())

    def _compile(
        self, policies: list[NetworkPolicy], family: IPFamily, *, is_awaited: bool
    ) -> tuple[RuleSet, list[policy.Pod]]:
        """The rules of one family, and the node's pods that they know."""
        objects = self._factory.informer(PODS).store.list()
        with_uids = [(pod, o.uid(each)) for each in objects if (pod := policy.pod_of(each, family))]
        pods = [pod for pod, _ in with_uids]
        rules = policy.compile_policies(
            policies,
            pods,
            self._namespaces(),
            self._node,
            ipvs=self._ipvs,
            pod_ranges=self._pod_ranges(),
            is_awaited=is_awaited,
            family=family,
        )
        if not policies:
            self._deleted[family].clear()
        rules = self._deleted[family].added_to(rules, {pod.ip: uid for pod, uid in with_uids})
        return rules, [pod for pod in pods if pod.node == self._node]

    def _notice_ipv6(self, own_pods: list[Pod]) -> None:
        """Some network plugins ignore the ranges of nodes, so a pod's address counts too."""
        has_range = any(IPV6.has(each.partition("/")[0]) for each in self._pod_ranges())
        if IPV6 not in self._tables and (has_range or any(policy.pod_of(each, IPV6) for each in own_pods)):
            self._tables[IPV6] = self._nft(table_of(IPV6, policy.TABLE))

    def _own_pods(self) -> list[Pod]:
        pods = self._factory.informer(PODS).store.list()
        return [each for each in pods if o.spec(each).get("nodeName") == self._node]

    async def _take_over_tables(self) -> None:
        """Read which addresses an earlier process has isolated, since their pods may have left the API."""
        objects = self._own_pods()
        self._notice_ipv6(objects)
        for family in self._tables.keys() - self._deleted.keys():
            inherited = []
            for name in (policy.FROM_PODS, policy.TO_PODS):
                addresses = family.addresses(await self._tables[family].keys_of(name))
                inherited += [(name, address) for address in addresses]
            self._deleted[family] = DeletedPods(inherited)

    async def _program(self, wanted: Mapping[IPFamily, RuleSet], pod_on_the_bridge: str) -> bool:
        """True if a rule has changed."""
        before = self._reconciler.programmed or {}
        changes = [
            await self._tables[family].program(before.get(family), rules) for family, rules in wanted.items()
        ]
        await self._link_local.program(pod_on_the_bridge, anew=not before)
        self._reconciler.programmed = wanted
        return any(changes)

    async def _sync(self) -> None:
        started = self._clock.monotonic()
        await self._take_over_tables()
        policies = self._factory.informer(NETWORKPOLICIES).store.list()
        if policies:
            self._gate.open()
        is_awaited = any(policy.awaits_isolation(each, policies, self._node) for each in self._own_pods())
        compiled = {family: self._compile(policies, family, is_awaited=is_awaited) for family in self._tables}
        wanted = {family: rules for family, (rules, _) in compiled.items()}
        own = [pod for _, pods in compiled.values() for pod in pods]
        deleted = {address for each in self._deleted.values() for address in each.addresses}
        isolated = max(
            len(rules.maps[policy.FROM_PODS].keys() | rules.maps[policy.TO_PODS].keys())
            - len(self._deleted[family].addresses)
            for family, rules in wanted.items()
        )

        on_the_bridge = next((pod.ip for pod in own if IPV4.has(pod.ip)), "")
        changed = await self._program(wanted, on_the_bridge if isolated or is_awaited or deleted else "")
        self._has_synced = True
        self._gate.report_rules(
            InForce({(pod.namespace, pod.name, pod.ip) for pod in own}, is_awaited, deleted)
        )
        if not policies:
            self._gate.close()

        seconds = self._clock.monotonic() - started
        _sync_seconds.observe(seconds)
        _isolated.set(isolated)
        if changed:
            log.info("policies programmed", extra={"isolated": isolated, "seconds": f"{seconds:.3f}"})

    async def _differences(self, programmed: Mapping[IPFamily, RuleSet]) -> list[str]:
        found = await self._link_local.differences()
        for family, rules in programmed.items():
            found += await self._tables[family].differences(rules)
        return found

    def _namespaces(self) -> dict[str, Mapping[str, str]]:
        """The labels of each namespace."""
        return {o.name(each): o.labels(each) for each in self._factory.informer(NAMESPACES).store.list()}

    def _pod_ranges(self) -> list[str]:
        return o.pod_cidrs(self._nodes.store.get(self._node) or {})

    def _role_of(self, new: NewPod) -> policy.Role:
        pod = policy.Pod(new.namespace, new.name, new.ip, new.labels, self._node)
        return policy.role_of(pod, self._factory.informer(NETWORKPOLICIES).store.list(), self._namespaces())
