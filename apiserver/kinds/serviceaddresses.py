"""IPAddresses and ServiceCIDRs (networking.k8s.io/v1, KEP-1880): the owners of cluster IPs and their ranges.

allocation/addresses.py allocates addresses. The range of the server's flag always exists.
"""

from __future__ import annotations

import ipaddress
from collections.abc import Iterator
from typing import Any

from apimachinery import field
from apimachinery import objects as o
from apimachinery.errors import Cause
from apimachinery.kinds import common
from apimachinery.kinds.common import column, dig, spec_of
from apimachinery.objects import Object
from apimachinery.scheme import Kind, Strategy
from apiserver.kinds import ipchecks

GROUP = "networking.k8s.io"
ADDRESSES = "ipaddresses"
DEFAULT_CIDR = "kubernetes"
MANAGED_BY, MANAGER = "ipaddress.kubernetes.io/managed-by", "ipallocator.k8s.io"
MAX_CIDRS = 2


def address_object(address: str, namespace: str, name: str, *, uid: str, created: str) -> Object:
    """The IPAddress of a Service's cluster IP."""
    labels = {
        "ipaddress.kubernetes.io/ip-family": f"IPv{ipaddress.ip_address(address).version}",
        MANAGED_BY: MANAGER,
    }
    parent = {"group": "", "resource": "services", "namespace": namespace, "name": name}
    return {
        "kind": "IPAddress",
        "apiVersion": f"{GROUP}/v1",
        "metadata": {"name": address, "uid": uid, "creationTimestamp": created, "labels": labels},
        "spec": {"parentRef": {key: value for key, value in parent.items() if value}},
    }


def cidr_object(cidrs: list[str], created: str) -> Object:
    """The ServiceCIDR for `--service-cluster-ip-range`, which is ready from the start."""
    ready = {
        "type": "Ready",
        "status": "True",
        "reason": "",
        "message": "Kubernetes Service CIDR is ready",
        "lastTransitionTime": created,
    }
    return {
        "kind": "ServiceCIDR",
        "apiVersion": f"{GROUP}/v1",
        "metadata": {"name": DEFAULT_CIDR},
        "spec": {"cidrs": cidrs},
        "status": {"conditions": [ready]},
    }


def is_ready(cidr: Object) -> bool:
    """True if addresses can be allocated from the range."""
    conditions = (cidr.get("status") or {}).get("conditions") or ()
    ready = any(item.get("type") == "Ready" and item.get("status") == "True" for item in conditions)
    return ready and not cidr["metadata"].get("deletionTimestamp")


# -- rules --------------------------------------------------------------------------------------------------


def _validate_address(address: Object) -> Iterator[Cause]:
    yield from ipchecks.canonical_ip("metadata.name", o.name(address))
    if prefix := o.meta(address).get("generateName"):
        yield from ipchecks.canonical_ip("metadata.generateName", prefix)
    parent, path = spec_of(address).get("parentRef"), "spec.parentRef"
    if parent is None:
        yield field.required(path)
        return
    if parent.get("group"):
        yield from common.subdomain(f"{path}.group", parent["group"])
    for part in ("resource", "name", "namespace"):
        if parent.get(part):
            yield from common.path_segment(f"{path}.{part}", parent[part])
        elif part != "namespace":
            yield field.required(f"{path}.{part}")


def _validate_address_update(new: Object, old: Object) -> Iterator[Cause]:
    parent = spec_of(new).get("parentRef")
    yield from common.immutable("spec.parentRef", parent, spec_of(old).get("parentRef"))


def _validate_cidr(cidr: Object) -> Iterator[Cause]:
    cidrs, path = spec_of(cidr).get("cidrs") or [], "spec.cidrs"
    if not cidrs:
        yield field.required(path, "at least one CIDR required")
    if len(cidrs) > MAX_CIDRS:
        yield field.invalid(path, {"CIDRs": cidrs}, f"may only hold up to {MAX_CIDRS} values")
        return
    for at, text in enumerate(cidrs):
        yield from ipchecks.canonical_cidr(f"{path}[{at}]", text)
    parsed = [found[1].version for text in cidrs if (found := ipchecks.parse_cidr(text))]
    if len(parsed) == MAX_CIDRS and len(set(parsed)) == 1:
        detail = "may specify no more than one IP for each IP family, i.e 192.168.0.0/24 and 2001:db8::/64"
        yield field.invalid(path, cidrs, detail)


def _validate_cidr_update(new: Object, old: Object) -> Iterator[Cause]:
    """A second IP family can be added. Nothing else can change."""
    after, before = spec_of(new).get("cidrs") or [], spec_of(old).get("cidrs") or []
    grows = len(before) == 1 and len(after) == MAX_CIDRS
    if len(after) != len(before) and not grows:
        yield field.immutable("spec.cidrs", after)
        return
    for at, (now, then) in enumerate(zip(after, before, strict=False)):
        yield from common.immutable(f"spec.cidrs[{at}]", now, then)


# -- columns ------------------------------------------------------------------------------------------------


def _parent(address: Object) -> str:
    ref: Any = dig(address, "spec", "parentRef") or {}
    resource = f"{ref.get('resource', '')}.{ref['group']}" if ref.get("group") else ref.get("resource", "")
    return "/".join(part for part in (resource.lower(), ref.get("namespace"), ref.get("name")) if part)


KINDS = (
    Kind(
        group=GROUP,
        version="v1",
        kind="IPAddress",
        resource=ADDRESSES,
        namespaced=False,
        short_names=("ip",),
        columns=(common.NAME, column("ParentRef", _parent)),
        strategy=Strategy(
            has_generation=False, validate=_validate_address, validate_update=_validate_address_update
        ),
        name_rule="path-segment",
    ),
    Kind(
        group=GROUP,
        version="v1",
        kind="ServiceCIDR",
        resource="servicecidrs",
        namespaced=False,
        columns=(
            common.NAME,
            column("CIDRs", lambda item: ",".join(spec_of(item).get("cidrs") or ())),
            common.AGE,
        ),
        subresources=("status",),
        strategy=Strategy(
            has_generation=False,
            prepare_create=common.drop_status,
            validate=_validate_cidr,
            validate_update=_validate_cidr_update,
            status_keeps_metadata=common.USER_METADATA,
        ),
    ),
)
