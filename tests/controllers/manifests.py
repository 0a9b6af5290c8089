"""Manifests for tests with an API server process."""

from __future__ import annotations

from apimachinery.objects import Object
from kubeclient import resources as r


def manifest(obj: Object, gvr: r.GVR) -> Object:
    metadata = {part: obj["metadata"][part] for part in ("name", "namespace") if part in obj["metadata"]}
    body = {part: value for part, value in obj.items() if part != "status"}
    return {"apiVersion": gvr.api_version, "kind": gvr.kind, **body, "metadata": metadata}
