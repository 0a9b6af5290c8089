"""The cluster of a test run (address and credentials of the API), and the namespace of each test."""

from __future__ import annotations

import contextlib
import functools
import json
import os
import time
import uuid
import warnings
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any, TypeVar

from apimachinery.objects import Object
from hardway.testing import manifests
from hardway.testing.http import Api, ApiError
from hardway.testing.plane.access import Access
from hardway.testing.plane.existing import Existing
from hardway.testing.plane.files import EXISTING, Place
from hardway.testing.reports.leftovers import LeftOver, release
from hardway.testing.reports.trace import Trace

GONE_SECONDS = 30.0
LONG_GONE_SECONDS = 120.0  # in a full cluster, where containers have 30 s to end
HELD_SECONDS = 2.0
CLOSED_SECONDS = 1.0
LOOK_AGAIN = 0.01
DIRECTIONS = "simulate.hardway.dev"
UNCHANGED: Any = ...
Found = TypeVar("Found")


class Cluster:
    """A running API. `url`, `kubeconfig` and the three certificate files are for any client."""

    def __init__(self, access: Access | Existing) -> None:
        self._access = access
        pki = Path(access.running.pki)
        self.level = access.running.level
        self.url = access.running.server
        self.kubeconfig = pki / "admin.kubeconfig"
        self.ca_file = pki / "ca.pem"
        self.cert_file = pki / "admin.pem"
        self.key_file = pki / "admin-key.pem"
        self.api = Api(self.url, pki)
        self._leaving: list[str] = []

    @property
    def folder(self) -> Path:
        """The folder of the control plane: logs of the daemons, certificates, data."""
        return self.kubeconfig.parents[1]

    def namespace(self, name: str = "", kubeconfig: Path | None = None) -> Namespace:
        """Create a namespace. Also waits until earlier, deleted namespaces are gone.

        Its kubeconfig is written to this file, or to one with its name.
        """
        name = name or f"test-{uuid.uuid4().hex[:10]}"
        self.api.create("/api/v1/namespaces", _namespace(name))
        made = Namespace(self, name, kubeconfig or self.folder / f"{name}.kubeconfig")
        self.wait_gone()
        self.wait_account(name)
        return made

    def wait_account(self, namespace: str, seconds: float = 30.0) -> None:
        """Wait until pods can be created in a namespace. They need its ServiceAccount `default`."""
        if self.level != "api":
            account = f"/api/v1/namespaces/{namespace}/serviceaccounts/default"
            eventually(lambda: _exists(self.api, account), seconds)

    def give_up(self, name: str) -> None:
        """Delete a namespace with everything in it. `wait_gone` waits for the end of the deletion."""
        try:
            self.api.delete(f"/api/v1/namespaces/{name}")
        except ApiError as error:
            if error.status != 404:
                raise
        self._leaving.append(name)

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
        gone = functools.partial(_is_gone, self.api, path)
        exists = self.level == EXISTING
        for _ in range(round((LONG_GONE_SECONDS if exists else GONE_SECONDS) / HELD_SECONDS)):
            try:
                eventually(gone, HELD_SECONDS)
                return
            except TimeoutError:
                if not exists and (held := release(self.api, name)):
                    warnings.warn(f"in namespace {name}: {'; '.join(held)}", LeftOver, stacklevel=2)
        raise TimeoutError(f"namespace {name} is still there: {_held_by(self.api.get(path))}")

    def install(self, source: Any) -> None:
        """Apply objects, and wait until the API serves the custom resources among them."""
        applier = manifests.Applier(self.api, "default")
        definitions = [
            path
            for obj in manifests.read(source)
            if applier.apply(obj)["kind"] == "CustomResourceDefinition" and (path := applier.path(obj))
        ]
        for path in definitions:
            eventually(functools.partial(_is_established, self.api, path))

    def put_forward(self, seconds: float) -> None:
        """Move the clocks of controllers, scheduler, simulated nodes and the times in objects forward.

        Events, leases of the store, tokens and certificates expire by the machine's time.
        """
        if self.level == EXISTING:
            raise ValueError("the clock of an existing cluster cannot be moved")
        Place(self.folder).put_forward(seconds)

    def close(self) -> None:
        self.api.close()
        self._access.close()


