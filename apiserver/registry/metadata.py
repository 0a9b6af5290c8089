"""The metadata rules for all kinds: fields that the server sets at creation and keeps at updates. Pure."""

from __future__ import annotations

from random import Random

from apimachinery import errors, field, meta
from apimachinery import objects as o
from apimachinery.errors import Cause
from apimachinery.field import quote
from apimachinery.kinds.common import restore
from apimachinery.objects import Object
from apimachinery.schema.decode import definition_of
from apimachinery.schema.units import semantically_equal
from apimachinery.scheme import Kind
from apiserver.registry import storageerrors

SYSTEM_FIELDS = ("uid", "creationTimestamp", "deletionTimestamp", "deletionGracePeriodSeconds", "selfLink")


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
    if not kind.namespaced or not namespace:  # a Scale has the scope of its object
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


_GROUPS_WITH_ANY_FINALIZER = (
    "admissionregistration.k8s.io",
    "apiextensions.k8s.io",
    "apiregistration.k8s.io",
    "coordination.k8s.io",
    "node.k8s.io",
    "policy",
)


def causes(obj: Object, kind: Kind) -> list[Cause]:
    """The faults in the object's metadata.
    Most built-in groups require that finalizers have a domain (ValidateFinalizerName in core validation).
    Custom resources may have finalizers without one.
    """
    found = meta.validate_object_meta(obj, kind)
    if hasattr(kind, "schema") or kind.group in _GROUPS_WITH_ANY_FINALIZER or kind.group_resource == "events":
        found = [cause for cause in found if not cause.message.endswith("nor is it fully qualified")]
    if generation := obj["metadata"].get("generation"):
        found += field.at_least("metadata.generation", generation)
    return found


def update_causes(new: Object, old: Object, kind: Kind) -> list[Cause]:
    """The faults in the metadata of an update. Unchanged metadata was checked when it was stored."""
    if {**new["metadata"], "managedFields": None} == {**old["metadata"], "managedFields": None}:
        return []
    found = meta.validate_object_meta_update(new, old)
    only_at_creation = ("metadata.name", "metadata.generateName")
    return found + [cause for cause in causes(new, kind) if cause.field not in only_at_creation]


def drop_duplicate_owners(obj: Object, *, after_admission: bool = False) -> list[str]:
    """Keep one of several equal owner references, and return a warning. Operators often append theirs."""
    references = obj["metadata"].get("ownerReferences") or ()
    if len(references) < 2:
        return []
    duplicates = field.duplicate_indexes(references)
    if not duplicates:
        return []
    obj["metadata"]["ownerReferences"] = [each for at, each in enumerate(references) if at not in duplicates]
    uids = ", ".join(references[at].get("uid", "") for at in sorted(duplicates))
    when = " after mutating admission happens" if after_admission else ""
    return [
        f".metadata.ownerReferences contains duplicate entries{when}; API server dedups owner references "
        "in 1.20+, and may reject such requests as early as 1.24; please fix your requests; "
        f"duplicate UID(s) observed: {uids}"
    ]


def wipe_system_fields(obj: Object) -> None:
    """Drop what only the server may set. A manifest that was exported from a cluster has it."""
    fields = metadata(obj)
    for name in SYSTEM_FIELDS:
        fields.pop(name, None)


def refuse_uid_of_missing_object(kind: Kind, obj: Object, name: str) -> None:
    """A controller names a UID so that its write cannot bring a deleted object back. Raises 409."""
    if uid := o.uid(obj):
        why = f"uid mismatch: the provided object specified uid {uid}, and no existing object was found"
        raise errors.conflict(kind.group, kind.resource, name, why)


def fill_new(kind: Kind, obj: Object, *, now: float, uid: str, rng: Random) -> None:
    """Set name, UID, creation time and generation of a new object. Raises 422 if it cannot get a name."""
    wipe_system_fields(obj)
    fields = obj["metadata"]
    if not fields.get("name"):
        if not fields.get("generateName"):
            name_is_required = meta.validate_object_meta(obj, kind)[0]
            raise errors.invalid(kind.group, kind.kind, "", [name_is_required])
        fields["name"] = meta.generate_name(fields["generateName"], rng)
    fields["uid"] = uid
    fields["creationTimestamp"] = o.format_time(now)
    if kind.strategy.has_generation:
        fields["generation"] = 1


def take_version(obj: Object) -> int:
    """Remove the resourceVersion of a new object and return it; 0 if it has none that counts."""
    version = metadata(obj).pop("resourceVersion", None) or ""
    return int(version) if version.isascii() and version.isdigit() else 0


def check_version(kind: Kind, new: Object, old: Object) -> None:
    """Optimistic concurrency: raises 409 if an update was made from another version than the stored one."""
    name = old["metadata"]["name"]
    version = new["metadata"].get("resourceVersion") or "0"
    if version == old["metadata"]["resourceVersion"]:
        return
    if not (version.isascii() and version.isdigit()):
        raise errors.status(500, "", f"strconv.ParseUint: parsing {quote(version)}: invalid syntax")
    if version.strip("0"):
        raise errors.conflict(kind.group, kind.resource, name, storageerrors.MODIFIED)
    # An update without a version overwrites whatever is stored. Not every kind permits that.
    if not kind.strategy.allow_unconditional_update:
        cause = field.invalid("metadata.resourceVersion", 0, "must be specified for an update")
        raise errors.invalid(kind.group, kind.resource, name, [cause])


def keep_system_fields(new: Object, old: Object) -> None:
    """Take the server's fields from the stored object.

    Another UID or grace period stays, as does the deletionTimestamp of a live object. Validation refuses it.
    """
    fields, stored = new["metadata"], old["metadata"]
    if fields == stored:
        return
    for name in ("resourceVersion", "generation", "creationTimestamp", "selfLink"):
        restore(fields, stored, name)
    if "deletionTimestamp" in stored:
        fields["deletionTimestamp"] = stored["deletionTimestamp"]
    for name in ("uid", "deletionGracePeriodSeconds"):
        if name in stored:
            fields.setdefault(name, stored[name])
    for name in ("labels", "annotations", "finalizers", "ownerReferences"):
        if name in fields and not fields[name]:
            del fields[name]


def bump_generation(kind: Kind, new: Object, old: Object, subresource: str = "") -> None:
    """Increase `metadata.generation` if the desired state has changed."""
    if not kind.strategy.has_generation:
        return
    counts = kind.strategy.generation_counts
    version, states = kind.version, (new, old)
    if kind.conversion_changes_spec and kind.to_storage:  # this version has parts of the spec in annotations
        version, states = kind.stored_version.rpartition("/")[2], (kind.to_storage(new), kind.to_storage(old))
    definition = definition_of(kind.group, version, kind.kind)
    changed = counts != "nothing" and not semantically_equal(
        _desired(states[0]), _desired(states[1]), definition
    )
    if counts == "annotations" and not subresource:
        changed |= o.annotations_of(new) != o.annotations_of(old)
    if changed:
        metadata(new)["generation"] = old["metadata"].get("generation", 0) + 1


def _desired(obj: Object) -> Object:
    if "spec" in obj:
        return {"spec": obj["spec"]}
    return {key: value for key, value in obj.items() if key not in ("metadata", "status")}
