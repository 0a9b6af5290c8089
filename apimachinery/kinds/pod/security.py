"""Validation of the security contexts of pods and containers: ids, seccomp, AppArmor and sysctls."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from typing import Any

from apimachinery import field
from apimachinery.errors import Cause
from apimachinery.kinds import checks, common
from apimachinery.kinds.pod.context import Spec, containers
from apimachinery.kinds.pod.windows import validate_options

_PROFILES = ("Localhost", "RuntimeDefault", "Unconfined")
_APPARMOR_LIMIT = 4095  # PATH_MAX without the terminating zero

_SYSCTL_PART = "[a-z0-9]([-_a-z0-9]*[a-z0-9])?"
_SYSCTL = rf"({_SYSCTL_PART}[\./])*{_SYSCTL_PART}"
_SYSCTL_LIMIT = 253
_IPC_SYSCTLS = ("kernel.msg", "kernel.sem", "kernel.shm", "fs.mqueue.")
_PROC_MOUNTS = ("Default", "Unmasked")


def validate_pod_context(spec: Spec, path: str) -> Iterator[Cause]:
    context, here = spec.get("securityContext") or {}, f"{path}.securityContext"
    for name in ("fsGroup", "runAsUser", "runAsGroup"):
        yield from checks.user_or_group(f"{here}.{name}", context.get(name))
    for at, group in enumerate(context.get("supplementalGroups") or ()):
        yield from checks.user_or_group(f"{here}.supplementalGroups[{at}]", group)
    yield from _sysctls(context.get("sysctls") or (), spec, f"{here}.sysctls")
    yield from _choice(context, here, "fsGroupChangePolicy", ("Always", "OnRootMismatch"))
    yield from _profiles(context, here)
    yield from _choice(context, here, "supplementalGroupsPolicy", ("Merge", "Strict"))
    yield from _choice(context, here, "seLinuxChangePolicy", ("MountOption", "Recursive"))
    if context.get("seLinuxChangePolicy") == "MountOption":
        refusal = field.not_supported(f"{here}.seLinuxChangePolicy", "MountOption", ("Recursive",))
        yield field.unless_gate("SELinuxMount", refusal)


def _choice(context: Spec, path: str, name: str, allowed: Sequence[str]) -> Iterator[Cause]:
    return checks.supported(f"{path}.{name}", context.get(name), allowed)


def _profiles(context: Spec, path: str) -> Iterator[Cause]:
    yield from _seccomp(context.get("seccompProfile"), f"{path}.seccompProfile")
    yield from validate_options(context.get("windowsOptions"), f"{path}.windowsOptions")
    yield from validate_apparmor(context.get("appArmorProfile"), f"{path}.appArmorProfile")


def validate_container_context(context: Spec | None, path: str, *, host_users: bool) -> Iterator[Cause]:
    if context is None:
        return
    for name in ("runAsUser", "runAsGroup"):
        yield from checks.user_or_group(f"{path}.{name}", context.get(name))
    mount = context.get("procMount")
    yield from _choice(context, path, "procMount", _PROC_MOUNTS)
    if host_users and mount == "Unmasked":
        yield field.invalid(f"{path}.procMount", mount, "`hostUsers` must be false to use `Unmasked`")
    if context.get("allowPrivilegeEscalation") is False:
        added = (context.get("capabilities") or {}).get("add") or ()
        if context.get("privileged"):
            detail = "cannot set `allowPrivilegeEscalation` to false and `privileged` to true"
            yield field.invalid(path, dict(context), detail)
        if "CAP_SYS_ADMIN" in added:
            detail = "cannot set `allowPrivilegeEscalation` to false and `capabilities.Add` CAP_SYS_ADMIN"
            yield field.invalid(path, dict(context), detail)
    yield from _profiles(context, path)


# -- profiles -----------------------------------------------------------------------------------------------


def _seccomp(profile: Spec | None, path: str) -> Iterator[Cause]:
    if profile is None:
        return
    kind, local = profile.get("type", ""), profile.get("localhostProfile")
    if not kind:
        yield field.required(f"{path}.type", "type is required when seccompProfile is set")
    elif kind not in _PROFILES:
        yield field.not_supported(f"{path}.type", kind, _PROFILES)
    if kind != "Localhost":
        if local is not None:
            detail = "can only be set when seccomp type is Localhost"
            yield field.invalid(f"{path}.localhostProfile", dict(profile), detail)
    elif local is None:
        yield field.required(f"{path}.localhostProfile", "must be set when seccomp type is Localhost")
    else:
        yield from checks.below(f"{path}.localhostProfile", local)


def validate_apparmor(profile: Spec | None, path: str) -> Iterator[Cause]:
    if profile is None:
        return
    kind, local, here = profile.get("type", ""), profile.get("localhostProfile"), f"{path}.localhostProfile"
    if not kind:
        yield field.required(f"{path}.type", "type is required when appArmorProfile is set")
    elif kind not in _PROFILES:
        yield field.not_supported(f"{path}.type", kind, _PROFILES)
    elif kind != "Localhost":
        if local is not None:
            yield field.invalid(here, local, "can only be set when AppArmor type is Localhost")
    elif not local:
        yield field.required(here, "must be set when AppArmor type is Localhost")
    else:
        if local != local.strip():
            yield field.invalid(here, local, "must not be padded with whitespace")
        if len(local.encode()) > _APPARMOR_LIMIT:
            yield field.too_long(here, _APPARMOR_LIMIT)


# -- sysctls ------------------------------------------------------------------------------------------------


def _sysctls(settings: Sequence[Spec], spec: Spec, path: str) -> Iterator[Cause]:
    seen: set[str] = set()
    for at, setting in enumerate(settings):
        here, name = f"{path}[{at}].name", setting.get("name", "")
        if not name:
            yield field.required(here)
        elif len(name) > _SYSCTL_LIMIT or not re.fullmatch(_SYSCTL, name):
            detail = f"must have at most {_SYSCTL_LIMIT} characters and match regex ^{_SYSCTL}$"
            yield field.invalid(here, name, detail)
        elif name in seen:
            yield field.duplicate(here, name)
        seen.add(name)
        dotted = _dotted(name)
        if spec.get("hostNetwork") and dotted.startswith("net."):
            yield field.invalid(here, name, "may not be specified when 'hostNetwork' is true")
        elif spec.get("hostIPC") and dotted.startswith(_IPC_SYSCTLS):
            yield field.invalid(here, name, "may not be specified when 'hostIPC' is true")


def _dotted(name: str) -> str:
    """The name with dots as separators. If a slash comes first, dots and slashes are exchanged."""
    first = re.search(r"[./]", name)
    if first is None or first[0] == ".":
        return name
    return name.translate(str.maketrans("./", "/."))


# -- namespaces of the node ---------------------------------------------------------------------------------


def validate_host_users(spec: Spec, path: str) -> Iterator[Cause]:
    """A pod with its own user namespace cannot use the node's other namespaces."""
    if spec.get("hostUsers", True):
        return
    detail = "when `hostUsers` is false"
    if spec.get("hostNetwork"):
        refusal = field.forbidden(f"{path}.hostNetwork", detail)
        yield field.unless_gate("UserNamespacesHostNetworkSupport", refusal)
    for name, spelling in (("hostPID", "HostPID"), ("hostIPC", "HostIPC")):
        if spec.get(name):
            yield field.forbidden(f"{path}.{spelling}", detail)
    for container, here in containers(spec, path):
        if container.get("volumeDevices"):
            yield field.forbidden(f"{here}.volumeDevices", detail)


def validate_shared_processes(spec: Spec, path: str) -> Iterator[Cause]:
    if spec.get("shareProcessNamespace") and spec.get("hostPID"):
        detail = "ShareProcessNamespace and HostPID cannot both be enabled"
        yield field.invalid(f"{path}.shareProcessNamespace", True, detail)


def profile_of(owner: Spec, name: str) -> Any:
    """The profile with this name in the security context of a pod spec or container."""
    return common.dig(owner, "securityContext", name)
