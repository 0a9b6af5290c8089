"""Ingresses and IngressClasses."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from typing import Any

from apimachinery import field, meta
from apimachinery import objects as o
from apimachinery.errors import Cause
from apimachinery.kinds import checks, common
from apimachinery.kinds.addresses import parse_ip
from apimachinery.kinds.common import NONE, column, spec_of
from apimachinery.objects import Object
from apimachinery.scheme import Kind, Strategy
from apiserver.kinds.servicerules import balancer_addresses, status_warnings
from componentbase import features

GROUP = "networking.k8s.io"
PATH_TYPES = ("Exact", "ImplementationSpecific", "Prefix")
SCOPES = ("Cluster", "Namespace")
MAX_CONTROLLER = 250
_ANNOTATION = "kubernetes.io/ingress.class"
_UNCLEAN, _UNCLEAN_ENDS = ("//", "/./", "/../", "%2f", "%2F"), ("/..", "/.")
_HOSTS_SHOWN = 3


# -- Ingress ------------------------------------------------------------------------------------------------


def _validate_ingress(ingress: Object) -> Iterator[Cause]:
    yield from _ingress(ingress, {})
    chosen, name = o.annotations_of(ingress).get(_ANNOTATION), spec_of(ingress).get("ingressClassName")
    if chosen is not None and name is not None and chosen != name:
        detail = "must match `ingressClassName` when both are specified"
        yield field.invalid(f"annotations.{_ANNOTATION}", chosen, detail)


def _revalidate_ingress(new: Object, old: Object) -> Iterator[Cause]:
    yield from _ingress(new, spec_of(old))


def _ingress(ingress: Object, old: Mapping[str, Any]) -> Iterator[Cause]:
    """Validate an Ingress. Names of Secrets and paths of wildcard hosts that an older
    server accepted stay valid.
    """
    spec = spec_of(ingress)
    rules, backend = spec.get("rules") or (), spec.get("defaultBackend")
    if not rules and backend is None:
        yield field.invalid("spec", None, "either `defaultBackend` or `rules` must be specified")
    if backend is not None:
        yield from _backend(backend, "spec.defaultBackend")
    lenient = any(_is_wild(rule) and [*_paths(rule, "")] for rule in old.get("rules") or ())
    for at, rule in enumerate(rules):
        if host := rule.get("host"):
            yield from _host(host, f"spec.rules[{at}].host")
        if not (lenient and _is_wild(rule)):
            yield from _paths(rule, f"spec.rules[{at}]")
    tls = spec.get("tls") or ()
    for at, item in enumerate(tls):
        for index, host in enumerate(item.get("hosts") or ()):
            yield from _dns_name(host, f"spec.tls[{at}].hosts[{index}]")
    if not [*_secrets(old.get("tls") or ())]:
        yield from _secrets(tls)
    if spec.get("ingressClassName") is not None:
        yield from common.subdomain("spec.ingressClassName", spec["ingressClassName"])


def _secrets(tls: Iterable[Mapping[str, Any]]) -> Iterator[Cause]:
    for at, item in enumerate(tls):
        if item.get("secretName"):
            yield from common.subdomain(f"spec.tls[{at}].secretName", item["secretName"])


def _is_wild(rule: Mapping[str, Any]) -> bool:
    return "*" in (rule.get("host") or "")


def _host(host: str, path: str) -> Iterator[Cause]:
    if parse_ip(host):
        yield field.invalid(path, host, "must be a DNS name, not an IP address")
    yield from _dns_name(host, path)


def _dns_name(host: str, path: str) -> Iterator[Cause]:
    yield from checks.each(path, host, checks.wildcard_subdomain if "*" in host else meta.dns1123_subdomain)


def _paths(rule: Mapping[str, Any], path: str) -> Iterator[Cause]:
    http = rule.get("http")
    if http is None:
        return
    if not http.get("paths"):
        yield field.required(f"{path}.http.paths")
    for at, item in enumerate(http.get("paths") or ()):
        yield from _ingress_path(item, f"{path}.http.paths[{at}]")


def _ingress_path(item: Mapping[str, Any], path: str) -> Iterator[Cause]:
    kind, where = item.get("pathType"), item.get("path") or ""
    if kind is None:
        yield field.required(f"{path}.pathType", "pathType must be specified")
        return
    yield from checks.supported(f"{path}.pathType", kind, PATH_TYPES)
    exact = kind in ("Exact", "Prefix")
    if not where.startswith("/") and (exact or (where and kind in PATH_TYPES)):
        yield field.invalid(f"{path}.path", where, "must be an absolute path")
    for part in _UNCLEAN if exact else ():
        if part in where:
            yield field.invalid(f"{path}.path", where, f"must not contain '{part}'")
    for end in _UNCLEAN_ENDS if exact else ():
        if where.endswith(end):
            yield field.invalid(f"{path}.path", where, f"cannot end with '{end}'")
    yield from _backend(item.get("backend") or {}, f"{path}.backend")


def _backend(backend: Mapping[str, Any], path: str) -> Iterator[Cause]:
    service, resource = backend.get("service"), backend.get("resource")
    if service is None and resource is None:
        yield field.invalid(path, "", "resource or service backend is required")
    elif service is not None and resource is not None:
        yield field.invalid(path, "", "cannot set both resource and service backends")
    elif resource is not None:
        yield from _reference(resource, f"{path}.resource")
    else:
        yield from _service(service or {}, path)


def _service(service: Mapping[str, Any], path: str) -> Iterator[Cause]:
    if service.get("name"):
        rule = meta.dns1123_label if features.enabled("RelaxedServiceNameValidation") else meta.dns1035_label
        yield from (
            field.invalid(f"{path}.service.name", service["name"], why) for why in rule(service["name"])
        )
    else:
        yield field.required(f"{path}.service.name")
    port = service.get("port") or {}
    name, number = port.get("name"), port.get("number")
    if name and number:
        yield field.invalid(path, "", "cannot set both port name & port number")
    elif name:
        yield from checks.each(f"{path}.service.port.name", name, checks.port_name)
    elif number:
        yield from common.port_number(f"{path}.service.port.number", number)
    else:
        yield field.required(path, "port name or number is required")


def _reference(reference: Mapping[str, Any], path: str) -> Iterator[Cause]:
    """A reference to an object that a controller knows: a backend, or the parameters of a class."""
    if reference.get("apiGroup") is not None:
        yield from common.subdomain(f"{path}.apiGroup", reference["apiGroup"])
    for name in ("kind", "name"):
        yield from common.required(f"{path}.{name}", reference.get(name), common.path_segment)


def _validate_ingress_status(new: Object, old: Object) -> Iterator[Cause]:
    before, after = (common.dig(item, "status", "loadBalancer", "ingress") or () for item in (old, new))
    yield from balancer_addresses("status.loadBalancer.ingress", after, before)


def _ingress_warnings(ingress: Object, old: Object | None) -> Iterator[str]:
    if old is None and _ANNOTATION in o.annotations_of(ingress):
        yield f"annotation \"{_ANNOTATION}\" is deprecated, please use 'spec.ingressClassName' instead"


def _hosts(ingress: Object) -> str:
    hosts = [rule["host"] for rule in spec_of(ingress).get("rules") or () if rule.get("host")]
    if not hosts:
        return "*"
    shown = ",".join(hosts[:_HOSTS_SHOWN])
    return shown if len(hosts) <= _HOSTS_SHOWN else f"{shown} + {len(hosts) - _HOSTS_SHOWN} more..."


def _address(ingress: Object) -> str:
    return ",".join(common.load_balancer_addresses(ingress))


INGRESS = Kind(
    group=GROUP,
    version="v1",
    kind="Ingress",
    resource="ingresses",
    namespaced=True,
    storage_prefix="ingress",
    short_names=("ing",),
    subresources=("status",),
    columns=(
        common.NAME,
        column("Class", common.text("spec", "ingressClassName", absent=NONE)),
        column("Hosts", _hosts),
        column("Address", _address),
        column("Ports", lambda ingress: "80, 443" if spec_of(ingress).get("tls") else "80"),
        common.AGE,
    ),
    strategy=Strategy(
        prepare_create=lambda ingress: ingress.__setitem__("status", {"loadBalancer": {}}),
        validate=_validate_ingress,
        revalidate=_revalidate_ingress,
        status_validate_update=_validate_ingress_status,
        warnings=_ingress_warnings,
        status_warnings=status_warnings,
    ),
)


# -- IngressClass -------------------------------------------------------------------------------------------


def _default_class(item: Object) -> None:
    if (reference := spec_of(item).get("parameters")) is not None:
        reference.setdefault("scope", "Cluster")


def _validate_class(item: Object) -> Iterator[Cause]:
    controller = spec_of(item).get("controller") or ""
    if len(controller.encode()) > MAX_CONTROLLER:
        yield field.too_long("spec.controller", MAX_CONTROLLER)
    yield from common.domain_path("spec.controller", controller)
    if (reference := spec_of(item).get("parameters")) is not None:
        yield from _class_parameters(reference, "spec.parameters")


def _class_parameters(reference: Mapping[str, Any], path: str) -> Iterator[Cause]:
    yield from _reference(reference, path)
    scope, namespace = reference.get("scope"), reference.get("namespace")
    yield from checks.supported(f"{path}.scope", scope, SCOPES)
    if scope == "Namespace" and namespace is None:
        yield field.required(f"{path}.namespace", "`parameters.scope` is set to 'Namespace'")
    elif scope == "Namespace":
        yield from common.label(f"{path}.namespace", str(namespace))
    elif scope == "Cluster" and namespace is not None:
        yield field.forbidden(f"{path}.namespace", "`parameters.scope` is set to 'Cluster'")


def _validate_class_update(new: Object, old: Object) -> Iterator[Cause]:
    yield from common.immutable(
        "spec.controller", spec_of(new).get("controller"), spec_of(old).get("controller")
    )


def _parameters(item: Object) -> str:
    ref = spec_of(item).get("parameters")
    if not ref:
        return NONE
    kind = f"{ref['kind']}.{ref['apiGroup']}" if ref.get("apiGroup") else ref.get("kind", "")
    return f"{kind}/{ref.get('name', '')}"


INGRESS_CLASS = Kind(
    group=GROUP,
    version="v1",
    kind="IngressClass",
    resource="ingressclasses",
    namespaced=False,
    columns=(
        common.NAME,
        column("Controller", common.text("spec", "controller")),
        column("Parameters", _parameters),
        common.AGE,
    ),
    strategy=Strategy(
        default=_default_class, validate=_validate_class, validate_update=_validate_class_update
    ),
)

KINDS = (INGRESS, INGRESS_CLASS)
