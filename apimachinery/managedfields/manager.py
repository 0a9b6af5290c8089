"""The two operations on field ownership: `update`, and server-side apply (`apply`).

The rules are those of KEP-555 and of `structured-merge-diff`, package merge:

- An update owns every field that it adds or changes. The previous owner loses the field. A
  removed field has no owner.
- An apply owns exactly the fields in its configuration. If it changes a field that another manager owns, this
  is a conflict, unless it is forced. If the value is the same, both own the field. A field that it applied
  before and that is no longer in the configuration is removed, unless another manager owns it too.
- An update's entry gets the time of the write whenever the write changes one of its fields, even if the set
  of fields stays the same (`managedFieldsUpdater` of k8s.io/apimachinery). A write that changes nothing keeps
  all times (`keep_times`), so nothing is stored.
- An object without managed fields gets none until the first apply. Then
  `before-first-apply` owns all its fields.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass, replace
from typing import Any

import orjson

from apimachinery import errors
from apimachinery.errors import Cause, StatusError
from apimachinery.managedfields import fieldset, owners, typecheck, walk
from apimachinery.managedfields.fieldset import FieldSet
from apimachinery.managedfields.owners import APPLY, UPDATE, Manager, Owned, Owners
from apimachinery.managedfields.types import Type, of_kind
from apimachinery.managedfields.walk import Comparison
from apimachinery.objects import Object
from apimachinery.templatecache import TemplateCache

# Returns the kind's type in another API version; None if the version is unknown.
TypeIn = Callable[[str], Type | None]

BEFORE_FIRST_APPLY = "before-first-apply"
LAST_APPLIED = "kubectl.kubernetes.io/last-applied-configuration"
LAST_APPLIED_LIMIT = 256 * 1024  # bytes; a larger annotation is left out
KUBECTL = "kubectl"
NOBODYS = "clusterName creationTimestamp generation managedFields name namespace resourceVersion selfLink uid"
# Fields that nobody owns: they identify the object or belong to the server.
STRIPPED: FieldSet = {
    "f:apiVersion": {},
    "f:kind": {},
    "f:metadata": {".": {}, **{"f:" + name: {} for name in NOBODYS.split()}},
}
_NOBODYS = frozenset(NOBODYS.split())
NOTHING: FieldSet = {}
_first_entries_of_pods = TemplateCache()


def _no_other_version(_version: str) -> None:
    return None


@dataclass(slots=True)
class Write:
    """The manager of a write, and its subresource and time.

    `kind` and `api_version` are those of the objects. `ignored` are fields that this kind of write cannot
    change (`status` for the object, `spec` for its status). It never owns them. `may_misfit` is for custom
    resources: their decoding, unlike that of built-in kinds, does not make sure that they fit their type.
    """

    kind: Type
    api_version: str
    manager: str
    now: str
    subresource: str = ""
    ignored: FieldSet | None = None
    type_in: TypeIn = _no_other_version
    may_misfit: bool = False
    converts_exactly: bool = False  # a custom resource has the same fields in all its versions
    ignores_in_all_versions: bool = False  # else `ignored` holds only in `api_version`
    refuses_unknown_versions: bool = False  # else a manager whose version is unknown is dropped

    def as_manager(self, operation: str) -> Manager:
        known = self.api_version if operation == UPDATE else ""
        return Manager(self.manager or owners.UNKNOWN, operation, known, self.subresource)


def update(write: Write, live: Object | None, new: Object) -> Object:
    """The new object with updated managedFields. `live` is None at a creation.

    An update never fails because of its owners. If they cannot be computed, the stored ones stay.
    """
    if live is None and not _of(new):
        return with_entries(new, None if _misfit(write, new) else _first_entries(write, new))
    current = _of(live)
    entries = _chosen(current, _of(new), bool(write.subresource))
    known = owners.decode(entries) or {}
    if live is not None and not known:
        return with_entries(new, None)
    unknown = _unknown_versions(write, known)
    is_unusable = _misfit(write, new) or _misfit_in_other_version(write, known, new)
    new = with_entries(new, current)  # the entries themselves are no change
    if is_unusable or (unknown and write.refuses_unknown_versions):
        return new
    after = _updated(
        write, _without_unsent(live, new) if live else {}, new, _without_versions(known, unknown)
    )
    if after is known and entries is current:
        return new
    return with_entries(new, owners.encode(owners.capped(after), known, entries))


def _without_unsent(live: Object, new: Object) -> Object:
    """A manifest lacks the server's metadata, which nobody owns. Equal metadata is much faster to compare."""
    sent = new["metadata"]
    if "uid" in sent:
        return live
    kept = {name: value for name, value in metadata_of(live).items() if name in sent or name not in _NOBODYS}
    return {**live, "metadata": kept}


