"""The loop of the proxy: after each change compile the rules, compare them, and program the difference."""

from __future__ import annotations

import dataclasses
import logging
import time
from collections import defaultdict, deque
from collections.abc import Callable, Iterable
from typing import Any, Protocol

from apimachinery.api import EndpointSlice, Node, Service, ServiceCIDR
from apimachinery.ipfamilies import host_port
from apimachinery.objects import is_terminating, key
from componentbase.clock import RealClock
from componentbase.failures import Contained
from componentbase.log import V2, V3
from kubeclient.informer import Informer, InformerFactory
from kubeclient.resources import ENDPOINTSLICES, NODES, SERVICES
from kubeclient.triggertime import trigger_time
from kubeproxy import compiler, conntrack, metrics, nftables
from kubeproxy.compiler import Settings
from kubeproxy.config import MIN_SYNC_PERIOD, SYNC_PERIOD
from kubeproxy.family import IPV4
from kubeproxy.model import (
    HEADLESS_LABEL,
    PROXY_NAME_LABEL,
    SERVICE_NAME_LABEL,
    HealthCheck,
    Location,
    ServicePort,
    health_checks,
    location_of,
    service_ports,
    service_ranges,
)
from kubeproxy.nft import Nft
from kubeproxy.reconcile import Reconciler

log = logging.getLogger(__name__)

Signature = tuple[Location, Service, list[EndpointSlice]]  # what rules are made from
UNSYNCED_IS_SICK = 60.0
"""Seconds a change may wait for its rules before the proxy reports unhealthy (twice the sync period)."""
AUTOSCALER_TAINT = "ToBeDeletedByClusterAutoscaler"
MAX_TRIGGER_TIMES = 100_000  # that wait for a sync


Fragment = Any
"""The compiled form of one service port. Only the compiler knows its type."""
Program = Any
"""The compiled form of all service ports: a RuleSet or a Plan. Only the back end knows its type."""


class Compiler(Protocol):
    """Compiles service ports for a back end: `kubeproxy.compiler` or one of the others."""

    def compile_port(self, port: ServicePort, settings: Settings) -> Fragment: ...

    def assemble(self, fragments: Iterable[Fragment], settings: Settings) -> Program: ...


class Backend(Protocol):
    """Puts a program into force, in the kernel or in this process."""

    async def program(self, old: Program | None, new: Program) -> bool:
        """Turn `old`, or the unknown present state if it is None, into `new`. True if anything changed.

        Raises NftError, OSError, TimeoutError.
        """
        ...

    async def differences(self, programmed: Program) -> list[str]:
        """Names what another program has changed. Raises NftError, OSError, TimeoutError."""
        ...


