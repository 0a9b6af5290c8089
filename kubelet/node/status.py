"""Builds the Node object and its status. Pure."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

from apimachinery import nodefeatures, quantity
from apimachinery import objects as o
from apimachinery.nodelabels import KUBELET_LABELS
from apimachinery.objects import AnyObject, Object
from kubelet.base import defaults
from kubelet.config.thresholds import DEFAULT_HARD, amount
from kubelet.cri.interface import Features
from kubelet.cri.pb import api_pb2 as pb
from kubelet.node.machine import Machine
from kubelet.pods.resources import milli, whole

ATTACHED = "volumes.kubernetes.io/controller-managed-attach-detach"
# Names that Kubernetes uses between a kubelet with --cloud-provider=external and the
# cloud controller manager.
PROVIDED_IP = "alpha.kubernetes.io/provided-node-ip"
# Lists the isolation that the embedded runtime lacks.
NOT_ISOLATED = "hardway.dev/not-isolated"
UNINITIALIZED = {
    "key": "node.cloudprovider.kubernetes.io/uninitialized",
    "value": "true",
    "effect": "NoSchedule",
}


@dataclass(frozen=True, slots=True)
class NodeSpec:
    """The properties of this node that its Node object shows."""

    name: str
    ips: tuple[str, ...]
    port: int
    max_pods: int
    kubelet_version: str
    reserved: Sequence[Mapping[str, str]] = ()
    taints: Sequence[Mapping[str, Any]] = ()
    external_cloud: bool = False  # a cloud controller manager sets addresses and cloud data
    provider_id: str = ""
    not_isolated: Sequence[str] = ()
    max_images: int = defaults.MAX_IMAGES  # the number of images in the status; -1: all
    controller_attaches: bool = True  # the attach-detach controller manages this node's volumes
    thresholds: Mapping[str, str] = field(default_factory=lambda: DEFAULT_HARD)  # evictionHard
    labels: Mapping[str, str] = field(default_factory=dict)
    declared_features: Sequence[str] = nodefeatures.DECLARED
    in_user_namespace: bool | None = None  # None is not reported


def node_object(spec: NodeSpec, machine: Machine) -> Object:
    """The Node object for registration, without status."""
    labels = {
        "kubernetes.io/hostname": spec.name,
        **platform_labels(machine),
        "beta.kubernetes.io/os": "linux",
        "beta.kubernetes.io/arch": machine.architecture,
        **spec.labels,
    }
    annotations = {ATTACHED: "true"} if spec.controller_attaches else {}
    if spec.not_isolated:
        annotations[NOT_ISOLATED] = "; ".join(spec.not_isolated)
    taints = [dict(taint) for taint in spec.taints]
    if spec.external_cloud:
        annotations[PROVIDED_IP] = ",".join(spec.ips)
        taints.append(dict(UNINITIALIZED))
    body: Object = {"taints": taints} if taints else {}
    if spec.provider_id:
        body["providerID"] = spec.provider_id
    metadata = {"name": spec.name, "labels": labels, "annotations": annotations}
    return {"apiVersion": "v1", "kind": "Node", "metadata": metadata, "spec": body}


def platform_labels(machine: Machine) -> dict[str, str]:
    """The labels that a running kubelet restores, because pods and admission rely on them."""
    return {"kubernetes.io/os": "linux", "kubernetes.io/arch": machine.architecture}


def adoption_patch(existing: AnyObject, wanted: AnyObject) -> Object | None:
    """The patch for a Node that exists when its kubelet starts; None if it needs none.

    Only the well-known labels are updated (`updateDefaultLabels`). Other labels and all taints belong to the
    administrator once the Node exists.
    """
    labels = {key: value or None for key, value in o.labels(wanted).items() if key in KUBELET_LABELS}
    annotations = {key: o.annotations_of(wanted).get(key) for key in (ATTACHED, NOT_ISOLATED, PROVIDED_IP)}
    has_labels = all(o.labels(existing).get(key) == value for key, value in labels.items())
    has_annotations = all(o.annotations_of(existing).get(key) == value for key, value in annotations.items())
    if has_labels and has_annotations:
        return None
    return {"metadata": {"labels": labels, "annotations": annotations}}


def without_stale_entries(status: Object, held: AnyObject) -> Object:
    """The patch that writes `status` over `held`. Without its additions, the API would merge the two."""
    patch = dict(status)
    if "addresses" in status:
        patch["addresses"] = [*status["addresses"], {"$patch": "replace"}]
    for part in ("capacity", "allocatable"):
        page_sizes = [name for name in held.get(part) or () if name.startswith("hugepages-")]
        patch[part] = {**dict.fromkeys(page_sizes), **status[part]}
    return patch


def capacity(spec: NodeSpec, machine: Machine) -> dict[str, str]:
    """The total resources of the node."""
    return {
        "cpu": str(machine.cpus),
        "memory": f"{machine.memory // 1024}Ki",
        "ephemeral-storage": str(quantity.parse(str(machine.disk))),
        "pods": str(spec.max_pods),
        "hugepages-2Mi": "0",
    }


def allocatable(spec: NodeSpec, machine: Machine) -> dict[str, str]:
    """The resources for pods: the capacity without reserved resources and eviction thresholds."""
    out = capacity(spec, machine)

    def reserved(name: str, read: Any) -> int:
        return sum(read(held[name]) for held in spec.reserved if name in held)

    def kept_free(signal: str, total: int) -> int:
        return amount(spec.thresholds.get(signal, "0"), total)

    cpu = machine.cpus * 1000 - reserved("cpu", milli)
    out["cpu"] = str(quantity.parse(f"{max(0, cpu)}m"))
    memory = machine.memory - reserved("memory", whole) - kept_free("memory.available", machine.memory)
    out["memory"] = f"{max(0, memory) // 1024}Ki"
    disk = machine.disk - reserved("ephemeral-storage", whole) - kept_free("nodefs.available", machine.disk)
    out["ephemeral-storage"] = str(quantity.parse(str(max(0, disk))))
    return out


def extended(resources: Mapping[str, str]) -> dict[str, str]:
    """The resources with a domain in their name. Administrators add them to a Node's capacity."""
    return {name: value for name, value in resources.items() if "/" in name}


