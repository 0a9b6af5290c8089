"""Finds the objects that a pod needs in order to start, and the Services that a route points to."""

from __future__ import annotations

from collections.abc import Iterator
from typing import NamedTuple

from apimachinery import objects as o
from apimachinery.objects import Object
from hardway.chaos.objects.pods import all_containers, items, makes_pods
from hardway.chaos.running.maintenance import workloads
from hardway.why.chain import Ref
from kubeclient import resources as r
from kubeclient.resources import GVR

RESOURCES: tuple[GVR, ...] = (
    r.SECRETS,
    r.CONFIGMAPS,
    r.SERVICEACCOUNTS,
    r.PERSISTENTVOLUMECLAIMS,
    r.PRIORITYCLASSES,
    r.SERVICES,
)
MADE_BY_CLUSTER = {
    ("ServiceAccount", "default"),
    ("ConfigMap", "kube-root-ca.crt"),
    ("Service", "kubernetes"),
    ("PriorityClass", "system-cluster-critical"),
    ("PriorityClass", "system-node-critical"),
}
GATEWAY_API = "gateway.networking.k8s.io/"
ALB_ACTION = "use-annotation"  # used as a port name when the backend is not a Service


class Need(NamedTuple):
    ref: Ref
    keys: tuple[str, ...] = ()


class Backend(NamedTuple):
    service: Ref
    port: int | str | None


def needs(obj: Object) -> Iterator[Need]:
    """Yield the objects that a workload's pods need in order to start.

    Optional references, and objects that exist in every cluster, are omitted.
    """
    return _references(obj, with_optional=False)


def secrets(obj: Object) -> list[Need]:
    """Return the Secrets that a workload's pods read. An entry without `keys` means all keys."""
    return [each for each in _references(obj, with_optional=True) if each.ref.kind == "Secret"]


def _references(obj: Object, *, with_optional: bool) -> Iterator[Need]:
    if not makes_pods(obj):
        return
    for resource, source in _sources(workloads.template_of(obj)):
        if not source or (source.get("optional") and not with_optional):
            continue
        name = source.get("name") or source.get("secretName") or source.get("claimName")
        if name and (resource.kind, name) not in MADE_BY_CLUSTER:
            namespace = o.namespace(obj) if resource.namespaced else ""
            keys = tuple(each["key"] for each in (source, *items(source, "items")) if each.get("key"))
            yield Need(Ref(resource.api_version, resource.kind, namespace, name), keys)


def _sources(pod: Object) -> Iterator[tuple[GVR, Object | None]]:
    spec = o.spec(pod)
    yield r.SERVICEACCOUNTS, {"name": spec.get("serviceAccountName") or spec.get("serviceAccount")}
    yield r.PRIORITYCLASSES, {"name": spec.get("priorityClassName")}
    for volume in items(spec, "volumes"):
        yield r.PERSISTENTVOLUMECLAIMS, volume.get("persistentVolumeClaim")
        for source in (volume, *items(volume, "projected", "sources")):
            yield r.SECRETS, source.get("secret")
            yield r.CONFIGMAPS, source.get("configMap")
    for container in all_containers(pod):
        for source in items(container, "envFrom"):
            yield r.SECRETS, source.get("secretRef")
            yield r.CONFIGMAPS, source.get("configMapRef")
        for variable in items(container, "env"):
            yield r.SECRETS, o.dig(variable, "valueFrom", "secretKeyRef")
            yield r.CONFIGMAPS, o.dig(variable, "valueFrom", "configMapKeyRef")


def is_route(obj: Object) -> bool:
    """Return True if the object is an Ingress or a Gateway API route."""
    is_gateway_route = obj["apiVersion"].startswith(GATEWAY_API) and obj["kind"].endswith("Route")
    return is_gateway_route or workloads.is_a(obj, r.INGRESSES)


def backends(obj: Object) -> Iterator[Backend]:
    if not is_route(obj):
        return
    rules = items(obj, "spec", "rules")
    paths = [path for rule in rules for path in items(rule, "http", "paths")]
    services = [o.dig(path, "backend", "service") for path in paths]
    for service in filter(None, [o.dig(obj, "spec", "defaultBackend", "service"), *services]):
        port = o.dig(service, "port", "number") or o.dig(service, "port", "name")
        if port != ALB_ACTION:
            yield Backend(Ref("v1", "Service", o.namespace(obj), str(o.dig(service, "name"))), port)
    for backend in (backend for rule in rules for backend in items(rule, "backendRefs")):
        if backend.get("kind") in (None, "Service") and not backend.get("group"):
            namespace = str(backend.get("namespace") or o.namespace(obj))
            yield Backend(Ref("v1", "Service", namespace, str(backend.get("name"))), backend.get("port"))