def _unknown_versions(write: Write, known: Owners) -> list[str]:
    """The API versions of managers that the kind lacks."""
    others = {owned.api_version for owned in known.values() if owned.api_version != write.api_version}
    return sorted(version for version in others if write.type_in(version) is None)


def _without_versions(known: Owners, versions: list[str]) -> Owners:
    if not versions:
        return known
    return {manager: owned for manager, owned in known.items() if owned.api_version not in versions}


def _misfit(write: Write, obj: Object) -> str:
    """Why a whole object does not fit its type; "" if it does."""
    if write.may_misfit:
        try:
            typecheck.check(write.kind, obj, allow_duplicates=True)
        except typecheck.Untypable as error:
            return str(error)
    return ""


def _misfit_in_other_version(write: Write, known: Owners, obj: Object) -> tuple[str, str] | None:
    """A version of some manager whose type the object does not fit, and the reason. Duplicates count here."""
    if not write.converts_exactly:
        return None
    for version in sorted({owned.api_version for owned in known.values()} - {write.api_version}):
        if (kind := write.type_in(version)) is not None:
            try:
                typecheck.check(kind, obj)
            except typecheck.Untypable as error:
                return version, str(error)
    return None


def _first_entries(write: Write, new: Object) -> list[Object]:
    """The entries of a new object without other managers: the writer owns all that it has set."""
    ownable, metadata = dict(new), metadata_of(new)
    for name in ("apiVersion", "kind", "metadata"):
        ownable.pop(name, None)
    if not _NOBODYS.issuperset(metadata):
        ownable["metadata"] = {name: value for name, value in metadata.items() if name not in _NOBODYS}
    if write.kind is of_kind("", "v1", "Pod"):
        # The time is in whole seconds, so a rollout computes this once a second.
        key = orjson.dumps([write.manager, write.now, write.subresource, write.ignored, ownable])
        entry = _first_entries_of_pods.get(key, lambda: _entry_for_all_fields(write, ownable))
    else:
        entry = _entry_for_all_fields(write, ownable)
    return [entry] if entry["fieldsV1"] else []


def _entry_for_all_fields(write: Write, ownable: Object) -> Object:
    fields = walk.fields_of_new(write.kind, ownable)
    if "metadata" in ownable:
        fields = fieldset.difference(fields, STRIPPED)
    if write.ignored:
        fields = fieldset.recursive_difference(fields, write.ignored)
    return owners.encode_one(write.as_manager(UPDATE), Owned(fields, write.api_version, write.now))


def _chosen(live: Any, new: Any, from_live: bool) -> Any:
    """The entries before a write. A client may edit them, except through a subresource.
    An empty list, or invalid entries, come from a client that does not know the field; the
    live entries are kept then.
    """
    if from_live or not new or new is live or new == live:
        return live
    if owners.is_reset(new):
        return ()
    return new if owners.are_valid(new) else live


def _updated(write: Write, live: Object, new: Object, known: Owners) -> Owners:
    changes = walk.compare(write.kind, live, new)
    # Most writes ignore fields only in their own version. So a manager of another one can lose them.
    concerns_other_versions = write.converts_exactly and bool(changes)
    if write.ignored:
        changes = changes.without(write.ignored)
    if not changes and not concerns_other_versions:
        return known
    taken = fieldset.difference(changes.changed, STRIPPED)
    me = write.as_manager(UPDATE)
    after, _ = _take(write, known, changes, live, new, me if taken else None)
    if taken:
        before = known.get(me)
        # The writer keeps its previous fields, except removed ones.
        mine = fieldset.difference(before.fields, changes.removed) if before else NOTHING
        after[me] = Owned(fieldset.union(mine, taken), write.api_version, write.now)
    return after


