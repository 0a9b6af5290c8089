"""kube-proxy: flags, configuration, wiring.

apiserver --list+watch--> informers --> Proxy --compile--> RuleSet --nft--> kernel (or another of `backends`)
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import os
import socket
import time
from collections.abc import Callable, Coroutine, Sequence
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any

import orjson

from apimachinery.objects import format_time
from componentbase import features, log, logconfig, tasks
from componentbase.clock import RealClock
from componentbase.flags import Values
from componentbase.health import Health, respond
from componentbase.http import server
from componentbase.zpages import COMMON, Pages, WithPages
from kubeclient import transport
from kubeclient.events import WARNING, EventRecorder
from kubeclient.informer import InformerFactory
from kubeclient.reload import reconnecting
from kubeclient.resources import SERVICECIDRS
from kubeclient.rest import NotInCluster, RestClient
from kubeproxy import backends, bridgefilter, conntrack, iptables, metrics
from kubeproxy.backends import Mode
from kubeproxy.compiler import Settings
from kubeproxy.config import PRIMARY, Config, ConfigError, mode_warnings
from kubeproxy.family import IPV4, IPV6, IPFamily
from kubeproxy.healthcheck import HealthChecks
from kubeproxy.metaproxy import MetaProxy
from kubeproxy.nodeip import ranges_of, wait_for_change, wait_for_primary_ip
from kubeproxy.options import configuration, declare_flags
from kubeproxy.policy_agent import PolicyAgent
from kubeproxy.proxy import UNSYNCED_IS_SICK, Proxy

logger = logging.getLogger(__name__)

_OOM_SCORE = Path("/proc/self/oom_score_adj")
_FORWARDING = Path("/proc/sys/net/ipv4/ip_forward")
_IPV6_SETTINGS = Path("/proc/sys/net/ipv6")
_RESTART_DELAY = 2.0  # seconds; an API server with an outdated Node must not keep the proxy from its work

Serve = Callable[[], Coroutine[Any, Any, None]]


def main(argv: Sequence[str]) -> int:
    """Run the proxy; returns the exit status."""
    values = declare_flags().parse(argv)
    log.setup("kubeproxy", values.v, format=values.logging_format)
    if values.cleanup:
        return tasks.run(backends.clean_up)
    try:
        config = usable_configuration(values)
    except (ConfigError, OSError) as error:
        logger.error("configuration: %s", error)
        return 1
    log_format = logconfig.chosen_format(values, config.log_format)
    log.setup("kubeproxy", max(values.v, config.verbosity), format=log_format)
    for note in config.notes:
        logger.info("configuration: %s", note)
    if config.oom_score_adj is not None:
        _adjust_oom_score(config.oom_score_adj)
    node = values.hostname_override or config.hostname_override or socket.gethostname()
    kubeconfig = config.kubeconfig or values.kubeconfig
    config = replace(config, master=values.master, enforces_policies=values.policies)
    if values.policies_only and not values.policies:
        logger.error("--policies-only contradicts --policies=false")
        return 1
    if values.policies_only:
        return tasks.run(
            lambda: run_policies(config, kubeconfig, node.strip().lower(), values.policy_metrics_port)
        )
    pages = Pages("kube-proxy", values.texts(), (*COMMON, "/proxyMode"))
    with features.configured([*config.feature_gates, *values.feature_gates]):
        if config.mode == "ipvs" and not features.enabled("KubeProxyIPVS"):
            logger.error("configuration: mode: ipvs needs the feature gate KubeProxyIPVS")
            return 1
        return tasks.run(lambda: run(config, kubeconfig, node.strip().lower(), pages))


def usable_configuration(values: Values) -> Config:
    """Without a mode, it has nftables where iptables does not work. Raises ConfigError, OSError."""
    config = configuration(values)
    fallback = configuration(values, default_mode="nftables")
    if config.mode == fallback.mode or iptables.is_usable():
        return config
    logger.warning("iptables does not work on this node, so the default mode is nftables")
    return fallback


async def run(config: Config, kubeconfig: str, node: str, pages: Pages) -> None:
    """Run the daemon until cancelled.

    When the kubeconfig is replaced, all connections are opened again; rules stay in force meanwhile.
    """
    _enable_forwarding()
    while True:
        await _run_with_present_addresses(config, kubeconfig, node, pages)
        logger.info("the primary address of the node has changed, starting anew")


async def _run_with_present_addresses(config: Config, kubeconfig: str, node: str, pages: Pages) -> None:
    """Run the proxy until `nodePortAddresses: [primary]` means other addresses."""
    async with contextlib.AsyncExitStack() as stack:
        modes: dict[Settings, Mode] = {}
        primary: dict[IPFamily, tuple[str, ...]] = {}
        ranges = [each for each in config.node_port_addresses if each != PRIMARY]
        for family in served_families(config):
            if PRIMARY in config.node_port_addresses:
                primary[family] = await _primary_ranges(config, kubeconfig, node, family)
            settings = Settings(
                family.ranges(config.cluster_cidrs),
                family.merged_ranges([*ranges, *primary.get(family, ())]),
                config.masquerade_all,
                config.conntrack.tcp_be_liberal,
                family=family,
            )
            modes[settings] = await stack.enter_async_context(
                backends.chosen(config.mode, settings, config.ipvs)
            )
        serve = partial(_serve, config, modes, kubeconfig, node, pages)
        if primary:
            serve = partial(_until_addresses_change, serve, config, kubeconfig, node, primary)
        await reconnecting(kubeconfig, serve)


async def _until_addresses_change(
    serve: Serve, config: Config, kubeconfig: str, node: str, served: dict[IPFamily, tuple[str, ...]]
) -> None:
    async with _connect(config, kubeconfig) as client, asyncio.TaskGroup() as group:
        serving = group.create_task(serve(), name="proxy")
        await wait_for_change(client, node, served)
        await asyncio.sleep(_RESTART_DELAY)
        serving.cancel()


def served_families(config: Config) -> tuple[IPFamily, ...]:
    """The families of the pods, as far as the mode and the kernel have them."""
    if IPV6 not in config.families:
        return config.families
    if config.mode not in backends.DUAL_STACK_MODES:
        reason = f"the mode {config.mode} does not support it; nftables and iptables do"
    elif not _IPV6_SETTINGS.exists():
        reason = "this kernel does not have it"
    else:
        return config.families
    logger.warning("clusterCIDR has a range of IPv6, but Services get no rules for IPv6: %s", reason)
    return (IPV4,)


async def _primary_ranges(config: Config, kubeconfig: str, node: str, family: IPFamily) -> tuple[str, ...]:
    async with _connect(config, kubeconfig) as client:
        address = await wait_for_primary_ip(client, node, RealClock(), family)
    return ranges_of(address, family)


async def run_policies(config: Config, kubeconfig: str, node: str, metrics_port: int) -> None:
    """Enforce NetworkPolicies until cancelled. The ports and rules of Services belong to another proxy."""

    async def enforce() -> None:
        async with _connect(config, kubeconfig) as client, asyncio.TaskGroup() as group:
            logger.info("starting, only for NetworkPolicies", extra={"node": node})
            # The other proxy may use IPVS, whatever our configuration says.
            agent = PolicyAgent(client, node, ipvs=True, sync_period=config.sync_period)
            group.create_task(agent.run(), name="policies")
            group.create_task(bridgefilter.watch(config.families, config.sync_period), name="bridge")
            if metrics_port:
                serving = server.serve(PolicyHealth(agent), host="127.0.0.1", port=metrics_port)
                group.create_task(serving, name="metrics")

    await reconnecting(kubeconfig, enforce)


def _proxy(factory: InformerFactory, node: str, config: Config, settings: Settings, mode: Mode) -> Proxy:
    return Proxy(
        factory,
        node,
        settings,
        mode=config.mode,
        backend=mode.backend,
        rules=mode.rules,
        tracked=mode.tracked,
        min_sync_period=config.min_sync_period,
        sync_period=config.sync_period,
    )


async def _serve(
    config: Config, modes: dict[Settings, Mode], kubeconfig: str, node: str, pages: Pages
) -> None:
    """`modes` has an item for each IP family."""
    families = [settings.family for settings in modes]
    async with _connect(config, kubeconfig) as client:
        factory = InformerFactory(client)
        proxy = MetaProxy([_proxy(factory, node, config, settings, mode) for settings, mode in modes.items()])
        agent = PolicyAgent(client, node, ipvs=config.mode == "ipvs", sync_period=config.sync_period)
        checks = HealthChecks(lambda: proxy.healthy)
        proxy.on_synced.append(checks.update)
        logger.info("Using %s Proxier", config.mode, extra={"node": node})
        async with asyncio.TaskGroup() as group:
            group.create_task(factory.run(), name="informers")
            group.create_task(proxy.run(), name="proxy")
            group.create_task(checks.run(), name="health-checks")
            if all(mode.policies for mode in modes.values()):
                if config.enforces_policies:
                    group.create_task(agent.run(), name="policies")
                group.create_task(bridgefilter.watch(families, config.sync_period), name="bridge")
            if config.mode == "nftables":
                group.create_task(_follow_service_cidrs(client, proxy), name="service-cidrs")
            group.create_task(_after_first_sync(proxy, config, families), name="after-first-sync")
            group.create_task(_warn_about_mode(client, proxy, config, node), name="events")
            metrics_app = WithPages(Metrics(config.mode, proxy, agent), pages, config.enable_profiling)
            group.create_task(_listen(config.healthz_bind_address, Healthz(proxy, agent)), name="healthz")
            group.create_task(_listen(config.metrics_bind_address, metrics_app), name="metrics")


async def _listen(address: str, app: Healthz | WithPages) -> None:
    if address:
        host, _, port = address.rpartition(":")
        await server.serve(app, host=host.strip("[]"), port=int(port))


async def _follow_service_cidrs(client: RestClient, proxy: MetaProxy) -> None:
    """No sync waits for this informer, so Services also work if the API has no ServiceCIDRs."""
    factory = InformerFactory(client)
    for each in proxy.proxies:
        each.follow_service_cidrs(factory.informer(SERVICECIDRS))
    await factory.run()


async def _first_sync(proxy: MetaProxy) -> None:
    first = asyncio.Event()
    proxy.on_synced.append(lambda _: first.set())
    await first.wait()


async def _warn_about_mode(client: RestClient, proxy: MetaProxy, config: Config, node: str) -> None:
    """Log the warnings, and record them as events of the Node. That waits for the first rules."""
    if not (warnings := mode_warnings(config)):
        return
    await _first_sync(proxy)
    recorder = EventRecorder(client, "kube-proxy", node)
    for reason, message in warnings.items():
        logger.warning("%s", message)
        # `kubectl describe node` also finds events with the Node's name as their uid.
        recorder.event({"kind": "Node", "metadata": {"name": node, "uid": node}}, WARNING, reason, message)
    await recorder.run()


async def _after_first_sync(proxy: MetaProxy, config: Config, families: Sequence[IPFamily]) -> None:
    """Configure conntrack, whose module our rules have loaded, and remove what another mode left behind."""
    await _first_sync(proxy)
    if config.mode != "userspace":
        await asyncio.to_thread(conntrack.configure, config.conntrack, os.cpu_count() or 1)
    await backends.retire_others(config.mode, families)


def _connect(config: Config, kubeconfig: str) -> RestClient:
    try:
        target = transport.load(kubeconfig, config.master)
    except NotInCluster as error:
        raise ConfigError(f"clientConnection.kubeconfig is not set and {error}") from None
    return RestClient(target, user_agent="kube-proxy", qps=config.qps, burst=config.burst)


def _adjust_oom_score(score: int) -> None:
    """Let the kernel kill pods before their proxy. Without the privilege the score stays, as upstream."""
    try:
        _OOM_SCORE.write_text(str(score), encoding="ascii")
    except OSError as error:
        logger.log(log.V2, "Failed to apply OOMScore", extra={"err": error})


def _enable_forwarding() -> None:
    """Turn on IP forwarding, because packets for pods are routed through this host."""
    try:
        if _FORWARDING.read_text(encoding="ascii").strip() != "1":
            _FORWARDING.write_text("1", encoding="ascii")
    except OSError as error:
        logger.warning(
            "net.ipv4.ip_forward is off and cannot be set: services will not work", extra={"error": error}
        )


class Healthz:
    """`/healthz` and `/livez` for load balancers, in kube-proxy's format."""

    def __init__(self, proxy: MetaProxy, policies: PolicyAgent) -> None:
        self._proxy = proxy
        self._policies = policies

    async def __call__(self, scope: Any, receive: Any, send: Any) -> None:
        if scope["path"] not in ("/healthz", "/livez"):
            await respond(send, 404, b"404 page not found\n")
            return
        # A node that will be removed still serves, but should get no new connections: only /healthz fails.
        eligible = self._proxy.node_eligible
        healthy = self._proxy.healthy and self._policies.healthy and (eligible or scope["path"] == "/livez")
        body = {
            "lastUpdated": format_time(self._proxy.last_synced),
            "currentTime": format_time(time.time()),
            "nodeEligible": eligible,
        }
        status = 200 if healthy else 503
        metrics.probes[scope["path"]].labels(status).inc()
        await respond(send, status, orjson.dumps(body), "application/json")


