"""Drops or refuses the parts of a write whose feature gate is off.

A gated *field* is dropped in silence, as a server that does not know it would do. A gated *value* of an older
field is refused: validation marks that cause with `field.unless_gate`. A gate that makes a rule stricter
has `field.while_gate`.

Invariant: an object that uses a feature already may go on using it. So turning a gate off loses no data, and
blocks no update.

Upstream: the `dropDisabledFields` of each strategy, and the options of each validation.
"""

from __future__ import annotations

import functools
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from typing import Any

from apimachinery.errors import Cause
from apimachinery.objects import Object, controller_of
from apimachinery.scheme import Kind
from componentbase import features

# The paths of each gate's fields, with spaces between them. `a|b` stands for both names, and `*` for all
# members of a list or map.
_PROBES = "livenessProbe|readinessProbe|startupProbe"
_IN_CONTAINER = {
    "ContainerRestartRules": "restartPolicy|restartPolicyRules",
    "ContainerStopSignals": "lifecycle.stopSignal",
    "EnvFiles": "env.*.valueFrom.fileKeyRef",
    "GRPCContainerProbeTLS": f"{_PROBES}.grpc.mode",
    "H2CContainerProbe": f"{_PROBES}.httpGet.protocol lifecycle.postStart|preStop.httpGet.protocol",
    "VolumeBindMountOptions": "volumeMounts.*.bindMountOptions",
}


def _below(prefix: str, fields: Mapping[str, str]) -> dict[str, str]:
    return {gate: " ".join(f"{prefix}.{path}" for path in paths.split()) for gate, paths in fields.items()}


_IN_POD_SPEC = {
    **_below("containers|initContainers.*", _IN_CONTAINER),
    "AtomicWriteVolumeUserFields": """
        volumes.*.configMap|downwardAPI|projected|secret.defaultUser
        volumes.*.configMap|downwardAPI|secret.items.*.user
        volumes.*.projected.sources.*.configMap|downwardAPI|secret.items.*.user
        volumes.*.projected.sources.*.clusterTrustBundle|podCertificate|serviceAccountToken.user
    """,
    "ClusterTrustBundleProjection": "volumes.*.projected.sources.*.clusterTrustBundle",
    "EmptyDirVolumeMode": "volumes.*.emptyDir.mode",
    "EvictionRequestAPI": "evictionResponders",
    "GenericWorkload": "schedulingGroup",
    "HostnameOverride": "hostnameOverride",
    "ImageVolume": "volumes.*.image",
    "PodCertificateRequest": "volumes.*.projected.sources.*.podCertificate",
}
_CONTAINER_STATUSES = "containerStatuses|initContainerStatuses|ephemeralContainerStatuses"
_IN_WORKLOAD = _below("spec.template.spec", _IN_POD_SPEC)
_IN_JOB = {**_IN_WORKLOAD, "WorkloadWithJob": "spec.scheduling"}
_IN_NODE = {
    "InPlacePodVerticalScalingSchedulerPreemption": "spec.podPreemptionPolicy",
    "KubeletInUserNamespace": "status.nodeInfo.runningInUserNamespace",
    "NodeDeclaredFeatures": "status.declaredFeatures",
}
_IN_CLAIM = {
    "DRADerivedAttributes": """
        spec.devices.requests.*.exactly.derivedAttributes
        spec.devices.requests.*.firstAvailable.*.derivedAttributes
    """,
}
_TERMINATING = {"DeploymentReplicaSetTerminatingReplicas": "status.terminatingReplicas"}
# By group, resource and subresource.
FIELDS: Mapping[tuple[str, str, str], Mapping[str, str]] = {
    ("", "nodes", ""): _IN_NODE,
    ("", "nodes", "status"): _IN_NODE,
    ("", "persistentvolumeclaims", "status"): {"CSIVolumeHealth": "status.healthStatus"},
    ("", "pods", ""): _below("spec", _IN_POD_SPEC),
    ("", "pods", "ephemeralcontainers"): _below("spec.ephemeralContainers.*", _IN_CONTAINER),
    ("", "pods", "status"): {
        "CSIVolumeHealth": "status.volumeHealth",
        "DRAExtendedResource": "status.extendedResourceClaimStatus",
        "DRANodeAllocatableResources": "status.nodeAllocatableResourceClaimStatuses",
        "ImageVolumeWithDigest": f"status.{_CONTAINER_STATUSES}.*.volumeMounts.*.volumeStatus",
        "ResourceHealthStatus": f"status.{_CONTAINER_STATUSES}.*.allocatedResourcesStatus",
        "ResourceHealthStatusMessage": (
            f"status.{_CONTAINER_STATUSES}.*.allocatedResourcesStatus.*.resources.*.message"
        ),
    },
    ("", "podtemplates", ""): _below("template.spec", _IN_POD_SPEC),
    ("", "replicationcontrollers", ""): _IN_WORKLOAD,
    ("apps", "daemonsets", ""): _IN_WORKLOAD,
    ("apps", "deployments", ""): _IN_WORKLOAD,
    ("apps", "deployments", "status"): _TERMINATING,
    ("apps", "replicasets", ""): _IN_WORKLOAD,
    ("apps", "replicasets", "status"): _TERMINATING,
    ("apps", "statefulsets", ""): {
        **_IN_WORKLOAD,
        "MaxUnavailableStatefulSet": "spec.updateStrategy.rollingUpdate.maxUnavailable",
    },
    ("autoscaling", "horizontalpodautoscalers", ""): {
        "HPAConfigurableTolerance": "spec.behavior.*.tolerance"
    },
    ("batch", "cronjobs", ""): _below("spec.jobTemplate", _IN_JOB),
    ("batch", "jobs", ""): _IN_JOB,
    ("coordination.k8s.io", "leases", ""): {"CoordinatedLeaderElection": "spec.strategy|preferredHolder"},
    ("resource.k8s.io", "deviceclasses", ""): {"DRAExtendedResource": "spec.extendedResourceName"},
    ("resource.k8s.io", "resourceclaims", ""): _IN_CLAIM,
    ("resource.k8s.io", "resourceclaims", "status"): {
        "DRAOptionalNodeOperations": "status.allocation.devices.results.*.skipNodeOperations",
    },
    ("resource.k8s.io", "resourceclaimtemplates", ""): _below("spec", _IN_CLAIM),
    ("resource.k8s.io", "resourceslices", ""): {
        "DRADeviceCompatibilityGroups": "spec.devices.*.consumesCounters.*.compatibilityGroups",
        "DRAListTypeAttributes": "spec.devices.*.attributes.*.bools|ints|strings|versions",
        "DRANodeAllocatableResources": "spec.devices.*.nodeAllocatableResources",
        "DRAOptionalNodeOperations": "spec.skipNodeOperations",
        "DRAPartitionableDevicesType": "spec.partitionTypeAttribute",
    },
    ("storage.k8s.io", "csidrivers", ""): {
        "CSIServiceAccountTokenSecrets": "spec.serviceAccountTokenInSecrets",
        "VolumeLimitScaling": "spec.preventPodSchedulingIfMissing",
    },
    ("storage.k8s.io", "csinodes", "status"): {"CSIVolumeHealth": "status.storageHealth"},
}
_END = ""