Conflicts = dict[Manager, FieldSet]


def _take(
    write: Write, known: Owners, changes: Comparison, live: Object, new: Object, spared: Manager | None
) -> tuple[Owners, Conflicts]:
    """The owners after a write, and the fields that each manager lost.
    Changed fields are taken from all managers except `spared`; removed fields have no owner.
    """
    versions: dict[str, Comparison] = {write.api_version: changes}
    after: Owners = {}
    lost: Conflicts = {}
    for manager, owned in known.items():
        if manager == spared:
            after[manager] = owned
            continue
        if owned.api_version not in versions:
            versions[owned.api_version] = _in_version(write, owned.api_version, live, new)
        seen = versions[owned.api_version]
        taken = fieldset.intersection(owned.fields, seen.changed)
        if taken:
            lost[manager] = taken
        rest = fieldset.difference(fieldset.difference(owned.fields, taken), seen.removed)
        if rest:
            after[manager] = owned.with_fields(rest)
    return after, lost


def _in_version(write: Write, version: str, live: Object, new: Object) -> Comparison:
    kind = write.type_in(version)
    assert kind is not None, "managers of unknown versions were dropped"
    changes = walk.compare(kind, live, new)
    return changes.without(write.ignored) if write.ignored and write.ignores_in_all_versions else changes


# -- apply --------------------------------------------------------------------------------------------------


def apply(write: Write, live: Object, config: Object, *, force: bool) -> Object:
    """The live object with the configuration applied. `live` is empty if the object does not exist.

    Raises 400 if the configuration has managedFields, 500 if it does not fit its type or a manager's version
    is refused, and 409 with one FieldManagerConflict cause for each field.
    """
    if _of(config) is not None:
        raise errors.bad_request("metadata.managedFields must be nil")
    known = owners.decode(_of(live))
    if known is None:
        raise errors.internal_error("failed to decode managed fields")
    if not known and live:
        known = _owners_before_first_apply(write, live)
    new, after, lost = _applied(write, live, config, known)
    if lost and not force:
        lost = _not_excused(write, live, lost)
        if lost:
            raise _conflict(lost)
    new = _with_last_applied(new, config) if write.manager == KUBECTL else new
    return with_entries(new, owners.encode(after, known, _of(live)))


def _owners_before_first_apply(write: Write, live: Object) -> Owners:
    if why := _misfit(write, live):
        what = f"failed to convert new object ({_identity(write, live)}) to smd typed"
        raise errors.status(500, "", f"failed to create manager for existing fields: {what}: {why}")
    # For `scale` we get the whole object, whose other fields were not written through it.
    subresource = "" if write.subresource == "scale" else write.subresource
    return _updated(replace(write, manager=BEFORE_FIRST_APPLY, subresource=subresource), {}, live, {})


def _applied(write: Write, live: Object, config: Object, known: Owners) -> tuple[Object, Owners, Conflicts]:
    me = write.as_manager(APPLY)
    claimed = _claimed_by(write, config)
    unknown = _unknown_versions(write, known)
    if unknown and write.refuses_unknown_versions:
        raise errors.status(500, "", f"request to convert CR to an invalid group/version: {unknown[0]}")
    known = _without_versions(known, unknown)
    reconciled = {
        manager: owned.with_fields(walk.collapsed(write.kind, owned.fields))
        if owned.api_version == write.api_version
        else owned
        for manager, owned in known.items()
    }
    merged = walk.merge(write.kind, live, config)
    last = reconciled.get(me)
    claims = {**reconciled, me: Owned(claimed, write.api_version, write.now)}
    _check_other_versions(write, claims, merged, prunes=last is not None)
    new = _pruned(write, merged, claims, last) if last else merged
    changes = walk.compare(write.kind, live, new)
    if write.ignored:
        changes = changes.without(write.ignored)
    after, lost = _take(write, claims, changes, live, new, me)
    mine = fieldset.difference(claimed, STRIPPED)
    if mine:
        # An apply that changes no value keeps the time of its entry, and so the object's resourceVersion.
        time = known[me].time if me in known and not changes else write.now
        after[me] = Owned(mine, write.api_version, time)
    else:
        after.pop(me, None)
    return new, after, lost


