"""How a subresource shows its object to clients and to admission. Pure.

Most show the object itself. `scale` shows every workload as a Scale, so that an autoscaler needs to know none
of their kinds. Upstream: the `ScaleREST` of each workload, and `ScaleHandler` for managedFields.
"""

from __future__ import annotations

from typing import Any, cast

from apimachinery import api, errors, field, objects, selectors
from apimachinery.kinds import common
from apimachinery.managedfields import fieldset, manager, owners
from apimachinery.managedfields.owners import Manager, Owned, Owners
from apimachinery.objects import Object
from apimachinery.scheme import Kind, Scale
from apiserver.registry import deletion
from apiserver.registry.patching import clone

SCALE = Kind(
    group="autoscaling",
    version="v1",
    kind="Scale",
    resource="scale",
    namespaced=True,
    columns=(
        common.NAME,
        common.column("Desired", common.number("spec", "replicas"), "integer"),
        common.column("Available", common.number("status", "replicas"), "integer"),
        common.AGE,
    ),
)
_SHOWN_METADATA = ("name", "namespace", "uid", "resourceVersion", "creationTimestamp")
_REPLICAS_IN_SCALE = ("f:spec", "f:replicas")


class View:
    """The object as it is."""

    kind: Kind | None = None
    """The kind that is shown, if it is not that of the object."""

    def show(self, kind: Kind, obj: Object) -> Object:
        return obj

    def for_get(self, kind: Kind, obj: Object) -> Object:
        """Like `show`, but it may refuse an object that only a write can complete."""
        return self.show(kind, obj)

    def for_update(self, kind: Kind, obj: Object) -> Object:
        """Like `show`, with the owners of the shown fields."""
        return obj

    def to_object(self, kind: Kind, wanted: Object, old: Object) -> Object:
        """The new state of the object, from the wanted state of its view."""
        return wanted


class ScaleView(View):
    kind = SCALE

    def show(self, kind: Kind, obj: Object) -> Object:
        paths = kind.scale or Scale()
        status: api.ScaleStatus = {"replicas": _get(obj, paths.status_replicas) or 0}
        if selector := _selector_text(_get(obj, paths.selector)):
            status["selector"] = selector
        replicas = _get(obj, paths.spec_replicas)
        return {
            "kind": SCALE.kind,
            "apiVersion": SCALE.api_version,
            "metadata": {name: obj["metadata"][name] for name in _SHOWN_METADATA if name in obj["metadata"]},
            "spec": {"replicas": replicas} if replicas else {},
            "status": status,
        }

    def for_get(self, kind: Kind, obj: Object) -> Object:
        # An autoscaler would take 0 replicas to mean that scaling is turned off, and hide the mistake.
        path = (kind.scale or Scale()).spec_replicas
        if kind.is_custom and _get(obj, path) is None:
            raise errors.internal_error(f'the spec replicas field "{path}" does not exist')
        return self.show(kind, obj)

    def for_update(self, kind: Kind, obj: Object) -> Object:
        of_scale: Owners = {}
        for who, owned in _owners_of(obj).items():
            path = _replicas_path(kind, owned.api_version)
            if path and fieldset.has(owned.fields, path):
                replicas = Owned(fieldset.of([_REPLICAS_IN_SCALE]), SCALE.api_version, owned.time)
                of_scale[_in_version(who, SCALE)] = replicas
        return _with_owners(self.show(kind, obj), of_scale)

    def to_object(self, kind: Kind, wanted: Object, old: Object) -> Object:
        """Raises 422 for an invalid Scale, and 409 for that of another object."""
        scale = cast("api.Scale", wanted)
        replicas = scale.get("spec", {}).get("replicas", 0)
        # The validation of a custom resource checks the number later.
        if not kind.is_custom and (causes := list(field.at_least("spec.replicas", replicas))):
            raise errors.invalid(SCALE.group, SCALE.kind, objects.name(old), causes)
        deletion.check_preconditions(kind, old, objects.uid(scale))
        new = clone(old)
        _put(new, (kind.scale or Scale()).spec_replicas, replicas)
        version = scale["metadata"].get("resourceVersion")
        if version not in (None, "0"):  # without one, the write is unconditional for every kind
            new["metadata"]["resourceVersion"] = version
        return _with_owners(new, _merge_owners(kind, _owners_of(old), _owners_of(wanted)))


_WHOLE_OBJECT = View()
_VIEWS = {"scale": ScaleView()}


def of(subresource: str) -> View:
    return _VIEWS.get(subresource, _WHOLE_OBJECT)


def _merge_owners(kind: Kind, of_object: Owners, of_scale: Owners) -> Owners:
    """The owners of an object, where those of its Scale decide who owns the replicas."""
    claimants = [who for who, owned in of_scale.items() if fieldset.has(owned.fields, _REPLICAS_IN_SCALE)]
    merged: Owners = {}
    for who, owned in of_object.items():
        path = _replicas_path(kind, owned.api_version)
        if path is None:
            continue  # the kind no longer has this manager's version
        if not fieldset.has(owned.fields, path):
            merged[who] = owned
        elif _in_version(who, SCALE) in claimants:
            claimants.remove(_in_version(who, SCALE))
            merged[who] = owned
        elif rest := fieldset.difference(owned.fields, fieldset.of([path])):
            merged[who] = owned.with_fields(rest)
    own_path = _replicas_path(kind, kind.api_version)
    assert own_path
    for who in claimants:  # as in Kubernetes, a new owner's entry has no time
        merged[_in_version(who, kind)] = Owned(fieldset.of([own_path]), kind.api_version)
    return merged


def _replicas_path(kind: Kind, api_version: str) -> fieldset.Path | None:
    """Where a version of a kind has its replicas. Empty if it has no `scale`, and None if it is unknown."""
    scales = kind.scales or {kind.api_version: kind.scale or Scale()}
    if api_version not in scales:
        return None
    scale = scales[api_version]
    return tuple(map(fieldset.field, _split(scale.spec_replicas))) if scale else ()


def _in_version(who: Manager, kind: Kind) -> Manager:
    """The version is a part of an updater's identity, but not of an applier's."""
    return who._replace(api_version=kind.api_version) if who.api_version else who


def _owners_of(obj: Object) -> Owners:
    return owners.decode(objects.meta(obj).get("managedFields")) or {}


def _with_owners(obj: Object, new_owners: Owners) -> Object:
    entries = owners.encode(new_owners, {}, None)
    return manager.with_entries(obj, entries)


def _selector_text(selector: Any) -> str:
    """A custom resource has a text, a ReplicationController plain labels, and the others a LabelSelector."""
    if not isinstance(selector, dict):
        return selector if isinstance(selector, str) else ""
    if any(isinstance(selector.get(key), (dict, list)) for key in ("matchLabels", "matchExpressions")):
        return selectors.format_label_selector(selector)
    return str(selectors.from_set(selector))


def _split(path: str) -> list[str]:
    return path.lstrip(".").split(".")


def _get(obj: Object, path: str) -> Any:
    return objects.dig(obj, *_split(path))


def _put(obj: Object, path: str, replicas: int) -> None:
    *parents, last = _split(path)
    for name in parents:
        obj = obj.setdefault(name, {})
        if not isinstance(obj, dict):  # the schema of a custom resource may allow anything there
            raise errors.bad_request(f"{path} cannot be set, because {name} is not an object")
    obj[last] = replicas