class Proxy:
    """Keeps one node's rules for one IP family in line with Services and EndpointSlices."""

    def __init__(
        self,
        factory: InformerFactory,
        node: str,
        settings: Settings,
        *,
        mode: str = "nftables",
        backend: Backend | None = None,
        rules: Compiler = compiler,
        tracked: bool = True,
        min_sync_period: float = MIN_SYNC_PERIOD,
        sync_period: float = SYNC_PERIOD,
    ) -> None:
        """`rules` compiles for `backend`; `tracked` is True if the kernel tracks UDP flows for it."""
        self._factory = factory
        self._services, self._slices, self._nodes = _informers(factory, node)
        self._node = node
        self._mode = mode
        self._settings = settings
        self._family = settings.family
        self._metrics = metrics.SyncMetrics(mode, self._family.name)
        self._backend: Backend = backend or Nft(nftables.table_of(self._family))
        self._rules = rules
        self._flows = conntrack.Cleaner(self._family, self._metrics) if tracked else None
        self._clock = RealClock()
        self._dirty_since: float | None = None
        self._reconciler = Reconciler(
            mode if self._family is IPV4 else f"{mode} {self._family.name}",
            self.sync,
            self._check_periodically,
            self._clock,
            min_sync_period=min_sync_period,
            sync_period=sync_period,
            on_failure=self._metrics.failures.inc,
        )
        self._cache: dict[str, tuple[Signature, list[tuple[ServicePort, Fragment]]]] = {}
        self.last_synced = 0.0
        self.on_synced: list[Callable[[dict[int, HealthCheck]], None]] = []
        self._follow_changes()

    def _follow_changes(self) -> None:
        self._started = time.time()
        self._trigger_times: deque[float] = deque(maxlen=MAX_TRIGGER_TIMES)
        self._service_changes = metrics.Changes("service")
        self._slice_changes = metrics.Changes("endpoint")
        self._services.add_handler(self._on_service, lambda _, new: self._on_service(new), self._on_service)
        self._slices.add_handler(
            lambda new: self._on_slice(None, new), self._on_slice, lambda old: self._on_slice(old, old)
        )
        self._nodes.add_handler(lambda _: self._touch(), self._on_node_update, lambda _: self._touch())

    def follow_service_cidrs(self, informer: Informer[ServiceCIDR]) -> None:
        """Drop packets to the unallocated addresses of these ranges."""

        def update(*_: ServiceCIDR) -> None:
            ranges = service_ranges(informer.store.list(), self._family)
            self._settings = dataclasses.replace(self._settings, service_cidrs=ranges)
            self._touch()

        informer.add_handler(update, update, update)

    def _on_service(self, service: Service) -> None:
        self._service_changes.add(key(service))
        self._touch()

    def _on_slice(self, old: EndpointSlice | None, new: EndpointSlice) -> None:
        self._slice_changes.add(key(new))
        if (moment := trigger_time(old, new, self._started)) is not None:
            self._trigger_times.append(moment)
        self._touch()

    def _on_node_update(self, old: Node, new: Node) -> None:
        """Rules depend only on the node's zone and address, so the reports of its kubelet need no sync."""
        if location_of(old, self._family) != location_of(new, self._family):
            self._touch()

    def _touch(self) -> None:
        self._metrics.last_queued.set_to_current_time()
        if self._dirty_since is None:
            self._dirty_since = self._clock.monotonic()
        self._reconciler.touch()

    @property
    def lag(self) -> float:
        """Seconds that the oldest change has been waiting for its rules; 0 when none waits."""
        return 0.0 if self._dirty_since is None else self._clock.monotonic() - self._dirty_since

    @property
    def drifted(self) -> list[str]:
        """What another program has changed in the rules, until it is repaired."""
        return self._reconciler.drifted

    @property
    def healthy(self) -> bool:
        """True if rules are in force and no change has been waiting for long.

        It is False before the first sync.
        """
        return self.last_synced > 0 and self.lag < UNSYNCED_IS_SICK and not self.drifted

    @property
    def node_eligible(self) -> bool:
        """True if load balancers should still open connections through this node (KEP-3836)."""
        node = self._nodes.store.get(self._node)
        if node is None:
            return True
        taints = node.get("spec", {}).get("taints") or []
        doomed = any(each.get("key") == AUTOSCALER_TAINT for each in taints)
        return not doomed and not is_terminating(node)

    async def run(self) -> None:
        """Program rules until cancelled. The rules stay when the process exits, so connections continue."""
        await self._reconciler.run(self._factory)

    async def sync(self) -> None:
        """Program the present state.

        Raises NftError, OSError, TimeoutError; then the old rules stay in force.
        """
        started = self._clock.monotonic()
        since, self._dirty_since = self._dirty_since, None
        self._reconciler.taken_up()
        self._service_changes.taken_up()
        self._slice_changes.taken_up()
        triggers = len(self._trigger_times)
        is_full = self._reconciler.programmed is None
        log.log(V2, f"Syncing {self._mode} rules", extra={"ipFamily": self._family.name, "fullSync": is_full})
        try:
            compiled = self._compile()
            ports = [port for port, _ in compiled]
            wanted = self._rules.assemble([fragment for _, fragment in compiled], self._settings)
            sizes = {"numServices": len(ports), "numEndpoints": sum(len(port.cluster) for port in ports)}
            log.log(V2, f"Reloading service {self._mode} data", extra=sizes)
            changed = await self._backend.program(self._reconciler.programmed, wanted)
        except BaseException:
            self._dirty_since = since if since is not None else started
            raise
        self._reconciler.programmed = wanted
        if self._flows:
            self._flows.note_rules(ports, is_full=is_full)
            await self._flows.clean_if_due()
        self._metrics.count_ports(ports)
        checks = health_checks(ports)
        for notify in self.on_synced:
            notify(checks)
        self._report(self._clock.monotonic() - started, triggers, is_full=is_full, changed=changed)

    async def _check_periodically(self, programmed: Program) -> list[str]:
        """Repeat a failed deletion of stale flows, and compare the kernel's rules with ours."""
        if self._flows:
            await self._flows.clean_if_due()
        return await self._backend.differences(programmed)

    def _report(self, seconds: float, triggers: int, *, is_full: bool, changed: bool) -> None:
        """`triggers` is the number of trigger times that this sync has covered."""
        self.last_synced = time.time()
        self._metrics.sync_seconds.observe(seconds)
        (self._metrics.full_sync_seconds if is_full else self._metrics.partial_sync_seconds).observe(seconds)
        self._metrics.last_synced.set(self.last_synced)
        for _ in range(triggers):
            self._metrics.programming_seconds.observe(
                max(0.0, self.last_synced - self._trigger_times.popleft())
            )
        log.log(
            V2, "SyncProxyRules complete", extra={"elapsed": f"{seconds * 1000:.3f}ms", "changed": changed}
        )

    def _compile(self) -> list[tuple[ServicePort, Fragment]]:
        """The rules of every service port. Services without changed objects reuse their last rules."""
        slices: dict[str, list[EndpointSlice]] = defaultdict(list)
        for each in self._slices.store.list():
            metadata = each["metadata"]
            if name := (metadata.get("labels") or {}).get(SERVICE_NAME_LABEL):
                slices[f"{metadata['namespace']}/{name}"].append(each)
        node = self._nodes.store.get(self._node)
        here = location_of(node, self._family) if node else Location(self._node)
        cache: dict[str, tuple[Signature, list[tuple[ServicePort, Fragment]]]] = {}
        # If two services claim one address, the older one gets it.
        services = sorted(self._services.store.list(), key=_age)
        for service in services:
            name = key(service)
            mine = slices.get(name, [])
            if len(mine) > 1:
                mine.sort(key=key)
            # An unchanged object is the very same dict, so the comparison is quick.
            signature = (here, service, mine)
            known = self._cache.get(name)
            if known is None or known[0] != signature:
                known = (signature, self._compile_service(service, mine, here))
            cache[name] = known
        self._cache = cache
        return [each for _, compiled in cache.values() for each in compiled]

    def _compile_service(
        self, service: Service, slices: list[EndpointSlice], here: Location
    ) -> list[tuple[ServicePort, Fragment]]:
        """A Service that cannot be read has no rules until it changes. All others keep theirs."""
        with Contained(log, "Service has no rules", service=key(service)):
            ports = service_ports(service, slices, here, self._family)
            log.debug("Service updated ports", extra={"service": key(service), "portCount": len(ports)})
            _log_endpoints(ports)
            return [(port, self._rules.compile_port(port, self._settings)) for port in ports]
        return []


def _log_endpoints(ports: Iterable[ServicePort]) -> None:
    if not log.isEnabledFor(V3):
        return
    for port in ports:
        endpoints = [host_port(endpoint.ip, endpoint.port) for endpoint in port.cluster]
        details = {"portName": port.display_name, "endpoints": endpoints}
        log.log(V3, "Setting endpoints for service port name", extra=details)


def _informers(
    factory: InformerFactory, node: str
) -> tuple[Informer[Service], Informer[EndpointSlice], Informer[Node]]:
    """The informers for the Services of this proxy, for their EndpointSlices, and for its Node."""
    return (
        factory.informer(SERVICES, label_selector=f"!{PROXY_NAME_LABEL}"),
        factory.informer(ENDPOINTSLICES, label_selector=f"!{PROXY_NAME_LABEL},!{HEADLESS_LABEL}"),
        factory.informer(NODES, field_selector=f"metadata.name={node}"),
    )


def _age(service: Service) -> tuple[str, str]:
    return service["metadata"].get("creationTimestamp") or "", key(service)
