"""StatefulSets and PodTemplates."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any, cast

from apimachinery import field
from apimachinery.api import PodTemplateSpec
from apimachinery.errors import Cause
from apimachinery.kinds import common
from apimachinery.kinds.claimrules import validate_claim_spec
from apimachinery.kinds.common import column, spec_of
from apimachinery.kinds.pod.defaults import default_claim_template, default_template
from apimachinery.kinds.pod.spec import validate_template
from apimachinery.kinds.pod.volumewarnings import claim_warnings
from apimachinery.kinds.pod.warnings import template_warnings
from apimachinery.objects import Object
from apimachinery.scheme import Kind, Scale, Strategy
from apiserver.kinds import workloads
from componentbase import features

_IMMUTABLE = ("selector", "volumeClaimTemplates", "serviceName", "podManagementPolicy")
_BOUNDED = ("readyReplicas", "currentReplicas", "updatedReplicas", "availableReplicas")


def _default(stateful_set: Object) -> None:
    spec = workloads.default_workload(stateful_set)
    spec.setdefault("podManagementPolicy", "OrderedReady")
    strategy = spec.setdefault("updateStrategy", {})
    if "type" not in strategy:
        strategy["type"] = "RollingUpdate"
        strategy.setdefault("rollingUpdate", {})
    if strategy["type"] == "RollingUpdate" and (rolling := strategy.get("rollingUpdate")) is not None:
        rolling.setdefault("partition", 0)
        if features.enabled("MaxUnavailableStatefulSet"):
            rolling.setdefault("maxUnavailable", 1)
    retention = spec.setdefault("persistentVolumeClaimRetentionPolicy", {})
    retention.setdefault("whenDeleted", "Retain")
    retention.setdefault("whenScaled", "Retain")
    spec.setdefault("replicas", 1)
    spec.setdefault("revisionHistoryLimit", workloads.HISTORY)
    for claim in spec.get("volumeClaimTemplates") or ():
        claim.update(apiVersion="v1", kind="PersistentVolumeClaim")
        default_claim_template(claim)
        claim.setdefault("status", {}).setdefault("phase", "Pending")


def _strategy(strategy: Mapping[str, Any], path: str) -> Iterator[Cause]:
    kind, rolling = strategy.get("type"), strategy.get("rollingUpdate")
    if kind not in ("OnDelete", "RollingUpdate"):
        yield field.invalid(path, dict(strategy), "must be 'RollingUpdate' or 'OnDelete'")
    elif rolling is not None and kind == "OnDelete":
        detail = "only allowed for updateStrategy 'RollingUpdate'"
        yield field.invalid(f"{path}.rollingUpdate", rolling, detail)
    elif rolling is not None:
        yield from common.non_negative(f"{path}.rollingUpdate.partition", rolling.get("partition"))
        if (most := rolling.get("maxUnavailable")) is not None:
            here = f"{path}.rollingUpdate.maxUnavailable"
            yield from common.int_or_percent(here, most)
            if common.is_zero(most):
                yield field.invalid(here, most, "cannot be 0")
            yield from common.at_most_whole(here, most)


def _validate(stateful_set: Object) -> Iterator[Cause]:
    spec = spec_of(stateful_set)
    management = spec.get("podManagementPolicy")
    if management not in ("OrderedReady", "Parallel"):
        detail = "must be 'OrderedReady' or 'Parallel'"
        yield field.invalid("spec.podManagementPolicy", management, detail)
    yield from _strategy(spec.get("updateStrategy") or {}, "spec.updateStrategy")
    for name, policy in (spec.get("persistentVolumeClaimRetentionPolicy") or {}).items():
        if policy not in ("Retain", "Delete"):
            path = f"spec.persistentVolumeClaimRetentionPolicy.{name}"
            yield field.not_supported(path, policy, ("Retain", "Delete"))
    for at, claim in enumerate(spec.get("volumeClaimTemplates") or ()):
        yield from validate_claim_spec(claim.get("spec", {}), f"spec.volumeClaimTemplates[{at}].spec")
    yield from workloads.validate_counts(spec, "replicas", "minReadySeconds")
    yield from common.non_negative("spec.ordinals.start", common.dig(spec, "ordinals", "start"))
    if service := spec.get("serviceName"):
        yield from common.label("spec.serviceName", service)
    selector = spec.get("selector")
    yield from workloads.validate_selector(selector, "statefulset")
    if workloads.is_selector(selector):
        yield from workloads.validate_match(spec)
        yield from validate_template(_template(spec), "spec.template")
    else:
        yield field.invalid("spec.selector", selector, "")
    yield from workloads.validate_running(spec, "StatefulSet")


def _template(spec: Mapping[str, Any]) -> PodTemplateSpec:
    """The template as the pods will have it: with volumes for the claims, and without the
    names that the controller sets.
    """
    names = [
        str(common.dig(claim, "metadata", "name") or "") for claim in spec.get("volumeClaimTemplates") or ()
    ]
    template = dict(spec.get("template") or {})
    pod = {
        key: value
        for key, value in (template.get("spec") or {}).items()
        if key not in ("hostname", "subdomain")
    }
    claimed: list[Object] = [
        {"name": name, "persistentVolumeClaim": {"claimName": name}} for name in dict.fromkeys(names)
    ]
    others = [volume for volume in pod.get("volumes") or () if volume.get("name") not in names]
    return cast(PodTemplateSpec, {**template, "spec": {**pod, "volumes": [*claimed, *others]}})


def _only_mutable(new: Object, old: Object) -> Iterator[Cause]:
    for name in _IMMUTABLE:
        yield from common.immutable(f"spec.{name}", spec_of(new).get(name), spec_of(old).get(name))


def _warnings(new: Object, old: Object | None) -> Iterator[str]:
    yield from workloads.warnings(named=False)(new, old)
    for at, claim in enumerate(spec_of(new).get("volumeClaimTemplates") or ()):
        yield from claim_warnings(claim.get("spec") or {}, f"spec.volumeClaimTemplates[{at}]")
    if spec_of(new).get("revisionHistoryLimit", 0) < 0:
        detail = "a negative value retains all historical revisions; a value >= 0 is recommended"
        yield f"spec.revisionHistoryLimit: {detail}"


def _prepare_create(stateful_set: Object) -> None:
    stateful_set["status"] = {"replicas": 0, "availableReplicas": 0}


STATEFUL_SET = Kind(
    group="apps",
    version="v1",
    kind="StatefulSet",
    resource="statefulsets",
    namespaced=True,
    name_rule="label",
    short_names=("sts",),
    categories=common.ALL,
    subresources=("scale", "status"),
    columns=(common.NAME, workloads.READY, common.AGE, common.CONTAINERS, common.IMAGES),
    strategy=Strategy(
        default=_default,
        prepare_create=_prepare_create,
        validate=_validate,
        revalidate=workloads.on_change(_validate),
        validate_update=_only_mutable,
        status_validate_update=workloads.status_rules(
            ("replicas", *_BOUNDED), _BOUNDED, ready="status.readyReplicas"
        ),
        warnings=_warnings,
    ),
    scale=Scale(),
)


# -- PodTemplate --------------------------------------------------------------------------------------------


def _default_pod_template(obj: Object) -> None:
    default_template(obj.setdefault("template", {}))


def _validate_pod_template(obj: Object) -> Iterator[Cause]:
    yield from validate_template(obj.get("template") or {}, "template")


def _pod_template_warnings(new: Object, old: Object | None) -> Iterator[str]:
    if old is None or old.get("template") != new.get("template"):
        yield from template_warnings(new.get("template") or {}, "template")


POD_TEMPLATE = Kind(
    group="",
    version="v1",
    kind="PodTemplate",
    resource="podtemplates",
    namespaced=True,
    returns_deleted=True,
    columns=(
        common.NAME,
        column("Containers", common.containers_cell("template", "spec")),
        column("Images", common.images_cell("template", "spec")),
        column(
            "Pod Labels", lambda obj: common.labels_text(common.dig(obj, "template", "metadata", "labels"))
        ),
    ),
    strategy=Strategy(
        default=_default_pod_template,
        validate=_validate_pod_template,
        revalidate=workloads.on_change(_validate_pod_template, part="template"),
        warnings=_pod_template_warnings,
    ),
)

KINDS = (STATEFUL_SET, POD_TEMPLATE)