class Namespace:
    """The namespace of one test. It is the default in `kubeconfig`."""

    def __init__(self, cluster: Cluster, name: str, kubeconfig: Path) -> None:
        self.cluster, self.name = cluster, name
        self.url, self.api, self.level = cluster.url, cluster.api, cluster.level
        self.ca_file, self.cert_file, self.key_file = cluster.ca_file, cluster.cert_file, cluster.key_file
        self.kubeconfig = kubeconfig
        _write_kubeconfig(self)
        self._applier = manifests.Applier(self.api, name)
        self.trace = Trace(Place(cluster.folder).audit, name)

    def apply(self, source: Any) -> list[Object]:
        """Apply objects, YAML text or a Path; return what is stored. Raises ApiError, ValueError."""
        return [self._applier.apply(obj) for obj in manifests.read(source)]

    def get(self, api_version: str, kind: str, name: str) -> Object:
        """An object of this namespace. Raises ApiError."""
        asked = {"apiVersion": api_version, "kind": kind, "metadata": {"name": name}}
        return self.api.get(self._applier.path(asked))

    def list(self, api_version: str, kind: str) -> list[Object]:
        """The objects of a kind in this namespace."""
        asked = {"apiVersion": api_version, "kind": kind, "metadata": {"name": ""}}
        found: list[Object] = self.api.get(self._applier.path(asked).rstrip("/"))["items"]
        return found

    def simulate(
        self,
        pod: str = "",
        *,
        container: str = "",
        run: bool | None = UNCHANGED,
        pull: str | None = UNCHANGED,
        ready: bool | None = UNCHANGED,
        exit: int | str | None = UNCHANGED,
        evict: str | None = UNCHANGED,
        logs: str | None = UNCHANGED,
        exec: Mapping[str, str | int | Object] | None = UNCHANGED,
    ) -> None:
        """Decide what simulated pods do (level `nodes`): one pod, or all of this namespace, also later ones.

        None restores the default. What is not given stays as it is. Raises ApiError, ValueError.
        """
        given = {
            "run": run,
            "pull": pull,
            "ready": ready,
            "exit": exit,
            "evict": evict,
            "logs": logs,
            "exec": exec,
        }
        if self.level != "nodes":
            raise ValueError(f"there are no simulated pods at level {self.level}, only at level nodes")
        if evict is not UNCHANGED and not pod:
            raise ValueError("evict needs the name of a pod")
        if container and any(each is not UNCHANGED for each in (run, pull, evict)):
            raise ValueError("run, pull and evict concern a whole pod, not one container")
        path = f"/api/v1/namespaces/{self.name}" + (f"/pods/{pod}" if pod else "")
        patch = {"metadata": {"annotations": _directions(container, given)}}
        self.api.request("PATCH", path, patch, "application/merge-patch+json")

    def check_watches(self) -> None:
        """Warn (`LeftOver`) about watches of this namespace that nobody has closed."""
        with contextlib.suppress(TimeoutError):
            eventually(lambda: not self.trace.open_watches(), CLOSED_SECONDS)
        if watches := self.trace.open_watches():
            warnings.warn(f"watches were not closed: {'; '.join(watches)}", LeftOver, stacklevel=2)

    def delete(self) -> None:
        """Delete the namespace with everything in it."""
        self.kubeconfig.unlink(missing_ok=True)
        self.cluster.give_up(self.name)


def eventually(look: Callable[[], Found], seconds: float = 30.0) -> Found:
    """Repeat `look` until it returns a true value, and return that value. Raises TimeoutError."""
    deadline = time.monotonic() + seconds
    while not (found := look()):
        if time.monotonic() > deadline:
            raise TimeoutError(f"not within {seconds:g} s")
        time.sleep(LOOK_AGAIN)
    return found


def _directions(container: str, given: Mapping[str, Any]) -> dict[str, str | None]:
    """The annotations that simulated pods follow (`kubelet.pods.behaviour`)."""
    prefix = f"{container}.{DIRECTIONS}" if container else DIRECTIONS
    return {
        f"{prefix}/{word}": value if value is None or isinstance(value, str) else json.dumps(value)
        for word, value in given.items()
        if value is not UNCHANGED
    }


def _namespace(name: str) -> Object:
    return {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name}}


def _exists(api: Api, path: str) -> bool:
    try:
        api.get(path)
    except ApiError as error:
        if error.status == 404:
            return False
        raise
    return True


def _held_by(namespace: Object) -> str:
    """The conditions that explain why a namespace is not gone."""
    conditions = (namespace.get("status") or {}).get("conditions") or []
    said = [each["message"] for each in conditions if each["status"] == "True"]
    return "; ".join(said) or "its deletion goes on"


def _is_gone(api: Api, path: str) -> bool:
    return not _exists(api, path)


def _is_established(api: Api, path: str) -> bool:
    conditions = (api.get(path).get("status") or {}).get("conditions") or []
    return any(each["type"] == "Established" and each["status"] == "True" for each in conditions)


def _write_kubeconfig(namespace: Namespace) -> None:
    """Write the kubeconfig as JSON, which is also YAML. So this process needs no YAML library."""
    named = "hardway-testing"
    document = {
        "apiVersion": "v1",
        "kind": "Config",
        "current-context": named,
        "clusters": [
            {
                "name": named,
                "cluster": {"server": namespace.url, "certificate-authority": str(namespace.ca_file)},
            }
        ],
        "users": [
            {
                "name": named,
                "user": {
                    "client-certificate": str(namespace.cert_file),
                    "client-key": str(namespace.key_file),
                },
            }
        ],
        "contexts": [
            {"name": named, "context": {"cluster": named, "user": named, "namespace": namespace.name}}
        ],
    }
    descriptor = os.open(namespace.kubeconfig, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, 0o600)
    with os.fdopen(descriptor, "w") as file:
        json.dump(document, file, indent=2)
