"""Rejects pods that need isolation that this node does not support. Pure.

Without this check, such a pod would run with less isolation than its spec requires.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from typing import Any

from apimachinery.podresources import containers_of
from kubelet.cri.interface import Features, Handler
from kubelet.pods.environment import ConfigError

Refusal = tuple[str, str]


@dataclass(frozen=True, slots=True)
class SecurityModules:
    """The security modules that are enabled in this machine's kernel."""

    app_armor: bool = False
    selinux: bool = False


def refusal(spec: Mapping[str, Any], features: Features, security_modules: SecurityModules) -> Refusal | None:
    """The reason and message if the node lacks something that the pod needs, worded as in Kubernetes."""
    if (spec.get("os") or {}).get("name", "linux") != "linux":
        return "PodOSNotSupported", "Failed to admit pod as the OS field doesn't match node OS"
    policy = (spec.get("securityContext") or {}).get("supplementalGroupsPolicy")
    if policy == "Strict" and not features.supplemental_groups_policy:
        text = "SupplementalGroupsPolicy=Strict is not supported in this node"
        return "SupplementalGroupsPolicyNotSupported", text
    contexts = list(_contexts(spec))
    if _requests(contexts, "appArmorProfile", "RuntimeDefault", "Localhost"):
        if not security_modules.app_armor:
            return "AppArmor", "Cannot enforce AppArmor: AppArmor is not enabled on the host"
        if not features.security_modules:
            return "AppArmor", "Cannot enforce AppArmor: the container runtime does not support it"
    if (
        security_modules.selinux
        and not features.security_modules
        and any(c.get("seLinuxOptions") for c in contexts)
    ):
        return "SELinux", "Cannot enforce seLinuxOptions: the container runtime does not support them"
    if not features.default_seccomp and _requests(contexts, "seccompProfile", "RuntimeDefault"):
        return "Seccomp", "Cannot enforce seccompProfile: the container runtime has no default profile"
    return None


def _contexts(spec: Mapping[str, Any]) -> Iterator[Mapping[str, Any]]:
    """The security contexts of the pod and of its containers."""
    yield spec.get("securityContext") or {}
    for container in containers_of(spec):
        yield container.get("securityContext") or {}


def _requests(contexts: list[Mapping[str, Any]], field: str, *types: str) -> bool:
    return any((context.get(field) or {}).get("type") in types for context in contexts)


def require_users(able: Handler, name: str) -> None:
    """Raise `ConfigError` if the runtime handler does not support user namespaces."""
    if able.user_namespaces:
        return
    what = f'RuntimeClass handler "{name}"' if name else "runtime"
    raise ConfigError(f"can't set `spec.hostUsers: false`, {what} does not support user namespaces")
