"""Sends the API requests for a user action. Many of them fail during faults, and they are not retried."""

from __future__ import annotations

import asyncio
import contextlib

from apimachinery import errors
from apimachinery import objects as o
from apimachinery.api import CustomResourceDefinition, Node, Pod
from apimachinery.objects import Object
from hardway.chaos.load.api import FAILURES
from hardway.simulation.user.actions import (
    CUSTOM_RESOURCES,
    ORIGIN,
    PRUNED_KINDS,
    RESOURCES,
    WIDGETS,
    Action,
)
from kubeclient.resources import CUSTOMRESOURCEDEFINITIONS, GVR, NAMESPACES, NODES, PERSISTENTVOLUMES, PODS
from kubeclient.rest import MERGE, STRATEGIC, RestClient

TIMEOUT = 10.0  # seconds for all requests of an action


async def perform(client: RestClient, action: Action) -> str:
    """Perform an action, and return the reason why it failed or an empty string on success."""
    try:
        async with asyncio.timeout(TIMEOUT):
            await _send_requests(client, action)
    except FAILURES as error:
        return str(error) or "timed out"
    return ""


async def _send_requests(client: RestClient, action: Action) -> None:
    resource = await _find_resource(client, action.kind)
    name = await _find_name(client, action)
    match action.verb:
        case "create":
            await _create(client, resource, action)
        case "patch":
            content_type = MERGE if RESOURCES[action.kind] in CUSTOM_RESOURCES else STRATEGIC
            await client.patch(resource, name, action.body, action.namespace, content_type=content_type)
        case "scale":
            await client.patch(resource, name, action.body, action.namespace, subresource="scale")
        case "own":
            await _add_owner(client, resource, action)
        case "delete":
            await client.delete(resource, name, action.namespace, options=action.body)
        case "evict":
            await _evict(client, name, action.namespace)
        case "drain":
            await _drain(client, name)
        case "taint":
            await _taint(client, name, action.body)
        case "prune":
            await _prune(client)
        case "remove volume":
            await _remove_volume(client, await client.get(resource, name, action.namespace))


async def _find_resource(client: RestClient, kind: str) -> GVR:
    """Return the API resource for a kind. For widgets, this is the CRD's current storage version."""
    if kind != WIDGETS.kind:
        return RESOURCES[kind]
    definition: CustomResourceDefinition = await client.get(CUSTOMRESOURCEDEFINITIONS, WIDGETS.qualified)
    stored = next(version for version in definition["spec"]["versions"] if version["storage"])
    return WIDGETS._replace(version=stored["name"])


async def _find_name(client: RestClient, action: Action) -> str:
    if action.pod is None:
        return action.name
    listed = await client.list(PODS, action.namespace, label_selector=f"{ORIGIN}={action.name}")
    pods: list[Pod] = listed["items"]
    if not pods:
        raise errors.not_found("", "pods", action.name)
    return o.name(pods[action.pod % len(pods)])


async def _create(client: RestClient, resource: GVR, action: Action) -> None:
    """Create an object, and its namespace if that is missing."""
    manifest = {"apiVersion": resource.api_version, "kind": resource.kind, **action.body}
    manifest["metadata"] = {**o.meta(action.body), "name": action.name}
    try:
        await client.create(resource, manifest, action.namespace)
    except errors.StatusError as error:
        if not errors.is_not_found(error) or not action.namespace:
            raise
        await client.create(NAMESPACES, {"metadata": {"name": action.namespace}})
        await client.create(resource, manifest, action.namespace)


async def _add_owner(client: RestClient, resource: GVR, action: Action) -> None:
    """Add an owner reference to an object, replacing any reference to an earlier owner with the same name."""
    owner_resource = await _find_resource(client, action.body["kind"])
    owner: Object = await client.get(owner_resource, action.body["name"], action.namespace)
    dependent: Object = await client.get(resource, action.name, action.namespace)
    reference = o.owner_reference(owner, owner_resource.api_version, owner_resource.kind)
    others = [other for other in o.owner_references(dependent) if other["name"] != o.name(owner)]
    dependent["metadata"]["ownerReferences"] = [*others, {**reference, "controller": False}]
    await client.update(resource, dependent)


async def _evict(client: RestClient, name: str, namespace: str) -> None:
    """Request the eviction of a pod and ignore failures, because a disruption budget may refuse it."""
    eviction = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": name}}
    with contextlib.suppress(*FAILURES):
        await client.create(PODS, eviction, namespace, name=name, subresource="eviction")


async def _drain(client: RestClient, node: str) -> None:
    """Cordon a node and evict its pods concurrently, as `kubectl drain` does."""
    await client.patch(NODES, node, {"spec": {"unschedulable": True}})
    listed = await client.list(PODS, field_selector=f"spec.nodeName={node}")
    async with asyncio.TaskGroup() as group:
        for pod in listed["items"]:
            owner = o.controller_of(pod)
            if owner is None or owner["kind"] != "DaemonSet":
                group.create_task(_evict(client, o.name(pod), o.namespace(pod)))


async def _taint(client: RestClient, name: str, taint: Object) -> None:
    """Add a taint to a node, or remove it if `taint` has no `effect`. Taints with other keys are kept."""
    node: Node = await client.get(NODES, name)
    others = [other for other in node["spec"].get("taints", []) if other["key"] != taint["key"]]
    patch = {
        "metadata": {"resourceVersion": node["metadata"]["resourceVersion"]},
        "spec": {"taints": [*others, taint] if "effect" in taint else others},
    }
    await client.patch(NODES, name, patch)


async def _remove_volume(client: RestClient, claim: Object) -> None:
    if name := claim["spec"].get("volumeName"):
        await client.delete(PERSISTENTVOLUMES, name)
        await client.patch(PERSISTENTVOLUMES, name, {"metadata": {"finalizers": None}})


async def _prune(client: RestClient) -> None:
    options = {"propagationPolicy": "Background"}
    for kind in PRUNED_KINDS:
        listed = await client.list(RESOURCES[kind], label_selector=ORIGIN)
        for obj in listed["items"]:
            is_generated = o.name(obj) != o.labels(obj)[ORIGIN]
            if is_generated and not o.owner_references(obj):
                with contextlib.suppress(errors.StatusError):
                    await client.delete(RESOURCES[kind], o.name(obj), o.namespace(obj), options=options)
