"""`PodInfo`: a pod as plugins see it. It is compiled once, and then compared with many nodes and pods.

Most pods come from a template, and differ only in their identity. So a pod is first reduced to the fields
that its place depends on and that its siblings share. Their JSON is the pod's *signature*. Pods with equal
signatures share the compiled values, and the cached results of plugins (`resultcache`).

Invariants:

* The shared fields are compiled from the signature alone. So a field that is missing there cannot leak from
  one pod to another. To use a new field of the spec, add it to `_reduce_spec` and to `_compile_spec`.
* Two versions of a pod are equal unless they differ in something that could change a decision.

Upstream: `PodInfo` in framework/types.go.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from functools import lru_cache
from typing import Any, NamedTuple

import orjson

from apimachinery import nodefeatures, objects, podresources, quantity, resourceclaims
from apimachinery.api import Container, Pod, PodCondition, PodSpec, Volume
from apimachinery.quantity import Quantity
from scheduler import constraints
from scheduler.constraints import NodeTerm, PodTerm, Requirement, Spread, Toleration
from scheduler.intree import Disk, migrated_disk

CPU = "cpu"
MEMORY = "memory"
EPHEMERAL = "ephemeral-storage"
PODS = "pods"
PREEMPTED = "PreemptionByScheduler"  # the reason of a victim's condition DisruptionTarget

_ALL_ADDRESSES = "0.0.0.0"
# Scoring uses these for containers without a request, so that such pods spread too (NonZeroRequested).
# The cap for amounts and their sums, 64Pi. Scores multiply an amount by 100, which must fit into 64 bits.
MAX_AMOUNT = 2**56
_SCORING_DEFAULTS = {CPU: quantity.parse("100m"), MEMORY: quantity.parse("200Mi")}


@dataclass(frozen=True, slots=True)
class HostPort:
    """A port that a pod takes on its node."""

    ip: str
    protocol: str
    port: int

    def conflicts(self, other: HostPort) -> bool:
        """True if one node cannot have both."""
        if self.protocol != other.protocol or self.port != other.port:
            return False
        return self.ip == other.ip or _ALL_ADDRESSES in (self.ip, other.ip)


class InlineDisk(NamedTuple):
    """A network disk that a pod names without a claim. Two pods on a node can use it only if both share."""

    identity: str
    shareable: bool


# Nobody changes a PodInfo. It is not frozen only because that would double the cost of compiling a pod.
@dataclass(slots=True)
class PodInfo:
    """One pod. A plugin may read any field. To have its results cached, it says which (`framework.Sign`)."""

    # -- this pod's own --------------------------------------------------------------------------------------
    key: str  # namespace/name
    uid: str
    name: str
    annotations: Mapping[str, str]
    node_name: str  # "" while it is pending
    claims: tuple[str, ...]  # the names of its PersistentVolumeClaims
    ephemeral: tuple[str, ...]  # those of the claims that are made for this pod
    disks: tuple[InlineDisk, ...]
    migrated_disks: tuple[Disk, ...]  # its in-tree volumes that count for a CSI driver
    devices: tuple[resourceclaims.Reference, ...]  # its ResourceClaims
    owner: tuple[str, str] | None  # kind and name of its controller
    terminating: bool

    # -- covered by the signature ----------------------------------------------------------------------------
    signature: bytes = field(repr=False)
    namespace: str
    labels: Mapping[str, str]
    priority: int
    preempts: bool  # it may evict less important pods
    scheduler_name: str
    requests: Mapping[str, int]  # of the whole pod: cpu in millicores, everything else in units
    scoring_cpu: int  # the same, with defaults for containers that request nothing
    scoring_memory: int
    incoming_cpu: int  # what the pod adds to the score while its own node is chosen
    incoming_memory: int
    node_selector: tuple[Requirement, ...]
    node_terms: tuple[NodeTerm, ...] | None  # required node affinity: one term must match
    preferred_node_terms: tuple[tuple[int, NodeTerm], ...]  # each with its weight
    tolerations: tuple[Toleration, ...]
    host_ports: tuple[HostPort, ...]
    affinity: tuple[PodTerm, ...]  # to other pods
    anti_affinity: tuple[PodTerm, ...]
    preferred_affinity: tuple[tuple[int, PodTerm], ...]
    preferred_anti_affinity: tuple[tuple[int, PodTerm], ...]
    spreads: tuple[Spread, ...]
    images: tuple[str, ...]  # one for each container
    volume_images: tuple[str, ...]
    gates: tuple[str, ...]  # it is not scheduled while it has any
    features: frozenset[str]  # its node must declare these

    # -- ignored by `==`: they change often, and make no node fit better or worse ----------------------------
    source: Pod = field(compare=False, repr=False)  # the informer's object: never change it
    started: str = field(compare=False)  # RFC 3339, so the order of the texts is that of the times
    nominated_node: str = field(compare=False)
    generation: int = field(compare=False)
    version: str = field(compare=False)  # resourceVersion
    preempted: bool = field(compare=False)  # it terminates because a scheduler has evicted it
    unscheduled: PodCondition | None = field(compare=False)  # the last refusal that was reported on it


def pod_key(pod: Pod) -> str:
    """`namespace/name`, by which the queue and the columns know the pod."""
    metadata = pod["metadata"]
    return f"{metadata.get('namespace', '')}/{metadata['name']}"


def compile_pod(pod: Pod) -> PodInfo:
    """The PodInfo of a Pod. This runs for every change of every pod, so the shared part is cached."""
    metadata = pod["metadata"]
    spec = pod.get("spec") or {}
    status = pod.get("status") or {}
    node_name = spec.get("nodeName", "")
    terminating = bool(metadata.get("deletionTimestamp"))
    claims, ephemeral, disks, migrated_disks = _compile_volumes(spec, metadata["name"])
    return PodInfo(
        key=pod_key(pod),
        uid=metadata.get("uid", ""),
        name=metadata["name"],
        annotations=metadata.get("annotations") or {},
        node_name=node_name,
        claims=claims,
        ephemeral=ephemeral,
        disks=disks,
        migrated_disks=migrated_disks,
        devices=resourceclaims.references(pod) if "resourceClaims" in spec else (),
        owner=_controller_of(pod),
        terminating=terminating,
        source=pod,
        started=status.get("startTime") or "",
        nominated_node=status.get("nominatedNodeName") or "",
        generation=metadata.get("generation") or 0,
        version=metadata.get("resourceVersion", ""),
        preempted=terminating and _is_marked_as_victim(pod),
        unscheduled=None if node_name else _reported_refusal(pod),
        **_compile_signature(_signature_of(pod)),
    )


@lru_cache(maxsize=4096)
def parse_amount(resource: str, text: str) -> int:
    """A node's quantity, such as `1.5` or `2Gi`, in the unit of the columns.

    It stays below MAX_AMOUNT, so a request that was capped fits on no node.
    """
    return min(_as_integer(resource, quantity.parse(text)), MAX_AMOUNT - 1)


def _as_integer(resource: str, amount: Quantity) -> int:
    """Millicores for cpu, and otherwise whole units, rounded up. Sums of integers stay exact."""
    return min(amount.milli() if resource == CPU else amount.value(), MAX_AMOUNT)


# -- the pod's own fields ------------------------------------------------------------------------------------


def _controller_of(pod: Pod) -> tuple[str, str] | None:
    """The kind and name of the pod's controller, whose pods are spread by default."""
    owner = objects.controller_of(pod)
    if owner is None:
        return None
    return owner["kind"], owner["name"]


