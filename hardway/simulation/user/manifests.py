"""Builds the manifests that the simulated user creates.

Each function returns one variant, without its kind and name.
"""

from __future__ import annotations

from collections.abc import Sequence
from random import Random

from apimachinery.objects import Object
from hardway.simulation import images
from hardway.simulation.user.actions import (
    METRICS,
    ORIGIN,
    WEBHOOK,
    WIDGETS,
)

HOSTNAME = "kubernetes.io/hostname"
ZONE = "topology.kubernetes.io/zone"
ZONES = ("east", "west")
SETTINGS = "settings"  # the name of a ConfigMap, and of a Secret
REQUIRED = "requiredDuringSchedulingIgnoredDuringExecution"
TAINT = "maintenance"
OUT_OF_SERVICE = "node.kubernetes.io/out-of-service"
SCALABLE = ("Deployment", "StatefulSet", "ReplicaSet")
PRIORITY_CLASS = "urgent"
STORAGE_CLASSES = {"standard": "Immediate", "local": "WaitForFirstConsumer"}
CLAIMS = ("files", "cache")
MAX_REPLICAS = 4
WIDGET_VERSIONS = ("v1alpha1", "v1", "v2")

_SERVER_IMAGES = ("server:1", "server:2", images.SLOW_TO_START, images.SLOW_TO_STOP, images.CRASHES_ONCE)
COMPETING_TRAITS = ("much CPU", "much memory", "anti-affinity", "host port")
PLACING_TRAITS = ("node selector", "spread", "toleration", "quick failover")
ZONE_TRAITS = ("zone spread", "zone affinity", "pod affinity")
RUNNING_TRAITS = ("init container", "sidecar", "second container", "hooks")
PROBE_TRAITS = ("liveness probe", "startup probe")
SETTINGS_TRAITS = ("ConfigMap", "Secret")

_ANY_SCHEMA = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
_CHECK = {"exec": {"command": ["check"]}}
# The probes leave just enough time for the image that is slow to start.
_CONTAINER_FIELDS: dict[str, Object] = {
    # A node has 8 CPUs and 32 GiB, so it fits two pods with the trait "much CPU" or one with "much memory".
    "much CPU": {"resources": {"requests": {"cpu": "3"}}},
    "much memory": {"resources": {"requests": {"memory": "20Gi"}}},
    "readiness probe": {"readinessProbe": {**_CHECK, "initialDelaySeconds": 2, "periodSeconds": 3}},
    "liveness probe": {"livenessProbe": {**_CHECK, "periodSeconds": 3, "failureThreshold": 3}},
    "startup probe": {"startupProbe": {**_CHECK, "periodSeconds": 2, "failureThreshold": 4}},
    "hooks": {"lifecycle": {"postStart": {"sleep": {"seconds": 1}}, "preStop": {"sleep": {"seconds": 3}}}},
    "ConfigMap": {"volumeMounts": [{"name": SETTINGS, "mountPath": "/etc/settings"}]},
    "Secret": {"envFrom": [{"secretRef": {"name": SETTINGS}}]},
}


def server_images(traits: Sequence[str]) -> Sequence[str]:
    """Return the server images that a pod with these traits may use.

    The image that never becomes ready is left out if there is a liveness or startup probe, which would
    restart it forever.
    """
    is_probed = any(trait in traits for trait in PROBE_TRAITS)
    return (*_SERVER_IMAGES, images.HANGS_ONCE if is_probed else images.NEVER_READY)


def _merged(base: Object, more: Object) -> Object:
    """Return `base` deep-merged with `more`. Dicts are merged recursively, and lists are concatenated."""
    result = dict(base)
    for key, value in more.items():
        if isinstance(value, dict):
            result[key] = _merged(base.get(key, {}), value)
        elif isinstance(value, list):
            result[key] = base.get(key, []) + value
        else:
            result[key] = value
    return result


def pod_template(name: str, image: str, traits: Sequence[str]) -> Object:
    container: Object = {"name": "main", "image": image, "ports": [{"name": "http", "containerPort": 8080}]}
    container["resources"] = {"requests": {"cpu": "100m", "memory": "64Mi"}}
    if "host port" in traits:
        container["ports"][0]["hostPort"] = 8080
    spec: Object = {"terminationGracePeriodSeconds": 10}
    for trait in traits:
        container = _merged(container, _CONTAINER_FIELDS.get(trait, {}))
        spec = _merged(spec, _pod_fields(name, trait))
    spec["containers"] = [container]
    if "second container" in traits:
        is_task = image in (images.SUCCEEDS, images.FAILS)
        spec["containers"].append({"name": "helper", "image": images.SUCCEEDS if is_task else "server:1"})
    return {"metadata": {"labels": {"app": name, ORIGIN: name, "tier": "front"}}, "spec": spec}


