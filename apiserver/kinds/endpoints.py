"""Endpoints and EndpointSlices: the addresses behind a Service."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Mapping
from typing import Any

from apimachinery import field, meta
from apimachinery import objects as o
from apimachinery.errors import Cause
from apimachinery.ipfamilies import host_port
from apimachinery.kinds import checks, common
from apimachinery.kinds.addresses import ip_warnings, parse_ip
from apimachinery.kinds.checks import PROTOCOLS
from apimachinery.kinds.common import NONE, column
from apimachinery.objects import Object
from apimachinery.scheme import Kind, Strategy
from apiserver.kinds import ipchecks

_MORE = 3  # endpoints shown before "+ n more..."


def _address(path: str, value: str, known: Collection[str]) -> Iterator[Cause]:
    wrong = list(ipchecks.ip(path, value, known))
    yield from wrong or ipchecks.ordinary_ip(path, value)


# -- Endpoints ----------------------------------------------------------------------------------------------


def _default_endpoints(endpoints: Object) -> None:
    for subset in endpoints.get("subsets") or ():
        for port in subset.get("ports") or ():
            port["protocol"] = port.get("protocol") or "TCP"


def _validate_endpoints(endpoints: Object) -> Iterator[Cause]:
    for at, subset in enumerate(endpoints.get("subsets") or ()):
        path = f"subsets[{at}]"
        if not subset.get("addresses") and not subset.get("notReadyAddresses"):
            yield field.required(path, "must specify `addresses` or `notReadyAddresses`")
        for name in ("addresses", "notReadyAddresses"):
            for index, address in enumerate(subset.get(name) or ()):
                yield from _endpoint_address(address, f"{path}.{name}[{index}]")
        ports = subset.get("ports") or ()
        for index, port in enumerate(ports):
            yield from _endpoint_port(port, f"{path}.ports[{index}]", named=len(ports) > 1)


def _endpoint_address(address: Mapping[str, Any], path: str) -> Iterator[Cause]:
    yield from _address(f"{path}.ip", address.get("ip") or "", ())
    if address.get("hostname"):
        yield from common.label(f"{path}.hostname", address["hostname"])
    if address.get("nodeName") is not None:
        yield from common.subdomain(f"{path}.nodeName", address["nodeName"])


def _endpoint_port(port: Mapping[str, Any], path: str, *, named: bool) -> Iterator[Cause]:
    if port.get("name"):
        yield from common.label(f"{path}.name", port["name"])
    elif named:
        yield field.required(f"{path}.name")
    yield from common.port_number(f"{path}.port", port.get("port") or 0)
    yield from common.one_of(f"{path}.protocol", port.get("protocol"), PROTOCOLS)
    if port.get("appProtocol") is not None:
        yield from common.qualified(f"{path}.appProtocol", port["appProtocol"])


def _revalidate_endpoints(new: Object, old: Object) -> Iterable[Cause]:
    """Validate an update. Unchanged subsets are not validated again."""
    return () if new.get("subsets") == old.get("subsets") else _validate_endpoints(new)


def _endpoints_warnings(endpoints: Object, _old: Object | None) -> Iterator[str]:
    if o.labels(endpoints).get("endpoints.kubernetes.io/managed-by") == "endpoint-controller":
        return  # its addresses are valid, and there may be many
    for at, subset in enumerate(endpoints.get("subsets") or ()):
        for name in ("addresses", "notReadyAddresses"):
            for index, address in enumerate(subset.get(name) or ()):
                yield from ip_warnings(f"subsets[{at}].{name}[{index}].ip", address.get("ip", ""))


def _shorten(items: list[str]) -> str:
    if len(items) <= _MORE:
        return ",".join(items)
    return f"{','.join(items[:_MORE])} + {len(items) - _MORE} more..."


def _endpoints_cell(endpoints: Object) -> str:
    found: list[str] = []
    for subset in endpoints.get("subsets") or ():
        addresses = [str(item.get("ip", "")) for item in subset.get("addresses") or ()]
        if not subset.get("ports"):
            found += addresses
        for port in subset.get("ports") or ():
            found += [host_port(address, port.get("port", 0)) for address in addresses]
    return _shorten(found) if endpoints.get("subsets") else NONE  # empty if no address is ready


ENDPOINTS = Kind(
    group="",
    version="v1",
    kind="Endpoints",
    resource="endpoints",
    namespaced=True,
    storage_prefix="services/endpoints",
    short_names=("ep",),
    columns=(common.NAME, column("Endpoints", _endpoints_cell), common.AGE),
    strategy=Strategy(
        default=_default_endpoints,
        validate=_validate_endpoints,
        revalidate=_revalidate_endpoints,
        warnings=_endpoints_warnings,
        has_generation=False,
        allow_create_on_update=True,
    ),
)


# -- EndpointSlice ------------------------------------------------------------------------------------------

ADDRESS_TYPES = ("FQDN", "IPv4", "IPv6")
MAX_ENDPOINTS, MAX_ADDRESSES, MAX_PORTS, MAX_HINTS = 1000, 100, 20000, 8


def _default_slice(item: Object) -> None:
    for port in item.get("ports") or ():
        port.setdefault("name", "")
        port.setdefault("protocol", "TCP")


def _prepare_slice(item: Object) -> None:
    """Drop the topology labels of v1beta1."""
    for endpoint in item.get("endpoints") or ():
        endpoint.pop("deprecatedTopology", None)


def _prepare_slice_update(new: Object, old: Object) -> None:
    if new.get("endpoints") != old.get("endpoints"):
        _prepare_slice(new)
    if o.labels(new) != o.labels(old):  # the labels name the Service and the manager of a slice
        new["metadata"]["generation"] = o.generation(old) + 1


def _validate_slice(item: Object) -> Iterator[Cause]:
    yield from _slice(item, ())


def _revalidate_slice(new: Object, old: Object) -> Iterator[Cause]:
    known = {text for endpoint in old.get("endpoints") or () for text in endpoint.get("addresses") or ()}
    yield from _slice(new, known)


def _update_slice(new: Object, old: Object) -> Iterator[Cause]:
    yield from common.immutable("addressType", new.get("addressType"), old.get("addressType"))


def _slice(item: Object, known: Collection[str]) -> Iterator[Cause]:
    kind = item.get("addressType") or ""
    yield from common.one_of("addressType", kind, ADDRESS_TYPES)
    endpoints = item.get("endpoints") or ()
    if len(endpoints) > MAX_ENDPOINTS:
        yield field.too_many("endpoints", len(endpoints), MAX_ENDPOINTS)
    else:
        for at, endpoint in enumerate(endpoints):
            yield from _slice_endpoint(endpoint, kind, f"endpoints[{at}]", known)
    yield from _slice_ports(item.get("ports") or ())


def _slice_endpoint(
    endpoint: Mapping[str, Any], kind: str, path: str, known: Collection[str]
) -> Iterator[Cause]:
    addresses = endpoint.get("addresses") or ()
    if not addresses:
        yield field.required(f"{path}.addresses", "must contain at least 1 address")
    if len(addresses) > MAX_ADDRESSES:
        yield field.too_many(f"{path}.addresses", len(addresses), MAX_ADDRESSES)
    for at, address in enumerate(addresses):
        here = f"{path}.addresses[{at}]"
        if kind == "FQDN":
            yield from _domain_name(here, address)
        elif kind in ADDRESS_TYPES:
            yield from _slice_address(address, kind, f"{path}.addresses", at, known)
    if endpoint.get("nodeName") is not None:
        yield from common.subdomain(f"{path}.nodeName", endpoint["nodeName"])
    if endpoint.get("hostname") is not None:
        yield from common.label(f"{path}.hostname", endpoint["hostname"])
    yield from _hints(endpoint.get("hints") or {}, f"{path}.hints")


def _slice_address(address: str, family: str, path: str, at: int, known: Collection[str]) -> Iterator[Cause]:
    """IPv6 slices are newer than the rule for canonical addresses, so they must follow it."""
    here = f"{path}[{at}]"
    check = ipchecks.canonical_ip if family == "IPv6" else ipchecks.ip
    if address not in known and (malformed := list(check(here, address))):
        yield from malformed
        return
    parsed = parse_ip(address)
    if parsed and f"IPv{parsed.version}" != family:
        yield field.invalid(path, address, f"must be an {family} address")
    yield from ipchecks.ordinary_ip(here, address)


def _domain_name(path: str, value: str) -> Iterator[Cause]:
    name = value.removesuffix(".")
    if not value:
        yield field.required(path)
    elif problems := meta.dns1123_subdomain(name):
        yield field.invalid(path, name, ",".join(problems))
    elif "." not in name:
        yield field.invalid(path, name, "should be a domain with at least two segments separated by dots")
    else:
        for part in name.split("."):
            yield from common.label(path, part)


def _hints(hints: Mapping[str, Any], path: str) -> Iterator[Cause]:
    for name, rule in (("forZones", meta.label_value), ("forNodes", meta.dns1123_subdomain)):
        items = hints.get(name) or ()
        if len(items) > MAX_HINTS:
            yield field.too_many(f"{path}.{name}", len(items), MAX_HINTS)
            continue
        yield from common.unique(f"{path}.{name}", "name", items)
        for at, item in enumerate(items):
            yield from checks.each(f"{path}.{name}[{at}].name", item.get("name") or "", rule)


def _slice_ports(ports: Collection[Mapping[str, Any]]) -> Iterator[Cause]:
    if len(ports) > MAX_PORTS:
        yield field.too_many("ports", len(ports), MAX_PORTS)
        return
    names: set[str] = set()
    for at, port in enumerate(ports):
        path, name = f"ports[{at}]", port.get("name") or ""
        if name:
            yield from common.label(f"{path}.name", name)
        if name in names:
            yield field.duplicate(f"{path}.name", name)
        names.add(name)
        yield from checks.supported(f"{path}.protocol", port.get("protocol"), PROTOCOLS)
        if port.get("appProtocol") is not None:
            yield from common.qualified(f"{path}.appProtocol", port["appProtocol"])


def _slice_warnings(item: Object, old: Object | None) -> Iterator[str]:
    if old is None and item.get("addressType") == "FQDN":
        yield "spec.addressType: FQDN endpoints are deprecated"
    if item.get("addressType") == "FQDN":
        return
    for at, endpoint in enumerate(item.get("endpoints") or ()):
        for index, address in enumerate(endpoint.get("addresses") or ()):
            yield from ip_warnings(f"endpoints[{at}].addresses[{index}]", address)


def _slice_ports_cell(item: Object) -> str:
    shown = [str(port.get("port", port.get("name", "*"))) for port in item.get("ports") or ()]
    return _shorten(shown) or "<unset>"


def _slice_endpoints_cell(item: Object) -> str:
    found = [
        address for endpoint in item.get("endpoints") or () for address in endpoint.get("addresses") or ()
    ]
    return _shorten(found) if found else "<unset>"


ENDPOINT_SLICE = Kind(
    group="discovery.k8s.io",
    version="v1",
    kind="EndpointSlice",
    resource="endpointslices",
    namespaced=True,
    columns=(
        common.NAME,
        column("AddressType", lambda item: item.get("addressType", "")),
        column("Ports", _slice_ports_cell),
        column("Endpoints", _slice_endpoints_cell),
        common.AGE,
    ),
    strategy=Strategy(
        default=_default_slice,
        prepare_create=_prepare_slice,
        prepare_update=_prepare_slice_update,
        validate=_validate_slice,
        revalidate=_revalidate_slice,
        validate_update=_update_slice,
        warnings=_slice_warnings,
    ),
)

KINDS = (ENDPOINTS, ENDPOINT_SLICE)
