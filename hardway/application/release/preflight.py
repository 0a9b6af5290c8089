"""Rejects an application before the first write if it would take over any existing object in the cluster."""

from __future__ import annotations

import itertools
from collections.abc import Sequence
from typing import Any

from apimachinery import defaultclasses, persistentvolumes
from apimachinery import objects as o
from apimachinery.objects import Object
from controllers.volumes import matching
from hardway.application.inputs.manifests import Manifest
from hardway.chaos.objects import claims, references
from hardway.chaos.running.maintenance import api, workloads
from hardway.why import kinds
from hardway.why.chain import Ref
from kubeclient import resources as r
from kubeclient.resources import GVR
from kubeclient.rest import RestClient


async def resource_of(client: RestClient, api_version: str, kind: str) -> GVR | None:
    return await api.ask(client, lambda cluster: kinds.of(cluster, api_version, kind))


async def check(client: RestClient, manifests: Sequence[Manifest], volumes: Sequence[Object]) -> None:
    """Raise ManifestError if a manifest would overwrite or use an object that already exists.

    `volumes` are the cluster's PersistentVolumes.
    """
    for manifest in manifests:
        await _refuse_existing_object(client, manifest)
    await _refuse_takeovers(client, manifests)
    await _refuse_bindings(client, manifests, volumes)


async def _refuse_existing_object(client: RestClient, manifest: Manifest) -> None:
    ref = manifest.ref
    resource = await resource_of(client, ref.api_version, ref.kind)
    if resource is None and not workloads.is_custom(manifest.obj):
        problem = f"the API server does not serve {ref.kind} in {ref.api_version}"
        if known := [each.api_version for each in kinds.BUILT_IN if each.kind == ref.kind]:
            problem += f"; use {known[0]}"
            if manifest.template:
                problem += f", or pass `--api-versions {known[0]}/{ref.kind}` to `helm template`"
        raise manifest.error(problem, "apiVersion")
    if resource is None or resource == r.NAMESPACES:
        return
    if await api.find(client, resource, ref.name, ref.namespace):
        raise manifest.error("the object already exists, and a chaos run never overwrites objects")


async def _refuse_takeovers(client: RestClient, manifests: Sequence[Manifest]) -> None:
    for namespace in sorted({each.ref.namespace for each in manifests} - {""}):
        local = [each for each in manifests if each.ref.namespace == namespace]
        for resource in (r.PODS, r.REPLICASETS, r.PERSISTENTVOLUMECLAIMS):
            listed = await api.list_all(client, resource, namespace)
            for manifest, existing in itertools.product(local, listed):
                if would_take_over(manifest.obj, existing):
                    problem = f"it would use {Ref.to(existing)}, which already exists"
                    raise manifest.error(f"{problem}; choose another namespace")


def would_take_over(obj: Object, existing: Object) -> bool:
    """Return True if creating `obj` would adopt, select or mount the `existing` object.

    A controller adopts what its selector matches, and a Service would send test requests to someone else's
    pods.
    """
    if existing["kind"] == "PersistentVolumeClaim":
        is_mounted = any(need.ref == Ref.to(existing) for need in references.needs(obj))
        return is_mounted or claims.is_claim_of(o.name(existing), obj)
    if existing["kind"] == "ReplicaSet":
        may_select = workloads.is_a(obj, r.DEPLOYMENTS) and not o.controller_of(existing)
    else:
        may_select = workloads.is_workload(obj) or workloads.is_a(obj, r.SERVICES, r.PODDISRUPTIONBUDGETS)
    return may_select and workloads.selects(obj, existing)


async def _refuse_bindings(
    client: RestClient, manifests: Sequence[Manifest], volumes: Sequence[Object]
) -> None:
    """Raise ManifestError if a claim could bind to an existing PersistentVolume.

    The run's cleanup would otherwise delete that volume.
    """
    classes: list[Any] = await api.list_all(client, r.STORAGECLASSES, "")
    classes += [each.obj for each in manifests if workloads.is_a(each.obj, r.STORAGECLASSES)]
    defaults = {defaultclasses.default_class([each]) for each in classes} - {""}
    for manifest, volume in itertools.product(manifests, volumes):
        if could_bind(manifest.obj, volume, defaults):
            raise manifest.error(
                f"its claim could bind to {Ref.to(volume)}, which already exists; "
                "use another StorageClass, or reserve that volume for another claim by setting its `claimRef`"
            )


def could_bind(obj: Object, volume: Any, default_classes: set[str]) -> bool:
    """Return True if any of the object's claims could bind to this PersistentVolume."""
    if holder := persistentvolumes.claim_ref(volume):
        # If the claimRef has a UID, the volume is Bound or Released, so no new claim can bind to it.
        if holder.get("uid") or holder.get("namespace") != o.namespace(obj):
            return False
        name = holder.get("name", "")
        return Ref.to(obj) == claims.ref(o.namespace(obj), name) or claims.is_claim_of(name, obj)
    free: Any = {**volume, "status": {"phase": "Available"}}  # a new volume is briefly Pending
    for claim in claims.requested_by(obj):
        spec = o.spec(claim)
        if spec.get("volumeName") == o.name(volume):
            return True
        named = spec.get("storageClassName")
        for class_name in (default_classes or {""}) if named is None else {named}:
            defaulted: Any = {**claim, "spec": {**spec, "storageClassName": class_name}}
            if not spec.get("volumeName") and matching.find(defaulted, [free]):
                return True
    return False