def _pod_fields(name: str, trait: str) -> Object:
    siblings = {"topologyKey": HOSTNAME, "labelSelector": {"matchLabels": {ORIGIN: name}}}
    # Tolerating the user's taint only briefly would make pods be scheduled and evicted in an endless loop.
    briefly = {
        "key": "node.kubernetes.io/unreachable",
        "operator": "Exists",
        "effect": "NoExecute",
        "tolerationSeconds": 10,
    }
    evenly = {**siblings, "maxSkew": 1, "whenUnsatisfiable": "DoNotSchedule"}
    in_first_zone = {"matchExpressions": [{"key": ZONE, "operator": "In", "values": [ZONES[0]]}]}
    sidecar = {"name": "sidecar", "image": "server:1", "restartPolicy": "Always"}
    fields: dict[str, Object] = {
        "node selector": {"nodeSelector": {"disk": "ssd"}},
        "anti-affinity": {"affinity": {"podAntiAffinity": {REQUIRED: [siblings]}}},
        "pod affinity": {"affinity": {"podAffinity": {REQUIRED: [{**siblings, "topologyKey": ZONE}]}}},
        "zone affinity": {"affinity": {"nodeAffinity": {REQUIRED: {"nodeSelectorTerms": [in_first_zone]}}}},
        "spread": {"topologySpreadConstraints": [evenly]},
        "zone spread": {"topologySpreadConstraints": [{**evenly, "topologyKey": ZONE}]},
        "sidecar": {"initContainers": [{**sidecar, "resources": {"requests": {"cpu": "500m"}}}]},
        "ConfigMap": {"volumes": [{"name": SETTINGS, "configMap": {"name": SETTINGS}}]},
        "priority": {"priorityClassName": PRIORITY_CLASS},
        "init container": {"initContainers": [{"name": "init", "image": images.SUCCEEDS}]},
        "toleration": {"tolerations": [{"key": TAINT, "operator": "Exists"}]},
        "quick failover": {"tolerations": [briefly]},
        "claim": {"volumes": [{"name": "files", "persistentVolumeClaim": {"claimName": CLAIMS[0]}}]},
    }
    return fields.get(trait, {})


def workload(random: Random, kind: str, name: str, traits: Sequence[str]) -> Object:
    if kind == "Job":
        return {"spec": _job_spec(random, name, traits)}
    if kind == "CronJob":
        return {"spec": _cron_job_spec(random, name, traits)}
    template = pod_template(name, random.choice(server_images(traits)), traits)
    if kind == "Pod":
        template["spec"]["restartPolicy"] = random.choice(("Always", "OnFailure", "Never"))
        return template
    spec: Object = {"selector": {"matchLabels": {"app": name}}, "template": template}
    spec["minReadySeconds"] = random.choice((0, 0, 3))
    if kind != "DaemonSet":
        spec["replicas"] = random.randint(1, MAX_REPLICAS)
    if kind in ("Deployment", "StatefulSet", "DaemonSet"):
        spec["revisionHistoryLimit"] = 1
    if kind == "ReplicationController":
        spec["selector"] = {"app": name}
    elif kind == "Deployment":
        spec["strategy"] = _deployment_strategy(random)
    elif kind == "DaemonSet":
        surge, unavailable = random.choice(((0, 1), (0, 1), (0, 2), (1, 0)))
        spec["updateStrategy"] = {"rollingUpdate": {"maxSurge": surge, "maxUnavailable": unavailable}}
    elif kind == "StatefulSet":
        spec |= _stateful_set_fields(random, name, traits)
    return {"spec": spec}


def _deployment_strategy(random: Random) -> Object:
    if random.random() < 0.25:
        return {"type": "Recreate"}
    surge, unavailable = random.choice(((1, 0), (0, 1), (1, 1), ("25%", "25%")))
    return {"rollingUpdate": {"maxSurge": surge, "maxUnavailable": unavailable}}


