"""Compares the informers of the daemons with the history of etcd. Pure.

An informer promises that its cache is the state at its resourceVersion. That holds under every fault but a
restore. A wrong cache may cause no wrong decision for hours, so the judges look at the cache itself.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import NamedTuple

from apimachinery import objects as o
from apimachinery import selectors
from apimachinery.objects import Object
from hardway.chaos.simulation.judges.history import History
from hardway.chaos.simulation.user.actions import WIDGETS
from kubeclient.reflector import Selection

NOT_IN_HISTORY = ("Event", "Secret")


class Cache(NamedTuple):
    """What one informer holds."""

    selection: Selection
    revision: int
    objects: Sequence[Object]


def find_stale_object(cache: Cache, history: History, floor: int) -> str | None:
    """Describe an object in which the cache is wrong. It must have all changes up to the revision `floor`."""
    kind = cache.selection.gvr.kind
    if kind in NOT_IN_HISTORY:
        return None
    cached = _revisions_by_key(cache.objects)
    if cached == _revisions_by_key(_select(cache.selection, history.all(kind))):
        return None

    # The informer of a version that is no longer served stands still until its owner stops it.
    revision = cache.revision if kind == WIDGETS.kind else max(cache.revision, floor)
    if not history.oldest_revision <= revision <= history.revision:
        return None
    stored = _revisions_by_key(_select(cache.selection, history.state_at(kind, revision).values()))
    for key in sorted(cached.keys() | stored.keys()):
        if cached.get(key) != stored.get(key):
            ours = _describe(cached.get(key))
            theirs = _describe(stored.get(key))
            return f"caches {ours} of {kind} {key}, but at revision {revision} etcd had {theirs}"
    return None


def _describe(revision: int | None) -> str:
    return "no version" if revision is None else f"version {revision}"


def _revisions_by_key(objects: Iterable[Object]) -> dict[str, int]:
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
