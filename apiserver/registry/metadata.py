"""The metadata rules for all kinds: fields that the server sets at creation and keeps at updates. Pure."""

from __future__ import annotations

from random import Random

from apimachinery import errors, field, meta
from apimachinery import objects as o
from apimachinery.errors import Cause
from apimachinery.field import quote
from apimachinery.objects import Object
from apimachinery.scheme import Kind
from apiserver.registry import storageerrors

SYSTEM_FIELDS = ("uid", "creationTimestamp", "deletionTimestamp", "deletionGracePeriodSeconds", "generation")


def metadata(obj: Object) -> Object:
    """The object's metadata; an empty one is added if it is missing. Raises 400 if it is not a map."""
    value = obj.setdefault("metadata", {})
    if not isinstance(value, dict):
        raise errors.bad_request("metadata: expected an object")
    return value


def check_namespace(kind: Kind, obj: Object, namespace: str) -> None:
    """Set the request's namespace in the object. Raises 400 if the object names another one.
    If the kind has no namespaces, the object loses the one that it names.
    """
    fields = metadata(obj)
    if not kind.namespaced:
        fields.pop("namespace", None)
        return
    given = fields.get("namespace") or namespace
    if given != namespace:
        raise errors.bad_request(
            "the namespace of the provided object does not match the namespace sent on the "
            f"request: {given} != {namespace}"
        )
    fields["namespace"] = namespace


def check_name(obj: Object, name: str) -> None:
    """Check that the name in the body is the one in the URL. Raises 400."""
    given = metadata(obj).get("name")
    if not given:
        raise errors.bad_request(
            f"the name of the object ({name} based on URL) was undeterminable: name must be provided"
        )
    if given != name:
        raise errors.bad_request(
            f"the name of the object ({given}) does not match the name on the URL ({name})"
        )


def causes(obj: Object, kind: Kind) -> list[Cause]:
    """The faults in the object's metadata.
    Only built-in groups require that finalizers have a domain (ValidateFinalizerName in core validation).
    Custom resources and CRDs may have finalizers without one.
    """
    found = meta.validate_object_meta(obj, kind)
    if hasattr(kind, "schema") or kind.group == "apiextensions.k8s.io":
        found = [cause for cause in found if not cause.message.endswith("nor is it fully qualified")]
    return found


def update_causes(new: Object, old: Object, kind: Kind) -> list[Cause]:
    """The faults in the metadata of an update. Unchanged metadata was checked when it was stored."""
    if {**new["metadata"], "managedFields": None} == {**old["metadata"], "managedFields": None}:
        return []
    found = meta.validate_object_meta_update(new, old)
    return found + [cause for cause in causes(new, kind) if cause.field != "metadata.name"]


def fill_new(kind: Kind, obj: Object, *, now: float, uid: str, rng: Random) -> None:
    """Set name, uid, creation time and generation of a new object. System fields set
    by the client are dropped.
    """
    fields = metadata(obj)
    for name in (*SYSTEM_FIELDS, "selfLink"):
        fields.pop(name, None)
    if not fields.get("name") and fields.get("generateName"):
        fields["name"] = meta.generate_name(fields["generateName"], rng)
    fields["uid"] = uid
    fields["creationTimestamp"] = o.format_time(now)
    if kind.strategy.has_generation:
        fields["generation"] = 1


def take_version(obj: Object) -> int:
    """Remove the resourceVersion of a new object and return it; 0 if it has none that counts."""
    version = metadata(obj).pop("resourceVersion", None) or ""
    return int(version) if version.isascii() and version.isdigit() else 0


def keep_stored(kind: Kind, new: Object, old: Object, *, patched: bool = False) -> None:
    """Take the fields that an update cannot change from the stored object.
    Raises 409 if the update was meant for another object. A patch that changes the uid is a 422.
    """
    fields, stored = metadata(new), old["metadata"]
    if fields == stored:
        return
    uid = fields.get("uid")
    if uid and uid != stored["uid"]:
        if patched:
            cause = field.immutable("metadata.uid", uid)
            raise errors.invalid(kind.group, kind.kind, stored["name"], [cause])
        why = f"Precondition failed: UID in precondition: {uid}, UID in object meta: {stored['uid']}"
        raise errors.conflict(kind.group, kind.resource, stored["name"], why)
    version = fields.get("resourceVersion")
    if version and not (version.isascii() and version.isdigit()):
        raise errors.status(500, "", f"strconv.ParseUint: parsing {quote(version)}: invalid syntax")
    if version and int(version) and version != stored["resourceVersion"]:
        raise errors.conflict(kind.group, kind.resource, stored["name"], storageerrors.MODIFIED)
    for name in SYSTEM_FIELDS:
        if name in stored:
            fields[name] = stored[name]
        else:
            fields.pop(name, None)
    fields["resourceVersion"] = stored["resourceVersion"]
    if "generateName" in stored:
        fields.setdefault("generateName", stored["generateName"])
    for name in ("labels", "annotations", "finalizers", "ownerReferences"):
        if name in fields and not fields[name]:
            del fields[name]


def bump_generation(kind: Kind, new: Object, old: Object, subresource: str = "") -> None:
    """Increase `metadata.generation` if the desired state has changed."""
    if not kind.strategy.has_generation:
        return
    counts = kind.strategy.generation_counts
    changed = _desired(new) != _desired(old) and counts != "nothing"
    if counts == "annotations" and not subresource:
        changed |= o.annotations_of(new) != o.annotations_of(old)
    if changed:
        metadata(new)["generation"] = old["metadata"].get("generation", 0) + 1


def _desired(obj: Object) -> Object:
    if "spec" in obj:
        return {"spec": obj["spec"]}
    return {key: value for key, value in obj.items() if key not in ("metadata", "status")}


_WITH_STATUS = ("managedFields", "resourceVersion")


def own_status(kind: Kind, new: Object, old: Object, subresource: str) -> None:
    """Separate object and status: an update of the object keeps the status, an update
    of `status` keeps the rest.
    """
    if "status" not in kind.subresources:
        return
    if subresource in ("status", "approval"):
        for name in [name for name in new if name not in ("metadata", "status")]:
            del new[name]
        new.update({name: value for name, value in old.items() if name not in ("metadata", "status")})
        if kind.is_custom:  # only the status changes
            own = {name: value for name, value in metadata(new).items() if name in _WITH_STATUS}
            new["metadata"] = {**old["metadata"], **own}
            _keep_or_drop(new["metadata"], own, "managedFields")
        _keep_or_drop(metadata(new), old["metadata"], "ownerReferences")
    elif not subresource:
        _keep_or_drop(new, old, "status")


def _keep_or_drop(new: Object, old: Object, name: str) -> None:
    if name in old:
        new[name] = old[name]
    else:
        new.pop(name, None)