def extended_allocatable(held: Mapping[str, Any]) -> dict[str, str | None]:
    """The patch for `allocatable` of a Node's status that gives it the extended resources of its capacity."""
    stale = dict.fromkeys(extended(held.get("allocatable") or {}))
    return {**stale, **extended(held.get("capacity") or {})}


def lacks_network(status: pb.RuntimeStatus) -> bool:
    """True if the runtime cannot give pods a network yet."""
    return not any(each.type == "NetworkReady" and each.status for each in status.conditions)


def runtime_problems(status: pb.RuntimeStatus | None, relisting: bool) -> list[str]:
    """The reasons why the node is not ready, worded as in Kubernetes; empty if it is ready."""
    if status is None:
        return ["container runtime is down"]
    problems = [] if relisting else ["PLEG is not healthy: pleg has yet to be successful"]
    held = {condition.type: condition for condition in status.conditions}
    for kind, what in (("RuntimeReady", "container runtime"), ("NetworkReady", "container runtime network")):
        condition = held.get(kind)
        if condition is None or not condition.status:
            reason = condition.reason if condition else ""
            message = condition.message if condition else ""
            problems.append(f"{what} not ready: {kind}=false reason:{reason} message:{message}")
    return problems


_PRESSURES = {
    ("MemoryPressure", "True"): ("KubeletHasInsufficientMemory", "kubelet has insufficient memory available"),
    ("MemoryPressure", "False"): ("KubeletHasSufficientMemory", "kubelet has sufficient memory available"),
    ("DiskPressure", "True"): ("KubeletHasDiskPressure", "kubelet has disk pressure"),
    ("DiskPressure", "False"): ("KubeletHasNoDiskPressure", "kubelet has no disk pressure"),
    ("PIDPressure", "True"): ("KubeletHasInsufficientPID", "kubelet has insufficient PID available"),
    ("PIDPressure", "False"): ("KubeletHasSufficientPID", "kubelet has sufficient PID available"),
}


