"""An API object and its parts: metadata, times, owners and conditions. Pure.

Objects in informer stores are shared. So no function changes its argument. Functions that "change" something
return a copy of the path that they touch, and share the rest.

The overloads keep the types of `apimachinery.api`: `spec` of a Pod is a PodSpec, and of an Object an Object.
"""

# A Pod is an AnyObject too, so the overloads overlap. Both return the same dict.
# mypy: disable-error-code="overload-overlap"

from __future__ import annotations

import datetime
import functools
from collections.abc import Iterable, Mapping, Sequence
from typing import Any, cast, overload

from apimachinery.api import HasConditions, HasMetadata, HasSpec, HasStatus, ObjectMeta, OwnerReference

Object = dict[str, Any]
"""An object of any kind, or a part of one, in the form of its JSON."""
AnyObject = Mapping[str, Any]
"""The type for a parameter that is only read. It accepts an Object as well as a Pod or a Node."""

MAX_DEPTH = 200
"""The deepest nesting of a JSON or YAML document."""


@overload
def meta(obj: HasMetadata) -> ObjectMeta: ...
@overload
def meta(obj: AnyObject) -> Object: ...
def meta(obj: AnyObject) -> Any:
    """`metadata`, or an empty mapping."""
    return obj.get("metadata") or {}


@overload
def spec[Part](obj: HasSpec[Part]) -> Part: ...
@overload
def spec(obj: AnyObject) -> Object: ...
def spec(obj: AnyObject) -> Any:
    """`spec`, or an empty mapping."""
    return obj.get("spec") or {}


@overload
def status[Part](obj: HasStatus[Part]) -> Part: ...
@overload
def status(obj: AnyObject) -> Object: ...
def status(obj: AnyObject) -> Any:
    """`status`, or an empty mapping."""
    return obj.get("status") or {}


def name(obj: AnyObject) -> str:
    return str(meta(obj).get("name", ""))


def namespace(obj: AnyObject) -> str:
    return str(meta(obj).get("namespace", ""))


def uid(obj: AnyObject) -> str:
    return str(meta(obj).get("uid", ""))


def labels(obj: AnyObject) -> Mapping[str, str]:
    return meta(obj).get("labels") or {}


def annotations_of(obj: AnyObject) -> Mapping[str, str]:
    return meta(obj).get("annotations") or {}


def finalizers(obj: AnyObject) -> Sequence[str]:
    return meta(obj).get("finalizers") or ()


@overload
def owner_references(obj: HasMetadata) -> Sequence[OwnerReference]: ...
@overload
def owner_references(obj: AnyObject) -> Sequence[Object]: ...
def owner_references(obj: AnyObject) -> Any:
    return meta(obj).get("ownerReferences") or ()


def generation(obj: AnyObject) -> int:
    return int(meta(obj).get("generation") or 0)


def revision_of(obj: AnyObject) -> int:
    """`metadata.resourceVersion` as etcd's revision; 0 when it is absent."""
    return int(meta(obj).get("resourceVersion") or 0)


def preconditions(obj: AnyObject) -> dict[str, str]:
    """The fields that restrict a patch or a delete to exactly this version of the object."""
    return {"uid": uid(obj), "resourceVersion": meta(obj)["resourceVersion"]}


def is_terminating(obj: AnyObject) -> bool:
    """True once deletion was requested."""
    return bool(meta(obj).get("deletionTimestamp"))


def is_finished(pod: AnyObject) -> bool:
    """True for Succeeded or Failed pods: their containers will not run again."""
    return status(pod).get("phase") in ("Succeeded", "Failed")


def key(obj: AnyObject) -> str:
    """The key in stores and work queues: `namespace/name`, or `name` for a cluster-scoped object."""
    fields = meta(obj)  # read once, because informers call this for every event
    within, own = fields.get("namespace"), fields.get("name", "")
    return f"{within}/{own}" if within else str(own)


def split_key(text: str) -> tuple[str, str]:
    """`namespace/name` -> (namespace, name); a cluster-scoped key has an empty namespace."""
    left, slash, right = text.partition("/")
    return (left, right) if slash else ("", left)


def dig(obj: Any, *path: str) -> Any:
    """The value at a path of keys; None if any of them is missing."""
    for part in path:
        if obj is None or not isinstance(obj, (dict, Mapping)):  # the check for an abstract class is slow
            return None
        obj = obj.get(part)
    return obj


def replicas(obj: AnyObject) -> int:
    """`spec.replicas`; 1 when absent, like the API's default."""
    value = spec(obj).get("replicas")
    return 1 if value is None else int(value)


def pod_cidrs(node: AnyObject) -> list[str]:
    """`spec.podCIDRs` of a Node, or the single `spec.podCIDR`."""
    found = spec(node)
    return found.get("podCIDRs") or ([found["podCIDR"]] if found.get("podCIDR") else [])


# -- times ---------------------------------------------------------------------------------------------------


def parse_time(text: str | None) -> float:
    """The Unix seconds of an RFC 3339 time; 0.0 when absent. Raises ValueError if the text is not valid."""
    if text is None:
        return 0.0
    moment = datetime.datetime.fromisoformat(text)
    if moment.tzinfo is None or "T" not in text:
        raise ValueError(f"not an RFC 3339 time: {text!r}")
    return moment.timestamp()


def format_time(seconds: float) -> str:
    """Unix seconds in the format of `metav1.Time`: whole seconds, UTC."""
    return _format(int(seconds))


