"""metrics-server: authentication, the lease, and the wiring of scraper and server."""

from __future__ import annotations

import asyncio
import contextlib
import logging
import socket
import ssl
import sys
import time
from collections.abc import Callable, Coroutine, Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any

from cryptography import x509

from apimachinery import objects
from apimachinery.errors import StatusError
from apimachinery.schema import responses
from componentbase import log as logs
from componentbase import secureport, tasks
from componentbase.backoff import Backoff
from componentbase.clock import RealClock
from componentbase.flags import Values
from componentbase.health import Health
from kubeclient import transport
from kubeclient.delegated import Delegated, FrontProxy
from kubeclient.fence import Fence
from kubeclient.informer import Informer
from kubeclient.leaderelection import LeaderElector, LeaseLost
from kubeclient.resources import CONFIGMAPS, NODES, PODS
from kubeclient.rest import ConnectionFailed, RestClient
from metricsserver.endpoint import Endpoint, slice_of
from metricsserver.flags import AGENT, complaint, declare_flags
from metricsserver.scraper import Kubelets, Scraper, address_of
from metricsserver.server import Cluster, Server
from metricsserver.storage import Storage
from pki.kubeconfig import Kubeconfig
from pki.kubeconfig import load as load_kubeconfig

AUTHENTICATION = "extension-apiserver-authentication"
AUTHENTICATION_PERIOD = 60.0  # seconds between two reads of it

log = logging.getLogger(__name__)


async def authentication(client: RestClient) -> Mapping[str, str]:
    """The settings that the API server publishes for extension servers. Waits until they are usable."""
    backoff = Backoff(0.2, 2.0)
    while True:
        try:
            found = await client.get(CONFIGMAPS, AUTHENTICATION, "kube-system")
            data = dict(found.get("data") or {})
            _check_settings(data)
            return data
        except (StatusError, ConnectionFailed, ValueError) as error:
            log.warning("waiting for %s: %s", AUTHENTICATION, error)
            await asyncio.sleep(backoff.next())


def _check_settings(data: Mapping[str, str]) -> None:
    """Raises ValueError. People can edit the ConfigMap, and a typo must not end the server."""
    front_proxy(data)
    for key in ("client-ca-file", "requestheader-client-ca-file"):
        if data.get(key):
            x509.load_pem_x509_certificates(data[key].encode())


async def follow_authentication(
    client: RestClient,
    data: Mapping[str, str],
    serve: Callable[[Mapping[str, str]], Coroutine[Any, Any, None]],
) -> None:
    """Run `serve` with the settings `data`, and anew after each change. So a replaced CA loses its trust."""

    async def until_changed() -> None:
        nonlocal data
        in_use = data
        while data == in_use:
            await asyncio.sleep(AUTHENTICATION_PERIOD)
            data = await authentication(client)

    while True:
        await tasks.until_one_returns(serve(data), until_changed())
        log.info("%s has changed: opening the secure port again", AUTHENTICATION)


def front_proxy(data: Mapping[str, str]) -> FrontProxy | None:
    """The identity of the aggregation layer, from the published settings. Pure."""

    def names(key: str) -> tuple[str, ...]:
        listed: list[str] = responses.decode(
            data.get(f"requestheader-{key}", "").encode() or b"[]", ["string"]
        )
        return tuple(listed)

    bundle = data.get("requestheader-client-ca-file")
    if not bundle:
        return None
    users, groups, extras = (
        tuple(name.lower() for name in names(key))
        for key in ("username-headers", "group-headers", "extra-headers-prefix")
    )
    return FrontProxy(bundle.encode(), frozenset(names("allowed-names")), users, groups, extras)


def _kubelet_context(values: Values) -> ssl.SSLContext:
    """The flags win over the kubeconfig. Without either, the CA is that of the pod's service account."""
    config = Kubeconfig("", ca_file=transport.SERVICE_ACCOUNT / "ca.crt")
    if values.kubeconfig:
        config = load_kubeconfig(values.kubeconfig)
    if values.kubelet_certificate_authority:
        config = replace(config, ca_file=Path(values.kubelet_certificate_authority))
    if values.kubelet_client_certificate:
        certificate = Path(values.kubelet_client_certificate)
        config = replace(
            config, cert_file=certificate, key_file=Path(values.kubelet_client_key or certificate)
        )
    if values.kubelet_insecure_tls:
        config = replace(config, ca_file=None)
    files = ", ".join(str(file) for file in (config.ca_file, config.cert_file, config.key_file) if file)
    config = replace(
        config, insecure=values.kubelet_insecure_tls, server_name="", origin=files or config.origin
    )
    return transport.following_files(config)


