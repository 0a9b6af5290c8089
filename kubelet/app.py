"""The `kubelet` command: reads flags and configuration, then starts the agent and its servers."""

from __future__ import annotations

import asyncio
import json
import logging
import os
import socket
import sys
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from pathlib import Path

from apimachinery import meta, nodelabels
from componentbase import commonflags, features, filelock, logconfig, sdnotify, tracing, wellknown
from componentbase import log as logs
from componentbase.clock import RealClock
from componentbase.flags import Flags, Values
from componentbase.tasks import Background, run
from componentbase.version import GIT_VERSION, VERSION_LINE
from kubeclient.rest import RestClient
from kubeclient.transport import Target, from_kubeconfig
from kubelet.agent import Kubelet
from kubelet.base import defaults
from kubelet.base.supervisor import supervise
from kubelet.config import configz, flags
from kubelet.config.certificates import CertificateStore
from kubelet.config.credentials import Credentials
from kubelet.config.file import ConfigurationError, KubeletConfig
from kubelet.config.settings import Settings
from kubelet.cri.client import CriRuntime
from kubelet.cri.interface import Runtime
from kubelet.embedded.endpoint import NAME as EMBEDDED
from kubelet.embedded.endpoint import parse_endpoint
from kubelet.embedded.runtime import EmbeddedRuntime
from kubelet.node import firewall, preflight, reserved, watchdog
from kubelet.node.address import choose_node_ips
from kubelet.server import cri, podresources
from kubelet.server.podresources import PodResources
from kubelet.server.podsapi import PodsApi
from kubelet.simulated.hollow import HollowNodes, run_hollow_nodes
from kubelet.standalone import StandaloneKubelet, client_without_server
from kubelet.sync import nodelogin

log = logging.getLogger(__name__)

QUICK_BOOTSTRAP = 2.0  # seconds; most certificates are issued by then, which saves a restart of the agent
THREADS = 128  # enough that calls stuck on a dead file system do not take all of them


def declare_flags() -> Flags:
    """The flags. Most of them exist in the real kubelet as well."""
    made = Flags("kubelet", "The node agent: runs the pods that are bound to its node.", version=VERSION_LINE)
    made.string("config", "", "file with a KubeletConfiguration")
    made.string("config-dir", "", "directory whose files *.conf override that of --config, sorted by name")
    made.string("kubeconfig", "", "kubeconfig of the apiserver; without it, only static pods run")
    made.string(
        "bootstrap-kubeconfig", "", "kubeconfig for requesting the first client certificate (TLS bootstrap)"
    )
    made.string("cert-dir", defaults.CERTIFICATES, "directory for requested and self-signed certificates")
    made.string("hostname-override", "", "the node's name, instead of the host name")
    made.string("node-ip", "", "the node's addresses, separated by commas (default: by its name or route)")
    made.strings(
        "node-labels", (), "labels for the node when it is registered: KEY=VALUE, separated by commas"
    )
    made.string("provider-id", "", "the node's id in the cloud")
    made.string(
        "cloud-provider",
        "",
        "external: a cloud-controller-manager initializes the node",
        choices=("", "external"),
    )
    made.string("root-dir", wellknown.KUBELET_ROOT, "directory for volumes and other data of pods")
    made.string(
        "pod-log-dir", "", "directory for container logs, with their links beside it; overrides podLogsDir"
    )
    made.boolean("hollow", False, "simulate the runtime: pods run in memory only, for tests of scale")
    made.integer("hollow-nodes", 1, "with --hollow: number of nodes in this process")
    made.string("hollow-prefix", "hollow-", "with --hollow: prefix of the nodes' names, before the number")
    made.boolean(
        "hollow-directed",
        False,
        "with --hollow: pods follow their annotations (simulate.hardway.dev/...), and logs and exec work",
    )
    made.boolean(
        "hollow-adopts", False, "with --hollow-directed: simulate all other Nodes of the cluster too"
    )
    commonflags.add_logging(made)
    flags.declare(made)
    return made


def settings_from(values: Values) -> Settings:
    """The settings: flags take priority over the file, and the file over defaults.

    Raises `ConfigurationError`.
    """
    config = flags.configuration(values)
    if not values.kubeconfig:
        config = flags.without_api_server(config, values)
    name = (values.hostname_override or socket.gethostname()).strip().lower()
    if not name.isascii() or "/" in name or not name.isprintable():
        raise ConfigurationError(f"--hostname-override: {name!r} cannot be the name of a Node")
    if config.runtime_endpoint.startswith(f"{EMBEDDED}:"):
        try:
            parse_endpoint(config.runtime_endpoint)
        except ValueError as error:
            raise ConfigurationError(str(error)) from None
    ips = choose_node_ips(values.node_ip, name)
    external = values.cloud_provider == "external"
    return Settings(
        config,
        name,
        ips,
        Path(values.root_dir),
        values.pod_log_dir or config.log_root,
        external,
        values.provider_id or config.provider_id,
        Path(values.cert_dir),
        flags={
            flag: text
            for flag, text in values.texts().items()
            if flag not in flags.FIELDS or values.changed(flag)  # else the file decides
            if flag != "manifest-url-header"  # it usually holds a token
        },
        labels=_node_labels(values.node_labels),
        login_files=nodelogin.search_paths(Path(values.root_dir), os.environ.get("HOME", "")),
        verifies_node_ips=True,
        log_links=str(Path(values.pod_log_dir or defaults.LOG_ROOT).with_name("containers")),
    )


