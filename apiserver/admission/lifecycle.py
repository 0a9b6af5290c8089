"""NamespaceLifecycle: refuses new objects in namespaces that are missing or terminating, and protects
some namespaces from deletion. Two older plugins for missing namespaces follow it.
"""

from __future__ import annotations

import time
from functools import lru_cache

import orjson

from apimachinery import errors
from apimachinery.objects import Object
from apiserver.admission.base import Context, Plugin, forbid
from apiserver.registry.call import Call
from apiserver.request.user import LOOPBACK

IMMORTAL = frozenset({"default", "kube-system", "kube-public"})


LIVE_LOOKUP_SECONDS = 30.0
"""The seconds after a deletion in which a namespace is read from etcd, because the cache may lag."""


class NamespaceLifecycle(Plugin):
    def __init__(self, context: Context) -> None:
        super().__init__(context)
        self._namespaces = context.objects("", "namespaces")
        self._terminating: dict[str, float] = {}  # deleted through this server -> end of that time

    def handles(self, call: Call) -> bool:
        """Updates always pass: a terminating namespace waits for those that remove finalizers."""
        if call.old is not None:
            return call.obj is None and call.is_for("", "namespaces")
        # A review must not tell everyone which namespaces exist.
        is_review = call.is_for("authorization.k8s.io", "localsubjectaccessreviews")
        return call.kind.namespaced and not is_review

    async def mutate(self, call: Call) -> None:
        if call.obj is None:
            self._admit_deletion_of_namespace(call)
            return
        just_deleted = self._terminating.get(call.namespace, 0.0) > time.monotonic()
        cached = None if just_deleted else self._namespaces.get(call.namespace)
        if cached is not None and _is_active(cached.rest):
            return
        look_up = self.context.live if just_deleted else self.context.current
        namespace = await look_up("", "namespaces", "", call.namespace)
        if namespace is None:
            raise errors.not_found("", "namespaces", call.namespace)
        if _is_terminating(namespace):
            why = f"unable to create new content in namespace {call.namespace} because it is being terminated"
            error = forbid(call, why)
            error.status["details"]["causes"] = [
                {
                    "reason": "NamespaceTerminating",
                    "message": f"namespace {call.namespace} is being terminated",
                    "field": "metadata.namespace",
                }
            ]
            raise error

    def _admit_deletion_of_namespace(self, call: Call) -> None:
        if call.name in IMMORTAL:
            raise forbid(call, "this namespace may not be deleted")
        now = time.monotonic()
        self._terminating = {name: until for name, until in self._terminating.items() if until > now}
        self._terminating[call.name] = now + LIVE_LOOKUP_SECONDS


def _is_terminating(namespace: Object) -> bool:
    phase = (namespace.get("status") or {}).get("phase")
    return phase == "Terminating" or "deletionTimestamp" in namespace["metadata"]


@lru_cache(64)
def _is_active(rest: bytes) -> bool:
    """True if the namespace with this `Entry.rest` is not terminating."""
    return not _is_terminating(orjson.loads(b"{" + rest))


class NamespaceExists(Plugin):
    """The predecessor of NamespaceLifecycle: it refuses every write in a namespace that is missing."""

    def handles(self, call: Call) -> bool:
        return call.kind.namespaced

    async def validate(self, call: Call) -> None:
        if await self.context.current("", "namespaces", "", call.namespace) is None:
            raise errors.not_found("", "namespaces", call.namespace)


class NamespaceAutoProvision(Plugin):
    """Creates the namespace of a new object if it is missing, whether or not the user could."""

    def handles(self, call: Call) -> bool:
        return call.kind.namespaced and call.old is None and not call.dry_run

    async def mutate(self, call: Call) -> None:
        if self.context.objects("", "namespaces").get(call.namespace) is not None:
            return
        kind = self.context.scheme.built_in("", "namespaces")
        namespace = {"kind": "Namespace", "apiVersion": "v1", "metadata": {"name": call.namespace}}
        try:
            await self.context.registry.create(Call("create", kind, "", call.namespace, LOOPBACK), namespace)
        except errors.StatusError as error:
            if not errors.is_already_exists(error):
                raise forbid(call, str(error)) from error
