"""Services: defaults, updates and columns.

The rules are in servicerules.py. The registry allocates addresses and node ports
before the rules are applied.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from apimachinery.api import Service, ServiceSpec
from apimachinery.kinds import common
from apimachinery.kinds.common import NONE, column, spec_of
from apimachinery.objects import Object
from apimachinery.scheme import Kind, Strategy
from apiserver.kinds import servicerules
from apiserver.kinds.servicerules import has_node_ports, is_balancer, is_external, needs_health_port

STICKY_SECONDS = 10800


def _default(service: Service) -> None:
    """Upstream: `SetDefaults_Service`."""
    spec = service.setdefault("spec", {})
    affinity = spec["sessionAffinity"] = spec.get("sessionAffinity") or "None"
    if affinity == "None":
        spec.pop("sessionAffinityConfig", None)
    elif (
        affinity == "ClientIP"
        and common.dig(spec, "sessionAffinityConfig", "clientIP", "timeoutSeconds") is None
    ):
        spec["sessionAffinityConfig"] = {"clientIP": {"timeoutSeconds": STICKY_SECONDS}}
    kind = spec["type"] = spec.get("type") or "ClusterIP"
    for port in spec.get("ports") or ():
        port["protocol"] = port.get("protocol") or "TCP"
        port["targetPort"] = port.get("targetPort") or port.get("port", 0)
    if is_external(spec) and not spec.get("externalTrafficPolicy"):
        spec["externalTrafficPolicy"] = "Cluster"
    if kind in ("ClusterIP", "LoadBalancer", "NodePort"):
        spec.setdefault("internalTrafficPolicy", "Cluster")
    if is_balancer(spec):
        spec.setdefault("allocateLoadBalancerNodePorts", True)
        for item in common.dig(service, "status", "loadBalancer", "ingress") or ():
            if item.get("ip"):
                item.setdefault("ipMode", "VIP")


def _prepare_create(service: Service) -> None:
    service["status"] = {"loadBalancer": {}}
    _drop_internal_policy(spec_of(service))


def _drop_internal_policy(spec: ServiceSpec) -> None:
    """Drop the internal traffic policy of an ExternalName Service.
    An invalid value is kept, so that it is refused.
    """
    if spec.get("type") == "ExternalName" and spec.get("internalTrafficPolicy") in servicerules.POLICIES:
        del spec["internalTrafficPolicy"]


def _prepare_update(new: Object, old: Object) -> None:
    spec, before = spec_of(new), spec_of(old)
    _drop_for_type(spec, before)
    _drop_internal_policy(new["spec"])
    if not is_balancer(spec):
        new["status"] = {**(new.get("status") or {}), "loadBalancer": {}}


def _drop_for_type(spec: Object, old: Mapping[str, Any]) -> None:
    """Drop fields that the Service's new type does not have, unless the client has changed them too.

    Upstream: `dropTypeDependentFields`.
    """
    gone: list[str] = []
    if spec.get("type") == "ExternalName" != old.get("type"):
        if all(spec.get(name) == old.get(name) for name in ("clusterIP", "clusterIPs")):
            gone += ["clusterIP", "clusterIPs"]
        gone += ["ipFamilies", "ipFamilyPolicy"]
    if has_node_ports(old) and not has_node_ports(spec):
        _drop_node_ports(spec, old)
    if needs_health_port(old) and not needs_health_port(spec):
        gone.append("healthCheckNodePort")
    if is_balancer(old) and not is_balancer(spec):
        gone += ["allocateLoadBalancerNodePorts", "loadBalancerClass"]
    if is_external(old) and not is_external(spec):
        gone.append("externalTrafficPolicy")
    for name in gone:
        if spec.get(name) == old.get(name):
            spec.pop(name, None)


def _drop_node_ports(spec: Object, old: Mapping[str, Any]) -> None:
    known = {port.get("nodePort") for port in old.get("ports") or ()} | {None, 0}
    ports = spec.get("ports") or ()
    if all(port.get("nodePort") in known for port in ports):
        for port in ports:
            port.pop("nodePort", None)


def _cluster_ip_cell(service: Service) -> str:
    return str(spec_of(service).get("clusterIP") or NONE)


def _external_ip_cell(service: Service) -> str:
    spec = spec_of(service)
    given = [str(item) for item in spec.get("externalIPs") or ()]
    match spec.get("type"):
        case "LoadBalancer":
            return ",".join([*common.load_balancer_addresses(service), *given]) or "<pending>"
        case "ExternalName":
            return str(spec.get("externalName", ""))
    return ",".join(given) or NONE


def _ports_cell(service: Service) -> str:
    shown = []
    for port in spec_of(service).get("ports") or ():
        node_port = f":{port['nodePort']}" if port.get("nodePort", 0) > 0 else ""
        shown.append(f"{port.get('port')}{node_port}/{port.get('protocol')}")
    return ",".join(shown) or NONE


SERVICE = Kind(
    group="",
    version="v1",
    kind="Service",
    resource="services",
    namespaced=True,
    returns_deleted=True,
    storage_prefix="services/specs",
    short_names=("svc",),
    categories=common.ALL,
    subresources=("proxy", "status"),
    columns=(
        common.NAME,
        column("Type", common.text("spec", "type")),
        column("Cluster-IP", _cluster_ip_cell),
        column("External-IP", _external_ip_cell),
        column("Port(s)", _ports_cell),
        common.AGE,
        column("Selector", lambda service: common.labels_text(spec_of(service).get("selector")), wide=True),
    ),
    strategy=Strategy(
        default=_default,
        prepare_create=_prepare_create,
        prepare_update=_prepare_update,
        validate=servicerules.validate,
        revalidate=servicerules.revalidate,
        validate_update=servicerules.validate_update,
        status_validate_update=servicerules.validate_status,
        warnings=servicerules.warnings,
        status_warnings=servicerules.status_warnings,
        fields=common.status_fields("spec.clusterIP", "spec.type"),
        has_generation=False,
        allow_create_on_update=True,
    ),
    name_rule="label",
)

KINDS = (SERVICE,)
