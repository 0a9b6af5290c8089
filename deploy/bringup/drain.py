"""Removes a worker. Its pods move to other nodes first, one after another, so that applications go on."""

from __future__ import annotations

import contextlib
import time
from collections.abc import Callable, Iterator

from apimachinery import objects as o
from apimachinery.objects import Object
from deploy.access.api import Api, APIError
from deploy.hosts import start as hosts
from deploy.hosts import storage
from deploy.inventory import volumes
from deploy.plan.state import State
from deploy.system import cgroups

POLL = 0.25
MIRROR = "kubernetes.io/config.mirror"
MERGE = "application/merge-patch+json"


class DrainError(Exception):
    """A worker cannot be removed; the message names the pod that prevents it."""


def _moves(pod: Object) -> bool:
    """True if the pod must be evicted: it has not terminated, and is no mirror pod or DaemonSet pod."""
    owners = pod["metadata"].get("ownerReferences") or ()
    stays = any(owner["kind"] == "DaemonSet" for owner in owners)
    over = (pod.get("status") or {}).get("phase") in ("Succeeded", "Failed")
    return not stays and not over and MIRROR not in (pod["metadata"].get("annotations") or {})


class Drain:
    """Moves the pods of one node away. A pod whose volume is tied to the node can only be evicted."""

    def __init__(self, api: Api, node: str, timeout: float, say: Callable[[str], None]) -> None:
        self._api = api
        self._node = node
        self._deadline = time.monotonic() + timeout
        self._say = say

    def run(self) -> None:
        """Cordon the node and evict its pods. Raises DrainError, Unreachable, APIError."""
        node = f"/api/v1/nodes/{self._node}"
        self._api.request("PATCH", node, {"spec": {"unschedulable": True}}, MERGE)
        while waiting := self._pods():
            self._move(waiting[0])

    def _move(self, pod: Object) -> None:
        self._until(f"pod {o.key(pod)} cannot be evicted", lambda: self._evicted(pod))
        self._until(f"pod {o.key(pod)} does not terminate", lambda: self._gone(pod))
        if self._has_tied_volume(pod):
            self._say(f"{o.key(pod)} is evicted; its volume is on {self._node}")
            return
        self._until(f"nothing replaces pod {o.key(pod)}", lambda: self._replaced(pod))
        self._say(f"{o.key(pod)} " + ("has moved" if _owner(pod)["kind"] == "ReplicaSet" else "is evicted"))

    def _has_tied_volume(self, pod: Object) -> bool:
        if not (claims := volumes.claims_of(pod)):
            return False
        found = self._api.get(volumes.COLLECTIONS[volumes.STORED_VOLUMES])["items"]
        bound = (o.spec(each).get("claimRef") or {} for each in found if volumes.host_of(each) == self._node)
        return any(f"{claim.get('namespace')}/{claim.get('name')}" in claims for claim in bound)

    def _pods(self) -> list[Object]:
        found = self._api.get(f"/api/v1/pods?fieldSelector=spec.nodeName%3D{self._node}")["items"]
        return [pod for pod in found if _moves(pod)]

    def _until(self, problem: str, done: Callable[[], bool]) -> None:
        while not done():
            if time.monotonic() > self._deadline:
                raise DrainError(f"{self._node}: {problem}; the node stays, closed to new pods")
            time.sleep(POLL)

    def _evicted(self, pod: Object) -> bool:
        """Evict through the API, which respects disruption budgets. False if one forbids it now (429)."""
        metadata = {"name": pod["metadata"]["name"], "namespace": pod["metadata"]["namespace"]}
        body = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": metadata}
        try:
            self._api.request("POST", f"{_path(pod)}/eviction", body)
        except APIError as error:
            if error.code == 429:
                return False
            if error.code != 404:
                raise
        return True

    def _gone(self, pod: Object) -> bool:
        try:
            found = self._api.get(_path(pod))
        except APIError as error:
            if error.code == 404:
                return True
            raise
        return bool(found["metadata"]["uid"] != pod["metadata"]["uid"])

    def _replaced(self, pod: Object) -> bool:
        """True if the pod's ReplicaSet has as many ready pods as it wants, or if the pod has none."""
        owner = _owner(pod)
        if owner["kind"] != "ReplicaSet":
            return True
        namespace = f"namespaces/{pod['metadata']['namespace']}"
        try:
            wanted = self._api.get(f"/apis/apps/v1/{namespace}/replicasets/{owner['name']}")["spec"]
        except APIError as error:
            if error.code == 404:
                return True
            raise
        pods = self._api.get(f"/api/v1/{namespace}/pods")["items"]
        return sum(_serves(each, owner["uid"]) for each in pods) >= int(wanted.get("replicas", 1))


def _owner(pod: Object) -> Object:
    return next(iter(pod["metadata"].get("ownerReferences") or ()), {"kind": ""})


def _serves(pod: Object, owner: str) -> bool:
    """True for a ready pod of this owner that is not being deleted."""
    metadata, conditions = pod["metadata"], (pod.get("status") or {}).get("conditions") or ()
    owned = any(each["uid"] == owner for each in metadata.get("ownerReferences") or ())
    ready = any(each["type"] == "Ready" and each["status"] == "True" for each in conditions)
    return owned and ready and "deletionTimestamp" not in metadata


def _path(pod: Object) -> str:
    return f"/api/v1/namespaces/{pod['metadata']['namespace']}/pods/{pod['metadata']['name']}"


@contextlib.contextmanager
def unless_gone() -> Iterator[None]:
    """Leave the block quietly if the API lacks an object."""
    try:
        yield
    except APIError as error:
        if error.code != 404:
            raise


def forget(api: Api, name: str) -> None:
    """Delete the node, if it is there. Raises Unreachable, APIError."""
    with unless_gone():
        api.request("DELETE", f"/api/v1/nodes/{name}")


def forget_with_pods(api: Api, name: str) -> None:
    """Delete the node of a host that is known to be down, and its pods at once."""
    forget(api, name)
    for pod in api.get(f"/api/v1/pods?fieldSelector=spec.nodeName%3D{name}")["items"]:
        options = {"gracePeriodSeconds": 0, "preconditions": {"uid": o.uid(pod)}}
        with contextlib.suppress(APIError):  # it is gone, or the pod garbage collector will delete it
            api.request("DELETE", _path(pod), options)


def stop_host(state: State, name: str) -> None:
    """Stop the host of a drained node. Its folder stays. Raises HostError."""
    hosts.stop_hosts(state, [name])
    cgroups.remove(cgroups.find(), state.host_cgroup(name))
    storage.log_out(state.host(name))
    state.socket(name).unlink(missing_ok=True)
