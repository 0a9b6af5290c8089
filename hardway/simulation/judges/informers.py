"""Pure functions that compare the daemons' informers and the API servers' watch caches with etcd's history.

An informer guarantees that its cache equals the state at its resourceVersion, under every fault except an
etcd restore. An incorrect cache may not cause a wrong decision for hours, so the judges inspect the cache
itself.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import NamedTuple

from apimachinery import objects as o
from apimachinery import selectors
from apimachinery.objects import Object
from hardway.simulation.judges.history import History
from hardway.simulation.judges.rules.lifecycle import is_custom, served_versions
from kubeclient.reflector import Selection

DELIVERY = 0.5  # seconds for a change to reach every informer when no fault delays it


class Cache(NamedTuple):
    """The contents of one informer or watch cache."""

    selection: Selection
    revision: int
    versions: Mapping[str, int]
    """The revision of each object, by its key."""


def is_followed(selection: Selection, history: History) -> bool:
    """Return True if an informer's cache can be compared with the history.

    The history contains no Events, and an informer for an API version that is no longer served gets no
    updates.
    """
    resource = selection.gvr
    if is_custom(resource.api_version):
        return resource.api_version in served_versions(history, resource.kind)
    return resource.kind != "Event"


def is_from_before_restore(revision: int, history: History) -> bool:
    is_on_record = history.first_revision <= revision <= history.revision
    return history.restored_at > 0 and not is_on_record


def is_behind(selection: Selection, revision: int, history: History) -> bool:
    if is_from_before_restore(revision, history):
        return True
    missed = history.changes_between(selection.gvr.kind, revision, history.revision)
    overdue = [change for change in missed if change.at < history.now - DELIVERY]
    return bool(overdue) and any(
        _select(selection, [obj for each in overdue for obj in (each.old, each.new) if obj])
    )


def find_stale_object(cache: Cache, history: History, floor: int) -> str | None:
    """Describe one object for which the cache differs from etcd, or return None if no difference is found.

    The cache must include all changes up to the revision `floor`.
    """
    kind, cached = cache.selection.gvr.kind, cache.versions
    revision = max(cache.revision, floor)
    if not history.oldest_revision <= revision <= history.revision:
        return None
    stored = revisions_by_key(_select(cache.selection, history.state_at(kind, revision).values()))
    if cached == stored:
        return None
    key = min(key for key in cached.keys() | stored.keys() if cached.get(key) != stored.get(key))
    ours, theirs = _describe(cached.get(key)), _describe(stored.get(key))
    return f"caches {ours} of {kind} {key}, but at revision {revision} etcd had {theirs}"


def _describe(revision: int | None) -> str:
    return "no version" if revision is None else f"version {revision}"


def revisions_by_key(objects: Iterable[Object]) -> dict[str, int]:
    return {o.key(obj): o.revision_of(obj) for obj in objects}


def _select(selection: Selection, objects: Iterable[Object]) -> Iterable[Object]:
    if selection.namespace:
        objects = [obj for obj in objects if o.namespace(obj) == selection.namespace]
    if selection.label_selector:
        by_labels = selectors.parse_label_selector(selection.label_selector)
        objects = [obj for obj in objects if by_labels.matches(o.labels(obj))]
    if selection.field_selector:
        by_fields = selectors.parse_field_selector(selection.field_selector)
        paths = [requirement.field for requirement in by_fields.requirements]
        objects = [obj for obj in objects if by_fields.matches(_read_fields(obj, paths))]
    return objects


def _read_fields(obj: Object, paths: Iterable[str]) -> dict[str, str]:
    return {path: selectors.scalar(o.dig(obj, *path.split("."))) for path in paths}
