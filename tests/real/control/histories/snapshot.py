"""The state that both sides must agree on, written as bodies of `expect` steps. Pure."""

from __future__ import annotations

import json
import re
from collections.abc import Mapping, Sequence
from typing import Any

from apimachinery import objects as o
from apimachinery.objects import Object
from tests.real.control import paths
from tests.real.control.histories.generate import Action, Row

Snapshot = dict[str, list[dict[str, Any]]]
_REPLICAS = "status.replicas status.readyReplicas status.availableReplicas"
FIELDS = {
    "Deployment": f"""revision {_REPLICAS} status.updatedReplicas status.unavailableReplicas
        status.collisionCount conditions.Available.status conditions.Progressing.status""",
    "ReplicaSet": f"""image revision owner spec.replicas {_REPLICAS}
        annotations.deployment.kubernetes.io/revision-history""",
    "StatefulSet": f"{_REPLICAS} status.currentReplicas status.updatedReplicas status.collisionCount",
    "DaemonSet": """status.desiredNumberScheduled status.currentNumberScheduled status.numberMisscheduled
        status.updatedNumberScheduled status.numberReady status.numberAvailable status.numberUnavailable""",
    "ControllerRevision": "revision owner data.spec",
    "Job": """status.active status.ready status.terminating status.succeeded status.failed
        status.completedIndexes status.failedIndexes conditions.Suspended.status conditions.Failed.reason
        conditions.FailureTarget.reason conditions.SuccessCriteriaMet.reason conditions.Complete.reason""",
    "Pod": """name image node index owner phase ready finalizers
        annotations.batch.kubernetes.io/job-index-failure-count""",
    "PersistentVolumeClaim": "name owners",
    "PodDisruptionBudget": "status.disruptionsAllowed conditions.DisruptionAllowed.reason",
}
COUNTED = "status.expectedPods status.currentHealthy status.desiredHealthy"
"""These fields of a budget count only while it has no error: then they are as old as its last good sync."""
SELECTING = ("name", "image", "node", "index", "owner", "phase", "ready", "terminating")


def _item(obj: Object, namespace: str) -> dict[str, Any]:
    names = [*FIELDS[obj["kind"]].split(), "terminating"]
    if paths.read(obj, "conditions.DisruptionAllowed.reason") not in (None, "SyncFailed"):
        names += COUNTED.split()
    item = {name: paths.read(obj, name) for name in names}
    if spec := item.pop("data.spec", None):
        item["data.spec"] = {"template": {"spec": {"containers": [{"image": _image(spec)}]}}}
    text = json.dumps({name: value or (False if value is False else None) for name, value in item.items()})
    generated = r"\bw(-[a-z0-9]+)*-[a-z0-9]{5,10}\b"
    return json.loads(re.sub(generated, "w-*", text.replace(namespace, "$ns")))


def _image(spec: Object) -> str:
    return spec["template"]["spec"]["containers"][0]["image"]


def take(objects: Mapping[str, Mapping[str, Object]], namespace: str) -> Snapshot:
    return {
        kind: sorted((_item(obj, namespace) for obj in objects[kind].values()), key=json.dumps)
        for kind in FIELDS
    }


def is_behind(objects: Mapping[str, Mapping[str, Object]]) -> bool:
    """True if a controller has not seen the current spec of an object yet."""
    kinds = ("Deployment", "ReplicaSet", "StatefulSet", "DaemonSet")
    found = (obj for kind in kinds for obj in objects[kind].values() if not o.is_terminating(obj))
    if any(not o.status(budget).get("conditions") for budget in objects["PodDisruptionBudget"].values()):
        return True
    return any(o.status(obj).get("observedGeneration") != o.generation(obj) for obj in found)


def rows_of(action: Action, objects: Mapping[str, Mapping[str, Object]], namespace: str) -> Sequence[Row]:
    """The steps of an action, which select the same object on both sides. Empty without an object."""
    if not action.on:
        return action.rows
    target = paths.Target.parse(action.on)
    items = [_item(obj, namespace) for obj in objects[target.kind].values() if target.selects(obj)]
    if not items:
        return ()
    item = sorted(items, key=json.dumps)[action.pick % len(items)]
    values = {name: "" if item[name] is None else item[name] for name in SELECTING if name in item}
    filters = [
        f"{name}={str(value).lower() if isinstance(value, bool) else value}" for name, value in values.items()
    ]
    chosen = " ".join([target.kind, *filters])
    return [
        {head.replace("@", chosen): body, **({"first": 1} if "@" in head else {})}
        for row in action.rows
        for head, body in row.items()
    ]
