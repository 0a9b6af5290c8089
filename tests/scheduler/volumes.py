"""Claims and storage classes for tests."""

from __future__ import annotations

from typing import Any

from apimachinery.objects import Object
from apimachinery.persistentvolumes import BIND_COMPLETED


def claim(name: str = "data", *, volume: str = "", cls: str = "late", mode: str = "ReadWriteOnce") -> Object:
    annotations = {BIND_COMPLETED: "yes"} if volume else {}
    meta = {
        "name": name,
        "namespace": "default",
        "uid": name,
        "resourceVersion": "7",
        "annotations": annotations,
    }
    spec: Object = {
        "storageClassName": cls,
        "accessModes": [mode],
        "resources": {"requests": {"storage": "1Gi"}},
    }
    return {"metadata": meta, "spec": spec | ({"volumeName": volume} if volume else {})}


def storage_class(provisioner: str = "kubernetes.io/no-provisioner", **more: Any) -> Object:
    meta = {"name": "late"}
    return {"metadata": meta, "provisioner": provisioner, "volumeBindingMode": "WaitForFirstConsumer", **more}
