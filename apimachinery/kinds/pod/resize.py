"""The two subresources that change a part of a pod's spec: `resize` and `ephemeralcontainers`.

The `prepare_*` functions undo all other changes of the sent pod.
"""

from __future__ import annotations

import copy
from collections.abc import Iterator
from typing import Any

from apimachinery import field, quantity
from apimachinery.api import Container, Pod, PodSpec, ResourceRequirements
from apimachinery.errors import Cause
from apimachinery.kinds import common
from apimachinery.kinds.common import spec_of, status_of
from apimachinery.kinds.pod.annotations import MIRROR
from apimachinery.kinds.pod.context import CONTAINER_LISTS, ContainerList, Spec
from apimachinery.kinds.pod.spec import validate_pod
from apimachinery.objects import Object
from apimachinery.podresources import COMPUTE
from apimachinery.qos import qos_class

_PARTS = ("requests", "limits")


def _is_mirror(pod: Pod) -> bool:
    return MIRROR in (common.dig(pod, "metadata", "annotations") or {})


def _undo_changes(new: Object, old: Object) -> None:
    new["spec"] = copy.deepcopy(old["spec"])
    for name in common.USER_METADATA:
        common.restore(new["metadata"], old["metadata"], name)


# -- ephemeral containers -----------------------------------------------------------------------------------


def prepare_ephemeral(new: Object, old: Object) -> None:
    """Upstream: `dropNonEphemeralContainerUpdates`."""
    wanted = new.get("spec") or {}
    _undo_changes(new, old)
    common.restore(new["spec"], wanted, "ephemeralContainers")


def validate_ephemeral(new: Pod, old: Pod) -> Iterator[Cause]:
    """Ephemeral containers can be added, but not changed or removed.

    Upstream: `ValidatePodEphemeralContainersUpdate`.
    """
    if _is_mirror(old):
        yield field.forbidden("", "static pods do not support ephemeral containers")
        return
    yield from validate_pod(new)
    path = "spec.ephemeralContainers"
    now = {item.get("name"): item for item in spec_of(new).get("ephemeralContainers") or ()}
    for item in spec_of(old).get("ephemeralContainers") or ():
        name = field.quote(item.get("name", ""))
        if item.get("name") not in now:
            yield field.forbidden(path, f"existing ephemeral containers {name} may not be removed\n")
        elif now[item["name"]] != item:
            yield field.forbidden(path, f"existing ephemeral containers {name} may not be changed\n")


# -- resize -------------------------------------------------------------------------------------------------


def prepare_resize(new: Object, old: Object) -> None:
    """Take the resources of the pod and its containers, and the resize policies.

    A list with other names is taken whole, so that validation refuses it.

    Upstream: `dropNonResizeUpdates`.
    """
    wanted: PodSpec = new.get("spec") or {}
    _undo_changes(new, old)
    common.restore(new["spec"], wanted, "resources")
    for kind in CONTAINER_LISTS:
        if _names(wanted, kind) != _names(new["spec"], kind):
            common.restore(new["spec"], wanted, kind)
            continue
        for container, source in zip(new["spec"].get(kind) or (), wanted.get(kind) or (), strict=True):
            for member in ("resources", "resizePolicy"):
                common.restore(container, source, member)


def _names(spec: PodSpec, kind: ContainerList) -> list[str]:
    return [item.get("name", "") for item in spec.get(kind) or ()]


def validate_resize(new: Pod, old: Pod, new_class: str) -> Iterator[Cause]:
    """`new_class` is the QoS class that the new resources give. Upstream: `ValidatePodResize`."""
    if _is_mirror(old):
        yield field.forbidden("", "static pods cannot be resized")
        return
    if common.dig(old, "spec", "os", "name") == "windows":
        yield field.forbidden("", "windows pods cannot be resized")
        return
    causes = list(_resize_causes(new, old, new_class))
    yield from causes
    if not causes and _fixed(spec_of(new)) != _fixed(spec_of(old)):
        yield field.forbidden("spec", "only cpu and memory resources are mutable")