def _is_marked_as_victim(pod: Pod) -> bool:
    """True if a scheduler has preempted the pod. Its preemptor then waits, and seeks no further victims."""
    condition = objects.condition(pod, "DisruptionTarget")
    if condition is None:
        return False
    return condition.get("status") == "True" and condition.get("reason") == PREEMPTED


def _reported_refusal(pod: Pod) -> PodCondition | None:
    """The condition PodScheduled, if it is False. The same refusal need not be written again."""
    condition = objects.condition(pod, "PodScheduled")
    if condition is None or condition.get("status") != "False":
        return None
    return condition


def _compile_volumes(
    spec: PodSpec, pod_name: str
) -> tuple[tuple[str, ...], tuple[str, ...], tuple[InlineDisk, ...], tuple[Disk, ...]]:
    """All claims of a pod, the ephemeral ones among them, its inline disks, and its migrated ones.

    These are not in the signature, because each pod of a StatefulSet has claims of its own.
    """
    claims: list[str] = []
    ephemeral: list[str] = []
    disks: list[InlineDisk] = []
    migrated_disks: list[Disk] = []
    for volume in spec.get("volumes") or ():
        if "projected" in volume:
            continue  # nearly every pod has one, for its token
        if "persistentVolumeClaim" in volume:
            claims.append(volume["persistentVolumeClaim"]["claimName"])
        elif "ephemeral" in volume:
            claim = f"{pod_name}-{volume['name']}"  # a controller creates it with this name
            claims.append(claim)
            ephemeral.append(claim)
        else:
            disks += _inline_disks(volume)
            if disk := migrated_disk(volume):
                migrated_disks.append(disk)
    distinct_claims = tuple(dict.fromkeys(claims))
    return distinct_claims, tuple(ephemeral), tuple(disks), tuple(migrated_disks)


