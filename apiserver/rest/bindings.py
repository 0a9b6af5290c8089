"""Binds pods to nodes, through `pods/binding` or through `bindings`, where the body names the pod."""

from __future__ import annotations

from collections.abc import Iterator
from typing import cast

from apimachinery import errors, field, meta
from apimachinery import objects as o
from apimachinery.api import ObjectMeta
from apimachinery.errors import Cause
from apimachinery.kinds import common
from apimachinery.kinds.pod.annotations import validate_annotations, validate_changes
from apimachinery.kinds.pod.defaults import drop_removed_annotations
from apimachinery.objects import Object
from apimachinery.scheme import Kind, Scheme
from apiserver.registry.call import Call
from apiserver.registry.deletion import check_preconditions
from apiserver.registry.registry import Registry
from apiserver.registry.virtual import SUCCESS, VirtualResource
from componentbase import features


class Bindings(VirtualResource):
    kind = Kind("", "v1", "Binding", "bindings", namespaced=True)

    def __init__(self, registry: Registry, scheme: Scheme, *, is_subresource: bool) -> None:
        self._registry = registry
        self._scheme = scheme
        self.keeps_system_fields = is_subresource

    async def validate(self, call: Call, obj: Object) -> None:
        if not call.name:
            raise errors.bad_request("Name parameter required.")
        if o.name(obj) != call.name:
            raise errors.bad_request("name in URL does not match name in Binding object")
        _check_target(obj.get("target") or {})

    async def create(self, call: Call, obj: Object) -> Object:
        """The Binding has passed the write path. The pod does not: no update may set its node."""
        pods = self._scheme.built_in("", "pods")
        write = Call("update", pods, call.namespace, call.name, call.user, dry_run=call.dry_run)
        storage = self._registry.storage

        async def bind(pod: Object | None) -> None:
            if pod is None:
                raise errors.not_found("", "pods", call.name)
            check_preconditions(pods, pod, o.uid(obj), o.meta(obj).get("resourceVersion", ""))
            _check_free(pod)
            bound = _bound(pod, obj, self._registry.settings.now())
            if causes := list(_validate_added_metadata(obj, bound, pod)):
                raise errors.invalid("", "Binding", call.name, causes)
            await storage.update(write, bound, pod)

        await storage.guaranteed_update(write, bind)
        return SUCCESS


def _bound(unbound: Object, binding: Object, now: float) -> Object:
    """The pod on its node. `unbound` stays as it is, and shares the parts that do not change."""
    pod = unbound | {part: dict(unbound.get(part, {})) for part in ("metadata", "spec", "status")}
    pod["spec"]["nodeName"] = binding["target"]["name"]
    for name in ("labels", "annotations"):
        if added := binding["metadata"].get(name):
            pod["metadata"][name] = pod["metadata"].get(name, {}) | added
    if binding["metadata"].get("annotations"):
        drop_removed_annotations(cast(ObjectMeta, pod["metadata"]))
    status = pod["status"]
    if features.enabled("ClearingNominatedNodeNameAfterBinding"):
        status.pop("nominatedNodeName", None)
    scheduled = {"type": "PodScheduled", "status": "True", "lastProbeTime": None}
    status["conditions"] = o.set_condition_at(status.get("conditions") or [], scheduled, now)
    return pod


def _validate_added_metadata(binding: Object, bound: Object, unbound: Object) -> Iterator[Cause]:
    """Check the labels and annotations that a Binding gives its pod, as an update of the pod would."""
    yield from meta.validate_labels(o.labels(binding), "metadata.labels")
    if added := o.annotations_of(binding):
        path = "metadata.annotations"
        merged = o.annotations_of(bound)
        yield from meta.validate_annotations(merged, path)  # the limit of their size is for all together
        yield from validate_annotations(added, bound["spec"], path)
        yield from validate_changes(merged, o.annotations_of(unbound), path)


def _check_target(target: Object) -> None:
    """Raises a 500 without a reason, as Kubernetes does for an invalid target."""
    causes = list(_validate_target(target))
    if causes:
        texts = [f"{cause.field}: {cause.message}" for cause in causes]
        raise errors.status(500, "", texts[0] if len(texts) == 1 else f"[{', '.join(texts)}]")


def _validate_target(target: Object) -> Iterator[Cause]:
    if target.get("kind", "") not in ("", "Node"):
        yield field.not_supported("target.kind", target["kind"], ("Node", "<empty>"))
    yield from common.required("target.name", target.get("name"), common.subdomain)


def _check_free(pod: Object) -> None:
    fields, spec = pod["metadata"], pod["spec"]
    name = fields["name"]
    why = ""
    if "deletionTimestamp" in fields:
        why = f"pod {name} is being deleted, cannot be assigned to a host"
    elif spec.get("nodeName"):
        why = f'pod {name} is already assigned to node "{spec["nodeName"]}"'
    elif spec.get("schedulingGates"):
        why = f"pod {name} has non-empty .spec.schedulingGates"
    if why:
        raise errors.conflict("", "pods/binding", name, why)
