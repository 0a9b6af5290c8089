"""Discovery: the served groups, versions and resources, in the legacy format (/api,
/apis/...) and the aggregated one.
"""

from __future__ import annotations

import base64
import hashlib
from collections.abc import Iterable, Mapping
from typing import NamedTuple, Protocol

from apimachinery.objects import Object
from apimachinery.scheme import Kind, Scheme
from apiserver.aggregation import local
from apiserver.aggregation.documents import Documents, aggregated_resources
from apiserver.extensions.serving import CustomKind
from apiserver.request.message import encode
from componentbase import features

AGGREGATED_GROUP = "apidiscovery.k8s.io"
AGGREGATED_VERSION = "v2"


class Extra(NamedTuple):
    """A resource that is served but not stored."""

    group: str
    version: str
    resource: str
    kind: str
    namespaced: bool
    verbs: tuple[str, ...] = ("create",)
    short_names: tuple[str, ...] = ()


SUBRESOURCE_KINDS: Mapping[str, tuple[str, str, str, tuple[str, ...]]] = {
    # subresource: group, version, kind ("" = the parent's), verbs
    "status": ("", "", "", ("get", "patch", "update")),
    "scale": ("autoscaling", "v1", "Scale", ("get", "patch", "update")),
    "binding": ("", "v1", "Binding", ("create",)),
    "eviction": ("policy", "v1", "Eviction", ("create",)),
    "log": ("", "", "", ("get",)),
    "exec": ("", "v1", "PodExecOptions", ("create", "get")),
    "attach": ("", "v1", "PodAttachOptions", ("create", "get")),
    "portforward": ("", "v1", "PodPortForwardOptions", ("create", "get")),
    "proxy": ("", "v1", "NodeProxyOptions", ("create", "delete", "get", "patch", "update")),
    "token": ("authentication.k8s.io", "v1", "TokenRequest", ("create",)),
    "finalize": ("", "", "", ("update",)),
    "ephemeralcontainers": ("", "", "", ("get", "patch", "update")),
    "resize": ("", "", "", ("get", "patch", "update")),
    "approval": ("", "", "", ("get", "patch", "update")),
}


class Elsewhere(Protocol):
    """The group versions that other API servers serve (aggregation/controller.py)."""

    def versions(self) -> Mapping[tuple[str, str], Documents]: ...
    def is_fresh(self, item: tuple[str, str]) -> bool: ...
    def order(self, found: Iterable[tuple[str, str]]) -> dict[str, list[str]]: ...


class Nowhere:
    """The default for a server without extension servers."""

    def versions(self) -> Mapping[tuple[str, str], Documents]:
        return {}

    def is_fresh(self, item: tuple[str, str]) -> bool:
        return False

    def order(self, found: Iterable[tuple[str, str]]) -> dict[str, list[str]]:
        return local.ordered(found, {})


class Discovery:
    """The discovery documents, built from the scheme. `elsewhere` may be replaced while the server runs."""

    def __init__(self, scheme: Scheme, extras: Iterable[Extra], server_address: str) -> None:
        self._scheme = scheme
        self._extras = tuple(extras)
        self._server_address = server_address
        self.elsewhere: Elsewhere = Nowhere()
        self._encoded: dict[tuple[bool, bool], tuple[object, tuple[bytes, str]]] = {}

    def below(self, root: str, names: list[str]) -> Object | None:
        """The document at `/api` or `/apis`, followed by these names. None if there is none."""
        match root, names:
            case "api", []:
                return self.api_versions()
            case "api", [version]:
                return self.resources("", version)
            case "apis", []:
                return self.group_list()
            case "apis", [group]:
                return self.group(group)
            case "apis", [group, version]:
                return self.resources(group, version)
        return None

    def api_versions(self) -> Object:
        addresses = [{"clientCIDR": "0.0.0.0/0", "serverAddress": self._server_address}]
        return {"kind": "APIVersions", "versions": ["v1"], "serverAddressByClientCIDRs": addresses}

    def group_list(self) -> Object:
        groups = [_group(name, versions) for name, versions in self._groups().items() if name]
        return {"kind": "APIGroupList", "apiVersion": "v1", "groups": groups}

    def group(self, name: str) -> Object | None:
        versions = self._groups().get(name)
        return (
            {"kind": "APIGroup", "apiVersion": "v1", **_group(name, versions)} if versions and name else None
        )

    def resources(self, group: str, version: str) -> Object | None:
        """The APIResourceList of one version; None if it is not served."""
        items = [_extra(extra) for extra in self._of(group, version)]
        for kind in self._scheme.kinds_of(group, version):
            items += [_resource(kind), *(_subresource(kind, name) for name in kind.subresources)]
        if not items:
            return None
        items.sort(key=lambda item: str(item["name"]).partition("/")[0])
        name = f"{group}/{version}" if group else version
        head = {
            "kind": "APIResourceList",
            **({"apiVersion": "v1"} if group else {}),
        }  # the list of the core API has no apiVersion
        return {**head, "groupVersion": name, "resources": items}

    def aggregated(self, *, core: bool) -> Object:
        """The APIGroupDiscoveryList of the core API (`core`) or of all other groups."""
        items = []
        for group, versions in self._groups().items():
            if bool(group) == core:
                continue
            listed = [self._aggregated_version(group, name) for name in versions]
            items.append({"metadata": {"name": group} if group else {}, "versions": listed})
        return {
            "kind": "APIGroupDiscoveryList",
            "apiVersion": f"{AGGREGATED_GROUP}/{AGGREGATED_VERSION}",
            "metadata": {},
            "items": items,
        }

    def encoded_aggregated(self, *, core: bool, pretty: bool) -> tuple[bytes, str]:
        """Return the encoded APIGroupDiscoveryList and its ETag. They are cached until an API changes."""
        there = self.elsewhere.versions()
        freshness = [self.elsewhere.is_fresh(item) for item in there]
        sources = ([*self._scheme], [*self._groups().items()], dict(there), freshness)
        cached = self._encoded.get((core, pretty))
        if cached is None or cached[0] != sources:
            body = encode(self.aggregated(core=core), pretty=pretty)
            cached = self._encoded[core, pretty] = (sources, (body, etag_of(body)))
        return cached[1]

    def _aggregated_version(self, group: str, version: str) -> Object:
        """Describe one version. If its server is another one and does not respond, its last known
        resources are shown as stale.
        """
        fresh, there = True, self.elsewhere.versions()
        if (group, version) in there:
            known, fresh = there[(group, version)], self.elsewhere.is_fresh((group, version))
            resources = list(known.resources)
        else:
            listed = (self.resources(group, version) or {}).get("resources", ())
            custom = any(hasattr(kind, "schema") for kind in self._scheme.kinds_of(group, version))
            # For a built-in kind, Kubernetes names the response's group and version only if they differ.
            resources = list(aggregated_resources(listed, (group, version) if custom else ("", "")))
        listing = {"resources": resources} if resources else {}
        return {"version": version, **listing, "freshness": "Current" if fresh else "Stale"}

    def _groups(self) -> dict[str, list[str]]:
        """All groups with their versions, also those of other servers, in the order of the APIServices."""
        return self.elsewhere.order(self.group_versions())

    def group_versions(self) -> list[tuple[str, str]]:
        """The group versions that this server serves itself."""
        found = {("", "v1"): None, **{(kind.group, kind.version): None for kind in self._scheme}}
        found.update({(extra.group, extra.version): None for extra in self._extras})
        return [*found]

    def _of(self, group: str, version: str) -> list[Extra]:
        return [extra for extra in self._extras if (extra.group, extra.version) == (group, version)]


