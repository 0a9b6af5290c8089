"""Resolves any name that kubectl accepts to a kind, and finds the owners of an object."""

from __future__ import annotations

from collections.abc import Iterator

from apimachinery import objects as o
from apimachinery.objects import Object
from hardway.why.clusterstate import ClusterState
from kubeclient import resources
from kubeclient.resources import GVR

BUILT_IN = [kind for kind in vars(resources).values() if isinstance(kind, GVR)]
USUAL = ("v1", "apps/v1", "batch/v1", "networking.k8s.io/v1")  # these groups are searched first, in order
MAX_OWNERS = 5


def named(cluster: ClusterState, word: str) -> GVR | None:
    """Return the kind for a plural, singular or short name, which may end in `.GROUP` or `.VERSION.GROUP`."""
    name, _, group = word.lower().partition(".")
    for kind in BUILT_IN:
        if name in (kind.resource, kind.kind.lower()) and group in ("", kind.group):
            return kind
    for version in _versions(cluster):
        owner, _, number = version.rpartition("/")
        if group in ("", owner, f"{number}.{owner}"):
            for kind, names in _served(cluster, version):
                if name in names:
                    return kind
        if cluster.needs and version in USUAL:
            break  # fetch this group first, because a later group may be served by a pod that hangs
    return None


def spellings(cluster: ClusterState) -> list[str]:
    """Return the plural, singular and short names of every kind that the API serves."""
    return [
        name for version in _versions(cluster) for _, names in _served(cluster, version) for name in names
    ]


def of(cluster: ClusterState, api_version: str, name: str) -> GVR | None:
    """Return the resource for an `apiVersion` and a kind name, or None if the API does not serve it."""
    known = (kind for kind in BUILT_IN if (kind.api_version, kind.kind) == (api_version, name))
    served = (kind for kind, _ in _served(cluster, api_version) if kind.kind == name)
    return next(known, None) or next(served, None)


def has_status(cluster: ClusterState, obj: Object) -> bool:
    """Return True if the object's kind has a status subresource, for an operator to write."""
    served = (cluster.read(f"/apis/{obj['apiVersion']}") or {}).get("resources") or ()
    return any(each["kind"] == obj["kind"] and each["name"].endswith("/status") for each in served)


def owners(cluster: ClusterState, obj: Object) -> list[Object]:
    """Return the object's chain of existing owners, starting with its direct owner."""
    found: list[Object] = []
    while len(found) < MAX_OWNERS and o.owner_references(obj):
        reference = o.controller_of(obj) or o.owner_references(obj)[0]
        kind = of(cluster, reference["apiVersion"], reference["kind"])
        if kind is None or (kind.namespaced and not o.namespace(obj)):
            break
        owner = cluster.get(kind, o.namespace(obj), reference["name"])
        if owner is None or o.uid(owner) != reference["uid"]:
            break
        found.append(obj := owner)
    return found


def _versions(cluster: ClusterState) -> Iterator[str]:
    """Yield the API group versions, with the common ones first and each group's preferred version first."""
    yield from USUAL
    for group in (cluster.read("/apis") or {}).get("groups") or ():
        versions = [group["preferredVersion"], *group["versions"]]
        yield from dict.fromkeys(each["groupVersion"] for each in versions)


def _served(cluster: ClusterState, api_version: str) -> Iterator[tuple[GVR, list[str]]]:
    group, _, version = api_version.rpartition("/")
    code, body = cluster.reply(f"/apis/{api_version}" if group else f"/api/{api_version}")
    for each in (body.get("resources") or ()) if code == 200 else ():
        if "/" not in each["name"]:
            kind = GVR(group, version, each["name"], each["namespaced"], each["kind"])
            singular = each.get("singularName") or kind.kind.lower()
            yield kind, [kind.resource, singular, kind.kind.lower(), *(each.get("shortNames") or ())]
