"""Writes the status of ValidatingAdmissionPolicies: the observed generation and warnings about types.

Clients wait for the generation before they rely on a new policy. Every server runs this task. The first one
writes, and the others find nothing to change.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable

from apimachinery import errors
from apimachinery.objects import Object
from apimachinery.scheme import Scheme
from apiserver.admission.typechecks import expression_warnings, matched, param_kind
from apiserver.registry.call import Call, Writer
from apiserver.registry.following import follow
from apiserver.registry.registry import Registry
from apiserver.request.user import LOOPBACK
from componentbase.failures import Contained

logger = logging.getLogger("apiserver.admission")

# The field manager. In Kubernetes, this is a controller of the controller manager.
WRITER = Writer("validatingadmissionpolicy-status-controller", "status")


class PolicyStatuses:
    """The task. It is woken by the watch cache."""

    def __init__(self, registry: Registry, scheme: Scheme, settle: Callable[[], Awaitable[None]]) -> None:
        """`settle` waits until the scheme has every kind that is defined so far."""
        self._kind = scheme.built_in("admissionregistration.k8s.io", "validatingadmissionpolicies")
        self._registry = registry
        self._scheme = scheme
        self._settle = settle

    async def run(self) -> None:
        """Update statuses after every change. Runs until it is cancelled."""
        await follow(self._registry.cacher, (self._kind,), self._observe_all)

    async def _observe_all(self) -> bool:
        has_failed = False
        for entry in list(self._registry.cacher.of(self._kind).scan()):
            with Contained(logger, "status not written", policy=entry.name) as attempt:
                await self._observe(entry.decoded())
            has_failed |= attempt.failed
        return not has_failed

    async def _observe(self, policy: Object) -> None:
        if _is_observed(policy):
            return
        generation = policy["metadata"]["generation"]
        status = {"observedGeneration": generation, "typeChecking": await self._checked(policy)}

        async def change(stored: Object) -> Object:
            if stored["metadata"].get("uid") != policy["metadata"].get("uid"):
                return stored  # a new policy of this name counts its generations from 1 again
            if stored["metadata"]["generation"] == generation and not _is_observed(stored):
                stored["status"] = {**(stored.get("status") or {}), **status}
            return stored

        name = policy["metadata"]["name"]
        call = Call("update", self._kind, "", name, LOOPBACK, "status", writer=WRITER)
        with errors.ignoring(errors.is_not_found, errors.is_conflict):
            await self._registry.update(call, change)

    async def _checked(self, policy: Object) -> Object:
        """The result of the type checks. It runs in a thread, because the types of a kind can be large."""
        await self._settle()
        spec = policy["spec"]
        try:
            kinds, params = matched(spec, self._scheme), param_kind(spec, self._scheme)
            found = await asyncio.to_thread(expression_warnings, spec, kinds, params)
        except Exception:  # a failed check must not keep a policy from being observed
            logger.exception("admission policy %s cannot be checked", policy["metadata"]["name"])
            return {}
        return {"expressionWarnings": found} if found else {}


def _is_observed(policy: Object) -> bool:
    observed = (policy.get("status") or {}).get("observedGeneration") or 0
    return bool(observed >= policy["metadata"].get("generation", 0))
