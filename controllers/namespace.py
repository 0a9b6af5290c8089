"""Namespace: deletes everything in a terminating namespace, then removes its finalizer."""

from __future__ import annotations

import functools
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import ClassVar

from apimachinery import errors
from apimachinery import objects as o
from apimachinery.api import Namespace, NamespaceCondition, Pod
from apimachinery.objects import Object
from componentbase.log import V2
from controllers.discovery import Discovered, discover
from controllers.runtime import (
    Context,
    Controller,
    count_in_namespace,
    gather_limited,
    ignore_not_found,
)
from kubeclient.resources import GVR, NAMESPACES, PODS

FINALIZER = "kubernetes"
AT_ONCE = 4  # resources of a namespace that are processed in parallel
RETRY = 5.0  # seconds between checks of content that does not disappear by itself


@dataclass(slots=True)
class Found:
    """The result of one pass over a namespace's resources."""

    remaining: dict[str, int] = field(default_factory=dict)  # "pods." -> objects left
    finalizers: dict[str, int] = field(default_factory=dict)  # finalizer -> objects that carry it
    content_errors: list[str] = field(default_factory=list)
    discovery_errors: list[str] = field(default_factory=list)
    grace: float = 0.0  # longest time pods still have to terminate, seconds

    @property
    def empty(self) -> bool:
        return not self.remaining and not self.content_errors and not self.discovery_errors


def is_due(namespace: Namespace) -> bool:
    """True if the namespace is terminating and still has our finalizer."""
    return o.is_terminating(namespace) and FINALIZER in (o.spec(namespace).get("finalizers") or ())


def without_finalizer(namespace: Namespace) -> Namespace:
    """The body for the `finalize` subresource."""
    kept = [f for f in o.spec(namespace).get("finalizers") or () if f != FINALIZER]
    return {**namespace, "spec": {**o.spec(namespace), "finalizers": kept}}


def count_left(found: Found, gvr: GVR, items: Sequence[Object], now: float) -> None:
    """Add the remaining objects of one resource to `found`."""
    if not items:
        return
    found.remaining[f"{gvr.resource}.{gvr.group}"] = len(items)
    for item in items:
        for finalizer in o.finalizers(item):
            found.finalizers[finalizer] = found.finalizers.get(finalizer, 0) + 1
    if gvr[:3] == PODS[:3]:
        deadlines = [o.parse_time(o.meta(item).get("deletionTimestamp")) for item in items]
        found.grace = max([found.grace, *(each - now for each in deadlines if each)])


def compute_conditions(
    old: Sequence[NamespaceCondition], found: Found, now: float
) -> list[NamespaceCondition]:
    """All five conditions of a terminating namespace, with the texts of Kubernetes."""
    out = list(old)
    for kind, (bad, good_reason, good, bad_reason, text) in _outcomes(found).items():
        fresh: NamespaceCondition = {
            "type": kind,
            "status": "True" if bad else "False",
            "reason": bad_reason if bad else good_reason,
            "message": text if bad else good,
        }
        out = o.set_condition_at(out, fresh, now)
    return out


def _discovery_failure(found: Found) -> str:
    return f"unable to retrieve the complete list of server APIs: {', '.join(found.discovery_errors)}"


def _outcomes(found: Found) -> Mapping[str, tuple[bool, str, str, str, str]]:
    left = ", ".join(f"{name} has {n} resource instances" for name, n in sorted(found.remaining.items()))
    held = ", ".join(f"{name} in {n} resource instances" for name, n in sorted(found.finalizers.items()))
    return {
        "NamespaceDeletionDiscoveryFailure": (
            bool(found.discovery_errors),
            "ResourcesDiscovered",
            "All resources successfully discovered",
            "DiscoveryFailed",
            f"Discovery failed for some groups, {len(found.discovery_errors)} failing: "
            + _discovery_failure(found),
        ),
        "NamespaceDeletionGroupVersionParsingFailure": (
            False,  # discovery returns groups and versions separately: there is nothing to parse
            "ParsedGroupVersions",
            "All legacy kube types successfully parsed",
            "GroupVersionParsingFailed",
            "",
        ),
        "NamespaceDeletionContentFailure": (
            bool(found.content_errors),
            "ContentDeleted",
            "All content successfully deleted, may be waiting on finalization",
            "ContentDeletionFailed",
            f"Failed to delete all resource types, {len(found.content_errors)} remaining: "
            + ", ".join(sorted(found.content_errors)),
        ),
        "NamespaceContentRemaining": (
            bool(found.remaining),
            "ContentRemoved",
            "All content successfully removed",
            "SomeResourcesRemain",
            f"Some resources are remaining: {left}",
        ),
        "NamespaceFinalizersRemaining": (
            bool(found.finalizers),
            "ContentHasNoFinalizers",
            "All content-preserving finalizers finished",
            "SomeFinalizersRemain",
            f"Some content in the namespace has finalizers remaining: {held}",
        ),
    }


def next_check(since: float, found: Found, now: float) -> float:
    """Seconds until the next check of the content.

    The wait is a quarter of the time since the deletion began, at least 1 s: most pods exit before their
    grace period is over. It is at most half of the grace period. Example: 20 s after the deletion of pods
    with 30 s of grace, the next check is in 5 s.
    """
    longest = min(found.grace / 2 + 1, RETRY * 3) if found.grace > 0 else RETRY / 2
    return min(max((now - since) / 4, 1.0), longest)


