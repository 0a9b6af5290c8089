"""An API of a few objects for the rules of `why`, and short ways to write such objects."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any, cast
from urllib.parse import parse_qs

from apimachinery import objects as o
from apimachinery import selectors
from apimachinery.objects import Object
from deploy.access.api import Api, APIError
from hardway.why import kinds
from hardway.why.terminal import Reader
from kubeclient import resources as r
from kubeclient.resources import GVR

NOW = 1_800_000_000.0
BOARDS = GVR("example.com", "v1", "boards", True, "Board")
ROUTES = GVR("gateway.networking.k8s.io", "v1", "httproutes", True, "HTTPRoute")
ROBOTS = GVR("example.com", "v1", "robots", True, "Robot")  # it has a status subresource
KINDS = [*kinds.BUILT_IN, BOARDS, ROBOTS, ROUTES]
SHORT = {"services": ["svc"], "deployments": ["deploy"], "boards": ["bd"], "nodes": ["no"]}
LOG = "example.com/log"
APP = {"app": "web"}


def ago(seconds: float) -> str:
    return o.format_time(NOW - seconds)


class FakeApi:
    """Serves GETs from a list of objects. Paths that contain `forbidden` are refused."""

    date = NOW

    def __init__(self, objects: Iterable[Object], forbidden: str = "\0") -> None:
        self._objects, self._forbidden = list(objects), forbidden

    def get(self, target: str) -> Object:
        path, _, query = target.partition("?")
        if self._forbidden in path:
            raise APIError(403, "forbidden")
        if path == "/apis":
            versions = [{"groupVersion": v} for v in dict.fromkeys(k.api_version for k in KINDS if k.group)]
            return {"groups": [{"preferredVersion": each, "versions": [each]} for each in versions]}
        if served := [kind for kind in KINDS if kind.path() == f"{path}/{kind.resource}"]:
            statuses = [_described(ROBOTS) | {"name": "robots/status"}] if ROBOTS in served else []
            return {"resources": [*map(_described, served), *statuses]}
        asked = {key: values[0] for key, values in parse_qs(query).items()}
        items = []
        for obj in self._objects:
            kind = next(k for k in KINDS if (k.api_version, k.kind) == (obj["apiVersion"], obj["kind"]))
            if path == kind.path(o.namespace(obj), o.name(obj)):
                return obj
            if path in (kind.path(), kind.path(o.namespace(obj))) and _matches(obj, asked):
                items.append(obj)
        if any(path in (kind.path(), kind.path("default")) for kind in KINDS):
            return {"items": items}
        raise APIError(404, "not found")

    def text(self, target: str) -> str:
        """Serve a pod's log, which `pod` keeps in an annotation."""
        return o.annotations_of(self.get(target.partition("/log?")[0])).get(LOG, "")

    def close(self) -> None:
        """It has no connection."""


def _described(kind: GVR) -> Object:
    names = {"name": kind.resource, "kind": kind.kind, "shortNames": SHORT.get(kind.resource)}
    return {**names, "namespaced": kind.namespaced}


def _matches(obj: Object, asked: dict[str, str]) -> bool:
    fields = (each.split("=") for each in asked.get("fieldSelector", "").split(",") if each)
    labelled = selectors.parse_label_selector(asked.get("labelSelector", "")).matches(o.labels(obj))
    return labelled and all(o.dig(obj, *key.split(".")) == value for key, value in fields)


def reader(objects: Iterable[Object], forbidden: str = "\0") -> Reader:
    return Reader(cast(Api, FakeApi(objects, forbidden)))


def made(kind: GVR, name: str = "web", owner: Object | None = None, meta: Any = (), **parts: Any) -> Object:
    metadata = {"name": name, "uid": f"{kind.kind}-{name}", "creationTimestamp": ago(100), "labels": APP}
    if kind.namespaced:
        metadata["namespace"] = "default"
    if owner:
        metadata["ownerReferences"] = [o.owner_reference(owner, owner["apiVersion"], owner["kind"])]
    return {"apiVersion": kind.api_version, "kind": kind.kind, "metadata": metadata | dict(meta), **parts}


def conditions(message: str = "", **statuses: str) -> Object:
    return {"conditions": [{"type": k, "status": v, "message": message} for k, v in statuses.items()]}


def pod(status: Object, owner: Object | None = None, meta: Any = (), **spec: Any) -> Object:
    usual = {"containers": [{"name": "c", "image": "i"}], "nodeName": "n", "restartPolicy": "Always"}
    return made(r.PODS, "web", owner, meta, spec=usual | spec, status={"phase": "Running"} | status)


def container(**status: Any) -> Object:
    return {"containerStatuses": [{"name": "c", "restartCount": 2, "ready": False} | status]}


def event(
    about: Object, reason: str, message: str, age: float = 1, by: str = "kubelet", **more: Any
) -> Object:
    involved = {"uid": o.uid(about), "kind": about["kind"], "fieldPath": more.pop("part", "")}
    times = {"firstTimestamp": ago(age), "lastTimestamp": ago(age)}
    fields = {"reason": reason, "message": message, "type": "Warning", "source": {"component": by}}
    return (
        made(r.EVENTS, f"{reason}.{int((NOW - age) * 1e9):x}", involvedObject=involved, **times, **fields)
        | more
    )


def lease(name: str, age: float, namespace: str = "kube-system") -> Object:
    spec = {"holderIdentity": "one", "renewTime": ago(age), "leaseDurationSeconds": 40}
    return made(r.LEASES, name, meta={"namespace": namespace}, spec=spec)


def workload(kind: GVR, owner: Object | None = None, status: Any = (), **spec: Any) -> Object:
    usual = {"selector": {"matchLabels": APP}, "template": {"metadata": {"labels": APP}}}
    return made(kind, "web", owner, spec=usual | spec, status=dict(status))
