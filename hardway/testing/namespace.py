"""A test's own namespace, with methods to create, change, wait for and delete objects in it."""

from __future__ import annotations

import builtins
import contextlib
import json
import os
import warnings
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any
from urllib.parse import urlencode

from apimachinery.objects import Object
from hardway.testing import manifests, nodes, waiting
from hardway.testing.audit import Trace
from hardway.testing.basecluster import BaseCluster
from hardway.testing.basenamespace import BaseNamespace
from hardway.testing.controlplane.files import RunDirectory, node_count
from hardway.testing.http import JSON_PATCH, MERGE
from hardway.testing.leftovers import LeftOver
from hardway.testing.operators.client import Client
from hardway.testing.operators.process import Command, Operator
from hardway.testing.operators.webhooks import Webhook
from hardway.testing.waiting import SECONDS, eventually

CLOSED_SECONDS = 1.0
DIRECTIONS = "simulate.hardway.dev"
UNCHANGED: Any = ...


class Namespace(BaseNamespace):
    """A namespace that belongs to one test, and is the default namespace in `kubeconfig`.

    Methods identify an object either by `api_version, kind, name` or by the object itself.
    """

    def __init__(self, cluster: BaseCluster, name: str, kubeconfig: Path) -> None:
        super().__init__(cluster, name)
        self.kubeconfig = kubeconfig
        self._write_kubeconfig(json.dumps(self.config(), indent=2))
        self.clients: builtins.list[Client] = []
        self.webhooks: builtins.list[Webhook] = []
        self._applier = manifests.Applier(self.api, name)
        self.trace = Trace(RunDirectory(cluster.folder).audit, name)

    def apply(self, source: Any) -> builtins.list[Object]:
        """Apply objects, YAML text or a path, and return the stored objects.

        Raises ApiError or ValueError.
        """
        return [self._applier.apply(obj) for obj in manifests.read(source)]

    def create(self, source: Any) -> Object:
        """Create one object and return it as stored.

        Raises ApiError if it is rejected or already exists, and ValueError unless `source` holds exactly one
        object.
        """
        found = [*manifests.read(source)]
        if len(found) != 1:
            raise ValueError(f"create takes one object, not {len(found)}; apply takes several")
        return self._applier.create(found[0])

    def get(self, api_version: str | Object, kind: str = "", name: str = "") -> Object:
        """Fetch the current state of an object. Raises ApiError if the request fails."""
        found = self.api.get(self._path((api_version, kind, name) if kind else (api_version,)))
        waiting.saw(found)
        return found

    def list(
        self, api_version: str, kind: str, labels: str | Mapping[str, str] = ""
    ) -> builtins.list[Object]:
        """List the objects of a kind in this namespace.

        `labels` is a label selector, as a string or a mapping.
        """
        if not isinstance(labels, str):
            labels = ",".join(f"{key}={value}" for key, value in labels.items())
        kind_of = {"apiVersion": api_version, "kind": kind}
        query = f"?{urlencode({'labelSelector': labels})}" if labels else ""
        return [kind_of | each for each in self.api.get(self._applier.collection(kind_of) + query)["items"]]

    def patch(self, *arguments: Any) -> Object:
        """Patch an object and return the result: `patch(OBJECT, changes)`.

        A mapping is sent as a merge patch, and a list as a JSON patch.
        """
        *which, changes = arguments
        form = MERGE if isinstance(changes, Mapping) else JSON_PATCH
        return self.api.request("PATCH", self._path(which), changes, form)

    def set_status(self, *arguments: Any) -> Object:
        """Merge fields into an object's status and return the result: `set_status(OBJECT, fields)`."""
        *which, fields = arguments
        path = self._path(which)
        if self._applier.has_status(_reference(which)):
            path += "/status"
        return self.api.request("PATCH", path, {"status": fields}, MERGE)

    def delete(self, *which: Any) -> None:
        """Delete an object and its dependents. Without arguments, delete the whole namespace."""
        if which:
            self.api.delete(self._path(which), {"propagationPolicy": "Background"})
            return
        self.stop()
        self.kubeconfig.unlink(missing_ok=True)
        self.cluster.delete_namespace(self.name)

    def wait_for(self, *arguments: Any, seconds: float = SECONDS) -> Object:
        """Wait until an object is in the wanted state, and return it: `wait_for(OBJECT, wanted)`.

        `wanted` is a condition such as "Ready", a mapping of fields, or a predicate. Raises TimeoutError
        after `seconds`.
        """
        *which, wanted = arguments
        reference = _reference(which)
        return eventually(
            lambda: found if waiting.holds(found := self.get(reference), wanted) else {}, seconds
        )

    def wait_gone(self, *which: Any, seconds: float = SECONDS) -> None:
        """Wait until an object no longer exists. Raises TimeoutError if it remains after `seconds`."""
        path = self._path(which)

        def is_gone() -> bool:
            if found := self.api.find(path):
                waiting.saw(found)
            return found is None

        eventually(is_gone, seconds)

    def _path(self, which: Any) -> str:
        return self._applier.path(_reference(which))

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
        live: bool | None = UNCHANGED,
        times: int | None = UNCHANGED,
        start_seconds: float | str | None = UNCHANGED,
        run_seconds: float | None = UNCHANGED,
        stop_seconds: float | str | None = UNCHANGED,
    ) -> None:
        """Set the behaviour of one simulated pod, or of all current and future pods in this namespace.

        Requires the level `nodes`. None restores a setting's default, and omitted settings are unchanged.
        Raises ApiError or ValueError.
        """
        of_pod = {"run": run, "pull": pull, "evict": evict}
        health = {"ready": ready, "live": live, "exit": exit, "times": times}
        seconds = {"start-seconds": start_seconds, "run-seconds": run_seconds, "stop-seconds": stop_seconds}
        given = {**of_pod, **health, **seconds, "logs": logs, "exec": exec}
        if self.level != "nodes":
            raise ValueError(f"there are no simulated pods at level {self.level}, only at level nodes")
        if evict is not UNCHANGED and not pod:
            raise ValueError("evict needs the name of a pod")
        if container and any(each is not UNCHANGED for each in of_pod.values()):
            raise ValueError("run, pull and evict apply to a whole pod, not to one container")
        path = f"/api/v1/namespaces/{self.name}" + (f"/pods/{pod}" if pod else "")
        patch = {"metadata": {"annotations": _directions(container, given)}}
        self.api.request("PATCH", path, patch, MERGE)

    def add_nodes(
        self,
        count: int = 1,
        *,
        zones: Sequence[str] = (),
        labels: Mapping[str, str] | None = None,
        taints: Sequence[str | Object] = (),
        resources: Mapping[str, str | int] | None = None,
        devices: Mapping[str, nodes.Devices] | None = None,
    ) -> builtins.list[Object]:
        """Create simulated nodes, and return them when they are Ready. Requires the level `nodes`.

        `zones` are assigned round-robin, and `devices` is keyed by driver name. Raises ApiError, TimeoutError
        or ValueError.
        """
        if self.level != "nodes":
            raise ValueError(f"there are no simulated nodes at level {self.level}, only at level nodes")
        zones = [zones] if isinstance(zones, str) else zones
        taints = [taints] if isinstance(taints, str) else taints
        created = []
        for number in range(node_count(count)):
            own_labels = dict(labels or {})
            if zones:
                own_labels[nodes.ZONE] = zones[number % len(zones)]
            created.append(self.create(nodes.build_node("node-", own_labels, taints, resources or {})))
        for driver, described in (devices or {}).items():
            device_class = nodes.build_device_class(driver)
            if not self.api.find(self._applier.path(device_class)):
                self.cluster.install(device_class)  # keep it after the test, as other tests may be using it
            for node in created:
                self.create(nodes.build_slice(node, driver, described))
        return [self.wait_for(node, nodes.has_started) for node in created]

    def client(self, account: str = "", rbac: Any = None) -> Client:
        """Create a client with its own kubeconfig and fault injection. `rbac` gives its RBAC manifests."""
        self.clients.append(made := Client(self, account, rbac))
        self._cleanups.callback(made.close)
        return made

    def operator(
        self,
        command: Command,
        *,
        account: str = "",
        rbac: Any = None,
        env: Mapping[str, Any] | None = None,
        cwd: str | Path | None = None,
    ) -> Operator:
        """Prepare an operator process with its own kubeconfig and fault injection, without starting it.

        docs/testing-reference.md lists the placeholders that `command` may contain.
        """
        self.clients.append(made := Operator(self, command, account=account, rbac=rbac, env=env, cwd=cwd))
        self._cleanups.callback(made.close)
        return made

    def webhook(self, source: Any, port: int = 0) -> Webhook:
        """Install the manifests' webhook configurations for this test. Raises ApiError or ValueError."""
        self.webhooks.append(made := Webhook(self, port))
        self.placeholders |= {"webhook_port": made.port, "webhook_certs": made.cert_dir}
        self._cleanups.callback(made.close)
        made.install(source)
        return made

    @contextlib.contextmanager
    def acting_as(self, client: Client) -> Iterator[None]:
        """Temporarily replace the content of the namespace's kubeconfig file with the client's kubeconfig."""
        self._write_kubeconfig(client.kubeconfig.read_text())
        try:
            yield
        finally:
            self._write_kubeconfig(json.dumps(self.config(), indent=2))

    def _write_kubeconfig(self, text: str) -> None:
        descriptor = os.open(self.kubeconfig, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, 0o600)
        with os.fdopen(descriptor, "w") as file:
            file.write(text)

    def verify(self) -> None:
        """Raise Died if a daemon or an operator has exited, and Unmatched if a fault has never applied.

        pytest calls this after each test.
        """
        waiting.check()
        for client in self.clients:
            client.verify()

    def stop(self) -> None:
        """Stop the operators and clients of this namespace, and remove their webhooks and permissions."""
        self.clients.clear()
        self.webhooks.clear()
        self.placeholders.clear()
        self._cleanups.close()

    def check_watches(self) -> None:
        """Issue a `LeftOver` warning if any watches in this namespace are still open."""
        with contextlib.suppress(TimeoutError):
            eventually(lambda: not self.trace.open_watches(), CLOSED_SECONDS)
        if watches := self.trace.open_watches():
            warnings.warn(f"watches were not closed: {'; '.join(watches)}", LeftOver, stacklevel=2)


def _reference(which: Any) -> Object:
    """Return the object identified by `(api_version, kind, name)` or given directly.

    Raises TypeError otherwise.
    """
    match which:
        case [str(version), str(kind), str(name)]:
            return {"apiVersion": version, "kind": kind, "metadata": {"name": name}}
        case [{"kind": _} as obj] | [[{"kind": _} as obj]]:  # `apply` returns a list
            return dict(obj)
    raise TypeError(f"expected an object, or its apiVersion, kind and name, but got {which!r:.200}")


def _directions(container: str, given: Mapping[str, Any]) -> dict[str, str | None]:
    """Return the annotations that control how simulated pods behave (see `kubelet.pods.behaviour`)."""
    prefix = f"{container}.{DIRECTIONS}" if container else DIRECTIONS
    return {
        f"{prefix}/{word}": value if value is None or isinstance(value, str) else json.dumps(value)
        for word, value in given.items()
        if value is not UNCHANGED
    }
