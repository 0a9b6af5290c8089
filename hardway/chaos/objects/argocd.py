"""Interprets Argo CD's annotations. A chaos run honours the two for which Helm's behaviour would mislead.

A run does not implement sync phases or waves, so it does not judge the upgrade of objects that have such
annotations.
"""

from __future__ import annotations

from apimachinery import objects as o
from apimachinery.objects import Object
from hardway.chaos.running.maintenance import workloads

HOOK = "argocd.argoproj.io/hook"
WAVE = "argocd.argoproj.io/sync-wave"
OPTIONS = "argocd.argoproj.io/sync-options"
KEEPING = {"Prune=false", "Prune=confirm"}
FORCE, REPLACE = "Force=true", "Replace=true"


def _options(obj: Object) -> set[str]:
    return {option.strip() for option in (o.annotations_of(obj).get(OPTIONS) or "").split(",")}


def changes_upgrade(obj: Object) -> bool:
    """Return True if the object's annotations make Argo CD upgrade it differently from Helm."""
    annotations = o.annotations_of(obj)
    return HOOK in annotations or WAVE in annotations or bool(_options(obj) & {*KEEPING, FORCE, REPLACE})


def is_kept(obj: Object) -> bool:
    return bool(_options(obj) & KEEPING)


def is_recreated(obj: Object) -> bool:
    """Return True for a Job or pod that Argo CD deletes and recreates on every sync."""
    is_hook = HOOK in o.annotations_of(obj)
    return workloads.is_batch(obj) and obj["kind"] != "CronJob" and (is_hook or FORCE in _options(obj))
