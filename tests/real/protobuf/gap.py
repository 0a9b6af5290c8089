"""The kinds that client-go 0.32 lacks: those of other Go modules, and those of later releases."""

from __future__ import annotations

GROUPS = (
    "apiextensions.k8s.io/v1",
    "apiregistration.k8s.io/v1",
    "resource.k8s.io/v1",
    "storagemigration.k8s.io/v1",
)
KINDS = (
    "ClusterTrustBundle",
    "PodCertificateRequest",
    "IPAddress",
    "ServiceCIDR",
    "VolumeAttributesClass",
    "MutatingAdmissionPolicy",
    "MutatingAdmissionPolicyBinding",
)


def is_in_client_go(version: str, kind: str) -> bool:
    return version not in GROUPS and kind.removesuffix("List") not in KINDS
