"""A custom resource with two versions, and its migrations."""

from apimachinery import objects as o
from apimachinery.objects import Object
from kubeclient import resources as r
from kubeclient.resources import GVR
from tests.controllers.faults.stage import Admin

WIDGETS = GVR("example.com", "v1", "widgets", True, "Widget")
CRD = WIDGETS.qualified


def definition(storage: str) -> Object:
    schema = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
    versions = [{"name": v, "served": True, "storage": v == storage, "schema": schema} for v in ("v1", "v2")]
    names = {"plural": WIDGETS.resource, "kind": WIDGETS.kind}
    spec = {"group": WIDGETS.group, "scope": "Namespaced", "names": names, "versions": versions}
    return {"metadata": {"name": CRD}, "spec": spec}


async def define(api: Admin) -> None:
    await api.create(r.CUSTOMRESOURCEDEFINITIONS, definition("v1"))


async def is_established(api: Admin) -> bool:
    return o.condition_status(await api.get(r.CUSTOMRESOURCEDEFINITIONS, CRD), "Established") == "True"


async def store_in_the_old_version(api: Admin) -> None:
    """Create the widgets a, b and c, and then make v2 the storage version."""
    for name in "abc":
        await api.create(WIDGETS, {"metadata": {"name": name}})
    await api.patch(r.CUSTOMRESOURCEDEFINITIONS, CRD, definition("v2"))


async def stored_versions(api: Admin) -> list[str]:
    return list(o.status(await api.get(r.CUSTOMRESOURCEDEFINITIONS, CRD))["storedVersions"])


def migration(name: str = "m", resource: str = CRD) -> Object:
    plural, _, group = resource.partition(".")
    return {"metadata": {"name": name}, "spec": {"resource": {"group": group, "resource": plural}}}


async def conditions(api: Admin, name: str = "m") -> dict[str, str]:
    found = o.status(await api.get(r.STORAGEVERSIONMIGRATIONS, name)).get("conditions") or ()
    return {each["type"]: each["status"] for each in found}


SUCCEEDED, FAILED = ({"Running": "False", result: "True"} for result in ("Succeeded", "Failed"))
