"""OwnerReferencesPermissionEnforcement: nobody may do through the garbage collector what RBAC forbids them.

Whoever gives an object a new owner can have it deleted, by deleting that owner. Whoever sets
`blockOwnerDeletion` holds up the deletion of the owner, as a finalizer would. Upstream: `admission/gc`.
"""

from __future__ import annotations

from apimachinery.api import OwnerReference
from apimachinery.objects import Object
from apiserver.admission.base import Plugin, forbid
from apiserver.auth.authorize import Attributes, Decision
from apiserver.registry.call import Call

CANNOT_DELETE = "cannot set an ownerRef on a resource you can't delete"
CANNOT_BLOCK = (
    "cannot set blockOwnerDeletion if an ownerReference refers to a resource you can't set finalizers on"
)


class OwnerReferencesPermissionEnforcement(Plugin):
    def handles(self, call: Call) -> bool:
        return call.obj is not None and _owners_of(call.obj) != _owners_of(call.old)

    async def validate(self, call: Call) -> None:
        kind = call.kind
        if call.old is not None:
            target = (kind.group, kind.resource, call.namespace, call.name, call.subresource)
            self._require(call, Attributes(call.user, "delete", *target, version=kind.version), CANNOT_DELETE)
        blocked_before = {
            owner.get("uid") for owner in _owners_of(call.old) if owner.get("blockOwnerDeletion")
        }
        for owner in _owners_of(call.obj):
            if owner.get("blockOwnerDeletion") and owner.get("uid") not in blocked_before:
                self._require_right_to_block(call, owner)

    def _require_right_to_block(self, call: Call, owner: OwnerReference) -> None:
        # An administrator who restores a backup may name owners whose CRDs do not exist yet.
        for_anything = Attributes(call.user, "update", "*", "*", "", "*", "finalizers", version="*")
        if self.context.authorizer.allows(for_anything):
            return
        api_version = owner.get("apiVersion", "")
        kind_name = owner.get("kind", "")
        group, _, version = api_version.rpartition("/")
        kind = self.context.scheme.kind(group, version, kind_name)
        if kind is None:
            raise forbid(
                call,
                "cannot set blockOwnerDeletion in this case because cannot find RESTMapping for APIVersion "
                f"{api_version} Kind {kind_name}: "
                f'no matches for kind "{kind_name}" in version "{api_version}"',
            )
        namespace = call.namespace if kind.namespaced else ""
        target = (group, kind.resource, namespace, owner.get("name", ""), "finalizers")
        self._require(call, Attributes(call.user, "update", *target, version=version), CANNOT_BLOCK)

    def _require(self, call: Call, permission: Attributes, refusal: str) -> None:
        decision, reason = self.context.authorizer.authorize(permission)
        if decision is not Decision.ALLOW:
            raise forbid(call, f"{refusal}: {reason}, <nil>")  # people search for Go's message, with its end


def _owners_of(obj: Object | None) -> list[OwnerReference]:
    metadata = (obj or {}).get("metadata") or {}
    return metadata.get("ownerReferences") or []
