"""The cluster that a test run uses, which creates and cleans up a namespace for each test."""

from __future__ import annotations

import contextlib
import uuid
import warnings
from pathlib import Path

from hardway.testing.basecluster import HELD_SECONDS, BaseCluster
from hardway.testing.controlplane.access import Access
from hardway.testing.controlplane.existing import Existing
from hardway.testing.leftovers import LeftOver, remove
from hardway.testing.namespace import Namespace as Namespace
from hardway.testing.waiting import eventually as eventually


class Cluster(BaseCluster):
    """A running test cluster. Clients connect with `kubeconfig`, or with `url` and the certificate files."""

    def __init__(self, access: Access | Existing) -> None:
        super().__init__(access)
        self._namespaces: list[Namespace] = []

    def namespace(self, name: str = "", kubeconfig: Path | None = None) -> Namespace:
        """Create a namespace for a test, and wait until previously deleted namespaces are gone.

        Its kubeconfig is written to `kubeconfig`, or by default to a file named after the namespace.
        """
        name = name or f"test-{uuid.uuid4().hex[:10]}"
        self.fixture_api.create("/api/v1/namespaces", {"metadata": {"name": name}})
        made = Namespace(self, name, kubeconfig or self.folder / f"{name}.kubeconfig")
        self._namespaces.append(made)
        self.wait_gone()
        self.wait_account(name)
        return made

    def delete_namespace(self, name: str) -> None:
        super().delete_namespace(name)
        self._namespaces = [each for each in self._namespaces if each.name != name]

    def sweep(self, namespace: Namespace) -> None:
        """Delete the objects that a test's clients created outside the test's namespace.

        CRDs are kept if several processes share the API server, because other tests may use them.
        """
        made, held = namespace.trace.made_outside(self.cert_file), []
        for path in sorted(made, key=lambda path: "webhookconfigurations/" not in path):
            if path.startswith("/api/v1/namespaces/") and path.count("/") == 4:
                self.delete_namespace(path.rpartition("/")[2])
            elif not (self._access.shared and "/customresourcedefinitions/" in path):
                held += remove(self.fixture_api, path, HELD_SECONDS)
        if held:
            warnings.warn("; ".join(held), LeftOver, stacklevel=2)

    def close(self) -> None:
        """Stop any operators that are still running, and release the control plane."""
        self._unguard()
        with contextlib.ExitStack() as cleanups:
            cleanups.callback(super().close)
            while self._namespaces:
                cleanups.callback(self._namespaces.pop().stop)
