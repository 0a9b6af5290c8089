"""Dynamic resource allocation (resource.k8s.io/v1): classes, claims, their templates, slices and taint rules.

This server stores and validates them. The scheduler allocates devices, and drivers publish the slices.
"""

from __future__ import annotations

from apimachinery import objects as o
from apimachinery.kinds import common
from apimachinery.kinds.common import Since, column, dig, status_of
from apimachinery.objects import Object
from apimachinery.scheme import Kind, Strategy
from apiserver.kinds.devices import claims, claimstatus, slices, taintrules

GROUP = "resource.k8s.io"


def _state(claim: Object) -> str:
    status = status_of(claim)
    states = ["deleted"] if o.is_terminating(claim) else []
    if not status.get("allocation"):
        return ",".join(states) or "pending"
    states.append("allocated")
    return ",".join([*states, "reserved"] if status.get("reservedFor") else states)


KINDS = (
    Kind(
        group=GROUP,
        version="v1",
        kind="DeviceClass",
        resource="deviceclasses",
        namespaced=False,
        returns_deleted=True,
        columns=(common.NAME, common.AGE),
        strategy=Strategy(validate=claims.validate_class),
    ),
    Kind(
        group=GROUP,
        version="v1",
        kind="DeviceTaintRule",
        resource="devicetaintrules",
        namespaced=False,
        subresources=("status",),
        columns=(
            common.NAME,
            column("Key", common.text("spec", "taint", "key")),
            column("Value", common.text("spec", "taint", "value")),
            column("Effect", common.text("spec", "taint", "effect")),
            column("TimeAdded", lambda rule: Since(dig(rule, "spec", "taint", "timeAdded"))),
            common.AGE,
        ),
        strategy=Strategy(
            prepare_create=common.drop_status,
            validate=taintrules.validate,
            stamp=taintrules.stamp,
            status_keeps_metadata=common.USER_METADATA,
            status_validate_update=taintrules.validate_status,
            allow_unconditional_update=False,
        ),
    ),
    Kind(
        group=GROUP,
        version="v1",
        kind="ResourceClaim",
        resource="resourceclaims",
        namespaced=True,
        returns_deleted=True,
        subresources=("status",),
        columns=(common.NAME, column("State", _state), common.AGE),
        strategy=Strategy(
            default=claims.default_claim,
            prepare_create=common.drop_status,
            validate=claims.validate_claim,
            validate_update=claims.validate_update,
            status_prepare_update=claimstatus.prepare,
            status_keeps_metadata=common.USER_METADATA,
            status_validate_update=claimstatus.validate,
            has_generation=False,
        ),
    ),
    Kind(
        group=GROUP,
        version="v1",
        kind="ResourceClaimTemplate",
        resource="resourceclaimtemplates",
        namespaced=True,
        returns_deleted=True,
        columns=(common.NAME, common.AGE),
        strategy=Strategy(
            default=claims.default_template,
            validate=claims.validate_template,
            validate_update=claims.validate_update,
            has_generation=False,
        ),
    ),
    Kind(
        group=GROUP,
        version="v1",
        kind="ResourceSlice",
        resource="resourceslices",
        namespaced=False,
        returns_deleted=True,
        columns=(
            common.NAME,
            column("Node", common.text("spec", "nodeName")),
            column("Driver", common.text("spec", "driver")),
            column("Pool", common.text("spec", "pool", "name")),
            common.AGE,
        ),
        strategy=Strategy(
            validate=slices.validate,
            revalidate=slices.revalidate,
            validate_update=slices.validate_update,
            warnings=slices.warnings,
            stamp=slices.stamp_taints,
            fields=common.status_fields("spec.nodeName", "spec.driver", "spec.pool.name"),
        ),
    ),
)
