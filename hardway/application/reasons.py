"""The stable reason codes for findings and unjudged items, which scripts and configuration files use."""

from __future__ import annotations

from collections.abc import Mapping

DANGER_TO_DATA: Mapping[str, str] = {
    "claim-deleted": "A release deletes a claim.",
    "crd-deleted": "A release deletes a CustomResourceDefinition, and so all objects of its kind.",
    "claim-left-behind": "The new version no longer mounts a claim.",
    "shared-volume": "Two pods of a workload use one ReadWriteOnce claim.",
}
FINDINGS: Mapping[str, str] = {
    **DANGER_TO_DATA,
    "single-writer": "The only pod of a stateful workload is unavailable.",
    "volume-pinned": "A pod cannot run because its volume is on a failed worker or in a failed zone.",
    "multi-attach": "A pod waits for a volume that is attached to another worker.",
    "upgrade-refused": "The API server or Helm rejects a change in the upgrade.",
    "rollback-refused": "The API server rejects a change in the rollback.",
    "hook-failed": "A Helm hook fails or times out.",
    "replicas-reset": "An upgrade overwrites the number of replicas.",
    "duplicate-merge-key": "An upgrade changes one of several list items that a patch cannot tell apart.",
    "service-removed": "An upgrade removes a Service, or one of its ports.",
    "service-mismatch": "A Service does not match the running pods.",
    "workload-replaced": "A workload is deleted before its replacement is ready.",
    "object-removed": "An upgrade removes an object that pods still need.",
    "no-prestop": "A container without a preStop hook stops before kube-proxy stops routing to the pod.",
    "short-prestop": "A preStop hook ends before kube-proxy stops routing to the pod.",
    "short-grace-period": "A grace period ends before kube-proxy stops routing to the pod.",
    "no-readiness-probe": "A container receives requests before it is ready to serve them.",
    "probe-port": "A probe refers to a port name that its container does not define.",
    "probe-kills-start": "A probe kills a container before it has started.",
    "unready-endpoints": "A Service routes requests to pods that are not ready.",
    "job-in-service": "A Service selects the pod of a Job.",
    "local-traffic-policy": "A load balancer sends requests to a worker whose last pod has stopped.",
    "policy-blocks-port": "NetworkPolicies block the clients of a port.",
    "broken-route": "An Ingress or route points to a Service or port that does not exist.",
    "webhook-blocks-pods": "A webhook that fails closed can prevent pods from being created.",
    "one-replica": "The only pod of a Service is unavailable.",
    "recreate": "The Recreate strategy stops all pods at once.",
    "max-unavailable": "A rolling update stops all pods at once.",
    "evicted-together": "A drain evicts all pods at once.",
    "one-node": "All pods are on one worker.",
    "one-zone": "All pods are in one zone.",
    "container-exits": "A container exits unexpectedly.",
    "too-few-ready": "Fewer pods are ready than the configuration requires.",
    "outage-too-long": "An outage lasts longer than the configuration allows.",
    "no-room-for-surge": "The cluster has no room for the surge pod of a rolling update.",
    "no-replacement": "A pod cannot start on the other workers.",
    "no-controller": "A pod has no controller to replace it.",
    "budget-allows-nothing": "A PodDisruptionBudget allows no eviction.",
    "budget-selects-job": "A PodDisruptionBudget selects the pod of a Job, and so allows no eviction.",
    "budget-selects-nothing": "A PodDisruptionBudget selects no pod.",
    "overlapping-budgets": "Two PodDisruptionBudgets select the same pod.",
    "rollout-stuck": "A rollout does not finish.",
    "drain-stuck": "A drain does not finish.",
    "upgrade-stuck": "An upgrade does not finish.",
    "rollback-stuck": "A rollback does not finish.",
    "recovery-stuck": "A workload or Service does not recover after the last fault.",
}
UNKNOWN_DANGER_TO_DATA: Mapping[str, str] = {
    "data-format": "Existing data is handed to a different program or major version.",
    "mount-changed": "A claim is mounted at another path, or with another subPath.",
    "secret-changed": "An upgrade changes a Secret key on which existing data may depend.",
}
NOT_JUDGED: Mapping[str, str] = {
    **UNKNOWN_DANGER_TO_DATA,
    "not-started": "A workload or Job does not run, even without a fault.",
    "no-requests": "No requests were sent to a Service.",
    "custom-resource": "An operator would act on this custom resource, but does not run in the test.",
    "left-out": "The simulation has no server for this APIService or webhook.",
    "undeclared-port": "A probe or Service uses a port that no container declares.",
    "start-time": "The result depends on a container start time that is not configured.",
    "stop-time": "The result depends on how long a preStop hook's command takes.",
    "sidecar-stops-first": "A sidecar stops while the server in its pod is still receiving requests.",
    "quorum": "Fewer than a majority of a StatefulSet's pods are ready.",
    "unknown-clients": "The result depends on clients outside the application.",
    "no-dns": "NetworkPolicies block a pod's DNS queries.",
    "not-rolled-out": "The pods keep running the old version after the upgrade.",
    "no-budget": "No PodDisruptionBudget makes a drain wait for the pods that the previous drain evicted.",
    "argo-cd": "The result depends on whether Argo CD or Helm performs the upgrade.",
}
ALL: Mapping[str, str] = {**FINDINGS, **NOT_JUDGED}

# These causes stop all pods of a Service by design, so the advice is to allow the outage.
PLANNED_OUTAGES = ("single-writer", "one-replica", "recreate", "max-unavailable")
# These causes lose requests whenever pods are replaced. An `outages` entry covers them by default.
REPLACED_PODS = (
    *PLANNED_OUTAGES,
    "evicted-together",
    "one-node",
    "one-zone",
    "no-prestop",
    "short-prestop",
    "short-grace-period",
    "stop-time",
    "no-readiness-probe",
    "unready-endpoints",
    "local-traffic-policy",
)
