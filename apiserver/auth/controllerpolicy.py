"""The rules of each controller of the controller manager, for the roles `system:controller:<name>`.

Controllers watch with the identity of the manager. Their own roles have only the rules for
writes and for direct reads.
"""

from __future__ import annotations

from apiserver.auth.policyhelpers import EVENTS, RBAC_GROUP, READ, rule
from apiserver.auth.rules import Rule
from componentbase import features

ALL_BUT_COLLECTION = "create delete get list patch update watch"
APPS = "apps,extensions"
CERTIFICATES = "certificates.k8s.io"
SIGNERS = (
    "kubernetes.io/kube-apiserver-client kubernetes.io/kube-apiserver-client-kubelet "
    "kubernetes.io/kubelet-serving kubernetes.io/legacy-unknown"
)


def _replicas(group: str, resource: str) -> list[Rule]:
    """The rules that the controllers of ReplicaSets and ReplicationControllers share."""
    return [
        rule("get list update watch", group, resource),
        rule("update", group, f"{resource}/status"),
        rule("update", group, f"{resource}/finalizers"),
        rule("create delete list patch watch", "", "pods"),
        EVENTS,
    ]


_WORKLOADS: dict[str, list[Rule]] = {
    "cronjob-controller": [
        rule("get list update watch", "batch", "cronjobs"),
        rule(ALL_BUT_COLLECTION, "batch", "jobs"),
        rule("update", "batch", "cronjobs/status"),
        rule("update", "batch", "cronjobs/finalizers"),
        rule("delete list watch", "", "pods"),
        EVENTS,
    ],
    "daemon-set-controller": [
        rule(READ, APPS, "daemonsets"),
        rule("update", APPS, "daemonsets/status"),
        rule("update", APPS, "daemonsets/finalizers"),
        rule("list watch", "", "nodes"),
        rule("create delete list patch watch", "", "pods"),
        rule("create", "", "pods/binding"),
        rule(ALL_BUT_COLLECTION, "apps", "controllerrevisions"),
        EVENTS,
    ],
    "deployment-controller": [
        rule("get list update watch", APPS, "deployments"),
        rule("update", APPS, "deployments/status"),
        rule("update", APPS, "deployments/finalizers"),
        rule(ALL_BUT_COLLECTION, APPS, "replicasets"),
        rule("get list update watch", "", "pods"),
        EVENTS,
    ],
    "disruption-controller": [
        rule(READ, APPS, "deployments"),
        rule(READ, APPS, "replicasets"),
        rule(READ, "", "replicationcontrollers"),
        rule(READ, "policy", "poddisruptionbudgets"),
        rule(READ, "apps", "statefulsets"),
        rule("update", "policy", "poddisruptionbudgets/status"),
        rule("patch update", "", "pods/status"),
        rule("get", "*", "*/scale"),
        EVENTS,
    ],
    "horizontal-pod-autoscaler": [
        rule(READ, "autoscaling", "horizontalpodautoscalers"),
        rule("update", "autoscaling", "horizontalpodautoscalers/status"),
        rule("get update", "*", "*/scale"),
        rule("list watch", "", "pods"),
        rule("list watch", "metrics.k8s.io", "pods"),
        rule(READ, "custom.metrics.k8s.io", "*"),
        rule(READ, "external.metrics.k8s.io", "*"),
        EVENTS,
    ],
    "job-controller": [
        rule("get list patch update watch", "batch", "jobs"),
        rule("update", "batch", "jobs/status"),
        rule("update", "batch", "jobs/finalizers"),
        rule("create delete list patch watch", "", "pods"),
        EVENTS,
    ],
    "replicaset-controller": _replicas(APPS, "replicasets"),
    "replication-controller": _replicas("", "replicationcontrollers"),
    "statefulset-controller": [
        rule("list watch", "", "pods"),
        rule(READ, "apps", "statefulsets"),
        rule("update", "apps", "statefulsets/status"),
        rule("update", "apps", "statefulsets/finalizers"),
        rule("create delete get patch update", "", "pods"),
        rule(ALL_BUT_COLLECTION, "apps", "controllerrevisions"),
        rule("create get list watch", "", "persistentvolumeclaims"),
        rule("delete update", "", "persistentvolumeclaims"),
        rule("update", "", "pods/finalizers"),
        EVENTS,
    ],
    "ttl-after-finished-controller": [rule("delete get list watch", "batch", "jobs"), EVENTS],
}

