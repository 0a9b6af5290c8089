"""Compares the informers of the daemons, and the watch caches of the API servers, with the history. Pure.

An informer promises that its cache is the state at its resourceVersion. That holds under every fault but a
restore. A wrong cache may cause no wrong decision for hours, so the judges look at the cache itself.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import NamedTuple

from apimachinery import objects as o
from apimachinery import selectors
from apimachinery.objects import Object
from hardway.chaos.simulation.judges.history import History
from hardway.chaos.simulation.judges.rules.lifecycle import is_custom, served_versions
from kubeclient.reflector import Selection

DELIVERY = 0.5  # seconds in which a change reaches every informer, while nothing holds it up


class Cache(NamedTuple):
    """What one informer or watch cache holds."""

    selection: Selection
    revision: int
    versions: Mapping[str, int]
    """The revision of each object, by its key."""


def is_followed(selection: Selection, history: History) -> bool:
    """The history has no Events. And the informer of a version that is no longer served stands still."""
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
    """Describe an object in which the cache is wrong. It must have all changes up to the revision `floor`."""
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
