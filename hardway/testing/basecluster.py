"""The base class of a test cluster, which provides its address, credentials, fault proxy and clock."""

from __future__ import annotations

import contextlib
import math
import warnings
from pathlib import Path
from typing import Any

from apimachinery.objects import Object
from hardway.testing import manifests, waiting
from hardway.testing.audit import FIXTURE
from hardway.testing.controlplane.access import Access
from hardway.testing.controlplane.existing import Existing
from hardway.testing.controlplane.files import EXISTING, RunDirectory
from hardway.testing.faults.control import Proxy
from hardway.testing.http import Api, unless_gone
from hardway.testing.leftovers import LeftOver, release
from hardway.testing.waiting import eventually

GONE_SECONDS = 30.0
LONG_GONE_SECONDS = 120.0  # in a full cluster, where containers have 30 s to terminate
HELD_SECONDS = 2.0
NODE_LEASES = "/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases"


class BaseCluster:
    """A connection to a running test API server. The subclass `Cluster` adds per-test namespaces."""

    def __init__(self, access: Access | Existing) -> None:
        self._access = access
        pki = Path(access.running.pki)
        self.level = access.running.level
        self.supervisor = access.running.supervisor
        """The PID of the supervisor, which is the parent process of the control plane daemons."""
        self.url = access.running.server
        self.kubeconfig = pki / "admin.kubeconfig"
        self.ca_file = pki / "ca.pem"
        self.cert_file = pki / "admin.pem"
        self.key_file = pki / "admin-key.pem"
        self.api = Api(self.url, pki, check=access.explain)
        self.fixture_api = Api(self.url, pki, FIXTURE, access.explain)
        """The client for the fixture's own requests, which reports and per-test cleanup ignore."""
        self._terminating: list[str] = []
        self._proxy: Proxy | None = None
        waiting.guards.append(access.check)

    @property
    def folder(self) -> Path:
        """Return the control plane's directory, which holds the daemons' logs, certificates and data."""
        return self.kubeconfig.parents[1]

    @property
    def proxy(self) -> Proxy:
        """Return this process's fault proxy, starting it on first use."""
        self._proxy = self._proxy or Proxy()
        return self._proxy

    def wait_account(self, namespace: str, seconds: float = 30.0) -> None:
        """Wait until the namespace has its `default` ServiceAccount, which is required to create pods."""
        if self.level != "api":
            account = f"/api/v1/namespaces/{namespace}/serviceaccounts/default"
            eventually(lambda: self.fixture_api.get(account), seconds)

    def delete_namespace(self, name: str) -> None:
        """Start deleting a namespace and its contents. Call `wait_gone` to wait for the deletion."""
        with unless_gone():
            self.fixture_api.delete(f"/api/v1/namespaces/{name}")
        self._terminating.append(name)

    def wait_gone(self) -> None:
        """Wait until all namespaces passed to `delete_namespace` are gone.

        Finalizers that still block an object after `HELD_SECONDS` are removed, with a `LeftOver` warning.
        That is not done in an existing cluster, whose controllers may need the finalizers. Raises
        TimeoutError with the reason if a namespace remains.
        """
        while self._terminating:
            self._wait_deleted(self._terminating.pop())

    def _wait_deleted(self, name: str) -> None:
        path = f"/api/v1/namespaces/{name}"
        exists = self.level == EXISTING
        for _ in range(round((LONG_GONE_SECONDS if exists else GONE_SECONDS) / HELD_SECONDS)):
            try:
                eventually(lambda: not self.fixture_api.find(path), HELD_SECONDS)
                return
            except TimeoutError:
                if not exists and (held := release(self.fixture_api, name)):
                    warnings.warn(f"in namespace {name}: {'; '.join(held)}", LeftOver, stacklevel=2)
        raise TimeoutError(f"namespace {name} still exists: {_held_by(self.fixture_api.get(path))}")

    def install(self, source: Any) -> None:
        """Apply manifests, and wait until the API server serves any CRDs among them."""
        applier = manifests.Applier(self.fixture_api, "default")
        for obj in manifests.read(source):
            applier.apply(obj)

    def put_forward(self, seconds: float) -> None:
        """Advance the clocks of the controllers, scheduler and simulated nodes, and of object timestamps.

        Events, etcd leases, tokens and certificates still expire in real time.
        """
        if self.level == EXISTING:
            raise ValueError("the clock of an existing cluster cannot be advanced")
        if not 0 <= seconds < math.inf:
            raise ValueError(f"cannot advance the clock by {seconds} seconds: it only moves forward")
        # A list request blocks until the API server's cache is up to date, so its watchers then have the
        # changes too.
        RunDirectory(self.folder).put_forward(seconds, lambda: self.fixture_api.get(NODE_LEASES))

    def close(self) -> None:
        """Stop the fault proxy, close the API clients, and release the control plane."""
        self._unguard()
        with contextlib.ExitStack() as cleanups:
            for close in (self._access.close, self.fixture_api.close, self.api.close):
                cleanups.callback(close)
            if self._proxy is not None:
                cleanups.callback(self._proxy.close)
            self._proxy = None

    def _unguard(self) -> None:
        """Stop checking for exited control plane daemons during waits."""
        if self._access.check in waiting.guards:
            waiting.guards.remove(self._access.check)


def _held_by(namespace: Object) -> str:
    """Return the condition messages that explain why a namespace is still terminating."""
    conditions = (namespace.get("status") or {}).get("conditions") or []
    messages = [each["message"] for each in conditions if each["status"] == "True"]
    return "; ".join(messages) or "it is still terminating"
