"""Drains a node by evicting its pods one at a time, so that applications stay available."""

from __future__ import annotations

import contextlib
import time
from collections.abc import Callable
from functools import partial
from http import HTTPStatus

from apimachinery import interruptions
from apimachinery import objects as o
from apimachinery.objects import Object
from deploy import ExpectedError
from deploy.access.api import MERGE, Api, APIError, Unreachable, ignoring, unless_gone
from deploy.advice import kubectl
from deploy.bringup import drainrules
from deploy.bringup.drainrules import DrainOptions
from deploy.hosts import start as hosts
from deploy.hosts import storage
from deploy.inventory import objects, volumes, workloads
from deploy.plan.state import State
from deploy.system import cgroups

POLL = 0.25
ROUNDS = 3  # pods that still come back after this many rounds are stopped with their host
CONFLICTS = 10
NODES = "/api/v1/nodes"


class DrainError(ExpectedError):
    """A worker cannot be drained, because of a pod or a failed request that the message names."""


class Drain:
    """Evicts the pods of one node. It waits for replacements, except for pods with a node-local volume."""

    def __init__(
        self,
        api: Api,
        node: str,
        timeout: float,
        say: Callable[[str], None],
        options: DrainOptions = drainrules.DEFAULTS,
    ) -> None:
        self._api = api
        self._node = node
        self._timeout = timeout
        self._say = say
        self._options = options

    def run(self) -> None:
        """Cordon the node and evict its pods. Raises DrainError, Unreachable or APIError."""
        self.check()
        self.cordon()
        try:
            self.check()
            for pod in self.pods():
                if workloads.is_evictable(pod) and self._has_tied_volume(pod):
                    self.evict(pod)
                    self._say(f"{o.key(pod)} is evicted; its volume is on {self._node}")
            self.evict_others()
        except (DrainError, Unreachable, APIError) as error:
            advice = f"the node stays cordoned until you run `{kubectl('uncordon', self._node)}`"
            raise DrainError(f"{error}; {advice}") from None

    def check(self) -> None:
        """Raise DrainError if the node has a pod that the options do not allow to delete.

        Check again after the cordon, because a pod may have been scheduled in the meantime.
        """
        if problem := drainrules.explained(self._node, drainrules.refusals(self.pods(), self._options)):
            raise DrainError(problem)

    def cordon(self) -> None:
        """Mark the node as unschedulable."""
        with unless_gone():
            self._api.request("PATCH", f"{NODES}/{self._node}", {"spec": {"unschedulable": True}}, MERGE)

    def evict_others(self) -> None:
        """Evict the pods without a node-local volume, and wait for their replacements.

        This takes several rounds, because a pod that tolerates the cordon may come back.
        """
        for _ in range(ROUNDS):
            self.check()
            evictable = filter(workloads.is_evictable, self.pods())
            waiting = [pod for pod in evictable if not self._has_tied_volume(pod)]
            if not waiting:
                return
            for pod in waiting:
                self.evict(pod)
                if not wait(partial(self._replaced, pod), self._timeout):
                    raise DrainError(
                        f"{self._node}: timed out waiting for a replacement for pod {o.key(pod)}"
                    )
                is_replica = _owner(pod)["kind"] == "ReplicaSet"
                self._say(f"{o.key(pod)} " + ("has moved" if is_replica else "is evicted"))

    def evict(self, pod: Object) -> None:
        """Evict a pod, respecting its disruption budget, and wait until it is gone."""
        if o.spec(pod).get("restartPolicy", "Always") != "Always" and not o.is_terminating(pod):
            self._mark_as_drained(pod)
        if not wait(lambda: self._gone(pod) or self._evicted(pod), self._timeout):
            collection = {objects.BUDGETS: objects.FOR_PLACEMENT[objects.BUDGETS]}
            budgets = objects.from_api(self._api, collection).values()
            names = ", ".join(o.key(budget) for budget in budgets if drainrules.covers(budget, pod))
            cause = f", since the disruption budget {names} forbids it" if names else ""
            raise DrainError(f"{self._node}: pod {o.key(pod)} cannot be evicted{cause}")
        if not wait(lambda: self._gone(pod), self._timeout):
            raise DrainError(f"{self._node}: timed out waiting for pod {o.key(pod)} to terminate")

    def _mark_as_drained(self, pod: Object) -> None:
        """Keep the pod from succeeding if it exits with 0 on its stop signal, and from using up a retry."""
        patch = {"metadata": {"uid": o.uid(pod), "annotations": {interruptions.DRAINED: "true"}}}
        # Policy webhooks seldom judge the status. The patch is refused if another pod has the name by now.
        with ignoring(HTTPStatus.NOT_FOUND, HTTPStatus.CONFLICT, HTTPStatus.UNPROCESSABLE_CONTENT):
            self._api.request("PATCH", f"{_path(pod)}/status", patch, MERGE)

    def _has_tied_volume(self, pod: Object) -> bool:
        if not (claims := volumes.claims_of(pod)):
            return False
        found = self._api.get(volumes.COLLECTIONS[volumes.STORED_VOLUMES])["items"]
        bound = (o.spec(each).get("claimRef") or {} for each in found if volumes.host_of(each) == self._node)
        return any(f"{claim.get('namespace')}/{claim.get('name')}" in claims for claim in bound)

    def pods(self) -> list[Object]:
        """Return the node's pods that have not terminated, except those that the options skip."""
        found = self._api.get(f"/api/v1/pods?fieldSelector=spec.nodeName%3D{self._node}")["items"]
        return [pod for pod in found if not o.is_finished(pod) and not self._is_skipped(pod)]

    def _is_skipped(self, pod: Object) -> bool:
        limit, due = self._options.skip_wait_for_delete_timeout, o.meta(pod).get("deletionTimestamp")
        return bool(limit > 0 and due and time.time() - o.parse_time(due) > limit)

    def _evicted(self, pod: Object) -> bool:
        """Request the pod's eviction. Returns False if a budget forbids it now, or the pod has changed."""
        metadata = {"name": pod["metadata"]["name"], "namespace": pod["metadata"]["namespace"]}
        options: Object = {"preconditions": {"uid": o.uid(pod)}}
        if self._options.grace_period >= 0:
            options["gracePeriodSeconds"] = self._options.grace_period
        body = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": metadata, "deleteOptions": options}
        with ignoring(HTTPStatus.TOO_MANY_REQUESTS, HTTPStatus.CONFLICT):
            with unless_gone():
                if self._options.disable_eviction:
                    self._api.request("DELETE", _path(pod), options)
                else:
                    self._api.request("POST", f"{_path(pod)}/eviction", body)
            return True
        return False

    def _gone(self, pod: Object) -> bool:
        with unless_gone():
            found = self._api.get(_path(pod))
            return o.uid(found) != o.uid(pod) or self._is_skipped(found)
        return True

    def _replaced(self, pod: Object) -> bool:
        """Return True if the pod's ReplicaSet has all its replicas ready, or if the pod has no ReplicaSet."""
        owner, namespace = _owner(pod), f"namespaces/{o.namespace(pod)}"
        with unless_gone():
            if owner["kind"] == "ReplicaSet":
                wanted = o.replicas(self._api.get(f"/apis/apps/v1/{namespace}/replicasets/{owner['name']}"))
                pods = self._api.get(f"/api/v1/{namespace}/pods")["items"]
                return sum(_serves(each, owner["uid"]) for each in pods) >= wanted
        return True