def etag_of(document: bytes) -> str:
    """Return the ETag of a discovery or OpenAPI document."""
    return hashlib.sha512(document).hexdigest()[:64].upper()


def _group(name: str, versions: list[str]) -> Object:
    listed = [{"groupVersion": f"{name}/{version}", "version": version} for version in versions]
    return {"name": name, "versions": listed, "preferredVersion": listed[0]}


def _resource(kind: Kind) -> Object:
    out: Object = {
        "name": kind.resource,
        "singularName": kind.singular,
        "namespaced": kind.namespaced,
        "kind": kind.kind,
        "verbs": list(kind.served_verbs if isinstance(kind, CustomKind) else kind.verbs),
    }
    if kind.short_names:
        out["shortNames"] = list(kind.short_names)
    if kind.categories:
        out["categories"] = list(kind.categories)
    if features.enabled("StorageVersionHash"):
        out["storageVersionHash"] = _storage_hash(kind)
    return out


def _storage_hash(kind: Kind) -> str:
    """Names the type in which objects are stored. If it changes, they should be written again."""
    group, _, version = kind.stored_version.rpartition("/")
    return base64.b64encode(hashlib.sha256(f"{group}/{version}/{kind.kind}".encode()).digest()[:8]).decode()


def _subresource(kind: Kind, name: str) -> Object:
    group, version, shown, verbs = subresource_kind(kind, name)
    out: Object = {
        "name": f"{kind.resource}/{name}",
        "singularName": "",
        "namespaced": kind.namespaced,
        "kind": shown or kind.kind,
        "verbs": list(verbs),
    }
    if shown and (group, version) != (kind.group, kind.version):
        out["group"], out["version"] = group, version
    return out


def _extra(extra: Extra) -> Object:
    return {
        "name": extra.resource,
        "singularName": extra.kind.lower(),
        "namespaced": extra.namespaced,
        "kind": extra.kind,
        "verbs": list(extra.verbs),
        **({"shortNames": list(extra.short_names)} if extra.short_names else {}),
    }


def subresource_kind(kind: Kind, name: str) -> tuple[str, str, str, tuple[str, ...]]:
    """Group, version, kind ("": that of the parent) and verbs of a subresource."""
    group, version, shown, verbs = SUBRESOURCE_KINDS.get(name, ("", "", "", ("get",)))
    return group, version, f"{kind.kind}ProxyOptions" if name == "proxy" else shown, verbs


def wants_aggregated(accepted: str) -> bool:
    """True if the client prefers aggregated discovery to the old format."""
    for part in accepted.split(","):
        fields = dict(piece.strip().partition("=")[::2] for piece in part.split(";")[1:])
        if fields.get("g") == AGGREGATED_GROUP and fields.get("as") == "APIGroupDiscoveryList":
            if fields.get("v") == AGGREGATED_VERSION:
                return True
        elif not fields:
            return False
    return False