def _claimed_by(write: Write, config: Object) -> FieldSet:
    """The fields that an apply of this configuration owns. Raises 500 if it does not fit its type."""
    try:
        claimed = walk.fields_of(write.kind, config)
    except typecheck.Untypable as error:
        # Kubernetes reports this mistake of the client as a server error.
        what = f"failed to create typed patch object ({_identity(write, config)})"
        raise errors.status(500, "", f"{what}: {error}") from None
    return fieldset.recursive_difference(claimed, write.ignored) if write.ignored else claimed


def _check_other_versions(write: Write, claims: Owners, merged: Object, *, prunes: bool) -> None:
    """Raise a 500 if conflicts with the managers of another version cannot be found."""
    if misfit := _misfit_in_other_version(write, claims, merged):
        version, why = misfit
        step = "failed to convert new object"
        if prunes:
            step = "failed to prune fields: failed add back owned items: "
            step += f"failed to convert merged object at version {version}"
        raise errors.status(500, "", f"{step}: {why}")


def _pruned(write: Write, merged: Object, claims: Owners, last: Owned) -> Object:
    """Remove fields that this manager applied last time and that no manager claims now."""
    kind = write.kind
    if not fieldset.difference(last.fields, claims[write.as_manager(APPLY)].fields):
        return merged
    of_last = walk.with_structs(kind, last.fields)
    claimed_by_version: dict[str, FieldSet] = {last.api_version: {}}
    for owned in claims.values():
        others = claimed_by_version.get(owned.api_version, NOTHING)
        claimed_by_version[owned.api_version] = fieldset.union(others, owned.fields)
    every = walk.with_structs(kind, _set_of(kind, merged))
    kept = walk.with_structs(kind, _set_of(kind, walk.remove(kind, merged, of_last)))
    # First restore the claimed fields, then those that this manager never owned.
    for claimed in claimed_by_version.values():
        wanted = fieldset.union(kept, walk.with_structs(kind, claimed))
        restored = walk.remove(kind, merged, fieldset.difference(every, wanted))
        kept = walk.with_structs(kind, _set_of(kind, restored))
    gone = fieldset.intersection(fieldset.difference(every, kept), of_last)
    pruned: Object = walk.remove(kind, merged, gone)
    return pruned


def _set_of(kind: Type, value: Any) -> FieldSet:
    return walk.fields_of(kind, value, lenient=True) if value else {}


def _identity(write: Write, obj: Object) -> str:
    metadata = metadata_of(obj)
    name = f"{metadata.get('namespace') or ''}/{metadata.get('name') or ''}"
    version = write.api_version if "/" in write.api_version else f"/{write.api_version}"
    return f"{name}; {version}, Kind={obj.get('kind', '')}"


def _not_excused(write: Write, live: Object, lost: Conflicts) -> Conflicts:
    """The conflicts without those over fields that `kubectl apply` wrote itself.
    These come from an upgrade from client-side to server-side apply. The last-applied annotation has
    the values that kubectl wrote. If the object has another value now, another manager has changed
    it, and the conflict stays.
    """
    text = _annotations(live).get(LAST_APPLIED)
    if write.manager != KUBECTL or not text:
        return lost
    try:
        applied = orjson.loads(text)
        own = walk.fields_of(write.kind, applied)
    except ValueError, typecheck.Untypable:
        return lost
    if not isinstance(applied, dict) or applied.get("apiVersion") != write.api_version:
        return lost
    differs = walk.compare(write.kind, applied, live)
    for part in (differs.modified, differs.added, differs.removed):
        own = fieldset.difference(own, part)
    rest = {manager: fieldset.difference(fields, own) for manager, fields in lost.items()}
    return {manager: fields for manager, fields in rest.items() if fields}