def _stateful_set_fields(random: Random, name: str, traits: Sequence[str]) -> Object:
    fields: Object = {"serviceName": name}
    fields["podManagementPolicy"] = random.choice(("OrderedReady", "OrderedReady", "Parallel"))
    if "claim template" in traits:
        fields["volumeClaimTemplates"] = [{"metadata": {"name": "data"}, **claim(random)}]
        fields["persistentVolumeClaimRetentionPolicy"] = {
            "whenDeleted": random.choice(("Retain", "Delete")),
            "whenScaled": random.choice(("Retain", "Delete")),
        }
    return fields


def database(random: Random, name: str, storage_class: str, replicas: int) -> Object:
    """Return a StatefulSet whose pods fit on any node and each mount one disk."""
    traits = ["claim template", *random.sample(("quick failover", "hooks", "readiness probe"), 1)]
    spec = workload(random, "StatefulSet", name, traits)["spec"]
    spec["replicas"] = replicas
    container = spec["template"]["spec"]["containers"][0]
    container["image"] = random.choice(("server:1", "server:1", images.SLOW_TO_STOP))
    container["volumeMounts"] = [{"name": "data", "mountPath": "/data"}]
    spec["template"]["metadata"]["labels"]["tier"] = "data"
    spec["volumeClaimTemplates"][0]["spec"] = {
        "storageClassName": storage_class,
        "accessModes": [random.choice(("ReadWriteOnce", "ReadWriteOnce", "ReadWriteOncePod"))],
        "resources": {"requests": {"storage": "1Gi"}},
    }
    return {"spec": spec}


def pod_on_node(node: str, cpus: int) -> Object:
    """Return a pod that is assigned directly to a node, bypassing the scheduler.

    The pod is slow to stop, so it delays the deletion of its namespace.
    """
    container = {"name": "main", "image": images.SLOW_TO_STOP, "resources": {"requests": {"cpu": str(cpus)}}}
    return {"spec": {"nodeName": node, "containers": [container], "terminationGracePeriodSeconds": 10}}


def _job_spec(random: Random, name: str, traits: Sequence[str]) -> Object:
    template = pod_template(name, random.choice((images.SUCCEEDS, images.SUCCEEDS, images.FAILS)), traits)
    template["spec"]["restartPolicy"] = random.choice(("Never", "Never", "OnFailure"))
    spec = {
        "template": template,
        "completions": random.randint(1, MAX_REPLICAS),
        "parallelism": random.randint(1, 2),
        "completionMode": random.choice(("NonIndexed", "Indexed")),
        "backoffLimit": random.randint(0, 2),
    }
    if random.random() < 0.2:
        spec["ttlSecondsAfterFinished"] = 10
    if random.random() < 0.2:
        spec["activeDeadlineSeconds"] = 10
    if template["spec"]["restartPolicy"] == "Never" and random.random() < 0.6:
        spec |= _failure_policy(random, is_indexed=spec["completionMode"] == "Indexed")
    return spec


def _failure_policy(random: Random, *, is_indexed: bool) -> Object:
    """Return a random podFailurePolicy for a Job.

    It never ignores an exit code, because the Job would then never finish.
    """
    action = random.choice(("FailJob", "Count", "FailIndex" if is_indexed else "FailJob"))
    rules = [
        {"action": "Ignore", "onPodConditions": [{"type": "DisruptionTarget"}]},
        {"action": action, "onExitCodes": {"containerName": "main", "operator": "In", "values": [1]}},
    ]
    fields: Object = {"podFailurePolicy": {"rules": rules}}
    if action == "FailIndex":
        fields |= {"backoffLimitPerIndex": 1, "backoffLimit": 2 * MAX_REPLICAS}
    return fields


def _cron_job_spec(random: Random, name: str, traits: Sequence[str]) -> Object:
    # The policy Allow is not used, because Jobs whose pods cannot be scheduled would pile up.
    return {
        "schedule": "* * * * *",
        "concurrencyPolicy": random.choice(("Forbid", "Replace")),
        "successfulJobsHistoryLimit": 1,
        "jobTemplate": {"metadata": {"labels": {ORIGIN: name}}, "spec": _job_spec(random, name, traits)},
    }


def service(random: Random, selector: Object) -> Object:
    variants: Sequence[Object] = (
        {},
        {"type": "NodePort"},
        {"type": "NodePort", "externalTrafficPolicy": "Local"},
        {"clusterIP": "None"},
        {"internalTrafficPolicy": "Local"},
        {"sessionAffinity": "ClientIP"},
        {"publishNotReadyAddresses": True},
        # Services compete for this address and this port.
        {"clusterIP": "10.32.0.12"},
        {"type": "NodePort", "ports": [{"port": 80, "nodePort": 30080}]},
    )
    return {"spec": {"selector": selector, "ports": service_ports(random), **random.choice(variants)}}


