"""APIServices: each names the server of a group version, this one or an extension server behind a Service.

aggregation/ uses them.
"""

from __future__ import annotations

import base64
from collections.abc import Iterator

from apimachinery import field, meta
from apimachinery.api import ObjectMeta
from apimachinery.errors import Cause
from apimachinery.kinds import checks, common
from apimachinery.kinds.common import column, spec_of, status_of
from apimachinery.objects import Object
from apimachinery.scheme import Kind, Strategy

GROUP = "apiregistration.k8s.io"
AVAILABLE = "Available"
MAX_GROUP_PRIORITY, MAX_VERSION_PRIORITY = 20_000, 1_000


def available_condition(service: Object) -> Object | None:
    conditions = status_of(service).get("conditions") or ()
    return next((item for item in conditions if item.get("type") == AVAILABLE), None)


def _default(service: Object) -> None:
    reference = spec_of(service).get("service")
    if reference is not None:
        reference.setdefault("port", 443)


def _prepare_create(service: Object) -> None:
    """An APIService of this server itself is always available, so its condition is set at creation."""
    service["status"] = {}
    if spec_of(service).get("service") is None:
        local = {
            "type": AVAILABLE,
            "status": "True",
            "reason": "Local",
            "message": "Local APIServices are always available",
            "lastTransitionTime": service["metadata"].get("creationTimestamp"),
        }
        service["status"]["conditions"] = [local]


def _validate(service: Object) -> Iterator[Cause]:
    spec = spec_of(service)
    group, version = spec.get("group", ""), spec.get("version", "")
    yield from _names(service["metadata"], f"{version}.{group}")
    if not group and version != "v1":
        yield field.required("spec.group", "only v1 may have an empty group and it better be legacy kube")
    if group:
        yield from common.subdomain("spec.group", group)
    yield from checks.each("spec.version", version, meta.dns1035_label)
    for name, most in (
        ("groupPriorityMinimum", MAX_GROUP_PRIORITY),
        ("versionPriority", MAX_VERSION_PRIORITY),
    ):
        if not 0 < spec.get(name, 0) <= most:
            yield field.invalid(f"spec.{name}", spec.get(name, 0), f"must be positive and less than {most}")
    yield from _where(spec)


def _names(metadata: ObjectMeta, wanted: str) -> Iterator[Cause]:
    detail = f'must be `spec.version+"."+spec.group`: {field.quote(wanted)}'
    if metadata.get("generateName", wanted) != wanted:
        yield field.invalid("metadata.generateName", metadata["generateName"], detail)
    if metadata.get("name") != wanted:
        yield field.invalid("metadata.name", metadata.get("name", ""), detail)


def _validate_status(new: Object, _old: Object) -> Iterator[Cause]:
    for at, condition in enumerate(common.status_of(new).get("conditions") or ()):
        path = f"status.conditions[{at}].status"
        yield from checks.supported(path, condition.get("status", ""), ("True", "False", "Unknown"))


def _where(spec: Object) -> Iterator[Cause]:
    reference, bundle = spec.get("service"), spec.get("caBundle") or ""
    insecure = bool(spec.get("insecureSkipTLSVerify"))
    if reference is None:
        if bundle:
            size = f"{len(base64.b64decode(bundle))} bytes"
            yield field.invalid("spec.caBundle", size, "local APIServices may not have a caBundle")
        if insecure:
            detail = "local APIServices may not have insecureSkipTLSVerify"
            yield field.invalid("spec.insecureSkipTLSVerify", True, detail)
        return
    for name in ("namespace", "name"):
        if not reference.get(name):
            yield field.required(f"spec.service.{name}")
    yield from common.port_number("spec.service.port", reference.get("port", 443))
    if insecure and bundle:
        yield field.invalid("spec.insecureSkipTLSVerify", True, "may not be true if caBundle is present")


def _service_cell(service: Object) -> str:
    reference = spec_of(service).get("service")
    return f"{reference['namespace']}/{reference['name']}" if reference else "Local"


def _available_cell(service: Object) -> str:
    condition = available_condition(service)
    if condition is None:
        return "Unknown"
    if condition["status"] != "True" and condition.get("reason"):
        return f"{condition['status']} ({condition['reason']})"
    return str(condition["status"])


API_SERVICE = Kind(
    group=GROUP,
    version="v1",
    kind="APIService",
    resource="apiservices",
    namespaced=False,
    storage_prefix=f"{GROUP}/apiservices",
    categories=("api-extensions",),
    subresources=("status",),
    columns=(
        common.NAME,
        column("Service", _service_cell),
        column("Available", _available_cell),
        common.AGE,
    ),
    strategy=Strategy(
        default=_default,
        prepare_create=_prepare_create,
        validate=_validate,
        status_keeps_metadata=common.USER_METADATA,
        status_validate_update=_validate_status,
        has_generation=False,
        allow_unconditional_update=False,
    ),
    name_rule="path-segment",
)

KINDS = (API_SERVICE,)
