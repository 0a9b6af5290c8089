"""The defaults that keep the manifests in scenarios short. Pure."""

from __future__ import annotations

from apimachinery.objects import Object
from tests.real.control.paths import merged

POOL = "pool"
"""The label that keeps a scenario's pods on its nodes."""


def default(kind: str, name: str, pool: str | None) -> Object:
    """Pods have the label `app: NAME`, and one container `c` with the image `ok`.

    The volume `$ns-a` has the class and the CSI driver `$ns`.
    """
    labels, scenario = {"app": name}, name.partition("-")[0]
    pod = {
        "containers": [{"name": "c", "image": "ok"}],
        "automountServiceAccountToken": False,
        **({"nodeSelector": {POOL: pool}} if pool else {}),
    }
    template = {"metadata": {"labels": labels}, "spec": pod}
    selected = {"selector": {"matchLabels": labels}}
    job = {"template": merged(template, {"spec": {"restartPolicy": "Never"}})}
    specs = {
        "Pod": pod,
        "ReplicationController": {"selector": labels, "template": template},
        "ReplicaSet": {**selected, "template": template},
        "Deployment": {**selected, "template": template},
        "DaemonSet": {**selected, "template": template},
        "StatefulSet": {**selected, "template": template, "serviceName": name},
        "Job": job,
        "CronJob": {"schedule": "0 0 1 1 *", "jobTemplate": {"spec": job}},
        "PodDisruptionBudget": selected,
        "Service": {"selector": labels, "ports": [{"port": 80}]},
        "PersistentVolumeClaim": {
            "accessModes": ["ReadWriteOnce"],
            "resources": {"requests": {"storage": "1Gi"}},
        },
        "PersistentVolume": {
            "accessModes": ["ReadWriteOnce"],
            "capacity": {"storage": "1Gi"},
            "storageClassName": scenario,
            "csi": {"driver": scenario, "volumeHandle": name},
        },
        "HorizontalPodAutoscaler": {
            "scaleTargetRef": {"apiVersion": "apps/v1", "kind": "StatefulSet", "name": name},
            "maxReplicas": 20,
        },
    }
    return {"metadata": {"name": name}, **({"spec": specs[kind]} if kind in specs else {})}


def node(name: str, pool: str, resources: Object, stamp: str) -> Object:
    capacity = {"cpu": "4", "memory": "8Gi", "pods": "110", **{k: str(v) for k, v in resources.items()}}
    return {
        "apiVersion": "v1",
        "kind": "Node",
        "metadata": {"name": name, "labels": {"kubernetes.io/hostname": name, POOL: pool}},
        "status": {"capacity": capacity, "allocatable": capacity, "conditions": [node_ready("True", stamp)]},
    }


def node_ready(status: str, stamp: str) -> Object:
    return {"type": "Ready", "status": status, "lastHeartbeatTime": stamp, "lastTransitionTime": stamp}
