"""The labels that a kubelet may put on its own Node. Others of Kubernetes' domains are for administrators.

Upstream: `k8s.io/kubelet/pkg/apis/well_known_labels.go`.
"""

from __future__ import annotations

KUBELET_LABELS = frozenset(
    {
        "kubernetes.io/hostname",
        "kubernetes.io/os",
        "kubernetes.io/arch",
        "beta.kubernetes.io/os",
        "beta.kubernetes.io/arch",
        "beta.kubernetes.io/instance-type",
        "node.kubernetes.io/instance-type",
        "failure-domain.beta.kubernetes.io/region",
        "failure-domain.beta.kubernetes.io/zone",
        "topology.kubernetes.io/region",
        "topology.kubernetes.io/zone",
    }
)
KUBELET_DOMAINS = ("kubelet.kubernetes.io", "node.kubernetes.io")


def kubelet_may_set(key: str) -> bool:
    def is_within(*domains: str) -> bool:
        return any(f".{key.rpartition('/')[0]}".endswith(f".{domain}") for domain in domains)

    return key in KUBELET_LABELS or is_within(*KUBELET_DOMAINS) or not is_within("kubernetes.io", "k8s.io")
