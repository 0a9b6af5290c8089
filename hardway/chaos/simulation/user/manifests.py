"""The objects that the user creates. Each function draws one variant, without its kind and name.

The judges know the fields that are used here. A new scheduling constraint needs a rule there too.
"""

from __future__ import annotations

from collections.abc import Sequence
from random import Random

from apimachinery.objects import Object
from hardway.chaos.simulation import images
from hardway.chaos.simulation.user.actions import ORIGIN, WIDGETS

HOSTNAME = "kubernetes.io/hostname"
TAINT = "maintenance"
PRIORITY_CLASS = "urgent"
STORAGE_CLASSES = {"standard": "Immediate", "local": "WaitForFirstConsumer"}
CLAIMS = ("files", "cache")
MAX_REPLICAS = 4
WIDGET_VERSIONS = ("v1alpha1", "v1", "v2")

SERVER_IMAGES = ("server:1", "server:2", images.SLOW_TO_STOP, images.CRASHES_ONCE, images.NEVER_READY)
COMPETING_TRAITS = ("much CPU", "much memory", "anti-affinity", "host port")
OTHER_TRAITS = ("node selector", "spread", "init container", "toleration", "quick failover")


def pod_template(name: str, image: str, traits: Sequence[str]) -> Object:
    container: Object = {"name": "main", "image": image, "ports": [{"name": "http", "containerPort": 8080}]}
    # A node has 8 CPUs and 32 GiB, so it has room for two pods with much CPU, or one with much memory.
    cpu = "3" if "much CPU" in traits else "100m"
    memory = "20Gi" if "much memory" in traits else "64Mi"
    container["resources"] = {"requests": {"cpu": cpu, "memory": memory}}
    if "host port" in traits:
        container["ports"][0]["hostPort"] = 8080
    if "readiness probe" in traits:
        container["readinessProbe"] = {"exec": {"command": ["check"]}, "initialDelaySeconds": 2}
        container["readinessProbe"]["periodSeconds"] = 3
    spec: Object = {"containers": [container], "terminationGracePeriodSeconds": 10}
    for trait in traits:
        spec |= _pod_fields(name, trait)
    return {"metadata": {"labels": {"app": name, ORIGIN: name, "tier": "front"}}, "spec": spec}


def _pod_fields(name: str, trait: str) -> Object:
    siblings = {"topologyKey": HOSTNAME, "labelSelector": {"matchLabels": {ORIGIN: name}}}
    # A brief toleration of the user's taint would let pods be scheduled and evicted for ever.
    briefly = {
        "key": "node.kubernetes.io/unreachable",
        "operator": "Exists",
        "effect": "NoExecute",
        "tolerationSeconds": 10,
    }
    fields: dict[str, Object] = {
        "node selector": {"nodeSelector": {"disk": "ssd"}},
        "anti-affinity": {
            "affinity": {"podAntiAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": [siblings]}}
        },
        "spread": {
            "topologySpreadConstraints": [{**siblings, "maxSkew": 1, "whenUnsatisfiable": "DoNotSchedule"}]
        },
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
    template = pod_template(name, random.choice(SERVER_IMAGES), traits)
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
    return spec


def _cron_job_spec(random: Random, name: str, traits: Sequence[str]) -> Object:
    # The policy Allow is left out: Jobs that find no node would pile up.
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


def widget_definition(served: Sequence[str]) -> Object:
    """The CRD of widgets. It stores the last of the served versions."""
    schema = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
    versions = [
        {"name": name, "served": name in served, "storage": name == served[-1], "schema": schema}
        for name in WIDGET_VERSIONS
    ]
    names = {"plural": WIDGETS.resource, "kind": WIDGETS.kind}
    return {"spec": {"group": WIDGETS.group, "scope": "Namespaced", "names": names, "versions": versions}}