def _node_labels(pairs: Sequence[str]) -> dict[str, str]:
    """The labels of `--node-labels`. Raises `ConfigurationError`."""
    labels = dict(pair.strip().partition("=")[::2] for pair in pairs)
    for cause in meta.validate_labels(labels, "--node-labels"):
        raise ConfigurationError(f"--node-labels: {cause.message}")
    if reserved := sorted(key for key in labels if not nodelabels.kubelet_may_set(key)):
        raise ConfigurationError(
            f"unknown 'kubernetes.io' or 'k8s.io' labels specified with --node-labels: "
            f"[{' '.join(reserved)}]. "
            f"Set them with `kubectl label node`, or use the prefix {' or '.join(nodelabels.KUBELET_DOMAINS)}"
        )
    return labels


def hollow_nodes_from(values: Values) -> HollowNodes:
    """The hollow nodes that the flags describe. Raises `ConfigurationError`."""
    config = flags.configuration(values)
    if not values.kubeconfig:
        raise ConfigurationError("--kubeconfig is required")
    if values.hollow_adopts and not values.hollow_directed:
        raise ConfigurationError("--hollow-adopts needs --hollow-directed")
    if values.hollow_nodes < 1 and not values.hollow_adopts:
        raise ConfigurationError("--hollow-nodes must be at least 1")
    if values.hollow_directed and not config.tls_cert_file:
        raise ConfigurationError(
            "--hollow-directed needs a --config with tlsCertFile, for the nodes' servers"
        )
    return HollowNodes(
        values.hollow_nodes, values.hollow_prefix, config, values.hollow_directed, values.hollow_adopts
    )


async def serve_hollow(hollow_nodes: HollowNodes, kubeconfig: str) -> None:
    """Run hollow nodes until cancelled. Only directed ones have servers, for logs and exec."""
    async with RestClient.from_kubeconfig(kubeconfig, user_agent="hollow-kubelet") as client:
        if hollow_nodes.directed:
            from kubelet.simulated.nodes import DirectedNodes

            await DirectedNodes(hollow_nodes, client, RealClock()).run()
        else:
            await run_hollow_nodes(hollow_nodes, client, RealClock())


async def serve_watched(settings: Settings, credentials: Credentials | None) -> None:
    """Run the kubelet, and notify systemd's watchdog if its unit has one. None means standalone mode."""
    asyncio.get_running_loop().set_default_executor(ThreadPoolExecutor(THREADS, "kubelet"))
    settings.root.mkdir(mode=0o750, parents=True, exist_ok=True)
    # A second kubelet would take over the first one's sockets and pods, before it finds its port in use.
    with filelock.locked(settings.root):
        await reserved.limit_daemons(settings.config)
        async with Background("watchdog") as tasks:
            tasks.spawn("watchdog", watchdog.run(os.environ, RealClock()))
            if settings.config.closes_loopback:
                tasks.spawn("firewall", firewall.keep_loopback_closed(RealClock()))
            if credentials is None:
                await serve(settings, None)
            else:
                await serve_for_ever(settings, credentials)


async def serve_for_ever(settings: Settings, credentials: Credentials) -> None:
    """Run the kubelet. When its credentials change, restart it inside the process; pods keep running."""
    clock, node = RealClock(), settings.node_name

    async def serve_static_pods(anonymous: Target) -> None:
        # With `kubeadm join --control-plane`, the API server that issues the certificate is one of them.
        await clock.sleep(QUICK_BOOTSTRAP)
        log.info("no client certificate yet: running the static pods meanwhile")
        await serve(settings, anonymous)

    await credentials.had(node, clock, serve_static_pods)
    first = True
    while True:

        async def work() -> None:
            await serve(settings, from_kubeconfig(credentials.in_use))

        async with asyncio.TaskGroup() as group:
            # An error at the first start stops the kubelet, and its message names the cause.
            serving = group.create_task(work() if first else supervise("kubelet", work, clock), name="serve")
            await credentials.spent(node, clock)
            log.info("connecting anew with other credentials")
            serving.cancel()
        first = False
        await supervise("credentials", lambda: credentials.had(node, clock, serve_static_pods), clock)


def open_runtime(settings: Settings) -> tuple[Runtime, Settings]:
    """Open the configured runtime, and add its name and limits to the settings. Raises ValueError."""
    endpoint = settings.config.runtime_endpoint
    if not endpoint.startswith(f"{EMBEDDED}:"):
        config, images = settings.config, settings.root / "image-volumes"
        return CriRuntime(endpoint, images, config.image_endpoint, config.runtime_timeout), settings
    runtime = EmbeddedRuntime(*parse_endpoint(endpoint), node=settings.node_name)
    message = replace(settings, runtime_name=EMBEDDED, not_isolated=tuple(runtime.lacking()))
    return runtime, message


