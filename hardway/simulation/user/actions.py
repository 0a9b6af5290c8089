"""Describes one action of the simulated user as plain data.

An action contains no UIDs or generated names. Any subset of a list of actions is therefore valid too, so a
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
"""The custom resource that serves the autoscalers' external metric as a list of items with values."""
CUSTOM_RESOURCES = (WIDGETS, METRICS)
RESOURCES = {gvr.kind: gvr for gvr in (*vars(resources).values(), *CUSTOM_RESOURCES) if isinstance(gvr, GVR)}

ORIGIN = "origin"
"""The label that records which workload an object came from. No workload selector uses it."""
PRUNED_KINDS = ("Job", "ReplicaSet", "ControllerRevision", "Pod")
"""The kinds whose orphans are deleted periodically, because objects with generated names would pile up."""
FINALIZER = "example.com/hold"

WEBHOOK = "mark.example.com"
ADMITTED = "example.com/admitted"
"""The annotation that the webhook adds to pods."""


@dataclass(frozen=True, slots=True)
class Action:
    """An action that the simulated user performs `at` seconds after the start of the run."""

    at: float
    verb: Verb
    kind: str
    name: str = ""
    namespace: str = ""
    body: Object = field(default_factory=dict)
    """The manifest, patch or DeleteOptions. For the verb `own`, it is the new owner's kind and name."""
    pod: int | None = None
    """If set, `name` refers to a workload, and the action targets the workload's pod with this index."""
    comment: str = ""
    moment: str = ""
    """An optional `Situation` that the action waits for on a pod of the workload `name`.

    The action is dropped if the situation never occurs. If the action's kind is Pod or PersistentVolumeClaim,
    it targets that pod or its claim.
    """

    @property
    def is_forced(self) -> bool:
        return self.body.get("gracePeriodSeconds") == 0

    def __str__(self) -> str:
        """Format the action like a kubectl command."""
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
