"""Interprets Helm's annotations, and defines the order in which objects are created."""

from __future__ import annotations

import enum
import re

from apimachinery import objects as o
from apimachinery.objects import Object
from hardway.chaos.objects.pods import makes_pods
from hardway.chaos.running.maintenance import workloads
from kubeclient import resources as r

HOOK = "helm.sh/hook"
TIMEOUT = 300.0  # seconds that Helm waits for one hook
BEFORE_CREATION, ON_SUCCESS, ON_FAILURE = "before-hook-creation", "hook-succeeded", "hook-failed"
EVENTS = {f"{when}-{step}" for when in ("pre", "post") for step in ("install", "upgrade", "rollback")}
# Helm adopts an existing object only if it has this label and these annotations.
MANAGED_BY = "app.kubernetes.io/managed-by"
RELEASE_NAME, RELEASE_NAMESPACE = "meta.helm.sh/release-name", "meta.helm.sh/release-namespace"
NOT_OWNED = "It exists and cannot be imported into the release: invalid ownership metadata."
FIELD_MANAGER = "helm"
WEBHOOKS = (r.MUTATINGWEBHOOKCONFIGURATIONS, r.VALIDATINGWEBHOOKCONFIGURATIONS)


class Stage(enum.IntEnum):
    """The stages in which an application's objects are installed.

    Objects are created after their dependencies, and deleted before them.
    """

    DEFINITIONS = enum.auto()
    STORAGE = enum.auto()
    CONFIGURATION = enum.auto()
    PODS = enum.auto()
    CUSTOM_RESOURCES = enum.auto()
    WEBHOOKS = enum.auto()


def stage(obj: Object) -> Stage:
    if workloads.is_a(obj, r.NAMESPACES, r.CUSTOMRESOURCEDEFINITIONS):
        return Stage.DEFINITIONS
    if workloads.is_a(obj, r.STORAGECLASSES, r.PERSISTENTVOLUMES):
        return Stage.STORAGE
    if makes_pods(obj):
        return Stage.PODS
    if workloads.is_custom(obj):
        return Stage.CUSTOM_RESOURCES
    if workloads.is_a(obj, *WEBHOOKS, r.APISERVICES):
        return Stage.WEBHOOKS
    return Stage.CONFIGURATION


def _words(obj: Object, annotation: str) -> set[str]:
    text = o.annotations_of(obj).get(annotation) or ""
    return {word.strip().lower() for word in text.split(",")} - {""}


def events(obj: Object) -> set[str]:
    """Return the Helm events on which a hook runs. Helm 2's `crd-install` counts as an ordinary object."""
    return _words(obj, HOOK) - {"crd-install"}


def hook_order(obj: Object) -> tuple[int, str, Stage]:
    """Return the sort key for Helm hooks: weight, then name, then kind.

    Because the name comes before the kind, a Job can run before its ServiceAccount exists.
    """
    weight = o.annotations_of(obj).get("helm.sh/hook-weight") or ""
    return int(weight) if re.fullmatch("[+-]?[0-9]{1,18}", weight) else 0, o.name(obj), stage(obj)


def deletion_policies(hook: Object) -> set[str]:
    if workloads.is_a(hook, r.CUSTOMRESOURCEDEFINITIONS):  # deleting a CRD would delete all its objects
        return set()
    return _words(hook, "helm.sh/hook-delete-policy") or {BEFORE_CREATION}


def is_kept(obj: Object) -> bool:
    """Return True if Helm keeps the object when it is removed from the release."""
    return _words(obj, "helm.sh/resource-policy") == {"keep"}


def may_adopt(stored: Object) -> bool:
    """Return True if an existing object has the ownership metadata that lets Helm adopt it.

    Manifests do not contain their release's name, so any release name is accepted.
    """
    annotations = o.annotations_of(stored)
    names_release = bool(annotations.get(RELEASE_NAME) and annotations.get(RELEASE_NAMESPACE))
    return names_release and o.labels(stored).get(MANAGED_BY) == "Helm"


def is_installed_once(template: str) -> bool:
    """Return True if the template is in a chart's `crds` folder, which Helm never upgrades or deletes."""
    folders = template.split("/")[:-1]
    return "crds" in folders and "templates" not in folders
