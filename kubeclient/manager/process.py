"""The process of a controller manager: flags, the secure port, the lease and the write fence."""

from __future__ import annotations

import abc
import asyncio
import os
import socket

from componentbase import commonflags, features
from componentbase.flags import Flags, Values
from componentbase.health import Health
from componentbase.zpages import Pages, WithPages
from kubeclient import secureserving, transport
from kubeclient.fence import Fence, FencedTransport
from kubeclient.http1.message import Transport
from kubeclient.http1.pool import LIMIT
from kubeclient.leaderelection import LeaderElector, LeaseLost
from kubeclient.rest import RestClient


class BadFlags(ValueError):
    """The flags contradict each other; the message names them."""


def add_flags(flags: Flags, agent: str, port: int) -> None:
    """The flags of every manager."""
    flags.string(
        "kubeconfig", "", "Path to the kubeconfig of the manager (default: the pod's service account)."
    )
    LeaderElector.add_flags(flags, agent)
    flags.number("kube-api-qps", 0.0, "Requests per second to the API; 0 means no limit.")
    flags.integer("kube-api-burst", 30, "Requests at once when --kube-api-qps is set.")
    secureserving.add_flags(flags, port)
    commonflags.add_logging(flags)
    commonflags.add_delegating(flags, tolerates_lookup_failure=False)


def check_flags(values: Values) -> None:
    """Raises BadFlags."""
    if not values.kubeconfig and not values.master:
        try:
            transport.load("")
        except transport.NotInCluster as error:
            raise BadFlags(f"--kubeconfig is required without a pod's service account: {error}") from None
    if bool(values.tls_cert_file) != bool(values.tls_private_key_file):
        raise BadFlags("--tls-cert-file and --tls-private-key-file go together")


class Manager(abc.ABC):
    """One manager process: serves health, waits for the lease, then leads."""

    def __init__(self, agent: str, values: Values) -> None:
        self._agent, self._values = agent, values
        self.fence: Fence | None = None  # with leader election, once it runs

    @abc.abstractmethod
    async def lead(self, client: RestClient) -> None:
        """Run the controllers until cancelled. The first that fails terminates the process."""

    async def run(self) -> None:
        """Runs until cancelled. Raises LeaseLost when the lease is lost."""
        with features.configured(self._values.feature_gates, self._values.emulated_version):
            await self._serve_and_lead()

    async def _serve_and_lead(self) -> None:
        values = self._values
        target = transport.load(values.kubeconfig, values.master)
        # The lease has a client of its own, so that a burst of writes does not delay its renewal.
        lease_client, elector = self._client(target, transport.open_transport(target)), None
        if values.leader_elect:
            identity = f"{socket.gethostname()}_{os.urandom(8).hex()}"
            elector = LeaderElector.from_flags(lease_client, values, identity)
            self.fence = elector.fence
        async with (
            lease_client,
            self._client(target, self.open_transport(target)) as client,
            asyncio.TaskGroup() as group,
        ):
            if values.secure_port:
                app = WithPages(Health(), Pages(self._agent, values.texts()), sets_verbosity=True)
                # Without --client-ca-file, the CA of the kubeconfig verifies client certificates.
                client_ca = transport.load_ca(values.kubeconfig, values.master)
                serving = secureserving.serve(app, values, self._agent, lease_client, client_ca)
                group.create_task(serving, name="secure-port")
            if elector:
                await elector.run(lambda: self.lead(client))
                raise LeaseLost(values.leader_elect_resource_name)
            await self.lead(client)

    def open_transport(self, target: transport.Target, limit: int = LIMIT) -> Transport:
        """The transport under every controller's client. It refuses writes once the lease has run out."""
        pool = transport.open_transport(target, limit)
        return FencedTransport(pool, self.fence) if self.fence else pool

    def _client(self, target: transport.Target, under: Transport) -> RestClient:
        qps, burst = self._values.kube_api_qps, self._values.kube_api_burst
        return RestClient(target, user_agent=self._agent, qps=qps, burst=burst, transport=under)
