"""Predicts how a pod's containers should behave, from the pod spec and the container model in `images.py`."""

from __future__ import annotations

import math
import re
from collections.abc import Iterator
from typing import Any, NamedTuple

from apimachinery import objects as o
from apimachinery.api import (
    Container,
    ContainerStatus,
    Pod,
)
from apimachinery.objects import AnyObject
from hardway.simulation.images import behaviour_of
from hardway.simulation.judges.history import History
from hardway.simulation.judges.rules.common import (
    all_containers,
    claim_names,
    container_statuses,
    is_active,
    node_of,
)
from hardway.simulation.judges.rules.disks import missing_disks
from kubelet.pods.behaviour import Behaviour, hook_seconds

MANY_RESTARTS = 10**9
FIRST_BACKOFF = 10.0  # seconds before a restart; it doubles each time
LONGEST_BACKOFF = 300.0
PROBES = ("startupProbe", "livenessProbe", "readinessProbe")
_FINAL_EXIT = re.compile(r"(^|[;\n]|&&| -[a-z]+ )\s*exit +[0-9]+[;\s]*$")


class Program(NamedTuple):
    """One run of one container in a pod, with its spec, simulated behaviour and reported status."""

    pod: Pod
    spec: Container
    behaviour: Behaviour
    status: ContainerStatus

    @property
    def name(self) -> str:
        return self.spec["name"]

    @property
    def restarts(self) -> int:
        return self.status.get("restartCount", 0)

    @property
    def is_running(self) -> bool:
        return "running" in self.status.get("state", {})

    @property
    def exit_code(self) -> int | None:
        """Return the exit code in the container's status, or None if the container has not terminated."""
        code: int | None = o.dig(self.status, "state", "terminated", "exitCode")
        return code

    @property
    def may_fail_a_probe(self) -> bool:
        """Return True if a failing startup or liveness probe may end this run of the container."""
        if "livenessProbe" in self.spec and not self.behaviour.live:
            return True
        probe = self.spec.get("startupProbe") or self.spec.get("livenessProbe")
        if probe is None or not self.behaviour.start_seconds:
            return False
        failing = (probe.get("failureThreshold", 3) - 1) * probe.get("periodSeconds", 10)
        return self.behaviour.start_seconds >= probe.get("initialDelaySeconds", 0) + failing

    @property
    def may_end(self) -> bool:
        """Return True if this run of the container may end without the pod being deleted or changed."""
        # The simulated runtime also honours a command that ends with `exit N`.
        has_exit = _FINAL_EXIT.search(" ".join([*self.spec.get("command", []), *self.spec.get("args", [])]))
        return self.behaviour.exit is not None or self.may_fail_a_probe or bool(has_exit)

    @property
    def is_restarted(self) -> bool:
        """Return True if the container will be restarted when this run ends."""
        policy = self.spec.get("restartPolicy", self.pod["spec"]["restartPolicy"])
        end = self.behaviour.exit
        if self.spec.get("restartPolicyRules"):
            return True
        if end is not None and end.code == 0 and not self.may_fail_a_probe:
            return policy == "Always" and not self.behaviour.is_init
        return policy != "Never"

    @property
    def seconds_until_ready(self) -> float:
        """Return the minimum number of seconds until the container is ready.

        A slow start counts only if the container has a probe.
        """
        if self.behaviour.ready is not None:
            return 0.0 if self.behaviour.ready else math.inf
        is_probed = "readinessProbe" in self.spec or "startupProbe" in self.spec
        return self.behaviour.start_seconds if is_probed else 0.0

    def seconds_of_hook(self, name: str) -> float:
        return hook_seconds(o.dig(self.spec, "lifecycle", name) or {})


def programs_of(pod: Pod, history: History, restarts: int | None = None) -> list[Program]:
    """Return a pod's containers in start order.

    Each is in its current run or, if `restarts` is given, in the run after that many restarts.
    """
    namespace_annotations = o.annotations_of(history.get("Namespace", o.namespace(pod)) or {})
    statuses = container_statuses(pod)
    programs = []
    for spec in all_containers(pod):
        status = statuses.get(spec["name"], {})
        run = status.get("restartCount", 0) if restarts is None else restarts
        programs.append(
            Program(pod, spec, behaviour_of(pod, spec, namespace_annotations).in_run(run), status)
        )
    return programs


def crashes_for_ever(pod: Pod, history: History) -> bool:
    """Return True if a pod's containers will be restarted forever.

    Job pods are excluded, because a Job stops at its backoffLimit.
    """
    if not is_active(pod) or not node_of(pod) or history.controller_of(pod, "Job"):
        return False
    programs = programs_of(pod, history, MANY_RESTARTS)
    return any((each.may_end and each.is_restarted) or each.behaviour.pull for each in programs)


def stated_seconds(pod: Any, history: History) -> float:
    """Return how many seconds a pod's status may take to settle.

    This is the sum of its start-up times, run times, hooks, probes and restart back-offs.
    """
    waits: list[float] = []
    for program in programs_of(pod, history) if pod["kind"] == "Pod" else ():
        waits += [program.behaviour.start_seconds, program.behaviour.run_seconds or 0.0]
        waits += [program.seconds_of_hook("postStart")]
        waits += [min(FIRST_BACKOFF * 2 ** min(program.restarts, 10), LONGEST_BACKOFF)]
        for probe in filter(None, (o.dig(program.spec, kind) for kind in PROBES)):
            attempts = max(probe.get("failureThreshold", 3), probe.get("successThreshold", 1))
            waits += [probe.get("initialDelaySeconds", 0), attempts * probe.get("periodSeconds", 10)]
    return sum(filter(math.isfinite, waits))


def needed_objects(pod: Pod) -> Iterator[tuple[str, str, str | None]]:
    """Yield the kind, name and required key of each ConfigMap and Secret that a pod needs to start."""
    containers = all_containers(pod)
    mounted = {mount["name"] for container in containers for mount in container.get("volumeMounts", [])}
    sources: list[AnyObject] = []
    for volume in pod["spec"].get("volumes", []):
        if volume["name"] in mounted:
            sources += [volume, *(o.dig(volume, "projected", "sources") or [])]
    for container in containers:
        sources += container.get("envFrom", [])
        sources += [variable.get("valueFrom", {}) for variable in container.get("env", [])]
    for source in sources:
        for field, reference in source.items():
            if field.startswith(("configMap", "secret")) and not reference.get("optional"):
                kind = "Secret" if field.startswith("secret") else "ConfigMap"
                for item in reference.get("items") or [reference]:
                    yield kind, reference.get("name") or reference["secretName"], item.get("key")


def has_missing_dependency(pod: Pod, history: History) -> bool:
    """Return True if a missing ConfigMap, Secret, volume or ServiceAccount keeps the pod from starting.

    Containers that are already running are not affected.
    """
    namespace = o.namespace(pod)
    for kind, name, key in needed_objects(pod):
        found = history.get(kind, name, namespace)
        if found is None or key not in (None, *found.get("data", {}), *found.get("binaryData", {})):
            return True
    for name in claim_names(pod):
        claim = history.get("PersistentVolumeClaim", name, namespace)
        if claim is None or o.status(claim).get("phase") != "Bound":
            return True
    if any(missing_disks(pod, history)):
        return True
    account = pod["spec"].get("serviceAccountName")
    return account is not None and history.get("ServiceAccount", account, namespace) is None
