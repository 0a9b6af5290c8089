"""The cluster of a test run: address and credentials of the API."""

from __future__ import annotations

import contextlib
import uuid
import warnings
from pathlib import Path
from typing import Any

from apimachinery.objects import Object
from hardway.testing import manifests, waiting
from hardway.testing.faults.control import Proxy
from hardway.testing.http import Api, ApiError
from hardway.testing.namespace import Namespace as Namespace
from hardway.testing.plane.access import Access
from hardway.testing.plane.existing import Existing
from hardway.testing.plane.files import EXISTING, Place
from hardway.testing.reports.leftovers import LeftOver, release, remove
from hardway.testing.reports.trace import FIXTURE
from hardway.testing.waiting import eventually as eventually

GONE_SECONDS = 30.0
LONG_GONE_SECONDS = 120.0  # in a full cluster, where containers have 30 s to end
HELD_SECONDS = 2.0


class Cluster:
    """A running API. `url`, `kubeconfig` and the three certificate files are for any client."""

    def __init__(self, access: Access | Existing) -> None:
        self._access = access
        pki = Path(access.running.pki)
        self.level = access.running.level
        self.keeper = access.running.keeper
        """The id of the process whose children the daemons are."""
        self.url = access.running.server
        self.kubeconfig = pki / "admin.kubeconfig"
        self.ca_file = pki / "ca.pem"
        self.cert_file = pki / "admin.pem"
        self.key_file = pki / "admin-key.pem"
        self.api = Api(self.url, pki, check=access.explain)
        self.chores = Api(self.url, pki, FIXTURE, access.explain)
        """For the fixture's own requests. Reports leave them out, and what they make belongs to no test."""
        self._leaving: list[str] = []
        self._proxy: Proxy | None = None
        self._namespaces: list[Namespace] = []
        waiting.guards.append(access.check)

    @property
    def folder(self) -> Path:
        """The folder of the control plane: logs of the daemons, certificates, data."""
        return self.kubeconfig.parents[1]

    @property
    def proxy(self) -> Proxy:
        """The fault proxy of this process. It starts at its first use."""
        self._proxy = self._proxy or Proxy()
        return self._proxy

    def namespace(self, name: str = "", kubeconfig: Path | None = None) -> Namespace:
        """Create a namespace. Also waits until earlier, deleted namespaces are gone.

        Its kubeconfig is written to this file, or to one with its name.
        """
        name = name or f"test-{uuid.uuid4().hex[:10]}"
        self.chores.create("/api/v1/namespaces", {"metadata": {"name": name}})
        made = Namespace(self, name, kubeconfig or self.folder / f"{name}.kubeconfig")
        self._namespaces.append(made)
        self.wait_gone()
        self.wait_account(name)
        return made

    def wait_account(self, namespace: str, seconds: float = 30.0) -> None:
        """Wait until pods can be created in a namespace. They need its ServiceAccount `default`."""
        if self.level != "api":
            account = f"/api/v1/namespaces/{namespace}/serviceaccounts/default"
            eventually(lambda: self.chores.get(account), seconds)

    def give_up(self, name: str) -> None:
        """Delete a namespace with everything in it. `wait_gone` waits for the end of the deletion."""
        try:
            self.chores.delete(f"/api/v1/namespaces/{name}")
        except ApiError as error:
            if error.status != 404:
                raise
        self._leaving.append(name)
        self._namespaces = [each for each in self._namespaces if each.name != name]

    def wait_gone(self) -> None:
        """Wait until the deleted namespaces are gone.

        Objects that finalizers still hold after `HELD_SECONDS` are released and named in a warning
        (`LeftOver`), but not in an existing cluster, whose controllers may need the finalizers.
        Raises TimeoutError with the reason if a namespace remains.
        """
        while self._leaving:
            self._see_off(self._leaving.pop())

    def _see_off(self, name: str) -> None:
        path = f"/api/v1/namespaces/{name}"
        exists = self.level == EXISTING
        for _ in range(round((LONG_GONE_SECONDS if exists else GONE_SECONDS) / HELD_SECONDS)):
            try:
                eventually(lambda: not self.chores.find(path), HELD_SECONDS)
                return
            except TimeoutError:
                if not exists and (held := release(self.chores, name)):
                    warnings.warn(f"in namespace {name}: {'; '.join(held)}", LeftOver, stacklevel=2)
        raise TimeoutError(f"namespace {name} is still there: {_held_by(self.chores.get(path))}")

    def install(self, source: Any) -> None:
        """Apply objects, and wait until the API serves the custom resources among them."""
        applier = manifests.Applier(self.chores, "default")
        for obj in manifests.read(source):
            applier.apply(obj)

    def sweep(self, namespace: Namespace) -> None:
        """Delete what the clients of a test have made outside of its namespace.

        If several processes share the API, definitions of custom resources stay: other tests may use them.
        """
        made, held = namespace.trace.made_outside(self.cert_file), []
        for path in sorted(made, key=lambda path: "webhookconfigurations/" not in path):
            if path.startswith("/api/v1/namespaces/") and path.count("/") == 4:
                self.give_up(path.rpartition("/")[2])
            elif not (self._access.shared and "/customresourcedefinitions/" in path):
                held += remove(self.chores, path, HELD_SECONDS)
        if held:
            warnings.warn("; ".join(held), LeftOver, stacklevel=2)

    def put_forward(self, seconds: float) -> None:
        """Move the clocks of controllers, scheduler, simulated nodes and the times in objects forward.

        Events, leases of the store, tokens and certificates expire by the machine's time.
        """
        if self.level == EXISTING:
            raise ValueError("the clock of an existing cluster cannot be moved")
        Place(self.folder).put_forward(seconds)

    def close(self) -> None:
        """End the operators that still run, and the access to the API."""
        if self._access.check in waiting.guards:
            waiting.guards.remove(self._access.check)
        with contextlib.ExitStack() as ends:
            for close in (self._access.close, self.chores.close, self.api.close):
                ends.callback(close)
            if self._proxy is not None:
                ends.callback(self._proxy.close)
            while self._namespaces:
                ends.callback(self._namespaces.pop().stop)
            self._proxy = None


def _held_by(namespace: Object) -> str:
    """The conditions that explain why a namespace is not gone."""
    conditions = (namespace.get("status") or {}).get("conditions") or []
    said = [each["message"] for each in conditions if each["status"] == "True"]
    return "; ".join(said) or "its deletion goes on"
