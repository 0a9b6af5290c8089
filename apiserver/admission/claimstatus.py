"""Authorizes each part of a ResourceClaim's status by itself.

The scheduler and the drivers all write `resourceclaims/status`. But a driver must not allocate devices, or
report on those of another driver. So each part needs a further subresource, which exists only in roles.

Upstream: `AuthorizedForBinding` and `AuthorizedForDeviceStatus`.
"""

from __future__ import annotations

from collections.abc import Iterator

from apimachinery import errors, field
from apimachinery import objects as o
from apimachinery.errors import Cause
from apimachinery.objects import Object
from apiserver.admission.base import Plugin
from apiserver.admission.devices import GROUP
from apiserver.auth.authorize import Attributes, refusal
from apiserver.auth.tokens import EXTRA_NODE
from apiserver.registry.call import Call
from apiserver.request.user import SERVICE_ACCOUNT_PREFIX, User
from componentbase import features

CLAIMS = "resourceclaims"


class ClaimStatusAuthorization(Plugin):
    """The plugin that requires `resourceclaims/binding` and `resourceclaims/driver`."""

    resources = (CLAIMS,)

    def handles(self, call: Call) -> bool:
        is_status = call.is_for(GROUP, CLAIMS) and call.subresource == "status"
        return is_status and features.enabled("DRAResourceClaimGranularStatusAuthorization")

    async def validate(self, call: Call) -> None:
        assert call.obj is not None and call.old is not None
        new, old = o.status(call.obj), o.status(call.old)
        verb = "update" if call.verb == "update" else "patch"
        causes = [*self._check_binding(call, verb, new, old), *self._check_drivers(call, verb, new, old)]
        if causes:
            raise errors.invalid(GROUP, call.kind.kind, call.name, causes)

    def _check_binding(self, call: Call, verb: str, new: Object, old: Object) -> Iterator[Cause]:
        """Check a change of the allocation. Devices have no namespace, so the permission has none."""
        if all(new.get(part) == old.get(part) for part in ("allocation", "reservedFor")):
            return
        wanted = Attributes(call.user, verb, GROUP, CLAIMS, subresource="binding", version=call.kind.version)
        if not self.context.authorizer.allows(wanted):
            text = _requires("status.allocation or status.reservedFor", verb, wanted)
            yield field.forbidden("status.allocation", text)

    def _check_drivers(self, call: Call, verb: str, new: Object, old: Object) -> Iterator[Cause]:
        """Check each driver whose reports change. The role names it in `resourceNames`."""
        if new.get("allocation") is None:
            return  # the reports go together with the allocation
        verbs = [f"arbitrary-node:{verb}"]
        if _runs_on_allocated_node(call.user, new["allocation"]):
            verbs.insert(0, f"associated-node:{verb}")
        before, after = old.get("devices") or [], new.get("devices") or []
        changed = [report for report in before + after if report not in before or report not in after]
        version = call.kind.version
        for driver in sorted({report["driver"] for report in changed}):
            choices = [
                Attributes(call.user, each, GROUP, CLAIMS, call.namespace, driver, "driver", version=version)
                for each in verbs
            ]
            if not any(self.context.authorizer.allows(each) for each in choices):
                text = _requires("status.devices", f"[{' '.join(verbs)}]", choices[0])
                yield field.forbidden("status.devices", text)


def _requires(part: str, verbs: str, wanted: Attributes) -> str:
    permission = f'resource="{CLAIMS}/{wanted.subresource}", verb="{verbs}" permission'
    return f"changing {part} requires {permission}: {refusal(wanted).message}"


def _runs_on_allocated_node(user: User, allocation: Object) -> bool:
    """True for a service account whose token is bound to the one node that has the devices."""
    nodes = list(user.extra.get(EXTRA_NODE, ()))
    if not user.name.startswith(SERVICE_ACCOUNT_PREFIX) or len(nodes) != 1:
        return False
    only_that_node = {"matchFields": [{"key": "metadata.name", "operator": "In", "values": nodes}]}
    return bool(o.dig(allocation, "nodeSelector", "nodeSelectorTerms") == [only_that_node])
