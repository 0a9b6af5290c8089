"""The objects that the tests of safety and of liveness share."""

from __future__ import annotations

from random import Random

from hardway.simulation.user import manifests
from hardway.simulation.user.actions import FINALIZER
from tests.hardway.simulation.states import (
    make,
    merged,
    node,
    pod,
    terminating,
    workload,
)

OWNER = make("ConfigMap", "owner")
PART = make("ConfigMap", "part", OWNER)
HELD = terminating(OWNER, FINALIZER)
POD = pod("p")
SET = workload("ReplicaSet", replicas=1)
ROLLING = {"type": "RollingUpdate", "rollingUpdate": {"maxSurge": 1, "maxUnavailable": 0}}
DEPLOYMENT = workload("Deployment", replicas=1, strategy=ROLLING, revisionHistoryLimit=1)
OLD = workload("ReplicaSet", "old", DEPLOYMENT, "server:0", replicas=1)
NEW = workload("ReplicaSet", "new", DEPLOYMENT, replicas=1)
DB = workload("StatefulSet", "db", replicas=2, podManagementPolicy="OrderedReady")
AGENT = workload("DaemonSet")
JOB = workload("Job", parallelism=1, completions=2, backoffLimit=0)
CRON = make(
    "CronJob",
    "cron",
    spec={
        "schedule": "* * * * *",
        "concurrencyPolicy": "Forbid",
        "successfulJobsHistoryLimit": 1,
        "failedJobsHistoryLimit": 1,
    },
    status={"active": [{"uid": "web", "name": "web"}]},
)
BUDGET = merged(workload("PodDisruptionBudget", "budget", minAvailable=1), status={"desiredHealthy": 1})
TAINTED = node(taints=[{"key": manifests.TAINT, "effect": "NoExecute"}])
ONE_GIB = {"storage": "1Gi"}
VOLUME = make("PersistentVolume", "disk", spec={"capacity": ONE_GIB, "storageClassName": "standard"})
CLAIM = make(
    "PersistentVolumeClaim",
    "files",
    spec={"resources": {"requests": ONE_GIB}, "storageClassName": "standard"},
    status={"phase": "Pending"},
)
PORTS = [{"port": 80, "targetPort": "http", "protocol": "TCP"}]
SERVICE = make(
    "Service",
    "s",
    spec={"clusterIP": "10.32.0.5", "clusterIPs": ["10.32.0.5"], "ports": PORTS, "selector": {"app": "web"}},
)
SLICE = make(
    "EndpointSlice",
    "s-1",
    SERVICE,
    metadata={"labels": {"kubernetes.io/service-name": "s"}},
    ports=[{"port": 8080}],
    endpoints=[{"addresses": ["10.0.0.1"], "nodeName": "a", "targetRef": {"uid": "p"}}],
)
SILENT = merged(node(), status={"conditions": [{"type": "Ready", "status": "Unknown"}]})
HEARTBEAT = make("Lease", "a", metadata={"namespace": "kube-node-lease", "uid": "lease"})
QUOTA = make("ResourceQuota", "limits", status={"hard": {"configmaps": "1"}, "used": {"configmaps": "1"}})
AUTOSCALER = make("HorizontalPodAutoscaler", "scaler", **manifests.autoscaler(Random(0), "ReplicaSet", "web"))
AUTOSCALER["spec"] |= {"minReplicas": 1, "maxReplicas": 3}


def metric(value):
    return make("QueueLength", "queue", value=str(value))


def revision_of(owner):
    metadata = {"labels": {"controller-revision-hash": "current"}}
    return make("ControllerRevision", "current", owner, metadata=metadata, data={"spec": owner["spec"]})


def up_to_date(obj):
    return merged(obj, metadata={"labels": {"controller-revision-hash": "current"}})


def behaving(obj, **words):
    annotations = {f"simulate.hardway.dev/{word.replace('_', '-')}": text for word, text in words.items()}
    return merged(obj, metadata={"annotations": annotations})


def scaled(obj, replicas):
    return merged(obj, spec={"replicas": replicas}, metadata={"generation": 2})


def definition(*served):
    return make("CustomResourceDefinition", "widgets.example.com", **manifests.widget_definition(served))
