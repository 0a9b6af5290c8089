"""Keeps the policy table of this node in line with NetworkPolicies, Pods and Namespaces."""

from __future__ import annotations

import asyncio
import logging

from apimachinery.errors import StatusError
from apimachinery.objects import AnyObject
from componentbase import metrics
from componentbase.backoff import Backoff
from componentbase.clock import Clock, RealClock
from kubeclient.informer import InformerFactory
from kubeclient.resources import NAMESPACES, NETWORKPOLICIES, PODS
from kubeclient.rest import ConnectionFailed, RestClient
from kubeproxy import policy
from kubeproxy.config import SYNC_PERIOD
from kubeproxy.metrics import policy_enforced
from kubeproxy.nftables import Nft
from kubeproxy.reconcile import Reconciler

log = logging.getLogger(__name__)


_sync_seconds = metrics.histogram("hardway_policy_sync_duration_seconds", "Seconds to program policies.")
_isolated = metrics.gauge("hardway_policy_isolated_pods", "Pods of this node that a policy isolates.")
MIN_SYNC_PERIOD = 0.25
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
        nft: Nft | None = None,
        clock: Clock | None = None,
    ) -> None:
        self._client = client
        self._node, self._ipvs = node, ipvs
        self._nft = nft or Nft(policy.TABLE)
        self._clock = clock or RealClock()
        self._factory = InformerFactory(client)
        self._reconciler = Reconciler(
            "policies",
            self._sync,
            self._nft.differences,
            self._clock,
            min_sync_period=MIN_SYNC_PERIOD,
            sync_period=sync_period,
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
        await self._permitted()
        for resource in _RESOURCES:
            self._factory.informer(resource).add_handler(
                self._touch, lambda old, new: self._touch(new), self._touch
            )
        async with asyncio.TaskGroup() as group:
            group.create_task(self._factory.run(), name="policy-informers")
            await self._reconciler.run(self._factory)

    def _touch(self, _: AnyObject) -> None:
        self._reconciler.touch()

    async def _permitted(self) -> None:
        """Wait until all resources may be read. Missing permissions are logged once.

        In a new cluster, the add-on manager may grant them a moment after the proxy has started.
        """
        logged: set[str] = set()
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
            except (StatusError, ConnectionFailed, TimeoutError, OSError):
                await self._clock.sleep(backoff.next())
                continue
            if not missing:
                return
            if set(missing) - logged:
                logged |= set(missing)
                log.warning(
                    "NetworkPolicies are not enforced: get, list and watch are forbidden",
                    extra={"resources": ",".join(missing)},
                )
            await self._clock.sleep(backoff.next())

    async def _sync(self) -> None:
        started = self._clock.monotonic()
        pods = [
            pod
            for each in self._factory.informer(PODS).store.list()
            if (pod := policy.pod_of(each)) is not None
        ]
        namespaces = {
            each["metadata"]["name"]: each["metadata"].get("labels") or {}
            for each in self._factory.informer(NAMESPACES).store.list()
        }
        policies = self._factory.informer(NETWORKPOLICIES).store.list()
        wanted = policy.compile_policies(policies, pods, namespaces, self._node, ipvs=self._ipvs)
        changed = await self._nft.program(self._reconciler.programmed, wanted)
        self._reconciler.programmed = wanted
        self._has_synced = True
        seconds = self._clock.monotonic() - started
        _sync_seconds.observe(seconds)
        isolated = len(wanted.maps[policy.FROM_PODS].keys() | wanted.maps[policy.TO_PODS].keys())
        _isolated.set(isolated)
        if changed:
            log.info("policies programmed", extra={"isolated": isolated, "seconds": f"{seconds:.3f}"})