def drop_disabled_fields(kind: Kind, new: Object, old: Object | None = None, subresource: str = "") -> None:
    if (
        kind.group_resource == "replicasets.apps"
        and not subresource
        and (controller_of(new) or {}).get("kind") == "Deployment"
    ):
        # A Deployment that has kept a field would not recognise this template, and create sets without end.
        return
    key = (kind.group, kind.resource, subresource)
    if key not in FIELDS:
        return
    disabled = tuple(gate for gate in FIELDS[key] if not features.enabled(gate))
    if not _has_any(new, _tree_of(key, disabled)):  # nearly always, and one walk is cheaper than one per path
        return
    for gate in disabled:
        paths = [path.split(".") for path in FIELDS[key][gate].split()]
        places = [place for steps in paths for place in _uses(gate, new, steps)]
        if not places or any(_uses(gate, old, steps) for steps in paths):
            continue
        for parent, name in places:
            del parent[name]
        if gate == "ContainerStopSignals":  # an emptied lifecycle goes too
            for container, name in find_fields(new, paths[0][:-1]):
                if not container[name]:
                    del container[name]
        elif gate == "ImageVolume":
            ((pod_spec, _),) = find_fields(new, paths[0][:-2])
            _drop_volumes(pod_spec, {volume.get("name") for volume, _ in places})


@functools.lru_cache(maxsize=256)
def _tree_of(key: tuple[str, str, str], gates: Sequence[str]) -> Object:
    """The paths of these gates as nested dicts, in which a field has the key `_END`."""
    tree: Object = {}
    for path in (path for gate in gates for path in FIELDS[key][gate].split()):
        branches = [tree]
        for step in path.split("."):
            branches = [branch.setdefault(name, {}) for branch in branches for name in step.split("|")]
        for branch in branches:
            branch[_END] = {}
    return tree


def _has_any(value: Any, tree: Object) -> bool:
    if "*" in tree:
        return any(child and _has_any(child, tree["*"]) for child in _children(value, "*"))
    for name, branch in tree.items():
        if (child := value.get(name)) is not None and (_END in branch or _has_any(child, branch)):
            return True
    return False


def _uses(gate: str, root: Object | None, steps: Sequence[str]) -> list[tuple[Object, str]]:
    """The fields that need the gate. The restart policy of a sidecar is older than those of the others."""
    places = list(find_fields(root, steps))
    if gate != "ContainerRestartRules":
        return places
    policies = find_fields(root, [*steps[:-3], "initContainers", "*", "restartPolicy"])
    of_sidecars = {(id(container), name) for container, name in policies if container[name] == "Always"}
    return [(container, name) for container, name in places if (id(container), name) not in of_sidecars]


def _drop_volumes(pod_spec: Object, names: Collection[str | None]) -> None:
    mounts = find_fields(pod_spec, ["containers|initContainers", "*", "volumeMounts"])
    for parent, key in [(pod_spec, "volumes"), *mounts]:
        parent[key] = [each for each in parent[key] if each.get("name") not in names]
        if not parent[key]:
            del parent[key]


def find_fields(root: Object | None, steps: Sequence[str]) -> Iterator[tuple[Object, str]]:
    """Each field that is set at the path, as its parent and its name."""
    parents: list[Any] = [root] if root else []
    for step in steps[:-1]:
        parents = [child for parent in parents for child in _children(parent, step) if child]
        if not parents:
            return
    for parent in parents:
        for name in steps[-1].split("|"):
            if parent.get(name) is not None:
                yield parent, name


def _children(parent: Any, step: str) -> Iterable[Any]:
    if step != "*":
        return map(parent.get, step.split("|"))
    return parent.values() if isinstance(parent, dict) else list(parent)


def causes_in_force(kind: Kind, causes: Iterable[Cause], old: Object | None = None) -> list[Cause]:
    """Leave out the causes that their gate allows, or whose feature the stored object uses."""
    remaining = [each for each in causes if not each.gate or features.enabled(each.gate) != each.allowed_when]
    if old is None or not any(cause.gate for cause in remaining):
        return remaining
    in_use = {cause.gate for cause in kind.strategy.validate(old) if cause.gate and cause.allowed_when}
    return [cause for cause in remaining if cause.gate not in in_use]
