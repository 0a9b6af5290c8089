"""Nodes."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator, Mapping, Sequence

from apimachinery import field, meta
from apimachinery import objects as o
from apimachinery.errors import Cause
from apimachinery.kinds import checks, common, resourcenames
from apimachinery.kinds.common import NONE, UNKNOWN, column, spec_of, status_of
from apimachinery.kinds.jsonannotations import decode_annotation, decode_ignoring_case
from apimachinery.objects import Object
from apimachinery.scheme import Kind, Strategy
from apiserver.kinds import ipchecks

EFFECTS = ("NoSchedule", "PreferNoSchedule", "NoExecute")
ROLE_PREFIX = "node-role.kubernetes.io/"
ROLE_LABEL = "kubernetes.io/role"
_TAINTS_ANNOTATION = "scheduler.alpha.kubernetes.io/taints"
_AVOID_PODS_ANNOTATION = "scheduler.alpha.kubernetes.io/preferAvoidPods"
_FEATURE_NAME = re.compile(r"[A-Z][a-zA-Z0-9]*(/[a-zA-Z][a-zA-Z0-9]*)*")


def _prepare_create(node: Object) -> None:
    """A new node keeps its status, because kubelets register with it."""
    # These two fields belong to the kubelet's dynamic configuration, which Kubernetes has removed.
    node.setdefault("spec", {}).pop("configSource", None)
    node.setdefault("status", {}).pop("config", None)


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
    yield from _annotations(node)
    yield from _taints(spec_of(node).get("taints") or (), "metadata.taints")
    yield from _resources(node)
    swap_capacity = common.dig(node, "status", "nodeInfo", "swap", "capacity")
    yield from checks.positive("metadata.nodeSwapStatus.capacity", swap_capacity)
    yield from _declared_features(node)
    cidrs = spec_of(node).get("podCIDRs") or []
    for at, cidr in enumerate(cidrs):
        yield from ipchecks.cidr(f"spec.podCIDRs[{at}]", cidr)
    families = [found[1].version for cidr in cidrs if (found := ipchecks.parse_cidr(cidr))]
    if len(families) > len(set(families)):
        yield field.invalid("spec.podCIDRs", cidrs, "may specify no more than one CIDR for each IP family")


def _annotations(node: Object) -> Iterator[Cause]:
    """Nothing reads these two annotations any more, but Kubernetes still validates them."""
    path = "metadata.annotations"
    if text := o.annotations_of(node).get(_TAINTS_ANNOTATION):
        try:
            taints = decode_annotation(text, ["array", ["ref", "io.k8s.api.core.v1.Taint"]])
        except ValueError as error:
            yield field.invalid(path, _TAINTS_ANNOTATION, str(error))
        else:
            yield from _taints(taints or (), f"{path}.{_TAINTS_ANNOTATION}")
    if text := o.annotations_of(node).get(_AVOID_PODS_ANNOTATION):
        yield from _avoided_pods(text, path)


def _avoided_pods(text: str, path: str) -> Iterator[Cause]:
    try:
        document = decode_annotation(text, ["map", "any"]) or {}
        entries = decode_ignoring_case(document.get("preferAvoidPods"), ["array", ["map", "any"]])
    except ValueError as error:
        yield field.invalid(f"{path}.AvoidPods", _AVOID_PODS_ANNOTATION, str(error))
        return
    for at, entry in enumerate(entries or ()):
        here = f"{path}.{_AVOID_PODS_ANNOTATION}[{at}].PodSignature"
        owner = common.dig(entry, "podSignature", "podController")
        if owner is None:
            yield field.required(here)
        elif common.dig(owner, "controller") is not True:
            yield field.invalid(f"{here}.PodController.Controller", False, "must point to a controller")


def _declared_features(node: Object) -> Iterator[Cause]:
    previous = None
    for at, name in enumerate(status_of(node).get("declaredFeatures") or ()):
        path = f"status.declaredFeatures[{at}]"
        if len(name) > meta.NAME_LIMIT or not _FEATURE_NAME.fullmatch(name):
            detail = (
                f"must have the form MyFeature or MyFeature/part, and at most {meta.NAME_LIMIT} characters"
            )
            yield field.invalid(path, name, detail)
        if name == previous:
            yield field.duplicate(path, name)
        elif previous is not None and name < previous:
            yield field.invalid(path, name, "list must be sorted alphabetically")
        previous = name


def _taints(taints: Sequence[Object], path: str) -> Iterator[Cause]:
    seen: set[tuple[str, str]] = set()
    for at, taint in enumerate(taints):
        yield from _taint(taint, f"{path}[{at}]")
        key = (taint.get("key", ""), taint.get("effect", ""))
        if key in seen:
            names = ("key", "value", "effect", "timeAdded")
            shown = {name[0].upper() + name[1:]: taint.get(name, "") for name in names}
            shown["TimeAdded"] = taint.get("timeAdded")
            found = field.duplicate(f"{path}[{at}]", shown)
            detail = f"{found.message}: taints must be unique by key and effect pair"
            yield Cause(found.reason, detail, found.field)
        seen.add(key)


def _taint(taint: Mapping[str, str], path: str) -> Iterator[Cause]:
    yield from common.qualified(f"{path}.key", taint.get("key") or "")
    value, effect = taint.get("value") or "", taint.get("effect") or ""
    if problems := meta.label_value(value):
        yield field.invalid(f"{path}.value", value, ";".join(problems))
    yield from common.one_of(f"{path}.effect", effect, EFFECTS)


def _resources(node: Object) -> Iterator[Cause]:
    for name in ("capacity", "allocatable"):
        for resource, value in (status_of(node).get(name) or {}).items():
            yield from resourcenames.amount(f"status.{name}.{resource}", resource, value)


def _validate_update(new: Object, old: Object) -> Iterator[Cause]:
    before, after = spec_of(old), spec_of(new)
    if before.get("podCIDRs") and before["podCIDRs"] != after.get("podCIDRs"):
        detail = 'node updates may not change podCIDR except from "" to valid'
        yield field.forbidden("spec.podCIDRs", detail)
    if before.get("providerID") and before["providerID"] != after.get("providerID"):
        change = "modified" if after.get("providerID") else "cleared"
        yield field.invalid("spec.providerID", None, f"field cannot be {change} once set")
    if (before.get("externalID") or "") != (after.get("externalID") or ""):
        yield field.forbidden("spec.externalID", "may not be updated")


def _validate_status(new: Object, _old: Object) -> Iterator[Cause]:
    yield from _annotations(new)
    yield from _resources(new)
    yield from _declared_features(new)
    yield from field.duplicates("status.addresses", status_of(new).get("addresses") or [])


def _warnings(node: Object, _old: Object | None) -> Iterator[str]:
    spec = spec_of(node)
    if spec.get("configSource") is not None:
        yield "spec.configSource: the feature is removed"
    if spec.get("externalID"):
        yield "spec.externalID: this field is deprecated, and is unused by Kubernetes"
    for at, cidr in enumerate(spec.get("podCIDRs") or ()):
        yield from ipchecks.cidr_warnings(f"spec.podCIDRs[{at}]", cidr)


def _prepare_update(new: Object, old: Object) -> None:
    if "configSource" not in spec_of(old):
        common.spec_for(new).pop("configSource", None)


def _status_prepare(new: Object, old: Object) -> None:
    if "config" not in status_of(old):
        status_of(new).pop("config", None)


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


def _kernel(node: Object) -> str:
    version = _info("kernelVersion")(node)
    architecture = common.dig(node, "status", "nodeInfo", "architecture")
    return f"{version} ({architecture})" if architecture else version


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
            column("Kernel-Version", _kernel, wide=True),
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
    ),
)