class Replica:
    """One server: it serves health at once, and scrapes and serves metrics while it leads."""

    def __init__(self, values: Values, client: RestClient, kubelets: Kubelets) -> None:
        self._values, self._client = values, client
        self._store = Storage(values.metric_resolution)
        self._nodes = Informer(client, NODES)
        self._pods = Informer(client, PODS, field_selector="status.phase=Running")
        self._nodes.add_handler(on_delete=lambda node: self._store.forget_node(objects.name(node)))
        self._pods.add_handler(
            on_delete=lambda pod: self._store.forget_pod((objects.namespace(pod), objects.name(pod)))
        )
        port = None if values.kubelet_use_node_status_port else values.kubelet_port
        self._scraper = Scraper(
            self._nodes.store.list,
            lambda node: address_of(node, values.kubelet_preferred_address_types, port),
            kubelets.fetch,
            self._store,
            RealClock(),
        )
        self._leads = False

    async def run(self) -> None:
        """Runs until cancelled. Raises LeaseLost when the lease is lost."""
        data = await authentication(self._client)
        async with asyncio.TaskGroup() as group:
            group.create_task(follow_authentication(self._client, data, self._serve), name="secure-port")
            if self._values.leader_elect:
                # Only one process can have the port, so a leader that was killed and restarted may continue.
                identity = f"{socket.gethostname()}_{self._values.bind_address}:{self._values.secure_port}"
                elector = LeaderElector.from_flags(self._client, self._values, identity)
                await elector.run(lambda: self._lead(elector.fence))
                raise LeaseLost(self._values.leader_elect_resource_name)
            await self._lead()

    async def _lead(self, fence: Fence | None = None) -> None:
        self._leads = True
        async with asyncio.TaskGroup() as group:
            for informer in (self._nodes, self._pods):
                group.create_task(informer.run(), name=f"informer/{informer.gvr.resource}")
            if fence:
                # This starts at once, because discovery works before there are any metrics.
                group.create_task(fence.while_open(self._endpoint().keep), name="endpoint")
            while not self._nodes.synced:  # the informer logs its failures
                with contextlib.suppress(TimeoutError):
                    await self._nodes.wait_synced(120)
            scrape = self._scraper.run
            group.create_task(fence.while_open(scrape) if fence else scrape(), name="scraper")

    def _endpoint(self) -> Endpoint:
        values = self._values
        namespace, service = values.leader_elect_resource_namespace, values.leader_elect_resource_name
        return Endpoint(self._client, slice_of(namespace, service, values.bind_address, values.secure_port))

    async def _serve(self, data: Mapping[str, str]) -> None:
        users = data.get("client-ca-file", "").encode() or None
        delegated = Delegated(self._client, time.monotonic, front_proxy=front_proxy(data), client_ca=users)
        nodes, pods = self._nodes.store, self._pods.store
        cluster = Cluster(nodes.list, pods.list, nodes.get, pods.get, RealClock().now)
        server = Server(self._store, cluster, delegated, self._health(), lambda: self._leads)
        bundles = (data.get("client-ca-file", ""), data.get("requestheader-client-ca-file", ""))
        await secureport.run(server, self._values, AGENT, "".join(bundles).encode() or None)

    def _health(self) -> Health:
        """The health checks. A standby is live but not ready, because it is no endpoint."""
        health = Health()
        informers = (self._nodes, self._pods)
        health.add("metadata-informer-sync", lambda: _need(all(i.synced for i in informers)), live=False)
        health.add("metric-storage-ready", lambda: _need(self._store.ready), live=False)
        late = self._values.metric_resolution * 1.5 + self._values.kubelet_request_timeout
        timely = "metric-collection-timely"
        health.add(timely, lambda: _need(_since(self._scraper.last_round) < late), ready=False)
        return health


async def run(values: Values) -> None:
    """Serve until cancelled. Raises LeaseLost."""
    token = transport.load(values.kubeconfig).token
    kubelets = Kubelets(_kubelet_context(values), values.kubelet_request_timeout, token)
    try:
        async with RestClient.connect(values.kubeconfig, user_agent=AGENT) as client:
            await Replica(values, client, kubelets).run()
    finally:
        await kubelets.close()


def _since(moment: float) -> float:
    """Seconds since the last round; 0 before the first one, which cannot be late."""
    return time.monotonic() - moment if moment else 0.0


def _need(condition: bool) -> None:
    if not condition:
        raise RuntimeError("not yet")


def main(argv: Sequence[str]) -> int:
    """Run until SIGTERM. Returns 2 for unusable flags."""
    values = declare_flags().parse(argv)
    logs.setup("metricsserver", values.v, format=values.logging_format)
    if wrong := complaint(values):
        print(f"{AGENT}: {wrong}", file=sys.stderr)
        return 2
    return tasks.run(lambda: run(values))