def _resize_causes(new: Pod, old: Pod, new_class: str) -> Iterator[Cause]:
    yield from validate_pod(new)
    before = qos_class(old)
    if before != new_class:
        yield field.invalid("spec", before, "Pod QOS Class may not change as a result of resizing")
    if not _node_resizes(old):
        yield field.forbidden("spec", "Pod running on node without support for resize")
    fresh, stored = spec_of(new), spec_of(old)
    yield from _pod_level(fresh.get("resources"), stored.get("resources"))
    if renamed := list(_same_containers(fresh, stored)):
        yield from renamed
        return
    for kind in reversed(CONTAINER_LISTS):
        for at, (now, then) in enumerate(zip(fresh.get(kind) or (), stored.get(kind) or (), strict=True)):
            here = f"spec.{kind}[{at}]"
            yield from _nothing_removed(now, then, f"{here}.resources", "resource")
            yield from _others_kept(now, then, here, kind)


def _same_containers(new: PodSpec, old: PodSpec) -> Iterator[Cause]:
    """Upstream: `validatePodResizeContainerOrdering`."""
    for kind in CONTAINER_LISTS:
        now, then = _names(new, kind), _names(old, kind)
        if len(now) != len(then):
            yield field.forbidden(f"spec.{kind}", f"{kind} may not be added or removed on resize")
            continue
        for at in (at for at, name in enumerate(now) if name != then[at]):
            detail = f"{kind} may not be renamed or reordered on resize"
            yield field.forbidden(f"spec.{kind}[{at}].name", detail)


def _others_kept(new: Container, old: Container, path: str, kind: ContainerList) -> Iterator[Cause]:
    """Only cpu and memory can be resized."""
    if _others(new) == _others(old):
        return
    if kind == "containers":
        yield field.forbidden("spec", "only cpu and memory resources are mutable")
    else:
        yield field.forbidden(
            path, "only cpu and memory resources for init or sidecar containers are mutable"
        )


def _others(owner: Spec) -> dict[str, Any]:
    """The resources of a pod or container except cpu and memory."""
    resources = owner.get("resources") or {}
    rest: dict[str, Any] = {
        part: {
            name: quantity.parse(text)
            for name, text in (resources.get(part) or {}).items()
            if name not in COMPUTE
        }
        for part in _PARTS
    }
    return {**owner, "resources": {**rest, "claims": resources.get("claims")}}


def _nothing_removed(new: Spec, old: Spec, path: str, what: str) -> Iterator[Cause]:
    for part in _PARTS:
        before = common.dig(old, "resources", part) or {}
        if not before.keys() <= (common.dig(new, "resources", part) or {}).keys():
            yield field.forbidden(f"{path}.{part}", f"{what} {part} cannot be removed")


def _pod_level(new: ResourceRequirements | None, old: ResourceRequirements | None) -> Iterator[Cause]:
    """Upstream: `validatePodLevelResourcesResize`."""
    if old is not None and new is None:
        yield field.forbidden("spec.resources", "pod-level resources cannot be removed")
        return
    owners = [{"resources": resources or {}} for resources in (new, old)]
    yield from _nothing_removed(owners[0], owners[1], "spec.resources", "pod-level resource")
    if _others(owners[0]) != _others(owners[1]):
        yield field.forbidden("spec", "only cpu and memory resources are mutable at pod-level")


def _node_resizes(pod: Pod) -> bool:
    """True if the node can resize pods: it then reports the resources of running containers.
    Also true if no container is running.
    """
    for container in status_of(pod).get("containerStatuses") or ():
        if common.dig(container, "state", "running") is not None:
            return container.get("resources") is not None
    return True


def _fixed(spec: PodSpec) -> Object:
    """The spec without any resources."""
    fixed = {name: value for name, value in spec.items() if name != "resources"}
    for kind in CONTAINER_LISTS:
        fixed[kind] = [{**item, "resources": None} for item in spec.get(kind) or ()]
    return fixed
