"""Decides in which order a cluster's pods stop, so that each can use the others until it has exited. Pure.

The order never changes how much time a pod gets. It follows from what the pods' objects declare.
"""

from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass
from enum import IntEnum, auto

from apimachinery import objects as o
from apimachinery.objects import Object
from componentbase import wellknown
from deploy.inventory import objects, volumes

SERVICES = "/registry/services/specs/"
COLLECTIONS = {volumes.STORED_PODS: volumes.COLLECTIONS[volumes.STORED_PODS], SERVICES: "/api/v1/services"}
PLUGINS = f"{wellknown.KUBELET_ROOT}/plugins"  # the prefix of the folders in which drivers have their sockets


class Stage(IntEnum):
    """The pods of one stage stop together, on all nodes, after those of the stages before it."""

    NFS_CLIENT = auto()  # any other pod may be its server
    CLIENT = auto()
    SERVER = auto()  # a Service selects it
    STORE = auto()  # a server with a claim, such as a database
    AGENT = auto()  # of a DaemonSet or in kube-system, such as a log collector
    CLUSTER_CRITICAL = auto()  # such as DNS
    NODE_CRITICAL = auto()  # such as the pod network and CSI drivers
    STATIC = auto()
    API_SERVER = auto()
    ETCD = auto()


@dataclass(frozen=True)
class RunningPod:
    """A pod as its node's runtime describes it. The API may be down, or may no longer have the pod."""

    node: str
    uid: str
    namespace: str
    name: str
    grace: int
    is_static: bool

    @property
    def key(self) -> str:
        return f"{self.namespace}/{self.name}"

    def object_in(self, stored: Mapping[str, Object]) -> Object:
        """Return the pod's API object or mirror, or else an object with an empty spec."""
        found = stored.get(volumes.STORED_PODS + self.key)
        if found and (self.is_static or o.uid(found) == self.uid):
            return found
        return {"metadata": {"uid": self.uid, "namespace": self.namespace, "name": self.name}, "spec": {}}


def in_stages(
    pods: Iterable[RunningPod], stored: Mapping[str, Object], nfs_clients: Collection[str]
) -> dict[Stage, list[RunningPod]]:
    """Group the pods into stages, in their order. `nfs_clients` has the uids of pods that write to NFS."""
    services = objects.below(stored, SERVICES)
    stages: dict[Stage, list[RunningPod]] = {stage: [] for stage in Stage}
    for pod in pods:
        stage = Stage.NFS_CLIENT if pod.uid in nfs_clients else _stage(pod, pod.object_in(stored), services)
        stages[stage].append(pod)
    return stages


def _stage(running: RunningPod, pod: Object, services: Iterable[Object]) -> Stage:
    if running.is_static:
        last = {f"kube-apiserver-{running.node}": Stage.API_SERVER, f"etcd-{running.node}": Stage.ETCD}
        return last.get(running.name, Stage.STATIC)
    priority = o.spec(pod).get("priorityClassName")
    paths = (o.dig(volume, "hostPath", "path") or "" for volume in o.spec(pod).get("volumes") or ())
    if priority == "system-node-critical" or any(path.startswith(PLUGINS) for path in paths):
        return Stage.NODE_CRITICAL
    if priority == "system-cluster-critical":
        return Stage.CLUSTER_CRITICAL
    owners = {owner.get("kind") for owner in o.meta(pod).get("ownerReferences") or ()}
    if running.namespace == volumes.SYSTEM or "DaemonSet" in owners:
        return Stage.AGENT
    if any(_selects(service, pod) for service in services):
        return Stage.STORE if volumes.claims_of(pod) else Stage.SERVER
    return Stage.CLIENT


def _selects(service: Object, pod: Object) -> bool:
    selector = o.spec(service).get("selector") or {}
    is_neighbour = o.namespace(service) == o.namespace(pod)
    return bool(selector) and is_neighbour and selector.items() <= o.labels(pod).items()
