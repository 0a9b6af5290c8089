"""The objects of a namespace, and the release of those that finalizers hold."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass

from apimachinery.objects import Object
from hardway.testing.http import Api, ApiError

DISCOVERY = "application/json;v=v2;g=apidiscovery.k8s.io;as=APIGroupDiscoveryList"
TABLE = "application/json;as=Table;v=v1;g=meta.k8s.io"
EVERYWHERE = {("ConfigMap", "kube-root-ca.crt"), ("ServiceAccount", "default")}
"""Objects that each namespace has."""
NOT_SHOWN = {"Event", "Endpoints", "PodMetrics"}
PLAIN_COLUMNS = {"Name", "Age", "Created At"}


class LeftOver(UserWarning):
    """The warning for objects or watches that a test has left behind."""


@dataclass(frozen=True, slots=True)
class Found:
    """An object, its path in the API, and its state in a few words."""

    path: str
    kind: str
    object: Object
    state: str

    @property
    def title(self) -> str:
        return f"{self.kind} {self.object['metadata']['name']}"

    @property
    def held(self) -> str:
        """The finalizers that keep the object, if it is being deleted."""
        metadata = self.object["metadata"]
        finalizers = metadata.get("finalizers")
        if not finalizers or "deletionTimestamp" not in metadata:
            return ""
        return f"deleted, but held by the finalizer {', '.join(finalizers)}"


def objects(api: Api, namespace: str) -> Iterator[Found]:
    """The objects of a namespace, without those that every namespace has."""
    for base, resource, kind in _resources(api):
        path = f"{base}/namespaces/{namespace}/{resource}"
        table = api.request("GET", f"{path}?includeObject=Object", accept=TABLE)
        columns = table.get("columnDefinitions") or []
        for row in table.get("rows") or []:
            name = row["object"]["metadata"]["name"]
            if (kind, name) not in EVERYWHERE:
                state = _cells(columns, row["cells"]) or _conditions(row["object"])
                yield Found(f"{path}/{name}", kind, row["object"], state)


def _resources(api: Api) -> Iterator[tuple[str, str, str]]:
    """The base path, name and kind of each namespaced resource, in its preferred version."""
    for root in ("/api", "/apis"):
        for group in api.request("GET", root, accept=DISCOVERY)["items"]:
            seen = set()
            for version in group["versions"]:
                parts = (root, group["metadata"].get("name"), version["version"])
                for each in version.get("resources") or []:
                    kind = each["responseKind"]["kind"]
                    listed = each["scope"] == "Namespaced" and "list" in each["verbs"]
                    if listed and kind not in NOT_SHOWN and each["resource"] not in seen:
                        seen.add(each["resource"])
                        yield "/".join(part for part in parts if part), each["resource"], kind


def _cells(columns: list[Object], cells: list[object]) -> str:
    """The columns that `kubectl get` shows, without name and age."""
    shown = [
        f"{column['name']} {cell}"
        for column, cell in zip(columns, cells, strict=False)
        if not column.get("priority") and column["name"] not in PLAIN_COLUMNS
        if cell not in ("", None, "<none>")
    ]
    return ", ".join(shown)


def _conditions(found: Object) -> str:
    conditions = (found.get("status") or {}).get("conditions") or []
    return ", ".join(f"{each.get('type')} {each.get('status')}" for each in conditions)


def release(api: Api, namespace: str) -> list[str]:
    """Remove the finalizers of all deleted objects of a namespace. Returns a text about each."""
    held = [found for found in objects(api, namespace) if found.held]
    for found in held:
        try:
            patch = {"metadata": {"finalizers": None}}
            api.request("PATCH", found.path, patch, "application/merge-patch+json")
        except ApiError as error:
            if error.status != 404:
                raise
    return [f"{found.title} was {found.held}" for found in held]
