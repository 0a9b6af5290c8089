"""Volumes, claims and storage classes for tests."""

from __future__ import annotations

from typing import Any

from apimachinery import objects as o
from apimachinery import persistentvolumes as pv
from apimachinery.objects import Object
from kubeclient import resources as r
from tests.controllers import make
from tests.support.fakeapi.api import FakeApi

RWO, RWX = "ReadWriteOnce", "ReadWriteMany"


def volume(name: str, size: str = "10Gi", *, phase: str = "Available", **spec: Any) -> Object:
    notes = spec.pop("annotations", {})
    labels = spec.pop("labels", {})
    full = {"capacity": {"storage": size}, "accessModes": [RWO], "local": {"path": "/x"}, **spec}
    metadata = make.meta(name, "", annotations=notes, labels=labels)
    return {"metadata": metadata, "spec": full, "status": {"phase": phase} if phase else {}}


def claim(name: str = "data", size: str = "5Gi", *, phase: str = "Pending", **spec: Any) -> Object:
    notes = spec.pop("annotations", {})
    full = {
        "resources": {"requests": {"storage": size}},
        "accessModes": [RWO],
        "storageClassName": "",
        **spec,
    }
    metadata = make.meta(name, annotations=notes)
    return {"metadata": metadata, "spec": full, "status": {"phase": phase}}


def storage_class(name: str, provisioner: str = "x.dev/y", mode: str = "Immediate", **extra: Any) -> Object:
    metadata = make.meta(name, "", **extra)
    return {"metadata": metadata, "provisioner": provisioner, "volumeBindingMode": mode}


def bound(api: FakeApi, name: str = "data") -> str:
    """The name of the volume if claim and volume refer to each other, otherwise ""."""
    found = api.get(r.PERSISTENTVOLUMECLAIMS, name, "default") or {}
    where = str(o.spec(found).get("volumeName") or "")
    held = api.get(r.PERSISTENTVOLUMES, where) or {}
    agree = o.status(found).get("phase") == "Bound" == o.status(held).get("phase")
    return where if agree and pv.refers_to(held, found) else ""
