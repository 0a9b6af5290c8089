"""Manages the test cluster for an exploration, and tracks and undoes the changes that each run makes."""

from __future__ import annotations

import contextlib
import time
from collections.abc import Mapping

from apimachinery.objects import Object
from componentbase.ports import Reservation
from hardway.testing import waiting
from hardway.testing.audit import AuditLog, path_of
from hardway.testing.controlplane.files import RunDirectory
from hardway.testing.exploring import state
from hardway.testing.exploring.idle import IdleClock
from hardway.testing.exploring.plan import is_kept
from hardway.testing.exploring.scenario import Scenario
from hardway.testing.faults.rules import WRITES
from hardway.testing.http import MERGE, ApiError
from hardway.testing.launch import start
from hardway.testing.leftovers import resources
from hardway.testing.namespace import Namespace
from hardway.testing.nodes import has_started

NAMESPACE = "default"
START_SECONDS = 120.0
CALM_SECONDS = 0.1  # the time without a write after which the cluster counts as clean
CLEAN_ROUNDS = 80  # about 10 s, or longer on a busy machine, where starting a new API would be slower still
DERIVED = ("componentstatuses", "ipaddresses", "flowschemas", "prioritylevelconfigurations", "servicecidrs")
"""The resources that the API server maintains for its own bookkeeping."""
MANAGED = {
    ("endpointslice.kubernetes.io/managed-by", "endpointslice-controller.k8s.io"),
    ("endpointslice.kubernetes.io/managed-by", "endpointslicemirroring-controller.k8s.io"),
    ("endpoints.kubernetes.io/managed-by", "endpoint-controller"),
}
Key = tuple[str, str]
"""An API group and a resource name."""


