"""Plugins for the kinds of dynamic resource allocation.

Admin access to devices in use (KEP-5018) is allowed only in namespaces with a certain label. A field whose
feature is missing here gets a warning.
"""

from __future__ import annotations

from collections.abc import Iterator

from apimachinery import errors, field, resourceclaims
from apimachinery import objects as o
from apimachinery.errors import Cause
from apimachinery.objects import Object
from apiserver.admission.base import Context, Plugin, is_create
from apiserver.registry.call import Call
from apiserver.registry.gated import find_fields
from componentbase import gates

GROUP, LABEL = "resource.k8s.io", "resource.kubernetes.io/admin-access"
NEEDS_LABEL = f"admin access to devices requires the `{LABEL}: true` label on the containing namespace"
# The path of the devices in each kind.
PATHS = {"resourceclaims": "spec.devices", "resourceclaimtemplates": "spec.spec.devices"}
_IN_CLAIM = {
    "requests.*.exactly": resourceclaims.UNSUPPORTED_IN_REQUEST,
    "requests.*.firstAvailable.*": resourceclaims.UNSUPPORTED_IN_REQUEST,
    "constraints.*": resourceclaims.UNSUPPORTED_IN_CONSTRAINT,
}
# For each resource and path, the fields of missing features, and their gates.
MISSING_FIELDS = {
    **{
        resource: {f"{devices}.{path}": fields for path, fields in _IN_CLAIM.items()}
        for resource, devices in PATHS.items()
    },
    "resourceslices": {
        "spec": resourceclaims.UNSUPPORTED_IN_SLICE,
        "spec.devices.*": resourceclaims.UNSUPPORTED_IN_DEVICE,
    },
}


class MissingFeatures(Plugin):
    """The plugin that warns of fields which are stored, but which the scheduler does not support."""

    resources = tuple(MISSING_FIELDS)

    def handles(self, call: Call) -> bool:
        return call.kind.group == GROUP and call.kind.resource in MISSING_FIELDS and not call.subresource

    async def validate(self, call: Call) -> None:
        for path, fields in MISSING_FIELDS[call.kind.resource].items():
            for name, gate in fields.items():
                if any(parent[name] for parent, _ in find_fields(call.obj, [*path.split("."), name])):
                    call.warn([f"{name}: Hardway does not implement {gate}: {gates.MISSING[gate]}"])


class AdminAccess(Plugin):
    """The plugin that refuses claims with admin access in other namespaces. It is always on."""

    resources = tuple(PATHS)

    def handles(self, call: Call) -> bool:
        return call.kind.group == GROUP and call.kind.resource in PATHS and is_create(call)

    async def validate(self, call: Call) -> None:
        assert call.obj is not None
        causes = list(_admin_requests(call.obj, PATHS[call.kind.resource]))
        await _refuse_without_label(self.context, call, causes)


class AdminAccessStatus(Plugin):
    """The same check for an allocation, since the label may have gone after the claim was created."""

    resources = ("resourceclaims",)

    def handles(self, call: Call) -> bool:
        is_claim = call.kind.group == GROUP and call.kind.resource in self.resources
        return is_claim and call.subresource == "status"

    async def validate(self, call: Call) -> None:
        assert call.obj is not None and call.old is not None
        if any(_admin_results(call.old)):
            return  # access that was granted already stays
        await _refuse_without_label(self.context, call, list(_admin_results(call.obj)))


async def _refuse_without_label(context: Context, call: Call, causes: list[Cause]) -> None:
    if not causes:
        return
    namespace = await context.current("", "namespaces", "", call.namespace) or {}
    if o.labels(namespace).get(LABEL) != "true":
        raise errors.invalid(GROUP, call.kind.kind, call.name, causes)


def _admin_requests(obj: Object, path: str) -> Iterator[Cause]:
    """A cause for each request with admin access."""
    for at, request in enumerate(o.dig(obj, *path.split("."), "requests") or ()):
        if (request.get("exactly") or {}).get("adminAccess"):
            yield field.forbidden(f"{path}.requests[{at}].adminAccess", NEEDS_LABEL)


def _admin_results(claim: Object) -> Iterator[Cause]:
    """A cause for each device that is allocated with admin access."""
    for at, result in enumerate(o.dig(claim, "status", "allocation", "devices", "results") or ()):
        if result.get("adminAccess"):
            yield field.forbidden(f"status.allocation.devices.results[{at}].adminAccess", NEEDS_LABEL)