def report_missing_isolation(settings: Settings, kubelet: Kubelet) -> None:
    """Report missing isolation in the log and as events of the node.

    An annotation of the node lists it too.
    """
    for message in settings.not_isolated:
        log.warning("not isolated: %s", message)
        kubelet.record_node_event("Warning", "NotIsolated", message)


async def serve_pod_resources(kubelet: Kubelet) -> None:
    """Serve the PodResources API until cancelled."""
    workers = kubelet.workers
    api = PodResources(
        workers.active_pods, workers.known_pods, kubelet.devices, kubelet.claims, kubelet.clock
    )
    await supervise("pod resources", lambda: podresources.serve(api, kubelet.settings.root), kubelet.clock)


async def serve(settings: Settings, target: Target | None) -> None:
    """Run the agent and its servers until cancelled. Without a target, it runs in standalone mode."""

    def connect(qps: int = 0, burst: int = 0) -> RestClient:
        if target is None:
            return client_without_server()
        return RestClient(target, user_agent=f"kubelet/{settings.node_name}", qps=qps, burst=burst)

    runtime, settings = open_runtime(settings)
    try:
        config = settings.config
        async with (
            connect(config.api_qps, config.api_burst) as client,
            connect(config.event_qps, config.event_burst) as event_client,
            connect() as heartbeat_client,
            Background("kubelet") as tasks,
        ):
            agent = StandaloneKubelet if target is None else Kubelet
            kubelet = agent(settings, client, runtime, RealClock(), tasks, event_client, heartbeat_client)
            kubelet.record_node_event("Normal", "Starting", "Starting kubelet.")
            report_missing_isolation(settings, kubelet)
            sdnotify.ready()
            try:
                await _run_with_servers(kubelet)
            finally:
                await kubelet.executor.finish_pending_starts()
    finally:
        await runtime.close()


async def _run_with_servers(kubelet: Kubelet) -> None:
    from kubelet.server.app import run_servers

    async with asyncio.TaskGroup() as group:
        group.create_task(kubelet.run(), name="kubelet")
        group.create_task(run_servers(kubelet), name="servers")
        group.create_task(serve_pod_resources(kubelet), name="pod-resources")
        if features.enabled("PodsAPI"):
            group.create_task(supervise("Pods API", PodsApi(kubelet).serve, kubelet.clock), name="pods-api")
        group.create_task(kubelet.serve_device_plugins(), name="device-plugins")
        if isinstance(kubelet.runtime, EmbeddedRuntime):
            serving = supervise(
                "CRI", lambda: cri.serve(kubelet.runtime, kubelet.settings.root), kubelet.clock
            )
            group.create_task(serving, name="cri")


def _credentials_from(values: Values, config: KubeletConfig) -> Credentials | None:
    if not values.kubeconfig:
        return None
    store = CertificateStore(Path(values.cert_dir))
    return Credentials(
        Path(values.kubeconfig), values.bootstrap_kubeconfig, store, config.rotate_certificates
    )


def _set_up_tracing(config: KubeletConfig, instance: str) -> None:
    if config.tracing_config is not None:
        tracing.setup("kubelet", config.tracing_config, instance)


def main(argv: Sequence[str]) -> int:
    """Run the kubelet. The exit status is 0 after SIGTERM, 1 after a failure, 2 for a bad command line."""
    values = declare_flags().parse(argv)
    logs.setup("kubelet", values.v, format=values.logging_format)
    try:
        if values.hollow:
            hollow_nodes = hollow_nodes_from(values)
            _set_up_tracing(hollow_nodes.config, hollow_nodes.prefix)
            with features.configured(hollow_nodes.config.feature_gates):
                return run(lambda: serve_hollow(hollow_nodes, values.kubeconfig))
        settings = settings_from(values)
        preflight.check(settings.config)
    except ConfigurationError as error:
        print(f"kubelet: {error}", file=sys.stderr)
        return 2
    log_format = logconfig.chosen_format(values, settings.config.log_format)
    logs.setup("kubelet", max(values.v, settings.config.verbosity), format=log_format)
    log.info("Starting", extra={"version": GIT_VERSION})
    in_effect = configz.document(settings.config, "")  # the runtime has not named its cgroup driver yet
    log.info("Effective KubeletConfiguration", extra={"config": json.dumps(in_effect, sort_keys=True)})
    for note in (*settings.config.notes, *flags.safer_defaults(values)):
        log.info("configuration: %s", note)
    _set_up_tracing(settings.config, settings.node_name)
    preflight.settle(settings.config)
    with features.configured(settings.config.feature_gates):
        return run(lambda: serve_watched(settings, _credentials_from(values, settings.config)))
