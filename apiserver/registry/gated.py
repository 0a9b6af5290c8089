"""Drops or refuses the parts of a write whose feature gate is off.

A gated *field* is dropped in silence, as a server that does not know it would do. A gated *value* of an older
field is refused: validation marks that cause with `field.unless_gate`. A gate that makes a rule stricter
has `field.while_gate`.

Invariant: an object that uses a feature already may go on using it. So turning a gate off loses no data, and
blocks no update.

Upstream: the `dropDisabledFields` of each strategy, and the options of each validation.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from typing import Any

from apimachinery.errors import Cause
from apimachinery.objects import Object, controller_of
from apimachinery.scheme import Kind
from componentbase import features

# The paths of each gate's fields. `a|b` stands for both names, and `*` for all members of a list or map.
_IN_POD_SPEC = {
    "ClusterTrustBundleProjection": "volumes.*.projected.sources.*.clusterTrustBundle",
    "ContainerRestartRules": "containers|initContainers.*.restartPolicy|restartPolicyRules",
    "ContainerStopSignals": "containers|initContainers.*.lifecycle.stopSignal",
    "EnvFiles": "containers|initContainers.*.env.*.valueFrom.fileKeyRef",
    "GenericWorkload": "schedulingGroup",
    "HostnameOverride": "hostnameOverride",
    "ImageVolume": "volumes.*.image",
    "PodCertificateRequest": "volumes.*.projected.sources.*.podCertificate",
}
_CONTAINER_STATUSES = "containerStatuses|initContainerStatuses|ephemeralContainerStatuses"


def _in_pod_spec_at(prefix: str) -> dict[str, str]:
    return {gate: f"{prefix}.{path}" for gate, path in _IN_POD_SPEC.items()}


_IN_WORKLOAD = _in_pod_spec_at("spec.template.spec")
_IN_NODE = {"NodeDeclaredFeatures": "status.declaredFeatures"}
_TERMINATING = {"DeploymentReplicaSetTerminatingReplicas": "status.terminatingReplicas"}
# By group, resource and subresource.
FIELDS: Mapping[tuple[str, str, str], Mapping[str, str]] = {
    ("", "nodes", ""): _IN_NODE,
    ("", "nodes", "status"): _IN_NODE,
    ("", "pods", ""): _in_pod_spec_at("spec"),
    ("", "pods", "ephemeralcontainers"): {
        "ContainerRestartRules": "spec.ephemeralContainers.*.restartPolicy|restartPolicyRules",
        "ContainerStopSignals": "spec.ephemeralContainers.*.lifecycle.stopSignal",
        "EnvFiles": "spec.ephemeralContainers.*.env.*.valueFrom.fileKeyRef",
    },
    ("", "pods", "status"): {
        "DRANodeAllocatableResources": "status.nodeAllocatableResourceClaimStatuses",
        "ImageVolumeWithDigest": f"status.{_CONTAINER_STATUSES}.*.volumeMounts.*.volumeStatus",
    },
    ("", "podtemplates", ""): _in_pod_spec_at("template.spec"),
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
    ("batch", "cronjobs", ""): _in_pod_spec_at("spec.jobTemplate.spec.template.spec"),
    ("batch", "jobs", ""): _IN_WORKLOAD,
    ("coordination.k8s.io", "leases", ""): {"CoordinatedLeaderElection": "spec.strategy|preferredHolder"},
    ("resource.k8s.io", "resourceslices", ""): {
        "DRAListTypeAttributes": "spec.devices.*.attributes.*.bools|ints|strings|versions",
        "DRANodeAllocatableResources": "spec.devices.*.nodeAllocatableResources",
    },
    ("storage.k8s.io", "csidrivers", ""): {
        "CSIServiceAccountTokenSecrets": "spec.serviceAccountTokenInSecrets",
        "VolumeLimitScaling": "spec.preventPodSchedulingIfMissing",
    },
}


def drop_disabled_fields(kind: Kind, new: Object, old: Object | None = None, subresource: str = "") -> None:
    if (
        kind.group_resource == "replicasets.apps"
        and not subresource
        and (controller_of(new) or {}).get("kind") == "Deployment"
    ):
        # A Deployment that has kept a field would not recognise this template, and create sets without end.
        return
    for gate, path in FIELDS.get((kind.group, kind.resource, subresource), {}).items():
        if features.enabled(gate):
            continue
        steps = path.split(".")
        places = _uses(gate, new, steps)
        if not places or _uses(gate, old, steps):
            continue
        for parent, name in places:
            del parent[name]
        if gate == "ContainerStopSignals":  # an emptied lifecycle goes too
            for container, name in find_fields(new, steps[:-1]):
                if not container[name]:
                    del container[name]
        elif gate == "ImageVolume":
            ((pod_spec, _),) = find_fields(new, steps[:-2])
            _drop_volumes(pod_spec, {volume.get("name") for volume, _ in places})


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
