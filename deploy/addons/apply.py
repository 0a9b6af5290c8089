"""Applies the cluster's add-ons during `up`, as the add-on manager does.

`up` does not wait for the add-on manager, because after a crash the previous manager's Lease blocks the next
one for 15 s.
"""

from __future__ import annotations

import re
import urllib.parse
from collections.abc import Iterable
from http import HTTPStatus

from apimachinery import objects as o
from apimachinery.objects import Object
from controllers.addons.plan import ENSURE_EXISTS, FIELD_MANAGER, MODE_LABEL
from deploy import migration
from deploy.access.api import MERGE, Api, collection_path, ignoring, unless_gone
from deploy.addons import HINT_FOR_HELM
from deploy.addons.comparison import differs

AS_MANAGER = f"fieldManager={FIELD_MANAGER}"
APPLY = "application/apply-patch+yaml"
CLUSTER_DOMAIN = "hardway.dev/cluster-domain"  # an annotation: the domain that a Corefile was written for


def settle(api: Api, objects: Iterable[Object], *, are_new: bool = False) -> None:
    """Apply each object that differs, or only create it if its mode is EnsureExists.

    `are_new` saves the reads in a new cluster, which has nothing to compare. Raises Unreachable or APIError.
    """
    for obj in objects:
        _settle(api, obj, is_new=are_new)


def settle_services(api: Api, objects: Iterable[Object]) -> None:
    """Apply only the Services, well before their pods. Raises Unreachable or APIError.

    kube-proxy waits for a while after each change to its rules. Applying the Services early means that this
    delay is over by the time the pods become ready.
    """
    settle(api, (obj for obj in objects if obj["kind"] == "Service"))


def withdraw(api: Api, objects: Iterable[Object]) -> list[str]:
    """Delete the add-on objects that Hardway created, and return notes. Raises Unreachable or APIError.

    The add-on manager would delete them later, when the user may have installed other objects with the same
    names. It would also keep EnsureExists objects, so a StorageClass would outlive its provisioner.
    """
    notes = []
    for obj in objects:
        metadata = obj["metadata"]
        path = f"{collection_path(str(obj['kind']), metadata.get('namespace'))}/{metadata['name']}"
        with unless_gone():
            found = api.get(path)
            if _is_ours(found, obj):
                if metadata["labels"][MODE_LABEL] == ENSURE_EXISTS and found.get("data") != obj.get("data"):
                    notes.append(_save_edits(api, found))
                api.request("DELETE", path, {"preconditions": {"uid": found["metadata"]["uid"]}})
    return notes


def _save_edits(api: Api, edited: Object) -> str:
    """Copy a ConfigMap that the user has edited, because a replacement for the add-on may need its name."""
    name, namespace = f"{o.name(edited)}-edited-{o.uid(edited)[:5]}", o.namespace(edited)
    copy = {"metadata": {"name": name}, "data": edited.get("data")}
    with ignoring(HTTPStatus.CONFLICT):  # an interrupted command has already made the copy
        api.request("POST", collection_path("ConfigMap", namespace), copy)
    return f"Your edits to the ConfigMap {o.key(edited)} are saved in {namespace}/{name}."


def _is_ours(found: Object, manifest: Object) -> bool:
    """Return True if Hardway created this object, and False if it is a user's object with the same name.

    Labels are not enough, because the add-on manager also labels a user's StorageClass.
    """
    managers = {each["manager"] for each in found["metadata"].get("managedFields") or ()}
    has_our_fields = not managers.isdisjoint((FIELD_MANAGER, migration.FIRST_MANAGER))
    return has_our_fields and found.get("provisioner") == manifest.get("provisioner")


def _stored(api: Api, path: str) -> Object | None:
    """Return the object at `path`, or None if there is none. Raises Unreachable or APIError."""
    with unless_gone():
        found: Object = api.get(path)
        return found
    return None


def apply_if_different(api: Api, path: str, obj: Object, manager: str, *, force: bool = True) -> None:
    """Apply an object unless that would change nothing. Raises Unreachable or APIError.

    Even a write that changes nothing goes through admission, and the user's webhooks are down while a cluster
    restarts.
    """
    found = _stored(api, path)
    if found is None or differs(found, obj, manager):
        _apply(api, path, obj, manager, force=force)


def _settle(api: Api, obj: Object, *, is_new: bool) -> None:
    metadata = obj["metadata"]
    collection = collection_path(str(obj["kind"]), metadata.get("namespace"))
    path = f"{collection}/{urllib.parse.quote(str(metadata['name']))}"
    found = None if is_new else _stored(api, path)
    is_created_once = metadata["labels"][MODE_LABEL] == ENSURE_EXISTS
    if found is None and is_created_once:
        with ignoring(HTTPStatus.CONFLICT):  # the add-on manager was faster
            api.request("POST", f"{collection}?{AS_MANAGER}", obj)
    elif found is not None and is_created_once:
        _follow_domain(api, path, _with_hint(api, path, found, obj), obj)
    elif found is None or differs(_taken_over(api, path, found), obj, FIELD_MANAGER):
        _apply(api, path, obj, FIELD_MANAGER, force=True)


def _taken_over(api: Api, path: str, found: Object) -> Object:
    """Transfer the fields that an early release wrote to the add-on manager, and return the object."""
    if entries := migration.addon_fields(found["metadata"].get("managedFields") or (), FIELD_MANAGER):
        metadata = {"managedFields": entries, "resourceVersion": found["metadata"]["resourceVersion"]}
        found = api.request("PATCH", path, {"metadata": metadata}, MERGE)
    return found


def _with_hint(api: Api, path: str, found: Object, obj: Object) -> Object:
    """Add the Helm hint annotation to an object of ours that lacks it, and return the object."""
    hint = o.annotations_of(obj).get(HINT_FOR_HELM)
    if hint and _is_ours(found, obj) and HINT_FOR_HELM not in o.annotations_of(found):
        patch = {"metadata": {"annotations": {HINT_FOR_HELM: hint}}}
        found = api.request("PATCH", f"{path}?{AS_MANAGER}", patch, MERGE)
    return found


def _follow_domain(api: Api, path: str, found: Object, obj: Object) -> None:
    """Update the Corefile after the cluster domain has changed, keeping the user's edits."""
    domain = o.annotations_of(obj).get(CLUSTER_DOMAIN)
    if not domain:
        return
    former = o.annotations_of(found).get(CLUSTER_DOMAIN, domain)
    if former == domain:
        return
    end_of_a_name = re.compile(rf"(?<![\w-]){re.escape(former)}(?!\.?[\w-])")
    data = {key: end_of_a_name.sub(domain, text) for key, text in (found.get("data") or {}).items()}
    version = found["metadata"]["resourceVersion"]
    patch = {"metadata": {"annotations": {CLUSTER_DOMAIN: domain}, "resourceVersion": version}, "data": data}
    api.request("PATCH", f"{path}?{AS_MANAGER}", patch, MERGE)


def _apply(api: Api, path: str, obj: Object, manager: str, *, force: bool) -> None:
    api.request("PATCH", f"{path}?fieldManager={manager}{'&force=true' if force else ''}", obj, APPLY)
