"""One step of the generated user, as data.

An action names no UID and no generated name. So every part of a list of actions is a valid list too, and a
failure can be shrunk by leaving actions out.
"""

from __future__ import annotations

import json
from dataclasses import dataclass, field
from typing import Literal

from apimachinery.objects import Object
from kubeclient import resources
from kubeclient.resources import GVR

Verb = Literal[
    "create", "patch", "scale", "own", "delete", "evict", "drain", "taint", "prune", "remove volume"
]

WIDGETS = GVR("example.com", "v1", "widgets", True, "Widget")
METRICS = GVR("external.metrics.k8s.io", "v1beta1", "queuelengths", True, "QueueLength")
"""An autoscaler reads an external metric as a list of items with values. So a CRD can serve it."""
CUSTOM_RESOURCES = (WIDGETS, METRICS)
RESOURCES = {gvr.kind: gvr for gvr in (*vars(resources).values(), *CUSTOM_RESOURCES) if isinstance(gvr, GVR)}

ORIGIN = "origin"
"""This label names the workload that an object came from. No selector of a workload has it."""
PRUNED_KINDS = ("Job", "ReplicaSet", "ControllerRevision", "Pod")
"""Their names are generated, so their orphans would pile up."""
FINALIZER = "example.com/hold"

WEBHOOK = "mark.example.com"
ADMITTED = "example.com/admitted"
"""The webhook adds this annotation."""


@dataclass(frozen=True, slots=True)
class Action:
    """What the user does `at` seconds after the start."""

    at: float
    verb: Verb
    kind: str
    name: str = ""
    namespace: str = ""
    body: Object = field(default_factory=dict)
    """The manifest, the patch or the DeleteOptions. For `own`, the kind and name of the new owner."""
    pod: int | None = None
    """With a number, `name` is a workload, and the action is about that one of its pods."""
    comment: str = ""
    moment: str = ""
    """A `Situation`. The action waits for it at a pod of the workload `name`, and is dropped if none comes.

    If its kind is Pod or PersistentVolumeClaim, it is then about that pod or its claim.
    """

    @property
    def is_forced(self) -> bool:
        return self.body.get("gracePeriodSeconds") == 0

    def __str__(self) -> str:
        """The action in the style of kubectl."""
        name = self.name if self.pod is None else f"<number {self.pod} of {self.name}>"
        words = [self._format_command(f"{self.kind.lower()} {name}")]
        if self.namespace not in ("", "default"):
            words.append(f"-n {self.namespace}")
        if self.comment:
            words.append(f" # {self.comment}")
        if self.moment:
            words.append(f" # just when {self.moment}")
        return " ".join(words)

    def _format_command(self, target: str) -> str:
        match self.verb:
            case "patch" if not self.comment:
                return f"kubectl patch {target} -p '{json.dumps(self.body, separators=(',', ':'))}'"
            case "scale":
                return f"kubectl scale {target} --replicas={self.body['spec']['replicas']}"
            case "delete" if self.is_forced:
                return f"kubectl delete {target} --force"
            case "delete" if "propagationPolicy" in self.body:
                return f"kubectl delete {target} --cascade={self.body['propagationPolicy'].lower()}"
            case "drain":
                return f"kubectl drain {self.name} --ignore-daemonsets --force"
            case "taint":
                suffix = f":{self.body['effect']}" if "effect" in self.body else "-"
                return f"kubectl taint {target} {self.body['key']}{suffix}"
            case "own":
                return f"make {self.body['kind'].lower()} {self.body['name']} an owner of {target}"
            case "evict":
                return f"evict {target}"
            case "remove volume":
                return f"delete the volume of {target}, and remove its finalizers"
            case "prune":
                return "delete the orphans of all workloads"
        return f"kubectl {self.verb} {target}"