class Environment:
    """A private test cluster with the scenario's manifests installed. Runs use its `default` namespace.

    The audit log shows which resources were written, so only those need to be listed again.
    """

    def __init__(self, scenario: Scenario) -> None:
        self._ignore = scenario.ignore
        with contextlib.ExitStack() as cleanups:
            self.cluster = cleanups.enter_context(
                contextlib.closing(start(scenario.level, without=scenario.without, nodes=scenario.nodes))
            )
            self.webhook_port: int = cleanups.enter_context(contextlib.closing(Reservation())).port
            self.namespace = Namespace(self.cluster, NAMESPACE, self.cluster.folder / "default.kubeconfig")
            cleanups.callback(self.namespace.stop)
            self._api, self._log = self.cluster.fixture_api, AuditLog(RunDirectory(self.cluster.folder).audit)
            self._versions: dict[Key, str] = {}
            self._written: set[Key] = set()
            self._now: dict[Key, dict[str, Object]] = {}
            self._uids: set[str] = set()
            self.generated: set[str] = set()
            """The names that the API server generated in this run, including those of deleted objects."""
            self._prepare(scenario)
            self._first = {path: obj for found in self._now.values() for path, obj in found.items()}
            self._initial = self._items(self._first)
            self.close = cleanups.pop_all().close

    def _prepare(self, scenario: Scenario) -> None:
        self.cluster.wait_account(NAMESPACE, START_SECONDS)
        if scenario.level == "nodes":
            waiting.eventually(lambda: self._count_started_nodes() == scenario.nodes, START_SECONDS)
        self.cluster.install(scenario.install)
        for resource in resources(self._api):
            if _is_followed(resource.group, resource.name):
                self._versions[resource.group, resource.name] = resource.version
        self._written |= set(self._versions)
        self._list()
        self.wait_for_calm(scenario.quiet / 2, scenario.timeout)
        self._list()

    def _count_started_nodes(self) -> int:
        return sum(has_started(node) for node in self._api.get("/api/v1/nodes")["items"])

    def wait_for_calm(self, quiet: float, longest: float) -> None:
        """Wait until there has been no API write for `quiet` idle seconds, or at most `longest` seconds."""
        clock, last, deadline = IdleClock(), 0.0, time.monotonic() + longest
        while clock.now < last + quiet and time.monotonic() < deadline:
            time.sleep(waiting.POLL_INTERVAL)
            waiting.check()
            clock.tick([self.cluster.supervisor])
            last = clock.now if self.moved() else last

    def moved(self) -> bool:
        """Return True if the audit log shows a write to a tracked resource since the last call."""
        found = False
        for record in self._log.read_new():
            about, code = record.get("objectRef") or {}, (record.get("responseStatus") or {}).get("code", 0)
            key = (about.get("apiGroup", ""), about.get("resource", ""))
            heartbeat = key[1] == "nodes" and about.get("subresource") == "status"
            if record["verb"] in WRITES and 200 <= code < 300 and _is_followed(*key) and not heartbeat:
                self._versions.setdefault(key, about["apiVersion"])
                self._written.add(key)
                found = True
        return found

    def _list(self) -> None:
        while self._written:
            group, resource = key = self._written.pop()
            about = {"apiGroup": group, "apiVersion": self._versions[key], "resource": resource}
            try:
                listed = self._api.get(path_of(about))
            except ApiError as error:
                if error.status not in (404, 405):  # its CRD was deleted, or it cannot be listed
                    raise
                listed = {}
            self._now[key] = {}
            for obj in filter(_is_own, listed.get("items") or []):
                metadata = obj["metadata"]
                path = path_of(about | {"namespace": metadata.get("namespace")}, metadata["name"])
                kind_of = {"apiVersion": listed["apiVersion"], "kind": listed["kind"].removesuffix("List")}
                self._now[key][path] = kind_of | obj
                self._uids.add(metadata["uid"])
                if metadata.get("generateName") and state.is_generated(
                    metadata["name"], metadata["generateName"]
                ):
                    self.generated.add(metadata["name"])

    def _changes(self) -> dict[str, Object | None]:
        """Return the objects that differ from the initial state, by API path. Deleted objects map to None."""
        self._list()
        now = {path: obj for found in self._now.values() for path, obj in found.items()}
        changed = {path: obj for path, obj in now.items() if not _same(obj, self._first.get(path))}
        return changed | dict.fromkeys(self._first.keys() - now.keys())

    def _items(self, objects: Mapping[str, Object | None]) -> dict[str, state.Item]:
        return state.items_of({path: _content(obj) for path, obj in objects.items() if obj}, self._ignore)

    def snapshot(self) -> state.Snapshot:
        """Return a snapshot of the run's changes, up to the last call of `moved`."""
        changes = self._changes()
        changed = dict.fromkeys(changes) | self._items(changes)
        return state.Snapshot(changed, self._initial, set(self._uids), set(self.generated), time.time())

    def clean(self) -> bool:
        """Restore the cluster's initial state after a run. Return False if that is not possible."""
        for _ in range(CLEAN_ROUNDS):
            self.wait_for_calm(CALM_SECONDS, 1.0)
            if not (changes := self._changes()):
                self._uids.clear()
                self.generated.clear()
                return True
            for path in sorted(changes, key=lambda path: "webhookconfigurations/" not in path):
                obj, first = changes[path], self._first.get(path)
                if obj is None or (first and first["metadata"]["uid"] != obj["metadata"]["uid"]):
                    return False
                with contextlib.suppress(ApiError):  # the next round retries whatever is left
                    self._undo(path, obj, first)
        return False

    def _undo(self, path: str, obj: Object, first: Object | None) -> None:
        if first is not None:
            metadata = {**first["metadata"], "resourceVersion": obj["metadata"]["resourceVersion"]}
            self._api.request("PUT", path, {**first, "metadata": metadata})
            return
        self._api.delete(path, {"propagationPolicy": "Background", "gracePeriodSeconds": 0})
        if obj["metadata"].get("finalizers") and obj["kind"] != "CustomResourceDefinition":
            self._api.request("PATCH", path, {"metadata": {"finalizers": None}}, MERGE)


def _is_followed(group: str, resource: str) -> bool:
    return is_kept(group, resource) and resource not in DERIVED


def _is_own(obj: Object) -> bool:
    """Return True unless the object is an Endpoints or EndpointSlice managed by a built-in controller."""
    return MANAGED.isdisjoint((obj["metadata"].get("labels") or {}).items())


def _content(obj: Object) -> Object:
    """Return the object, but drop a Node's status so that heartbeats do not count as changes."""
    return {**obj, "status": None} if obj["kind"] == "Node" else obj


def _same(obj: Object, other: Object | None) -> bool:
    if other is None or obj is other:
        return other is not None
    left_out = dict.fromkeys(state.LEFT_OUT)
    one, two = ({**_content(each), "metadata": each["metadata"] | left_out} for each in (obj, other))
    return one == two