def conditions(
    pressures: Collection[str], problems: Sequence[str], old: Sequence[Mapping[str, Any]], now: float
) -> list[Object]:
    """The kubelet's conditions. A transition time changes only when the condition's status does."""
    made: list[Object] = [
        {"type": kind, "status": status, "reason": reason, "message": message}
        for (kind, status), (reason, message) in _PRESSURES.items()
        if status == str(kind in pressures)
    ]
    if problems:
        text = f"[{', '.join(problems)}]" if len(problems) > 1 else problems[0]
        made.append({"type": "Ready", "status": "False", "reason": "KubeletNotReady", "message": text})
    else:
        text = "kubelet is posting ready status"
        made.append({"type": "Ready", "status": "True", "reason": "KubeletReady", "message": text})
    before = {condition["type"]: condition for condition in old}
    for condition in made:
        was = before.get(condition["type"], {})
        same = was.get("status") == condition["status"]
        condition["lastHeartbeatTime"] = o.format_time(now)
        condition["lastTransitionTime"] = was.get("lastTransitionTime") if same else o.format_time(now)
    return made


_CHANGES = {
    ("MemoryPressure", "True"): "NodeHasInsufficientMemory",
    ("MemoryPressure", "False"): "NodeHasSufficientMemory",
    ("DiskPressure", "True"): "NodeHasDiskPressure",
    ("DiskPressure", "False"): "NodeHasNoDiskPressure",
    ("PIDPressure", "True"): "NodeHasInsufficientPID",
    ("PIDPressure", "False"): "NodeHasSufficientPID",
    ("Ready", "True"): "NodeReady",
    ("Ready", "False"): "NodeNotReady",
}


def changes(old: Sequence[Mapping[str, Any]], new: Sequence[Mapping[str, Any]]) -> list[str]:
    """The event reasons for conditions that have changed."""
    before = {condition["type"]: condition["status"] for condition in old}
    return [
        _CHANGES[condition["type"], condition["status"]]
        for condition in new
        if before.get(condition["type"]) != condition["status"]
    ]


def image_list(images: Sequence[pb.Image], most: int) -> list[Object]:
    """The largest images with their names."""
    largest = sorted(images, key=lambda image: -image.size)
    largest = largest if most < 0 else largest[:most]
    named = ([*image.repo_digests, *image.repo_tags] for image in largest)
    pairs = zip(named, largest, strict=True)
    return [{"names": names, "sizeBytes": int(image.size)} for names, image in pairs if names]


def handler_list(able: Features) -> list[Object]:
    """The features of each runtime handler, for the node's status."""
    return [
        {
            "name": name,
            "features": {
                "recursiveReadOnlyMounts": handler.recursive_read_only,
                "userNamespaces": handler.user_namespaces,
            },
        }
        for name, handler in sorted(able.handlers.items())
    ]


def node_status(
    spec: NodeSpec,
    machine: Machine,
    *,
    version: pb.VersionResponse | None,
    images: Sequence[pb.Image],
    able: Features,
    made: list[Object],
) -> Object:
    runtime = f"{version.runtime_name}://{version.runtime_version}" if version else ""
    addresses = [{"type": "InternalIP", "address": ip} for ip in spec.ips]
    return {
        "capacity": capacity(spec, machine),
        "allocatable": allocatable(spec, machine),
        "addresses": [*addresses, {"type": "Hostname", "address": spec.name}],
        "daemonEndpoints": {"kubeletEndpoint": {"Port": spec.port}},
        "nodeInfo": {
            "machineID": machine.machine_id,
            "systemUUID": machine.machine_id,
            "bootID": machine.boot_id,
            "kernelVersion": machine.kernel,
            "osImage": machine.os_image,
            "containerRuntimeVersion": runtime,
            "kubeletVersion": spec.kubelet_version,
            "kubeProxyVersion": "",
            "operatingSystem": "linux",
            "architecture": machine.architecture,
            **({} if spec.in_user_namespace is None else {"runningInUserNamespace": spec.in_user_namespace}),
        },
        "images": image_list(images, spec.max_images),
        "runtimeHandlers": handler_list(able),
        "features": {"supplementalGroupsPolicy": able.supplemental_groups_policy},
        "declaredFeatures": list(spec.declared_features),
        "conditions": made,
    }


def essence(status: Mapping[str, Any]) -> Object:
    """The status without times. If it changes, it must be reported at once."""
    out = dict(status)
    out["conditions"] = [
        {k: v for k, v in condition.items() if k not in ("lastHeartbeatTime", "lastTransitionTime")}
        for condition in status.get("conditions", [])
    ]
    return out
