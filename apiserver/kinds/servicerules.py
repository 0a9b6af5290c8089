"""Validation of Services, and warnings about them.

The rules are `ValidateService` in `pkg/apis/core/validation` and `pkg/api/service/warnings.go`. Those for
families and cluster IPs are in servicefamilies.py.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any

from apimachinery import field, meta
from apimachinery import objects as o
from apimachinery.api import Service, ServiceSpec
from apimachinery.errors import Cause
from apimachinery.kinds import checks, common
from apimachinery.kinds.addresses import ip_warnings, parse_ip
from apimachinery.kinds.checks import PROTOCOLS, port_or_name
from apimachinery.kinds.common import spec_of
from apimachinery.objects import AnyObject
from apiserver.kinds import ipchecks, servicefamilies
from apiserver.kinds.servicefamilies import is_headless

TYPES = ("ClusterIP", "ExternalName", "LoadBalancer", "NodePort")
POLICIES = ("Cluster", "Local")
AFFINITIES = ("ClientIP", "None")
DISTRIBUTIONS = ("PreferClose", "PreferSameZone", "PreferSameNode")
ADDRESS_MODES = ("Proxy", "VIP")
STICKY_LIMIT = 86400
HINTS, MODE = "service.kubernetes.io/topology-aware-hints", "service.kubernetes.io/topology-mode"
RANGES = "service.beta.kubernetes.io/load-balancer-source-ranges"
_ONLY_BALANCERS = "may only be used when `type` is 'LoadBalancer'"


def is_balancer(spec: AnyObject) -> bool:
    return spec.get("type") == "LoadBalancer"


def has_node_ports(spec: AnyObject) -> bool:
    return spec.get("type") in ("NodePort", "LoadBalancer")


def is_external(spec: AnyObject) -> bool:
    """True if the Service accepts traffic from outside the cluster."""
    return has_node_ports(spec) or (spec.get("type") == "ClusterIP" and bool(spec.get("externalIPs")))


def needs_health_port(spec: AnyObject) -> bool:
    """True for a load balancer that sends only to nodes with local endpoints."""
    return is_balancer(spec) and spec.get("externalTrafficPolicy") == "Local"


def validate(service: Service) -> Iterator[Cause]:
    yield from _validate(service, {})


def validate_update(new: Service, old: Service) -> Iterator[Cause]:
    """Upstream: `ValidateServiceUpdate`."""
    spec, before = spec_of(new), spec_of(old)
    yield from servicefamilies.validate_change(spec, before)
    same = spec.get("loadBalancerClass") == before.get("loadBalancerClass")
    if is_balancer(spec) and is_balancer(before) and not same:
        yield field.invalid(
            "spec.loadBalancerClass", spec.get("loadBalancerClass"), "may not change once set"
        )
    same = spec.get("healthCheckNodePort") == before.get("healthCheckNodePort")
    if needs_health_port(spec) and needs_health_port(before) and not same:
        yield field.forbidden("spec.healthCheckNodePort", field.IMMUTABLE)


def revalidate(new: Service, old: Service) -> Iterator[Cause]:
    yield from _validate(new, spec_of(old))


def _validate(service: Service, old: ServiceSpec) -> Iterator[Cause]:
    """Validate a Service. Values in `old` are accepted unchanged. Upstream: `validateService`."""
    spec, annotations = spec_of(service), o.annotations_of(service)
    if MODE in annotations and annotations[MODE] != annotations.get(HINTS, annotations[MODE]):
        detail = f"must match annotations[{HINTS}] when both are specified"
        yield field.invalid(f"metadata.annotations[{MODE}]", annotations[MODE], detail)
    yield from _for_type(spec)
    yield from _ports(spec)
    yield from meta.validate_labels(spec.get("selector") or {}, "spec.selector")
    yield from _affinity(spec)
    yield from servicefamilies.validate(spec, old.get("clusterIPs") or ())
    for at, address in enumerate(spec.get("externalIPs") or ()):
        path = f"spec.externalIPs[{at}]"
        wrong = list(ipchecks.ip(path, address, old.get("externalIPs") or ()))
        yield from wrong or ipchecks.ordinary_ip(path, address)
    yield from common.one_of("spec.type", spec.get("type"), TYPES)
    yield from _duplicate_ports(spec)
    yield from _source_ranges(spec, annotations, old)
    yield from _balancer(spec)
    yield from _traffic(spec)


def _for_type(spec: ServiceSpec) -> Iterator[Cause]:
    kind = spec.get("type")
    if not spec.get("ports") and not is_headless(spec) and kind != "ExternalName":
        yield field.required("spec.ports")
    if has_node_ports(spec) and is_headless(spec):
        yield field.invalid("spec.clusterIPs[0]", "None", f"may not be set to 'None' for {kind} services")
    if kind != "ExternalName":
        return
    for name in ("clusterIPs", "ipFamilies", "ipFamilyPolicy"):
        if spec.get(name) not in (None, []):
            yield field.forbidden(f"spec.{name}", "may not be set for ExternalName services")
    name = (spec.get("externalName") or "").removesuffix(".")
    yield from common.required("spec.externalName", name, common.subdomain)


def _ports(spec: ServiceSpec) -> Iterator[Cause]:
    """Upstream: `validateServicePort`."""
    names: set[str] = set()
    ports = spec.get("ports") or ()
    for at, port in enumerate(ports):
        path, name = f"spec.ports[{at}]", port.get("name") or ""
        if name:
            yield from common.label(f"{path}.name", name)
            if name in names:
                yield field.duplicate(f"{path}.name", name)
        elif len(ports) > 1:
            yield field.required(f"{path}.name")
        names.add(name)
        yield from common.port_number(f"{path}.port", port.get("port") or 0)
        yield from common.one_of(f"{path}.protocol", port.get("protocol"), PROTOCOLS)
        yield from port_or_name(f"{path}.targetPort", port.get("targetPort") or 0)
        if port.get("appProtocol") is not None:
            yield from common.qualified(f"{path}.appProtocol", port["appProtocol"])


def _duplicate_ports(spec: ServiceSpec) -> Iterator[Cause]:
    """Two ports with the same protocol cannot have the same port number or node port."""
    ports = spec.get("ports") or ()
    if spec.get("type") == "ClusterIP":
        for at, port in enumerate(ports):
            if port.get("nodePort"):
                detail = "may not be used when `type` is 'ClusterIP'"
                yield field.forbidden(f"spec.ports[{at}].nodePort", detail)
    seen: set[tuple[str, Any, Any]] = set()
    for at, port in enumerate(ports):
        key = ("nodePort", port.get("protocol"), port.get("nodePort"))
        if port.get("nodePort") and key in seen:
            yield field.duplicate(f"spec.ports[{at}].nodePort", port["nodePort"])
        seen.add(key)
    for at, port in enumerate(ports):
        key = ("port", port.get("protocol"), port.get("port"))
        if key in seen:
            shown = {"port": port.get("port", 0), "protocol": port.get("protocol")}
            yield field.duplicate(f"spec.ports[{at}]", shown)
        seen.add(key)


def _affinity(spec: ServiceSpec) -> Iterator[Cause]:
    """Upstream: `validateClientIPAffinityConfig`."""
    affinity, path = spec.get("sessionAffinity"), "spec.sessionAffinityConfig"
    yield from common.one_of("spec.sessionAffinity", affinity, AFFINITIES)
    config = spec.get("sessionAffinityConfig")
    if affinity == "None" and config is not None:
        yield field.forbidden(path, "must not be set when session affinity is None")
    if affinity != "ClientIP":
        return
    seconds = common.dig(config, "clientIP", "timeoutSeconds")
    if seconds is None:
        yield field.required(f"{path}.clientIP.timeoutSeconds", "when session affinity type is ClientIP")
    elif not 0 < seconds <= STICKY_LIMIT:
        detail = f"must be greater than 0 and less than {STICKY_LIMIT}"
        yield field.invalid(f"{path}.clientIP.timeoutSeconds", seconds, detail)


def _source_ranges(spec: ServiceSpec, annotations: Mapping[str, str], old: ServiceSpec) -> Iterator[Cause]:
    """Validate the source ranges, from the field or, if it is empty, from the older annotation."""
    ranges = spec.get("loadBalancerSourceRanges") or ()
    if ranges:
        path = "spec.LoadBalancerSourceRanges"
    elif RANGES in annotations:
        path = f"metadata.annotations[{RANGES}]"
    else:
        return
    if not is_balancer(spec):
        yield field.forbidden(path, _ONLY_BALANCERS)
    known = [text.strip() for text in old.get("loadBalancerSourceRanges") or ()]
    for at, text in enumerate(ranges):
        yield from ipchecks.cidr(f"{path}[{at}]", text.strip(), known)
    if not ranges and (value := annotations[RANGES].strip()):
        for text in value.split(","):
            yield from ipchecks.cidr(path, text.strip())


def _balancer(spec: ServiceSpec) -> Iterator[Cause]:
    """Upstream: `validateLoadBalancerClassField`."""
    if is_balancer(spec):
        if spec.get("allocateLoadBalancerNodePorts") is None:
            yield field.required("allocateLoadBalancerNodePorts")
        if spec.get("loadBalancerClass") is not None:
            yield from common.qualified("spec.loadBalancerClass", spec["loadBalancerClass"])
        return
    for name in ("allocateLoadBalancerNodePorts", "loadBalancerClass"):
        if spec.get(name) is not None:
            yield field.forbidden(f"spec.{name}", _ONLY_BALANCERS)


def _traffic(spec: ServiceSpec) -> Iterator[Cause]:
    """Upstream: `validateServiceExternalTrafficPolicy`."""
    external = spec.get("externalTrafficPolicy")
    if is_external(spec):
        yield from common.one_of("spec.externalTrafficPolicy", external, POLICIES)
    elif external:
        detail = "may only be set for externally-accessible services"
        yield field.invalid("spec.externalTrafficPolicy", external, detail)
    path, port = "spec.healthCheckNodePort", spec.get("healthCheckNodePort")
    if port and needs_health_port(spec):
        yield from common.port_number(path, port)
    elif port:
        detail = "may only be set when `type` is 'LoadBalancer' and `externalTrafficPolicy` is 'Local'"
        yield field.invalid(path, port, detail)
    internal = spec.get("internalTrafficPolicy")
    if internal is None and spec.get("type") in ("ClusterIP", "LoadBalancer", "NodePort"):
        yield field.required("spec.internalTrafficPolicy")
    elif internal is not None and internal not in POLICIES:
        yield field.not_supported("spec.internalTrafficPolicy", internal, POLICIES)
    yield from checks.supported("spec.trafficDistribution", spec.get("trafficDistribution"), DISTRIBUTIONS)


# -- status -------------------------------------------------------------------------------------------------


def validate_status(new: Service, old: Service) -> Iterator[Cause]:
    """Upstream: `ValidateLoadBalancerStatus`."""
    path = "status.loadBalancer.ingress"
    ingress = common.dig(new, "status", "loadBalancer", "ingress") or ()
    if ingress and not is_balancer(spec_of(new)):
        yield field.forbidden(path, "may only be used when `spec.type` is 'LoadBalancer'")
        return
    yield from balancer_addresses(path, ingress, common.dig(old, "status", "loadBalancer", "ingress") or ())
    for at, item in enumerate(ingress):
        here, mode = f"{path}[{at}].ipMode", item.get("ipMode")
        if mode is None:
            if item.get("ip"):
                yield field.required(here, "must be specified when `ip` is set")
        elif not item.get("ip"):
            yield field.forbidden(here, "may not be specified when `ip` is not set")
        elif mode not in ADDRESS_MODES:
            yield field.not_supported(here, mode, ADDRESS_MODES)


def balancer_addresses(path: str, ingress: Any, old: Any) -> Iterator[Cause]:
    """Validate the addresses of a load balancer, in a Service or an Ingress."""
    known = [item["ip"] for item in old if item.get("ip")]
    for at, item in enumerate(ingress):
        if item.get("ip"):
            yield from ipchecks.ip(f"{path}[{at}].ip", item["ip"], known)
        if name := item.get("hostname"):
            yield from common.subdomain(f"{path}[{at}].hostname", name)
            if parse_ip(name):
                detail = "must be a DNS name, not an IP address"
                yield field.invalid(f"{path}[{at}].hostname", name, detail)


def status_warnings(new: AnyObject, _old: AnyObject) -> Iterator[str]:
    """Warnings about these addresses, for Services and Ingresses."""
    for at, item in enumerate(common.dig(new, "status", "loadBalancer", "ingress") or ()):
        yield from ip_warnings(f"status.loadBalancer.ingress[{at}]", item.get("ip") or "")


# -- warnings -----------------------------------------------------------------------------------------------


def warnings(service: Service, _old: Service | None) -> Iterator[str]:
    """Upstream: `GetWarningsForService`."""
    spec = spec_of(service)
    kind, headless = spec.get("type"), spec.get("type") == "ClusterIP" and spec.get("clusterIP") == "None"
    external, balancer = spec.get("externalIPs") or (), spec.get("loadBalancerIP")
    if HINTS in o.annotations_of(service):
        yield f"annotation {HINTS} is deprecated, please use {MODE} instead"
    for at, address in enumerate(spec.get("clusterIPs") or ()):
        yield from ip_warnings(f"spec.clusterIPs[{at}]", address)
    if headless:
        if balancer:
            yield "spec.loadBalancerIP is ignored for headless services"
        if external:
            yield "spec.externalIPs is ignored for headless services"
        if spec.get("sessionAffinity") != "None":
            yield "spec.SessionAffinity is ignored for headless services"
    for at, address in enumerate(external):
        yield from ip_warnings(f"spec.externalIPs[{at}]", address)
    if external and not headless and kind != "ExternalName":
        yield "spec.externalIPs is deprecated and may no longer be implemented in some clusters"
    if balancer:
        yield from ip_warnings("spec.loadBalancerIP", balancer)
    for at, text in enumerate(spec.get("loadBalancerSourceRanges") or ()):
        yield from ipchecks.cidr_warnings(f"spec.loadBalancerSourceRanges[{at}]", text)
    if external and kind == "ExternalName":
        yield 'spec.externalIPs is ignored when spec.type is "ExternalName"'
    if spec.get("externalName") and kind != "ExternalName":
        yield 'spec.externalName is ignored when spec.type is not "ExternalName"'
    if spec.get("trafficDistribution") == "PreferClose":
        yield 'spec.trafficDistribution: "PreferClose" is deprecated; use "PreferSameZone"'
