"""Decodes the discovery documents of extension servers into the format of aggregated discovery. Pure."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass, field

from apimachinery.objects import Object
from apimachinery.schema.responses import META, TYPE_META, Schema
from apiserver.registry.webhookresponses import Unusable, decode

GroupVersion = tuple[str, str]

AGGREGATED = "as=APIGroupDiscoveryList"
ACCEPT_AGGREGATED = f"application/json;g=apidiscovery.k8s.io;v=v2;{AGGREGATED}"

_KIND = {"group": "string", "version": "string", "kind": "string"}
_SUBRESOURCE: Schema = {
    "subresource": "string",
    "responseKind": _KIND,
    "acceptedTypes": [_KIND],
    "verbs": ["string"],
}
_RESOURCE: Schema = {
    "resource": "string",
    "responseKind": _KIND,
    "scope": "string",
    "singularResource": "string",
    "verbs": ["string"],
    "shortNames": ["string"],
    "categories": ["string"],
    "subresources": [_SUBRESOURCE],
}
_VERSION: Schema = {"version": "string", "resources": [_RESOURCE], "freshness": "string"}
_DISCOVERY_LIST: Schema = {
    **TYPE_META,
    "metadata": META + "ListMeta",
    "items": [{**TYPE_META, "metadata": META + "ObjectMeta", "versions": [_VERSION]}],
}


@dataclass(frozen=True, slots=True)
class Documents:
    """The documents of one group version."""

    resources: tuple[Object, ...] = ()  # in the format of aggregated discovery
    openapi_v3: str = ""  # the URL in the index
    openapi_v2: Object = field(default_factory=dict)  # its paths and definitions


def decode_resource_list(body: bytes, group_version: GroupVersion) -> tuple[Object, ...]:
    """The resources in an APIResourceList. Raises Unusable."""
    document = _decode_kind(body, META + "APIResourceList", "APIResourceList")
    return aggregated_resources(document.get("resources", ()), group_version)


def decode_aggregated(body: bytes, group_version: GroupVersion) -> tuple[Object, ...]:
    """The resources of one group version in an APIGroupDiscoveryList. Raises Unusable."""
    resources = []
    for group in _decode_kind(body, _DISCOVERY_LIST, "APIGroupDiscoveryList").get("items", ()):
        for version in group.get("versions", ()):
            if (group.get("metadata", {}).get("name"), version.get("version")) == group_version:
                resources = version.get("resources", [])
    # Clients count on the fields that Go always writes.
    for resource in resources:
        for name in ("resource", "scope", "singularResource"):
            resource.setdefault(name, "")
        for subresource in resource.get("subresources", ()):
            subresource.setdefault("subresource", "")
        for entry in (resource, *resource.get("subresources", ())):
            entry["responseKind"] = _kind(entry.get("responseKind", {}), ("", ""))
            entry.setdefault("verbs", [])
    return tuple(resources)


def _decode_kind(body: bytes, schema: Schema, kind: str) -> Object:
    document = decode(body, schema)
    if document.get("kind", "") not in ("", kind):
        raise Unusable(f"expected {kind}, got {document['kind']}")
    return document


def aggregated_resources(listed: Iterable[Object], group_version: GroupVersion) -> tuple[Object, ...]:
    """The resources of an APIResourceList in the format of `apidiscovery.k8s.io`."""
    out: dict[str, Object] = {}
    below: list[tuple[str, str, Object]] = []
    for item in listed:
        parent, slash, name = str(item.get("name", "")).partition("/")
        if slash:
            below.append((parent, name, item))
        else:
            out[parent] = _resource(item, group_version)
    for parent, name, item in below:
        entry = {
            "subresource": name,
            "responseKind": _kind(item, group_version),
            "verbs": list(item.get("verbs") or ()),
        }
        if parent not in out:  # a custom metrics API has `pods/requests`, but no `pods`
            out[parent] = _resource({"name": parent, "namespaced": item.get("namespaced")}, ("", ""))
        out[parent].setdefault("subresources", []).append(entry)
    return tuple(out.values())


def _resource(item: Object, group_version: GroupVersion) -> Object:
    out: Object = {
        "resource": item.get("name", ""),
        "responseKind": _kind(item, group_version),
        "scope": "Namespaced" if item.get("namespaced") else "Cluster",
        "singularResource": item.get("singularName") or "",
        "verbs": list(item.get("verbs") or ()),
    }
    for name in ("shortNames", "categories"):
        if item.get(name):
            out[name] = list(item[name])
    return out


def _kind(item: Object, group_version: GroupVersion) -> Object:
    group, version = group_version
    return {
        "group": item.get("group") or group,
        "version": item.get("version") or version,
        "kind": item.get("kind", ""),
    }


def openapi_path(group_version: GroupVersion) -> str:
    return f"apis/{group_version[0]}/{group_version[1]}"
