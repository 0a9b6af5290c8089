"""Nodes."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping

from apimachinery import field, meta
from apimachinery import objects as o
from apimachinery.errors import Cause
from apimachinery.kinds import common, resourcenames
from apimachinery.kinds.common import NONE, UNKNOWN, column, spec_of, status_of
from apimachinery.objects import Object
from apimachinery.scheme import Kind, Strategy
from apiserver.kinds import ipchecks

EFFECTS = ("NoSchedule", "PreferNoSchedule", "NoExecute")
ROLE_PREFIX = "node-role.kubernetes.io/"
ROLE_LABEL = "kubernetes.io/role"


def _prepare_create(node: Object) -> None:
    """A new node keeps its status, because kubelets register with it."""
    node.setdefault("spec", {})
    node.setdefault("status", {})


def _default(node: Object) -> None:
    """Set missing fields. If `podCIDR` is not the first of `podCIDRs`, `podCIDR` counts."""
    spec = common.spec_for(node)
    first, cidrs = spec.get("podCIDR"), spec.get("podCIDRs") or []
    if first and first != next(iter(cidrs), ""):
        cidrs = spec["podCIDRs"] = [first]
    if cidrs:
        spec["podCIDR"] = cidrs[0]
    status = node.setdefault("status", {})
    if status.get("capacity") and not status.get("allocatable"):
        status["allocatable"] = dict(status["capacity"])


def _validate(node: Object) -> Iterator[Cause]:
    yield from _taints(node)
    yield from _resources(node)
    cidrs = spec_of(node).get("podCIDRs") or []
    for at, cidr in enumerate(cidrs):
        yield from ipchecks.cidr(f"spec.podCIDRs[{at}]", cidr)
    families = [found[1].version for cidr in cidrs if (found := ipchecks.parse_cidr(cidr))]
    if len(families) > len(set(families)):
        yield field.invalid("spec.podCIDRs", cidrs, "may specify no more than one CIDR for each IP family")
    duplicates = field.duplicate_indexes(cidrs)
    for at, cidr in enumerate(cidrs):
        if at in duplicates:
            yield field.duplicate(f"spec.podCIDRs[{at}]", cidr)


def _taints(node: Object) -> Iterator[Cause]:
    seen: set[tuple[str, str]] = set()
    for at, taint in enumerate(spec_of(node).get("taints") or ()):
        yield from _taint(taint, f"metadata.taints[{at}]")
        key = (taint.get("key", ""), taint.get("effect", ""))
        if key in seen:
            names = ("key", "value", "effect", "timeAdded")
            shown = {name[0].upper() + name[1:]: taint.get(name, "") for name in names}
            shown["TimeAdded"] = taint.get("timeAdded")
            found = field.duplicate(f"metadata.taints[{at}]", shown)
            detail = f"{found.message}: taints must be unique by key and effect pair"
            yield Cause(found.reason, detail, found.field)
        seen.add(key)


def _taint(taint: Mapping[str, str], path: str) -> Iterator[Cause]:
    yield from common.qualified(f"{path}.key", taint.get("key") or "")
    value, effect = taint.get("value") or "", taint.get("effect") or ""
    if problems := meta.label_value(value):
        yield field.invalid(f"{path}.value", value, ";".join(problems))
    if not effect:
        yield field.required(f"{path}.effect")
    elif effect not in EFFECTS:
        yield field.not_supported(f"{path}.effect", effect, EFFECTS)


def _resources(node: Object) -> Iterator[Cause]:
    for name in ("capacity", "allocatable"):
        for resource, value in (status_of(node).get(name) or {}).items():
            yield from resourcenames.amount(f"status.{name}.{resource}", resource, value)


def _validate_update(new: Object, old: Object) -> Iterator[Cause]:
    """The rules for updates of a node or of its status."""
    before, after = spec_of(old), spec_of(new)
    addresses = status_of(new).get("addresses") or []
    duplicates = field.duplicate_indexes(addresses)
    for at, address in enumerate(addresses):
        if at in duplicates:
            yield field.duplicate(f"status.addresses[{at}]", address)
    if before.get("podCIDRs") and before["podCIDRs"] != after.get("podCIDRs"):
        detail = 'node updates may not change podCIDR except from "" to valid'
        yield field.forbidden("spec.podCIDRs", detail)
    if before.get("providerID") and before["providerID"] != after.get("providerID"):
        detail = 'node updates may not change providerID except from "" to valid'
        yield field.forbidden("spec.providerID", detail)
    if (before.get("externalID") or "") != (after.get("externalID") or ""):
        yield field.forbidden("spec.externalID", "may not be updated")


def _validate_status(new: Object, old: Object) -> Iterator[Cause]:
    yield from _resources(new)
    yield from _validate_update(new, old)


def _warnings(node: Object, _old: Object | None) -> Iterator[str]:
    spec = spec_of(node)
    if spec.get("configSource") is not None:
        yield "spec.configSource: the feature is removed"
    if spec.get("externalID"):
        yield "spec.externalID: this field is deprecated, and is unused by Kubernetes"
    for at, cidr in enumerate(spec.get("podCIDRs") or ()):
        yield from ipchecks.cidr_warnings(f"spec.podCIDRs[{at}]", cidr)


def _prepare_update(new: Object, old: Object) -> None:
    common.keep_status(new, old)
    new.setdefault("spec", {})


def _status_prepare(new: Object, old: Object) -> None:
    common.restore(new, old, "spec")


def _status(node: Object) -> str:
    ready = {item.get("type"): item.get("status") for item in status_of(node).get("conditions") or ()}.get(
        "Ready"
    )
    found = ["Unknown" if ready is None else "Ready" if ready == "True" else "NotReady"]
    if spec_of(node).get("unschedulable"):
        found.append("SchedulingDisabled")
    return ",".join(found)


def _roles(node: Object) -> str:
    labels = o.labels(node)
    roles = {name.removeprefix(ROLE_PREFIX) for name in labels if name.startswith(ROLE_PREFIX)} - {""}
    if role := labels.get(ROLE_LABEL):
        roles.add(role)
    return ",".join(sorted(roles)) or NONE


def _address(sort: str) -> Callable[[Object], str]:
    def cell(node: Object) -> str:
        for address in status_of(node).get("addresses") or ():
            if address.get("type") == sort:
                return str(address.get("address", ""))
        return NONE

    return cell


def _fields(node: Object) -> Mapping[str, str]:
    return {"spec.unschedulable": "true" if spec_of(node).get("unschedulable") else "false"}


def _info(name: str) -> Callable[[Object], str]:
    return common.text("status", "nodeInfo", name, absent=UNKNOWN)


KINDS = (
    Kind(
        group="",
        version="v1",
        kind="Node",
        resource="nodes",
        namespaced=False,
        storage_prefix="minions",
        short_names=("no",),
        subresources=("proxy", "status"),
        columns=(
            common.NAME,
            column("Status", _status),
            column("Roles", _roles),
            common.AGE,
            column("Version", common.text("status", "nodeInfo", "kubeletVersion")),
            column("Internal-IP", _address("InternalIP"), wide=True),
            column("External-IP", _address("ExternalIP"), wide=True),
            column("OS-Image", _info("osImage"), wide=True),
            column("Kernel-Version", _info("kernelVersion"), wide=True),
            column("Container-Runtime", _info("containerRuntimeVersion"), wide=True),
        ),
        strategy=Strategy(
            default=_default,
            prepare_create=_prepare_create,
            prepare_update=_prepare_update,
            validate=_validate,
            validate_update=_validate_update,
            status_prepare_update=_status_prepare,
            status_validate_update=_validate_status,
            warnings=_warnings,
            fields=_fields,
            has_generation=False,
        ),
        selectable_fields=("spec.unschedulable",),
    ),
)
