"""The admission plugins by name, and their order. chain.py runs them.

The order is that of Kubernetes, and it matters: each plugin sees what those before it have changed. Built-in
plugins come first, so that webhooks see a complete pod. Upstream: `pkg/kubeapiserver/options/plugins.go`.
"""

from __future__ import annotations

from collections.abc import Sequence

from apiserver.admission.base import Context, Plugin
from apiserver.admission.certificates import (
    CertificateApproval,
    CertificateRequestor,
    CertificateSigning,
    CertificateSubjectRestriction,
)
from apiserver.admission.chain import AdmissionChain
from apiserver.admission.devices import AdminAccess
from apiserver.admission.escalation import EscalationCheck
from apiserver.admission.lifecycle import NamespaceLifecycle
from apiserver.admission.limitranger import LimitRanger
from apiserver.admission.mutatingpolicies import MutatingAdmissionPolicy
from apiserver.admission.noderestriction import NodeRestriction
from apiserver.admission.optional import (
    AlwaysPullImages,
    DenyServiceExternalIPs,
    ExtendedResourceToleration,
    LimitPodHardAntiAffinityTopology,
)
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

ORDER: tuple[type[Plugin], ...] = (
    NamespaceLifecycle,
    LimitPodHardAntiAffinityTopology,
    LimitRanger,
    ServiceAccount,
    NodeRestriction,
    TaintNodesByCondition,
    AlwaysPullImages,
    PodSecurity,
    Priority,
    DefaultTolerationSeconds,
    ExtendedResourceToleration,
    DefaultStorageClass,
    StorageObjectInUseProtection,
    PersistentVolumeClaimResize,
    RuntimeClass,
    CertificateApproval,
    CertificateSigning,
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
    ResourceQuota,  # last, so that it charges only objects that the others accept
)
DEFAULT_OFF = frozenset(
    {
        "AlwaysPullImages",
        "DenyServiceExternalIPs",
        "ExtendedResourceToleration",
        "LimitPodHardAntiAffinityTopology",
        "NodeRestriction",
    }
)
# Upstream has these checks inside its registry, so no flag names them.
ALWAYS_FIRST: tuple[type[Plugin], ...] = (CertificateRequestor, Privileged)
ALWAYS_LAST: tuple[type[Plugin], ...] = (AdminAccess, EscalationCheck)


def unknown(enabled: Sequence[str], disabled: Sequence[str]) -> list[str]:
    """A message for each name in the two flags that is not a plugin."""
    known = {plugin.__name__ for plugin in ORDER}
    messages = []
    for flag, names in (("--enable-admission-plugins", enabled), ("--disable-admission-plugins", disabled)):
        messages += [f'{flag}: unknown admission plugin "{name}"' for name in names if name not in known]
    return messages


def build(enabled: Sequence[str], disabled: Sequence[str], context: Context) -> AdmissionChain:
    """The chain for the two flags. They choose plugins, but never change their order."""
    turned_off = (DEFAULT_OFF | set(disabled)) - set(enabled)
    chosen = [plugin for plugin in ORDER if plugin.__name__ not in turned_off]
    return AdmissionChain([plugin(context) for plugin in (*ALWAYS_FIRST, *chosen, *ALWAYS_LAST)])


__all__ = ["AdmissionChain", "Context", "build", "unknown"]