def service_ports(random: Random) -> list[Object]:
    ports: list[Object] = [
        {"name": "web", "port": random.choice((80, 81)), "targetPort": random.choice(("http", 9090))}
    ]
    if random.random() < 0.3:
        ports.append({"name": "dns", "port": 53, "protocol": "UDP"})
    return ports


def claim(random: Random) -> Object:
    spec = {
        "storageClassName": random.choice(list(STORAGE_CLASSES)),
        "accessModes": ["ReadWriteOnce"],
        "resources": {"requests": {"storage": random.choice(("1Gi", "1Gi", "2Gi"))}},
    }
    return {"spec": spec}


def volume(random: Random, nodes: Sequence[str]) -> Object:
    spec: Object = {
        "storageClassName": random.choice(list(STORAGE_CLASSES)),
        "accessModes": ["ReadWriteOnce"],
        "capacity": {"storage": random.choice(("1Gi", "2Gi", "2Gi"))},
        "hostPath": {"path": "/data"},
    }
    if spec["storageClassName"] == "local":
        on_node = {"key": HOSTNAME, "operator": "In", "values": [random.choice(nodes)]}
        spec["nodeAffinity"] = {"required": {"nodeSelectorTerms": [{"matchExpressions": [on_node]}]}}
    return {"spec": spec}


def autoscaler(random: Random, kind: str, name: str) -> Object:
    target = {"type": "AverageValue", "averageValue": "1"}
    spec = {
        "scaleTargetRef": {"apiVersion": "apps/v1", "kind": kind, "name": name},
        "minReplicas": random.randint(1, 2),
        "maxReplicas": random.randint(3, MAX_REPLICAS),
        "metrics": [
            {"type": "External", "external": {"metric": {"name": METRICS.resource}, "target": target}}
        ],
        "behavior": {"scaleDown": {"stabilizationWindowSeconds": random.choice((0, 20))}},
    }
    return {"spec": spec}


def metrics_definition() -> Object:
    version = {"name": METRICS.version, "served": True, "storage": True, "schema": _ANY_SCHEMA}
    names = {"plural": METRICS.resource, "kind": METRICS.kind}
    return {
        "metadata": {"annotations": {"api-approved.kubernetes.io": "unapproved, for a simulation"}},
        "spec": {"group": METRICS.group, "scope": "Namespaced", "names": names, "versions": [version]},
    }


def webhook(failure_policy: str) -> Object:
    """Return the mutating webhook configuration for the pods of the user's workloads.

    `webhook.py` adds the address.
    """
    hook = {
        "name": WEBHOOK,
        "rules": [
            {"operations": ["CREATE"], "apiGroups": [""], "apiVersions": ["v1"], "resources": ["pods"]}
        ],
        "objectSelector": {"matchExpressions": [{"key": ORIGIN, "operator": "Exists"}]},
        "failurePolicy": failure_policy,
        "timeoutSeconds": 2,
        "sideEffects": "None",
        "admissionReviewVersions": ["v1"],
    }
    return {"webhooks": [hook]}


def filler(node: str, millicores: int, memory: int) -> Object:
    """Return a pod that requests the given CPU and memory on one specific node and tolerates all taints."""
    requests = {"cpu": f"{millicores}m", "memory": str(memory)}
    spec = {
        "containers": [{"name": "main", "image": "server:1", "resources": {"requests": requests}}],
        "nodeSelector": {HOSTNAME: node},
        "tolerations": [{"operator": "Exists"}],
        "automountServiceAccountToken": False,
    }
    return {"metadata": {"generateName": f"fill-{node}-"}, "spec": spec}


def widget_definition(served: Sequence[str]) -> Object:
    """Return the CRD for widgets, with the last of the `served` versions as its storage version."""
    versions = [
        {"name": name, "served": name in served, "storage": name == served[-1], "schema": _ANY_SCHEMA}
        for name in WIDGET_VERSIONS
    ]
    names = {"plural": WIDGETS.resource, "kind": WIDGETS.kind}
    return {"spec": {"group": WIDGETS.group, "scope": "Namespaced", "names": names, "versions": versions}}