_NETWORK: dict[str, list[Rule]] = {
    "endpoint-controller": [
        rule(READ, "", "pods services"),
        rule("create delete get list update watch", "", "endpoints"),
        rule("create", "", "endpoints/restricted"),
        EVENTS,
    ],
    "endpointslice-controller": [
        rule(READ, "", "nodes pods services"),
        rule("update", "", "services/finalizers"),
        rule("create delete get list update watch", "discovery.k8s.io", "endpointslices"),
        EVENTS,
    ],
    "endpointslicemirroring-controller": [
        rule(READ, "", "endpoints services"),
        rule("update", "", "services/finalizers"),
        rule("update", "", "endpoints/finalizers"),
        rule("create delete get list update watch", "discovery.k8s.io", "endpointslices"),
        EVENTS,
    ],
    "route-controller": [rule("list watch", "", "nodes"), rule("patch", "", "nodes/status"), EVENTS],
    "service-cidrs-controller": [
        rule("get list patch update watch", "networking.k8s.io", "servicecidrs"),
        rule("patch update", "networking.k8s.io", "servicecidrs/finalizers"),
        rule("patch update", "networking.k8s.io", "servicecidrs/status"),
        rule(READ, "networking.k8s.io", "ipaddresses"),
        EVENTS,
    ],
    "service-controller": [
        rule(READ, "", "services"),
        rule("patch update", "", "services/status"),
        rule("list watch", "", "nodes"),
        EVENTS,
    ],
}

_STORAGE: dict[str, list[Rule]] = {
    "attachdetach-controller": [
        rule("list watch", "", "persistentvolumeclaims persistentvolumes"),
        rule(READ, "", "nodes"),
        rule("patch update", "", "nodes/status"),
        rule("list watch", "", "pods"),
        EVENTS,
        rule("create delete get list watch", "storage.k8s.io", "volumeattachments"),
        rule(READ, "storage.k8s.io", "csidrivers"),
        rule(READ, "storage.k8s.io", "csinodes"),
    ],
    "ephemeral-volume-controller": [
        rule(READ, "", "pods"),
        rule("update", "", "pods/finalizers"),
        rule("create get list watch", "", "persistentvolumeclaims"),
        EVENTS,
    ],
    "expand-controller": [
        rule("get list patch update watch", "", "persistentvolumes"),
        rule("patch update", "", "persistentvolumeclaims/status"),
        rule(READ, "", "persistentvolumeclaims"),
        EVENTS,
    ],
    "persistent-volume-binder": [
        rule("create delete get list update watch", "", "persistentvolumes"),
        rule("update", "", "persistentvolumes/status"),
        rule("get list update watch", "", "persistentvolumeclaims"),
        rule("update", "", "persistentvolumeclaims/status"),
        rule("create delete get list watch", "", "pods"),
        rule(READ, "storage.k8s.io", "storageclasses"),
        rule("list watch", "", "nodes"),
        EVENTS,
        rule("watch", "", "events"),
    ],
    "pv-protection-controller": [rule("get list update watch", "", "persistentvolumes"), EVENTS],
    "pvc-protection-controller": [
        rule("get list update watch", "", "persistentvolumeclaims"),
        rule("update", "", "persistentvolumeclaims/status"),
        rule(READ, "", "pods"),
        EVENTS,
    ],
    "selinux-warning-controller": [
        EVENTS,
        rule(READ, "", "persistentvolumes"),
        rule(READ, "", "persistentvolumeclaims"),
        rule(READ, "", "pods"),
        rule(READ, "storage.k8s.io", "csidrivers"),
    ],
    "volumeattributesclass-protection-controller": [
        rule(READ, "", "persistentvolumeclaims"),
        rule(READ, "", "persistentvolumes"),
        rule("get list update watch", "storage.k8s.io", "volumeattributesclasses"),
        EVENTS,
    ],
}

