"""Annotations of pods with a special meaning. Fields have replaced most of them."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping

from apimachinery import field
from apimachinery.api import AppArmorProfile, Pod, PodSpec, SeccompProfile
from apimachinery.errors import Cause
from apimachinery.kinds import checks, common
from apimachinery.kinds.jsonannotations import decode_annotation
from apimachinery.kinds.pod.context import Spec, containers
from apimachinery.kinds.pod.placement import validate_tolerations
from apimachinery.kinds.pod.security import profile_of, validate_apparmor

MIRROR = "kubernetes.io/config.mirror"
DELETION_COST = "controller.kubernetes.io/pod-deletion-cost"
TOLERATIONS = "scheduler.alpha.kubernetes.io/tolerations"
SECCOMP_POD = "seccomp.security.alpha.kubernetes.io/pod"
SECCOMP_CONTAINER = "container.seccomp.security.alpha.kubernetes.io/"
APPARMOR = "container.apparmor.security.beta.kubernetes.io/"
_LOCALHOST = "localhost/"
_SECCOMP_NAMES = ("runtime/default", "docker/default", "unconfined")
# Type in the field -> the equivalent values of the annotation.
_SECCOMP_TYPES = {"Unconfined": ("unconfined",), "RuntimeDefault": ("runtime/default", "docker/default")}
_APPARMOR_TYPES = {"Unconfined": ("unconfined",), "RuntimeDefault": ("runtime/default",)}


def validate_annotations(annotations: Mapping[str, str], spec: PodSpec, path: str) -> Iterator[Cause]:
    """Upstream: `ValidatePodSpecificAnnotations`."""
    if MIRROR in annotations and not spec.get("nodeName"):
        detail = "must set spec.nodeName if mirror pod annotation is set"
        yield field.invalid(f"{path}[{MIRROR}]", annotations[MIRROR], detail)
    if annotations.get(TOLERATIONS):
        yield from _tolerations(annotations[TOLERATIONS], path)
    cost = annotations.get(DELETION_COST, "0")
    if not re.fullmatch(r"0|-[0-9]+|[1-9][0-9]*", cost) or not -(2**31) <= float(cost) < 2**31:
        yield field.invalid(f"{path}[{DELETION_COST}]", cost, "must be a 32bit integer")
    names = {container.get("name", "") for container, _ in containers(spec, "")}
    for key, value in annotations.items():
        if key == SECCOMP_POD or key.startswith(SECCOMP_CONTAINER):
            yield from _seccomp_value(value, f"{path}.{key}")
        elif key.startswith(APPARMOR):
            yield from _apparmor_value(key, value, names, f"{path}[{key}]")


def _tolerations(text: str, path: str) -> Iterator[Cause]:
    """The scheduler ignores this annotation. Upstream: `ValidateTolerationsInPodAnnotations`."""
    try:
        tolerations = decode_annotation(text, ["array", ["ref", "io.k8s.api.core.v1.Toleration"]])
    except ValueError as error:
        yield field.invalid(path, TOLERATIONS, str(error))
    else:
        yield from validate_tolerations(tolerations or (), f"{path}.{TOLERATIONS}")


def _seccomp_value(value: str, path: str) -> Iterator[Cause]:
    if value.startswith(_LOCALHOST):
        yield from checks.below(path, value.removeprefix(_LOCALHOST))
    elif value not in _SECCOMP_NAMES:
        yield field.invalid(path, value, "must be a valid seccomp profile")


def _apparmor_value(key: str, value: str, names: set[str], path: str) -> Iterator[Cause]:
    name = key.removeprefix(APPARMOR)
    if name not in names:
        yield field.invalid(path, name, "container not found")
    if value not in ("", "runtime/default", "unconfined") and not value.startswith(_LOCALHOST):
        yield field.invalid(path, value, f"invalid AppArmor profile name: {field.quote(value)}")


def validate_changes(new: Mapping[str, str], old: Mapping[str, str], path: str) -> Iterator[Cause]:
    """The mirror annotation of static pods and the AppArmor annotations cannot change.

    Upstream: `ValidatePodSpecificAnnotationUpdates`.
    """
    for key in sorted({*new, *old}):
        if new.get(key) == old.get(key):
            continue
        what = "remove or update" if key in old else "add"
        if key.startswith(APPARMOR):
            yield field.forbidden(f"{path}[{key}]", f"may not {what} AppArmor annotations")
        elif key == MIRROR:
            yield field.forbidden(f"{path}[{key}]", f"may not {what} mirror pod annotation")


# -- fields and annotations ---------------------------------------------------------------------------------


def validate_seccomp_pairs(annotations: Mapping[str, str], spec: PodSpec, path: str) -> Iterator[Cause]:
    """If both an annotation and a field name a profile, it must be the same one.

    Upstream: `validateSeccompAnnotationsAndFields`.
    """
    pairs: list[tuple[str, Spec, str]] = [(SECCOMP_POD, spec, path)]
    pairs += [
        (f"{SECCOMP_CONTAINER}{item.get('name', '')}", item, here) for item, here in containers(spec, path)
    ]
    for key, owner, here in pairs:
        profile = profile_of(owner, "seccompProfile")
        if profile is not None and key in annotations:
            profile_path = f"{here}.securityContext.seccompProfile"
            yield from _matches(annotations[key], profile, profile_path, "seccomp", _SECCOMP_TYPES)


def validate_apparmor_pairs(annotations: Mapping[str, str], spec: PodSpec, path: str) -> Iterator[Cause]:
    """Upstream: `validateAppArmorAnnotationsAndFieldsMatchOnCreate`."""
    if common.dig(spec, "os", "name") == "windows":
        return
    for container, here in containers(spec, path):
        key = f"{APPARMOR}{container.get('name', '')}"
        profile = profile_of(container, "appArmorProfile") or profile_of(spec, "appArmorProfile")
        if profile is not None and key in annotations:
            profile_path = f"{here}.securityContext.appArmorProfile"
            yield from _matches(annotations[key], profile, profile_path, "apparmor", _APPARMOR_TYPES)


def _matches(
    value: str,
    profile: SeccompProfile | AppArmorProfile,
    path: str,
    what: str,
    types: Mapping[str, tuple[str, ...]],
) -> Iterator[Cause]:
    kind = profile.get("type", "")
    if kind == "Localhost":
        if value.startswith(_LOCALHOST) and value.removeprefix(_LOCALHOST) != profile.get("localhostProfile"):
            yield field.forbidden(
                f"{path}.localhostProfile", f"{what} profile in annotation and field must match"
            )
        same = value.startswith(_LOCALHOST)
    else:
        same = kind not in types or value in types[kind]
    if not same:
        yield field.forbidden(f"{path}.type", f"{what} type in annotation and field must match")


def apparmor_field(value: str) -> AppArmorProfile | None:
    """The field that corresponds to an annotation; None for an invalid value."""
    named = {"unconfined": "Unconfined", "runtime/default": "RuntimeDefault"}
    profile: AppArmorProfile | None = None
    if value in named:
        profile = {"type": named[value]}
    elif value.startswith(_LOCALHOST):
        profile = {"type": "Localhost", "localhostProfile": value.removeprefix(_LOCALHOST)}
    return None if profile is None or list(validate_apparmor(profile, "")) else profile


def copy_apparmor(pod: Pod) -> None:
    """Copy the AppArmor annotations of a new pod to its fields. Upstream: `applyAppArmorVersionSkew`."""
    annotations, spec = pod["metadata"].get("annotations") or {}, pod["spec"]
    if common.dig(spec, "os", "name") == "windows":
        return
    for container, _ in containers(spec, ""):
        value = annotations.get(f"{APPARMOR}{container.get('name', '')}")
        if value is None or profile_of(container, "appArmorProfile") is not None:
            continue
        profile = apparmor_field(value)
        if profile is not None and profile != profile_of(spec, "appArmorProfile"):
            assert isinstance(container, dict)
            container.setdefault("securityContext", {})["appArmorProfile"] = profile
