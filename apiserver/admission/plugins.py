"""The admission plugins by name, and their order. chain.py runs them.

The order is that of Kubernetes, and it matters: each plugin sees what those before it have changed. Built-in
plugins come first, so that webhooks see a complete pod. Upstream: `pkg/kubeapiserver/options/plugins.go`.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from apiserver.admission.base import Context, Plugin
from apiserver.admission.certificates import (
    CertificateApproval,
    CertificateRequestor,
    CertificateSigning,
    CertificateSubjectRestriction,
    ClusterTrustBundleAttest,
    PodCertificateSigning,
)
from apiserver.admission.chain import AdmissionChain
from apiserver.admission.claimstatus import ClaimStatusAuthorization
from apiserver.admission.configuration import load_sections
from apiserver.admission.devices import AdminAccess, AdminAccessStatus, MissingFeatures
from apiserver.admission.escalation import EscalationCheck
from apiserver.admission.eventratelimit import EventRateLimit
from apiserver.admission.imagepolicy import ImagePolicyWebhook
from apiserver.admission.lifecycle import NamespaceAutoProvision, NamespaceExists, NamespaceLifecycle
from apiserver.admission.limitranger import LimitRanger
from apiserver.admission.mutatingpolicies import MutatingAdmissionPolicy
from apiserver.admission.noderestriction import NodeRestriction
from apiserver.admission.optional import (
    AlwaysAdmit,
    AlwaysDeny,
    AlwaysPullImages,
    DenyServiceExternalIPs,
    ExtendedResourceToleration,
    LimitPodHardAntiAffinityTopology,
)
from apiserver.admission.ownerreferences import OwnerReferencesPermissionEnforcement
from apiserver.admission.placement import PodNodeSelector, PodTolerationRestriction
from apiserver.admission.pods import (
    DefaultTolerationSeconds,
    PodTopologyLabels,
    Priority,
    RuntimeClass,
    TaintNodesByCondition,
)
from apiserver.admission.podsecurity.plugin import PodSecurity
from apiserver.admission.policies import ValidatingAdmissionPolicy
from apiserver.admission.privileged import Privileged
from apiserver.admission.resize import NodeDeclaredFeatureValidator, PodResizeValidator
from apiserver.admission.resourcequota import ResourceQuota
from apiserver.admission.serviceaccount import ServiceAccount
from apiserver.admission.storage import (
    DefaultIngressClass,
    DefaultStorageClass,
    PersistentVolumeClaimResize,
    StorageObjectInUseProtection,
)
from apiserver.admission.webhooks import MutatingAdmissionWebhook, ValidatingAdmissionWebhook
from componentbase import features

ORDER: tuple[type[Plugin], ...] = (
    AlwaysAdmit,
    NamespaceAutoProvision,
    NamespaceLifecycle,
    NamespaceExists,
    LimitPodHardAntiAffinityTopology,
    LimitRanger,
    ServiceAccount,
    NodeRestriction,
    TaintNodesByCondition,
    AlwaysPullImages,
    ImagePolicyWebhook,
    PodSecurity,
    PodNodeSelector,
    Priority,
    DefaultTolerationSeconds,
    PodTolerationRestriction,
    EventRateLimit,
    ExtendedResourceToleration,
    DefaultStorageClass,
    StorageObjectInUseProtection,
    OwnerReferencesPermissionEnforcement,
    PersistentVolumeClaimResize,
    RuntimeClass,
    CertificateApproval,
    CertificateSigning,
    ClusterTrustBundleAttest,
    CertificateSubjectRestriction,
    DefaultIngressClass,
    DenyServiceExternalIPs,
    PodTopologyLabels,
    NodeDeclaredFeatureValidator,
    PodResizeValidator,
    MutatingAdmissionPolicy,
    MutatingAdmissionWebhook,
    ValidatingAdmissionPolicy,
    ValidatingAdmissionWebhook,
    ResourceQuota,  # late, so that it charges only objects that the others accept
    AlwaysDeny,
)
DEFAULT_OFF = frozenset(
    {
        "AlwaysAdmit",
        "AlwaysDeny",
        "AlwaysPullImages",
        "DenyServiceExternalIPs",
        "EventRateLimit",
        "ExtendedResourceToleration",
        "ImagePolicyWebhook",
        "LimitPodHardAntiAffinityTopology",
        "NamespaceAutoProvision",
        "NamespaceExists",
        "NodeRestriction",
        "OwnerReferencesPermissionEnforcement",
        "PodNodeSelector",
        "PodTolerationRestriction",
    }
)
GATED = {
    "MutatingAdmissionPolicy": "MutatingAdmissionPolicy",
    "NodeDeclaredFeatureValidator": "NodeDeclaredFeatures",
    "PodTopologyLabels": "PodTopologyLabelsAdmission",
}
"""Plugins that a feature gate can turn off."""
GATED_OFF = {"PodGroupProtection": "GenericWorkload"}
"""Plugins that do nothing unless their feature gate is on, for kinds that are not served here."""
# Upstream has these checks inside its registry, so no flag names them.
ALWAYS_FIRST: tuple[type[Plugin], ...] = (Privileged,)
ALWAYS_LAST: tuple[type[Plugin], ...] = (
    CertificateRequestor,
    PodCertificateSigning,
    AdminAccess,
    AdminAccessStatus,
    ClaimStatusAuthorization,
    MissingFeatures,
    EscalationCheck,
)


def unknown(enabled: Sequence[str], disabled: Sequence[str]) -> list[str]:
    """Return an error message for each unknown plugin name in the enable and disable flags."""
    known = {plugin.__name__ for plugin in ORDER} | GATED_OFF.keys()
    messages = []
    for flag, names in (("--enable-admission-plugins", enabled), ("--disable-admission-plugins", disabled)):
        messages += [f'{flag}: unknown admission plugin "{name}"' for name in names if name not in known]
    return messages


def describe() -> str:
    """Return the plugin names for `--help`, on one line so that the `grep` commands in guides find them."""
    by_default = [*(plugin.__name__ for plugin in _choose([], [])), *GATED_OFF]
    others = ", ".join(sorted(DEFAULT_OFF))
    return f" On by default: {', '.join(by_default)}. Only with --enable-admission-plugins: {others}."


def read_settings(enabled: Sequence[str], disabled: Sequence[str], file: str) -> dict[str, Any]:
    """Parse each enabled plugin's settings from the admission configuration file, for `Context.settings`.

    The file is optional. Raises ValueError or OSError if it is invalid or unreadable.
    """
    sections = load_sections(file) if file else {}
    for name, section in sections.items():
        if unknown([name], []):
            raise ValueError(f'{section.where}: unknown admission plugin "{name}"')
    settings = {}
    for plugin in _choose(enabled, disabled):
        try:
            settings[plugin.__name__] = plugin.read_settings(sections.get(plugin.__name__))
        except (ValueError, OSError) as error:
            raise ValueError(f'couldn\'t init admission plugin "{plugin.__name__}": {error}') from None
    return settings


def build(enabled: Sequence[str], disabled: Sequence[str], context: Context) -> AdmissionChain:
    plugins = (*ALWAYS_FIRST, *_choose(enabled, disabled), *ALWAYS_LAST)
    return AdmissionChain([plugin(context) for plugin in plugins])


def _choose(enabled: Sequence[str], disabled: Sequence[str]) -> list[type[Plugin]]:
    """Return the plugins that are active after the enable and disable flags, always in the standard order."""
    turned_off = (DEFAULT_OFF | set(disabled)) - set(enabled)
    turned_off |= {name for name, gate in GATED.items() if not features.enabled(gate)}
    return [plugin for plugin in ORDER if plugin.__name__ not in turned_off]


__all__ = ["AdmissionChain", "Context", "build", "describe", "read_settings", "unknown"]