_CLUSTER: dict[str, list[Rule]] = {
    "certificate-controller": [
        rule("delete get list watch", CERTIFICATES, "certificatesigningrequests"),
        rule("update", CERTIFICATES, "certificatesigningrequests/approval certificatesigningrequests/status"),
        rule("approve", CERTIFICATES, "signers", "kubernetes.io/kube-apiserver-client-kubelet"),
        rule("sign", CERTIFICATES, "signers", SIGNERS),
        rule("create", "authorization.k8s.io", "subjectaccessreviews"),
        EVENTS,
    ],
    "clusterrole-aggregation-controller": [
        rule("escalate get list patch update watch", RBAC_GROUP, "clusterroles")
    ],
    "device-taint-eviction-controller": [
        rule("delete get list watch", "", "pods"),
        rule("patch update", "", "pods/status"),
        rule(READ, "resource.k8s.io", "resourceclaims"),
        rule(READ, "resource.k8s.io", "resourceslices"),
        rule(READ, "resource.k8s.io", "deviceclasses"),
        EVENTS,
        rule("patch update", "resource.k8s.io", "devicetaintrules/status"),
        rule(READ, "resource.k8s.io", "devicetaintrules"),
    ],
    "generic-garbage-collector": [rule("delete get list patch update watch", "*", "*"), EVENTS],
    "kube-apiserver-serving-clustertrustbundle-publisher": [
        rule("attest", CERTIFICATES, "signers", "kubernetes.io/kube-apiserver-serving"),
        rule("create delete list update watch", CERTIFICATES, "clustertrustbundles"),
        EVENTS,
    ],
    "legacy-service-account-token-cleaner": [
        rule("get", "", "configmaps", "kube-apiserver-legacy-service-account-token-tracking"),
        rule("delete patch", "", "secrets"),
    ],
    "namespace-controller": [
        rule("delete get list watch", "", "namespaces"),
        rule("update", "", "namespaces/finalize namespaces/status"),
        rule("delete deletecollection get list watch", "*", "*"),
    ],
    "node-controller": [
        rule("delete get list patch update watch", "", "nodes"),
        rule("patch update", "", "nodes/status"),
        rule("patch update", "", "pods/status"),
        rule("delete get list watch", "", "pods"),
        rule(READ, "coordination.k8s.io", "leases"),
        EVENTS,
    ],
    "pod-garbage-collector": [
        rule("delete list watch", "", "pods"),
        rule(READ, "", "nodes"),
        rule("patch", "", "pods/status"),
    ],
    "podcertificaterequestcleaner": [rule("delete get list watch", CERTIFICATES, "podcertificaterequests")],
    "resource-claim-controller": [
        rule(READ, "", "pods"),
        rule("update", "", "pods/finalizers"),
        rule("create delete get list watch", "resource.k8s.io", "resourceclaims"),
        rule("patch update", "resource.k8s.io", "resourceclaims resourceclaims/status"),
        rule("patch update", "", "pods/status"),
        EVENTS,
        rule("patch update", "resource.k8s.io", "resourceclaims/binding"),
    ],
    "resourcequota-controller": [
        rule("list watch", "*", "*"),
        rule("update", "", "resourcequotas/status"),
        EVENTS,
    ],
    "root-ca-cert-publisher": [rule("create update", "", "configmaps"), EVENTS],
    "service-account-controller": [rule("create", "", "serviceaccounts"), EVENTS],
    "storage-version-migrator-controller": [
        rule("list patch", "*", "*"),
        rule("get", "apiextensions.k8s.io", "customresourcedefinitions"),
        rule("patch", "apiextensions.k8s.io", "customresourcedefinitions/status"),
        rule("update", "storagemigration.k8s.io", "storageversionmigrations/status"),
    ],
    "ttl-controller": [rule("list patch update watch", "", "nodes"), EVENTS],
    "validatingadmissionpolicy-status-controller": [
        rule(READ, "admissionregistration.k8s.io", "validatingadmissionpolicies"),
        rule("get patch update", "admissionregistration.k8s.io", "validatingadmissionpolicies/status"),
        EVENTS,
    ],
}

CONTROLLERS = {**_WORKLOADS, **_NETWORK, **_STORAGE, **_CLUSTER}
GATES = {
    "kube-apiserver-serving-clustertrustbundle-publisher": "ClusterTrustBundle",
    "podcertificaterequestcleaner": "PodCertificateRequest",
    "storage-version-migrator-controller": "StorageVersionMigrator",
}
"""The roles that are created only while a feature gate is on, with that gate."""


def enabled_roles() -> dict[str, list[Rule]]:
    return {
        name: rules
        for name, rules in CONTROLLERS.items()
        if name not in GATES or features.enabled(GATES[name])
    }