def _with_last_applied(new: Object, config: Object) -> Object:
    """Update an existing last-applied annotation when kubectl changes to server-side apply."""
    if LAST_APPLIED not in _annotations(new):
        return new
    metadata = dict(new["metadata"])
    annotations = {name: value for name, value in metadata["annotations"].items() if name != LAST_APPLIED}
    text = _last_applied(config)
    size = sum(len(name) + len(value) for name, value in annotations.items() if isinstance(value, str))
    if size + len(LAST_APPLIED) + len(text) <= LAST_APPLIED_LIMIT:
        annotations[LAST_APPLIED] = text
    return {**new, "metadata": {**metadata, "annotations": annotations}}


def _last_applied(config: Object) -> str:
    """The value of the annotation: the configuration without the annotation itself."""
    metadata = dict(config.get("metadata") or {})
    kept = {name: value for name, value in _annotations(config).items() if name != LAST_APPLIED}
    if "annotations" in metadata:
        metadata["annotations"] = kept
    plain = {**config, "metadata": metadata}
    return orjson.dumps(plain, option=orjson.OPT_SORT_KEYS).decode() + "\n"


def _annotations(obj: Mapping[str, Any]) -> Mapping[str, Any]:
    found = metadata_of(obj).get("annotations")
    return found if isinstance(found, dict) else {}


def _conflict(lost: Conflicts) -> StatusError:
    """A 409 with one cause for each path, sorted by manager."""
    ranked = sorted(lost.items(), key=lambda item: str(item[0]))
    found = [(str(who), fieldset.show(path)) for who, fields in ranked for path in fieldset.paths(fields)]
    causes = [Cause("FieldManagerConflict", f"conflict with {who}", path).as_dict() for who, path in found]
    if len(found) == 1:
        text = f"Apply failed with 1 conflict: conflict with {found[0][0]}: {found[0][1]}"
    else:
        lines = []
        for who in dict.fromkeys(name for name, _ in found):
            lines.append(f"conflicts with {who}:")
            lines += [f"- {path}" for name, path in found if name == who]
        text = f"Apply failed with {len(found)} conflicts: " + "\n".join(lines)
    return errors.status(409, "Conflict", text, details={"causes": causes})


# -- entries in objects -------------------------------------------------------------------------------------


def _of(obj: Object | None) -> Any:
    return metadata_of(obj).get("managedFields") if obj else None


def metadata_of(obj: Mapping[str, Any]) -> Mapping[str, Any]:
    """The metadata of an object that may be invalid; empty if it is not a map."""
    found = obj.get("metadata")
    return found if isinstance(found, dict) else {}


def with_entries(obj: Object, entries: Any) -> Object:
    """The object with these managedFields. Without entries, the field is removed."""
    metadata = obj.get("metadata") or {}
    if metadata.get("managedFields") is entries and entries:
        return obj
    kept = dict(metadata)
    kept.pop("managedFields", None)  # it comes last
    if entries:
        kept["managedFields"] = entries
    return {**obj, "metadata": kept}


def without_entries(obj: Object) -> Object:
    return with_entries(obj, None)


def keep_times(new: Object, old: Object) -> Object:
    """The new object with the old entries, if the two objects differ only in the times of entries.

    Kubernetes does the same before it stores an update (`IgnoreManagedFieldsTimestampsTransformer`): a write
    that changes nothing keeps the resourceVersion.
    """
    if {**new, "metadata": 0} != {**old, "metadata": 0}:
        return new  # the common case
    after, before = _of(new), _of(old)
    if after is before or not after or not before or len(after) != len(before):
        return new
    if any(not _same_but_time(*pair) for pair in zip(after, before, strict=True)):
        return new
    ours, theirs = without_entries(new), without_entries(old)
    return with_entries(new, before) if ours == theirs and walk.same(ours, theirs) else new


def _same_but_time(one: Mapping[str, Any], other: Mapping[str, Any]) -> bool:
    if one is other:
        return True
    names = (one.keys() | other.keys()) - {"time"}
    return all(one.get(name) == other.get(name) for name in names)
