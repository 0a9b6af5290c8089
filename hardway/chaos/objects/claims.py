"""Finds the PersistentVolumeClaims that a workload uses, and where it mounts them."""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import NamedTuple

from apimachinery import objects as o
from apimachinery.objects import Object
from hardway.chaos.objects.pods import all_containers, items, lasting_containers, makes_pods
from hardway.chaos.running.maintenance import workloads
from hardway.why.chain import Ref
from kubeclient.resources import PERSISTENTVOLUMECLAIMS, STATEFULSETS

# The volume types whose data does not outlive the pod.
WITHOUT_DATA = {"emptyDir", "configMap", "secret", "projected", "downwardAPI", "ephemeral", "image", "csi"}


class Mount(NamedTuple):
    claim: Ref
    workload: Ref
    container: Object
    path: str
    sub_path: str
    is_writable: bool
    is_for_init: bool


def ref(namespace: str, name: str) -> Ref:
    return Ref("v1", "PersistentVolumeClaim", namespace, name)


def is_claim_of(name: str, obj: Object) -> bool:
    """Return True if `name` is the name of a claim that this StatefulSet creates for any replica."""
    prefixes = (f"{o.name(template)}-{o.name(obj)}-" for template in _templates(obj))
    return any(re.fullmatch(re.escape(prefix) + "[0-9]+", name) for prefix in prefixes)


def _templates(obj: Object) -> list[Object]:
    return items(obj, "spec", "volumeClaimTemplates") if workloads.is_a(obj, STATEFULSETS) else []


def _volumes(obj: Object) -> list[Object]:
    return items(workloads.template_of(obj), "spec", "volumes") if makes_pods(obj) else []


def requested_by(obj: Object) -> Iterator[Object]:
    """Yield the object itself if it is a PersistentVolumeClaim, or else its volume claim templates."""
    if workloads.is_a(obj, PERSISTENTVOLUMECLAIMS):
        yield obj
    yield from _templates(obj)
    for volume in _volumes(obj):
        if template := o.dig(volume, "ephemeral", "volumeClaimTemplate"):
            yield template


def _claims_by_volume(obj: Object) -> dict[str, list[str]]:
    names = {
        volume["name"]: [volume["persistentVolumeClaim"]["claimName"]]
        for volume in _volumes(obj)
        if "persistentVolumeClaim" in volume
    }
    for template in _templates(obj):
        first = o.dig(obj, "spec", "ordinals", "start") or 0
        ordinals = range(first, first + o.replicas(obj))
        names[o.name(template)] = [f"{o.name(template)}-{o.name(obj)}-{number}" for number in ordinals]
    return names


def _uses(obj: Object) -> Iterator[tuple[Object, Object, bool]]:
    """Yield (container, mount or device, is writable) for each volume that the object's containers use."""
    read_only = {each["name"] for each in _volumes(obj) if o.dig(each, "persistentVolumeClaim", "readOnly")}
    for container in all_containers(workloads.template_of(obj)) if makes_pods(obj) else ():
        for use in (*items(container, "volumeMounts"), *items(container, "volumeDevices")):
            yield container, use, not use.get("readOnly") and use["name"] not in read_only


def mounts(stored: Object) -> Iterator[Mount]:
    names = _claims_by_volume(stored)
    for container, use, is_writable in _uses(stored):
        path = use.get("mountPath") or use["devicePath"]
        sub_path = use.get("subPath") or use.get("subPathExpr", "")
        is_for_init = container not in lasting_containers(workloads.template_of(stored))
        for name in names.get(use["name"], ()):
            claim = ref(o.namespace(stored), name)
            yield Mount(
                claim,
                Ref.to(stored),
                container,
                path.rstrip("/"),
                sub_path.rstrip("/"),
                is_writable,
                is_for_init,
            )


def writes_data(stored: Object) -> bool:
    """Return True if the workload's pods can write to a volume that outlives them."""
    lasting = {volume["name"] for volume in _volumes(stored) if WITHOUT_DATA.isdisjoint(volume)}
    lasting.update(map(o.name, _templates(stored)))
    return any(is_writable and use["name"] in lasting for _, use, is_writable in _uses(stored))


def empty_dirs(stored: Object) -> list[str]:
    """Return the mount paths at which the workload's pods can write to a disk-backed `emptyDir`."""
    on_disk = {
        volume["name"]
        for volume in _volumes(stored)
        if "emptyDir" in volume and not o.dig(volume, "emptyDir", "medium")
    }
    paths = (
        use["mountPath"] for _, use, is_writable in _uses(stored) if is_writable and use["name"] in on_disk
    )
    return list(dict.fromkeys(paths))
