"""Small objects and histories for the tests of the judges. An object's UID is its name."""

from __future__ import annotations

from typing import Any, NamedTuple

from apimachinery.objects import Object
from hardway.simulation.changes import Change, Writer
from hardway.simulation.judges.history import Container, History
from hardway.simulation.judges.rules.common import DAEMONS
from hardway.simulation.user import manifests
from hardway.simulation.user.actions import RESOURCES

LONG_AGO = "1970-01-01T00:00:01Z"
READY = [{"type": "Ready", "status": "True"}]
NOW = 1000.0
RUNNING = {"name": "main", "restartCount": 0, "containerID": "hollow://1", "ready": True}
RUNNING["state"] = {"running": {"startedAt": LONG_AGO}}


class Write(NamedTuple):
    """A change that a unit or a controller has made, `ago` seconds before now."""

    old: Any
    new: Any
    by: str = "user"
    ago: float = 0.0
    request: Object | None = None

    def with_request(self, **fields: Any) -> Write:
        return self._replace(request=(self.request or {}) | fields)

    def after(self, history: History) -> Change:
        is_unit = self.by in (*DAEMONS, "user")
        user = "" if is_unit else f"system:serviceaccount:kube-system:{self.by}"
        fields = {"method": "PATCH", **(self.request or {})}
        writer = Writer(f"a/{self.by if is_unit else 'controllers'}", user=user, **fields)
        return Change(NOW - self.ago, history.revision + 1, self.old, self.new, writer)


def merged(base: Object, **patch: Any) -> Object:
    result = dict(base)
    for key, value in patch.items():
        result[key] = merged(base.get(key, {}), **value) if isinstance(value, dict) else value
    return result


def make(kind: str, name: str, owner: Object | None = None, **parts: Any) -> Object:
    metadata: Object = {"name": name, "uid": name, "resourceVersion": "1", "creationTimestamp": LONG_AGO}
    if RESOURCES[kind].namespaced:
        metadata["namespace"] = "default"
    if owner:
        reference = {"apiVersion": RESOURCES[owner["kind"]].api_version, "kind": owner["kind"]}
        reference |= {"name": owner["metadata"]["name"], "uid": owner["metadata"]["uid"]}
        metadata["ownerReferences"] = [{**reference, "controller": True, "blockOwnerDeletion": True}]
    return merged({"apiVersion": RESOURCES[kind].api_version, "kind": kind, "metadata": metadata}, **parts)


def terminating(obj: Object, *finalizers: str) -> Object:
    return merged(obj, metadata={"deletionTimestamp": LONG_AGO, "finalizers": list(finalizers)})


def pod(name: str, owner: Object | None = None, *traits: str, node: str = "a", **parts: Any) -> Object:
    """A ready pod, or a pending one if it has no node."""
    template = manifests.pod_template("web", "server:1", traits)
    template["spec"] |= {"nodeName": node, "restartPolicy": "Always"}
    status: Object = {"phase": "Pending", "conditions": [{"type": "PodScheduled", "status": "False"}]}
    if node:
        status = {"phase": "Running", "conditions": READY, "podIP": "10.0.0.1"}
        status["containerStatuses"] = [RUNNING]
    return merged(make("Pod", name, owner, **template, status=status), **parts)


def container(pod_name: str) -> Container:
    return Container("a", f"default/{pod_name}", pod_name, "main", "1", "server:1")


def workload(
    kind: str, name: str = "web", owner: Object | None = None, image: str = "server:1", **spec: Any
) -> Object:
    spec |= {
        "selector": {"matchLabels": {"app": "web"}},
        "template": manifests.pod_template("web", image, ()),
    }
    return make(kind, name, owner, spec=spec)


def node(name: str = "a", zone: str = "east", **spec: Any) -> Object:
    status = {"conditions": READY, "allocatable": {"cpu": "4", "memory": "32Gi", "pods": "110"}}
    labels = {manifests.HOSTNAME: name, manifests.ZONE: zone}
    return make("Node", name, metadata={"labels": labels}, spec=spec, status=status)


def history_of(*facts: Object | Container | tuple[Any, ...]) -> History:
    """The objects are old. Changes, as a `Write` or as (old, new), follow in their order."""
    objects = [make("Namespace", "default"), node(), *(fact for fact in facts if isinstance(fact, dict))]
    history = History(objects, 1)
    history.containers = [fact for fact in facts if isinstance(fact, Container)]
    for fact in facts:
        if isinstance(fact, tuple) and not isinstance(fact, Container):
            change = Write(*fact).after(history)
            history.now = change.at
            history.apply(change)
    history.now = NOW
    return history