@functools.lru_cache(64)  # the same second is often formatted for many objects
def _format(seconds: int) -> str:
    return datetime.datetime.fromtimestamp(seconds, datetime.UTC).strftime("%Y-%m-%dT%H:%M:%SZ")


def format_micro_time(seconds: float) -> str:
    """Unix seconds in the format of `metav1.MicroTime`: six decimals, UTC."""
    moment = datetime.datetime.fromtimestamp(seconds, datetime.UTC)
    return moment.strftime("%Y-%m-%dT%H:%M:%S.%fZ")


def created_at(obj: AnyObject) -> float:
    return parse_time(meta(obj).get("creationTimestamp"))


def changed_at(obj: AnyObject) -> float:
    """Find the time of the last write to an object."""
    writes = (parse_time(each.get("time")) for each in meta(obj).get("managedFields") or ())
    return max([created_at(obj), *writes])


# -- owners --------------------------------------------------------------------------------------------------


@overload
def controller_of(obj: HasMetadata) -> OwnerReference | None: ...
@overload
def controller_of(obj: AnyObject) -> Object | None: ...
def controller_of(obj: AnyObject) -> Any:
    """The reference to the owner that controls this object, if any. At most one has `controller: true`."""
    return next((ref for ref in owner_references(obj) if ref.get("controller")), None)


def is_controlled_by(obj: AnyObject, owner: AnyObject) -> bool:
    ref = controller_of(obj)
    return ref is not None and ref.get("uid") == uid(owner)


@overload
def owner_reference(owner: HasMetadata, api_version: str, kind: str) -> OwnerReference: ...
@overload
def owner_reference(owner: AnyObject, api_version: str, kind: str) -> Object: ...
def owner_reference(owner: AnyObject, api_version: str, kind: str) -> Any:
    """A controlling reference to `owner`. `kind` is a parameter because items of a list have none."""
    return {
        "apiVersion": api_version,
        "kind": kind,
        "name": name(owner),
        "uid": uid(owner),
        "controller": True,
        "blockOwnerDeletion": True,
    }


# -- conditions ----------------------------------------------------------------------------------------------


@overload
def condition[Part](obj: HasStatus[HasConditions[Part]], kind: str) -> Part | None: ...
@overload
def condition(obj: AnyObject, kind: str) -> Object | None: ...
def condition(obj: AnyObject, kind: str) -> Any:
    """The condition of that type in `status.conditions`."""
    return find_condition(status(obj).get("conditions") or (), kind)


def find_condition[ObjectT: AnyObject](conditions: Iterable[ObjectT], kind: str) -> ObjectT | None:
    return next((c for c in conditions if c.get("type") == kind), None)


def condition_status(obj: AnyObject, kind: str) -> str:
    """ "True", "False", "Unknown", or "" when the condition is absent."""
    found = condition(obj, kind)
    return str(found.get("status", "")) if found else ""


def set_condition[ObjectT: AnyObject](conditions: Sequence[ObjectT], new: ObjectT) -> list[ObjectT]:
    """The conditions with `new` in place of the one of its type, or with `new` added."""
    out = [new if c.get("type") == new["type"] else c for c in conditions]
    return out if find_condition(conditions, new["type"]) else [*out, new]


def set_condition_once[ObjectT: AnyObject](conditions: Sequence[ObjectT], new: ObjectT) -> list[ObjectT]:
    """Return the conditions with `new` added, or in place of the one of its type.

    If one has the same type and status already, it stays and keeps its times.
    """
    found = find_condition(conditions, new["type"])
    if found is not None and found.get("status") == new["status"]:
        return list(conditions)
    return set_condition(conditions, new)


def set_condition_at[ObjectT: AnyObject](
    conditions: Sequence[ObjectT], new: ObjectT, now: float
) -> list[ObjectT]:
    """Like `set_condition`, with a `lastTransitionTime` that changes only when the status does."""
    old = find_condition(conditions, new["type"])
    since = old.get("lastTransitionTime") if old and old.get("status") == new["status"] else format_time(now)
    return set_condition(conditions, edited(new, lastTransitionTime=since))


def drop_condition[ObjectT: AnyObject](conditions: Sequence[ObjectT], kind: str) -> list[ObjectT]:
    return [c for c in conditions if c.get("type") != kind]


# -- copies --------------------------------------------------------------------------------------------------


def edited[ObjectT: AnyObject](obj: ObjectT, **parts: Any) -> ObjectT:
    """A shallow copy with top-level parts replaced."""
    return cast("ObjectT", {**obj, **parts})


def with_status[ObjectT: AnyObject](obj: ObjectT, new_status: AnyObject) -> ObjectT:
    return edited(obj, status=new_status)


def with_metadata[ObjectT: AnyObject](obj: ObjectT, **fields: object) -> ObjectT:
    return edited(obj, metadata={**meta(obj), **fields})


def without_finalizer[ObjectT: AnyObject](obj: ObjectT, finalizer: str) -> ObjectT:
    return with_metadata(obj, finalizers=[each for each in finalizers(obj) if each != finalizer])


def scaled_value(value: int | str | None, total: int, *, round_up: bool) -> int:
    """The absolute number for an int-or-percent (apimachinery `GetScaledValueFromIntOrPercent`).

    Example: "25%" of 10 is 3 when rounded up, else 2. Raises ValueError for a string that
    is not a percentage.
    """
    if value is None:
        return 0
    if isinstance(value, int):
        return value
    if not value.endswith("%"):
        raise ValueError(f"invalid value for IntOrString: {value!r}")
    product = int(value[:-1]) * total
    return -(-product // 100) if round_up else product // 100