class PolicyHealth(Health):
    """`/metrics`, `/healthz`, `/livez` and `/readyz` of a policy agent that runs alone."""

    def __init__(self, agent: PolicyAgent) -> None:
        super().__init__()
        self._agent = agent
        self.add("policies-enforced", self._enforced, live=False)

    def _enforced(self) -> None:
        if not self._agent.enforced:
            raise RuntimeError("the rules of NetworkPolicies are not in force")


class Metrics(Health):
    """`/metrics`, `/proxyMode`, and `/healthz`, `/livez` and `/readyz` with named checks."""

    def __init__(self, mode: str, proxy: MetaProxy, policies: PolicyAgent) -> None:
        super().__init__()
        self._mode = mode
        self._proxy = proxy
        self._policies = policies
        self.add("rules-programmed", self._programmed, live=False)
        self.add("rules-fresh", self._fresh)

    def _programmed(self) -> None:
        if not self._proxy.last_synced:
            raise RuntimeError("no rules have been programmed yet")

    def _fresh(self) -> None:
        if self._proxy.drifted:
            raise RuntimeError(f"another program has changed the rules: {self._proxy.drifted[0]}")
        if not self._policies.healthy:
            raise RuntimeError("the rules of NetworkPolicies are not in force")
        if self._proxy.lag >= UNSYNCED_IS_SICK:
            raise RuntimeError(f"a change has been waiting for its rules for {self._proxy.lag:.0f} s")

    async def __call__(self, scope: Any, receive: Any, send: Any) -> None:
        if scope["path"] == "/proxyMode":
            await respond(send, 200, self._mode.encode())
            return
        await super().__call__(scope, receive, send)