def _inline_disks(volume: Volume) -> Iterator[InlineDisk]:
    """The identities by which this volume can conflict with another pod's (the plugin VolumeRestrictions)."""
    if iscsi := volume.get("iscsi"):
        yield InlineDisk(f"iscsi/{iscsi.get('iqn')}", shareable=bool(iscsi.get("readOnly")))
    elif gce := volume.get("gcePersistentDisk"):
        yield InlineDisk(f"gce/{gce.get('pdName')}", shareable=bool(gce.get("readOnly")))
    elif aws := volume.get("awsElasticBlockStore"):
        yield InlineDisk(f"aws/{aws.get('volumeID')}", shareable=False)
    elif rbd := volume.get("rbd"):
        # One common monitor is enough to show that two volumes are in the same Ceph cluster.
        for monitor in rbd.get("monitors") or ():
            identity = f"rbd/{monitor}/{rbd.get('pool')}/{rbd.get('image')}"
            yield InlineDisk(identity, shareable=bool(rbd.get("readOnly")))


# -- from the pod to its signature ---------------------------------------------------------------------------


def _signature_of(pod: Pod) -> bytes:
    """The JSON of a reduced pod. Its keys are sorted, so that equal content gives equal bytes."""
    metadata = pod["metadata"]
    # During a resize, a pod can hold more than its spec asks for.
    spec = podresources.spec_as_held(pod)
    reduced: Pod = {
        "metadata": {"namespace": metadata.get("namespace", ""), "labels": metadata.get("labels") or {}},
        "spec": _reduce_spec(spec),
    }
    return orjson.dumps(reduced, option=orjson.OPT_SORT_KEYS)


def _reduce_spec(spec: PodSpec) -> PodSpec:
    """Only the fields that the pod's place depends on. Each is present, with its default if need be."""
    pod_level_resources = spec.get("resources") or {}
    return {
        "schedulerName": spec.get("schedulerName") or "default-scheduler",
        "schedulingGates": spec.get("schedulingGates") or [],
        "priority": spec.get("priority") or 0,
        "preemptionPolicy": spec.get("preemptionPolicy") or "PreemptLowerPriority",
        "nodeSelector": spec.get("nodeSelector") or {},
        "affinity": spec.get("affinity") or {},
        "tolerations": spec.get("tolerations") or [],
        "topologySpreadConstraints": spec.get("topologySpreadConstraints") or [],
        "volumes": [volume for volume in spec.get("volumes") or () if volume.get("image")],
        "overhead": spec.get("overhead") or {},
        "resources": {"requests": pod_level_resources.get("requests") or {}},
        "initContainers": [_reduce_container(container) for container in spec.get("initContainers") or ()],
        "containers": [_reduce_container(container) for container in spec.get("containers") or ()],
    }


def _reduce_container(container: Container) -> Container:
    """Keep only those fields of a container that the pod's place depends on.

    Its mounts must stay out: that of the token has a random name in each pod.
    """
    resources = container.get("resources") or {}
    return {
        "image": container.get("image") or "",
        "resources": {"requests": resources.get("requests") or {}},
        "ports": [port for port in container.get("ports") or () if port.get("hostPort")],
        "restartPolicy": container.get("restartPolicy") or "",  # marks a sidecar
        "restartPolicyRules": container.get("restartPolicyRules") or [],  # can need a feature of the node
    }


# -- from the signature to the shared fields -----------------------------------------------------------------


