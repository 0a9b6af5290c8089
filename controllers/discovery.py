"""Discovery: every resource that the API server serves, with its verbs."""

from __future__ import annotations

import contextlib
import re
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any

from apimachinery import errors
from apimachinery.schema.responses import META
from kubeclient import decoding
from kubeclient.resources import GVR
from kubeclient.rest import RestClient

PERIOD = 30.0  # seconds after which a controller that holds a result reads it again
_RESOURCE_NAME = re.compile(r"\w[\w.-]*", re.ASCII)  # what can be a segment of a path
_AGGREGATED = "application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList"


@dataclass(frozen=True, slots=True)
class Discovered:
    """One top-level resource in its preferred version."""

    gvr: GVR
    verbs: frozenset[str]


@dataclass(slots=True)
class Surface:
    """All resources found, and the group versions whose discovery failed."""

    resources: list[Discovered] = field(default_factory=list)
    failures: list[str] = field(default_factory=list)
    failed_groups: set[str] = field(default_factory=set)

    def by_kind(self, api_version: str, kind: str) -> GVR | None:
        """The resource for the kind in an owner reference. The version of its group does not matter."""
        group = api_version.rpartition("/")[0]
        return next((r.gvr for r in self.resources if r.gvr.group == group and r.gvr.kind == kind), None)


def is_not_served(error: errors.StatusError) -> bool:
    """True for a 404 that is about the path. It says nothing of the object, whose own 404 has its name."""
    return errors.is_not_found(error) and not (error.status.get("details") or {}).get("name")


async def discover(client: RestClient, *, previous: Surface | None = None) -> Surface:
    """Read `/api` and `/apis` in the aggregated format (KEP-3352), which takes two requests.

    A server that responds in the older format gets one more request per group, for its preferred
    version. A group that fails is listed in `failures` and does not affect the others. It keeps the
    resources that it has in `previous`, since they may still exist. Raises the errors of the first two
    requests.
    """
    surface = Surface()
    for path in ("/api", "/apis"):
        found = await fetch(client, path, accept=f"{_AGGREGATED},application/json")
        if found.get("kind") == "APIGroupDiscoveryList":
            for group in found.get("items") or ():
                _add_group(surface, group)
        elif path == "/api":
            for version in found.get("versions") or ():
                await _add(client, surface, "", str(version), f"/api/{version}")
        else:
            for group in found.get("groups") or ():
                version = (group.get("preferredVersion") or group["versions"][0])["version"]
                await _add(client, surface, group["name"], version, f"/apis/{group['name']}/{version}")
    if previous is not None:
        current = {resource.gvr.qualified for resource in surface.resources}
        for resource in previous.resources:
            if resource.gvr.group in surface.failed_groups and resource.gvr.qualified not in current:
                surface.resources.append(resource)
    return surface


def _add_group(surface: Surface, group: dict[str, Any]) -> None:
    """Add a group of an aggregated response: each resource in the first version that has it.

    A stale version counts as failed: its server does not respond now, and the list may be out of date.
    """
    name = (group.get("metadata") or {}).get("name", "")
    found: dict[str, Discovered] = {}
    for listed in group.get("versions") or ():
        version = listed["version"]
        if listed.get("freshness") == "Stale":
            surface.failures.append(f"/apis/{name}/{version}: stale GroupVersion discovery: {name}/{version}")
            surface.failed_groups.add(name)
            continue
        for entry in listed.get("resources") or ():
            if not _RESOURCE_NAME.fullmatch(entry.get("resource", "")):
                continue
            kind = (entry.get("responseKind") or {}).get("kind", "")
            gvr = GVR(name, version, entry["resource"], entry.get("scope") == "Namespaced", kind)
            found.setdefault(gvr.resource, Discovered(gvr, frozenset(entry.get("verbs") or ())))
    surface.resources += found.values()


async def _add(client: RestClient, surface: Surface, group: str, version: str, path: str) -> None:
    try:
        listed = await fetch_resources(client, path)
    except errors.StatusError as error:
        surface.failures.append(f"{path}: {error}")
        surface.failed_groups.add(group)
        return
    for entry in listed:
        if not _RESOURCE_NAME.fullmatch(entry["name"]):  # such as a subresource
            continue
        gvr = GVR(group, version, entry["name"], entry.get("namespaced", False), entry.get("kind", ""))
        surface.resources.append(Discovered(gvr, frozenset(entry.get("verbs") or ())))


async def fetch_resources(client: RestClient, path: str) -> list[dict[str, Any]]:
    """The named resources of a group version, which an extension server may serve. Raises StatusError."""
    found = decoding.decode(await fetch(client, path), META + "APIResourceList")
    return [entry for entry in found.get("resources", ()) if entry.get("name")]


async def fetch(
    client: RestClient,
    path: str,
    *,
    accept: str = "application/json",
    params: Mapping[str, str] | None = None,
) -> dict[str, Any]:
    """GET a path outside the resources.

    Raises StatusError for an error status, and for a response that is not a JSON object. For a missing
    aggregated API server the response is plain text.
    """
    response = await client.raw("GET", path, params=params, headers={"Accept": accept})
    with contextlib.suppress(errors.StatusError):
        if response.status < 400:
            return decoding.parse(response.content or b"{}")
    if status := decoding.find_status(response.content):
        raise errors.StatusError({"code": response.status, **status})
    if response.status == 404:
        raise errors.status(404, "NotFound", "the server could not find the requested resource")
    raise errors.internal_error(f"GET {path}: {response.status}")