class NamespaceController(Controller):
    name: ClassVar[str] = "namespace-controller"
    queue_name: ClassVar[str] = "namespace"
    account: ClassVar[str] = "namespace-controller"

    def __init__(self, ctx: Context) -> None:
        super().__init__(ctx, workers=ctx.options.concurrent_namespace_syncs)
        self.namespaces = self.watch(NAMESPACES, self._on_namespace)
        self.pods = self.watch(PODS)
        self.pods.add_handler(on_delete=self._on_pod_gone)

    async def sync(self, key: str) -> float | None:
        namespace = self.namespaces.store.get(key)
        if namespace is None or not is_due(namespace):
            return None
        # Content is deleted by the namespace's name. If the cache lags, a new namespace may have it by now.
        if await self._read_if_still_due(namespace) is None:
            return None
        found = await self._delete_content(key)
        self._log_errors(key, found)
        if not found.empty or len(o.spec(namespace)["finalizers"]) > 1 or o.finalizers(namespace):
            await self._write_conditions(namespace, found)  # the namespace stays, so users will read them
        if not found.empty:
            return next_check(o.parse_time(o.meta(namespace)["deletionTimestamp"]), found, self.clock.now())
        fresh = await self._read_if_still_due(namespace)
        if fresh is None:
            return None
        call = self.client.update(NAMESPACES, without_finalizer(fresh), subresource="finalize")
        updated = await ignore_not_found(call)
        self.log.info("Namespace is empty, removed its finalizer", extra={"namespace": key})
        return RETRY if updated is not None and is_due(updated) else None

    def _log_errors(self, namespace: str, found: Found) -> None:
        """Say why the namespace stays, in the words that people search for."""
        causes = sorted(found.content_errors)
        if found.discovery_errors:
            causes.append(_discovery_failure(found))
        if causes:
            text = f"deletion of namespace {namespace} failed: {', '.join(causes)}"
            self.log.warning("Error syncing, retrying", extra={"err": text})

    async def _read_if_still_due(self, cached: Namespace) -> Namespace | None:
        """This very namespace as the API has it now; None if it is gone, or needs no more work."""
        fresh = await ignore_not_found(self.client.get(NAMESPACES, o.name(cached)))
        if fresh is None or o.uid(fresh) != o.uid(cached) or not is_due(fresh):
            return None
        return fresh

    async def _delete_content(self, namespace: str) -> Found:
        """Delete the pods first.

        Everything else stays while a pod is left, because it may be in use (KEP-5080).
        """
        found = Found()
        surface = await discover(self.client)
        found.discovery_errors += [each.removeprefix("/apis/") for each in surface.failures]
        wanted = [
            each for each in surface.resources if each.gvr.namespaced and {"delete", "list"} <= each.verbs
        ]
        for each in wanted:
            if each.gvr[:3] == PODS[:3]:
                await self._delete_resource(namespace, each, found)
        if found.remaining or found.content_errors:
            return found
        calls = (
            functools.partial(self._delete_resource, namespace, each, found)
            for each in wanted
            if each.gvr[:3] != PODS[:3]
        )
        await gather_limited(calls, AT_ONCE)
        return found

    async def _delete_resource(self, namespace: str, resource: Discovered, found: Found) -> None:
        gvr = resource.gvr
        try:
            items = (await self.client.list(gvr, namespace))["items"]
            if not all(o.meta(item).get("deletionTimestamp") for item in items):  # else all are terminating
                await self._delete_items(namespace, resource, items)
                items = (await self.client.list(gvr, namespace))["items"]
            count_left(found, gvr, items, self.clock.now())
        except errors.StatusError as error:
            if error.code not in (404, 405):
                found.content_errors.append(str(error))

    async def _delete_items(self, namespace: str, resource: Discovered, items: Sequence[Object]) -> None:
        gvr, background = resource.gvr, {"propagationPolicy": "Background"}
        self.log.log(
            V2,
            "Deleting content of namespace",
            extra={"namespace": namespace, "resource": gvr.qualified, "items": len(items)},
        )
        if "deletecollection" in resource.verbs:
            await self.client.delete_collection(gvr, namespace, options=background)
            return
        for item in items:
            await ignore_not_found(self.client.delete(gvr, o.name(item), namespace, options=background))

    async def _write_conditions(self, namespace: Namespace, found: Found) -> None:
        conditions = compute_conditions(o.status(namespace).get("conditions") or [], found, self.clock.now())
        await self.write_status(NAMESPACES, namespace, {**o.status(namespace), "conditions": conditions})

    def _on_namespace(self, namespace: Namespace) -> None:
        if is_due(namespace):
            self.enqueue(namespace)

    def _on_pod_gone(self, pod: Pod) -> None:
        """Check the namespace at once when its last pod is gone: usually that is all it waits for."""
        namespace = self.namespaces.store.get(o.namespace(pod))
        if namespace is not None and not count_in_namespace(self.pods, o.name(namespace)):
            self._on_namespace(namespace)