def _owner(pod: Object) -> Object:
    return next(iter(pod["metadata"].get("ownerReferences") or ()), {"kind": ""})


def _serves(pod: Object, owner: str) -> bool:
    """Return True if the pod belongs to the owner with this UID, is ready and is not being deleted."""
    return workloads.is_ready(pod) and any(each["uid"] == owner for each in o.owner_references(pod))


def wait(is_done: Callable[[], bool], timeout: float) -> bool:
    """Poll `is_done` until it returns True or `timeout` seconds have passed. Returns its last result."""
    deadline = time.monotonic() + timeout
    while time.monotonic() < deadline:
        with contextlib.suppress(Unreachable):  # one slow response must not abort a drain halfway
            if is_done():
                return True
        time.sleep(POLL)
    return is_done()


def _path(pod: Object) -> str:
    return f"/api/v1/namespaces/{pod['metadata']['namespace']}/pods/{pod['metadata']['name']}"


def uncordon(api: Api, name: str) -> None:
    """Mark the node as schedulable, if it exists. Raises Unreachable or APIError."""
    with unless_gone():
        api.request("PATCH", f"{NODES}/{name}", {"spec": {"unschedulable": None}}, MERGE)


def patch_node(api: Api, name: str, patch_for: Callable[[Object], Object]) -> None:
    """Apply the merge patch that `patch_for` computes from the Node, retrying on conflicts.

    Raises Unreachable or APIError.
    """
    for attempts_left in reversed(range(CONFLICTS)):
        node = api.get(f"{NODES}/{name}")
        patch = patch_for(node)
        patch["metadata"]["resourceVersion"] = node["metadata"]["resourceVersion"]
        try:
            api.request("PATCH", f"{NODES}/{name}", patch, MERGE)
            return
        except APIError as error:
            if error.code != 409 or not attempts_left:
                raise
        time.sleep(POLL)


def forget(api: Api, name: str) -> None:
    """Delete the Node object if it exists. Raises Unreachable or APIError."""
    with unless_gone():
        api.request("DELETE", f"/api/v1/nodes/{name}")


def forget_with_pods(api: Api, name: str) -> None:
    """Delete the Node object and force-delete its pods. The host must be known to be down."""
    forget(api, name)
    for pod in api.get(f"/api/v1/pods?fieldSelector=spec.nodeName%3D{name}")["items"]:
        options = {"gracePeriodSeconds": 0, "preconditions": {"uid": o.uid(pod)}}
        with contextlib.suppress(APIError):  # it is gone, or the pod garbage collector will delete it
            api.request("DELETE", _path(pod), options)


def stop_host(state: State, name: str) -> None:
    """Stop the host of a drained node, but keep its folder. Raises HostError."""
    hosts.stop_hosts(state, [name])
    cgroups.remove(cgroups.find(), state.host_cgroup(name))
    storage.log_out(state.host(name))
    state.socket(name).unlink(missing_ok=True)
