"""Lists the objects that a test left in a namespace, and removes finalizers that block their deletion."""

from __future__ import annotations

import contextlib
import json
from collections.abc import Iterator
from dataclasses import dataclass
from typing import NamedTuple

from apimachinery.objects import Object
from apimachinery.volumeprotection import CLAIM_FINALIZER, VOLUME_FINALIZER
from hardway.testing.audit import path_of
from hardway.testing.http import MERGE, Api, unless_gone
from hardway.testing.waiting import eventually

DISCOVERY = "application/json;v=v2;g=apidiscovery.k8s.io;as=APIGroupDiscoveryList"
TABLE = "application/json;as=Table;v=v1;g=meta.k8s.io"
EVERYWHERE = {("ConfigMap", "kube-root-ca.crt"), ("ServiceAccount", "default")}
"""The objects that exist in every namespace."""
NOT_SHOWN = {"Event", "Endpoints", "PodMetrics"}
PLAIN_COLUMNS = {"Name", "Age", "Created At"}
STATUS_CHARACTERS = 300
PROTECTIONS = {CLAIM_FINALIZER, VOLUME_FINALIZER}
"""Finalizers that only wait for other objects to be deleted. They are not reported as a test's leftovers."""


class LeftOver(UserWarning):
    """The warning for objects or watches that a test has left behind."""


@dataclass(frozen=True, slots=True)
class Found:
    """An object found in the cluster, with its API path and a short summary of its state."""

    path: str
    kind: str
    object: Object
    state: str

    @property
    def title(self) -> str:
        return f"{self.kind} {self.object['metadata']['name']}"

    @property
    def held(self) -> str:
        """Return a message that lists the finalizers blocking the object's deletion, or "" if none are."""
        metadata = self.object["metadata"]
        finalizers = metadata.get("finalizers")
        if not finalizers or "deletionTimestamp" not in metadata:
            return ""
        return f"deleted, but held by the finalizer {', '.join(finalizers)}"


def objects(api: Api, namespace: str) -> Iterator[Found]:
    """Yield the objects in a namespace, except the default objects that every namespace has."""
    for group, version, resource, kind, namespaced in resources(api):
        if not namespaced or kind in NOT_SHOWN:
            continue
        path = path_of(
            {"apiGroup": group, "apiVersion": version, "namespace": namespace, "resource": resource}
        )
        table = api.request("GET", f"{path}?includeObject=Object", accept=TABLE)
        columns = table.get("columnDefinitions") or []
        for row in table.get("rows") or []:
            name = row["object"]["metadata"]["name"]
            if (kind, name) not in EVERYWHERE:
                state = _cells(columns, row["cells"]) or _status(row["object"])
                yield Found(f"{path}/{name}", kind, row["object"], state)


class Resource(NamedTuple):
    group: str
    version: str
    name: str
    kind: str
    namespaced: bool


def resources(api: Api) -> Iterator[Resource]:
    """Yield each API resource that supports `list`, in its preferred version."""
    for root in ("/api", "/apis"):
        for group in api.request("GET", root, accept=DISCOVERY)["items"]:
            seen = set()
            for version in group["versions"]:
                place = (group["metadata"].get("name", ""), version["version"])
                for each in version.get("resources") or []:
                    if "list" in each["verbs"] and each["resource"] not in seen:
                        seen.add(each["resource"])
                        kind = each["responseKind"]["kind"]
                        yield Resource(*place, each["resource"], kind, each["scope"] == "Namespaced")


def _cells(columns: list[Object], cells: list[object]) -> str:
    """Format the columns that `kubectl get` shows for an object as one line, without name and age."""
    shown = [
        f"{column['name']} {cell}"
        for column, cell in zip(columns, cells, strict=False)
        if not column.get("priority") and column["name"] not in PLAIN_COLUMNS
        if cell not in ("", None, "<none>")
    ]
    return ", ".join(shown)


def _status(found: Object) -> str:
    """Summarize the status of an object that has no printer columns. Conditions show only type and status."""
    status = found.get("status")
    if not isinstance(status, dict):
        return ""
    conditions = [each for each in status.get("conditions") or [] if isinstance(each, dict)]
    rest = {key: value for key, value in status.items() if key != "conditions"}
    fields = [f"status {json.dumps(rest, ensure_ascii=False)[:STATUS_CHARACTERS]}"] if rest else []
    return ", ".join([*(f"{each.get('type')} {each.get('status')}" for each in conditions), *fields])


def release(api: Api, namespace: str) -> list[str]:
    """Remove the finalizers from all terminating objects in a namespace.

    Returns a message for each object that a test left behind.
    """
    return _release(api, [found for found in objects(api, namespace) if found.held])


def _release(api: Api, held: list[Found]) -> list[str]:
    for found in held:
        with unless_gone():
            api.request("PATCH", found.path, {"metadata": {"finalizers": None}}, MERGE)
    left_over = [found for found in held if set(found.object["metadata"]["finalizers"]) - PROTECTIONS]
    return [f"{found.title} was {found.held}" for found in left_over]


def remove(api: Api, path: str, patience: float) -> list[str]:
    """Delete an object and wait until it is gone.

    Finalizers that still block the deletion after `patience` seconds are removed. Returns a message for each
    object that was blocked.
    """
    with unless_gone():
        api.delete(path, {"propagationPolicy": "Background", "gracePeriodSeconds": 0})
    with contextlib.suppress(TimeoutError):
        eventually(lambda: not api.find(path), patience)
    if (left := api.find(path)) is None:
        return []
    if left["kind"] == "CustomResourceDefinition":
        reported = _release(api, _held_instances(api, left))
    else:
        reported = _release(api, [found for found in [Found(path, left["kind"], left, "")] if found.held])
    uid = left["metadata"]["uid"]
    eventually(lambda: (found := api.find(path)) is None or found["metadata"]["uid"] != uid)
    return reported


def _held_instances(api: Api, crd: Object) -> list[Found]:
    """Return the custom resources whose finalizers are blocking the deletion of their CRD."""
    spec, found = crd["spec"], []
    plural, kind = spec["names"]["plural"], spec["names"]["kind"]
    for version in [each["name"] for each in spec["versions"] if each["served"]][:1]:
        base = f"/apis/{spec['group']}/{version}"
        for each in (api.find(f"{base}/{plural}") or {}).get("items", []):
            namespace = each["metadata"].get("namespace")
            place = f"{base}/namespaces/{namespace}" if namespace else base
            found.append(Found(f"{place}/{plural}/{each['metadata']['name']}", kind, each, ""))
    return [each for each in found if each.held]