@lru_cache(maxsize=8192)
def _compile_signature(signature: bytes) -> Mapping[str, Any]:
    """All fields of a PodInfo that the signature covers."""
    reduced: Pod = orjson.loads(signature)
    namespace = reduced["metadata"]["namespace"]
    labels = reduced["metadata"]["labels"]
    spec = reduced["spec"]
    affinity = spec["affinity"].get("podAffinity") or {}
    anti_affinity = spec["affinity"].get("podAntiAffinity") or {}
    spreads = spec["topologySpreadConstraints"]
    return {
        "signature": signature,
        "namespace": namespace,
        "labels": labels,
        "affinity": constraints.compile_required_terms(affinity, namespace, labels),
        "anti_affinity": constraints.compile_required_terms(anti_affinity, namespace, labels),
        "preferred_affinity": constraints.compile_preferred_terms(affinity, namespace, labels),
        "preferred_anti_affinity": constraints.compile_preferred_terms(anti_affinity, namespace, labels),
        "spreads": tuple(constraints.compile_spread(spread, labels) for spread in spreads),
        **_compile_spec(orjson.dumps(spec)),
    }


@lru_cache(maxsize=1024)
def _compile_spec(encoded_spec: bytes) -> Mapping[str, Any]:
    """The fields that do not depend on labels. So even the pods of a StatefulSet share them."""
    spec: PodSpec = orjson.loads(encoded_spec)
    node_affinity = spec["affinity"].get("nodeAffinity") or {}
    required_nodes = node_affinity.get("requiredDuringSchedulingIgnoredDuringExecution")
    preferred_nodes = node_affinity.get("preferredDuringSchedulingIgnoredDuringExecution")
    return {
        "scheduler_name": spec["schedulerName"],
        "gates": tuple(gate["name"] for gate in spec["schedulingGates"]),
        "priority": spec["priority"],
        "preempts": spec["preemptionPolicy"] != "Never",
        **_compile_requests(spec),
        "node_selector": constraints.compile_exact_labels(spec["nodeSelector"]),
        "node_terms": constraints.compile_node_selector(required_nodes),
        "preferred_node_terms": constraints.compile_preferences(preferred_nodes),
        "tolerations": tuple(constraints.compile_toleration(entry) for entry in spec["tolerations"]),
        "host_ports": _compile_host_ports(spec),
        "images": tuple(container["image"] for container in spec["initContainers"] + spec["containers"]),
        "volume_images": tuple(volume["image"].get("reference", "") for volume in spec["volumes"]),
        "features": frozenset(nodefeatures.for_scheduling(spec)),
    }


def _compile_requests(spec: PodSpec) -> Mapping[str, Any]:
    requests = _total_requests(spec, defaults={})
    defaults = _SCORING_DEFAULTS
    if podresources.pod_level(spec, "requests"):
        # Its containers share what the pod requests, so they need no defaults (`CalculateResource`).
        defaults = {name: amount for name, amount in defaults.items() if name not in requests}
    placed = _total_requests(spec, defaults)
    # Upstream's NodeResourcesFit filters by pod-level requests, but scores a new pod by its containers.
    incoming = _total_requests({**spec, "resources": {}}, _SCORING_DEFAULTS)
    return {
        "requests": requests,
        "scoring_cpu": placed.get(CPU, 0),
        "scoring_memory": placed.get(MEMORY, 0),
        "incoming_cpu": incoming.get(CPU, 0),
        "incoming_memory": incoming.get(MEMORY, 0),
    }


def _total_requests(spec: PodSpec, defaults: podresources.Amounts) -> dict[str, int]:
    """The pod's requests as the kubelet counts them too, in the units of the columns."""
    requests = podresources.pod_requests(spec, defaults=defaults)
    return {resource: _as_integer(resource, amount) for resource, amount in requests.items()}


def _compile_host_ports(reduced_spec: PodSpec) -> tuple[HostPort, ...]:
    """The host ports that the pod holds while it runs. An ordinary init container has ended by then."""
    sidecars = [
        container for container in reduced_spec["initContainers"] if podresources.is_sidecar(container)
    ]
    host_ports = []
    for container in sidecars + reduced_spec["containers"]:
        for port in container["ports"]:
            ip = port.get("hostIP") or _ALL_ADDRESSES
            host_ports.append(HostPort(ip, port.get("protocol", "TCP"), port["hostPort"]))
    return tuple(host_ports)
