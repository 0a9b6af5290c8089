"""Small applications with their verdicts under `maintenance`, on three simulated or real workers.

Each has a namespace of its name, so that all can share one run. Their program does what the annotations say:
it serves after its start time, and exits at SIGTERM.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, replace
from typing import Any

import yaml

from apimachinery.objects import Object

LABELS = {"app": "web"}
ONE_AT_A_TIME = {"maxUnavailable": 1}
NO_SURGE = {"rollingUpdate": {"maxSurge": 0, "maxUnavailable": 1}}
PROGRAM = "trap exit TERM; sleep {start}; httpd -f -p 8080 -h /tmp & wait"


@dataclass(frozen=True)
class Sample:
    """The defaults make a sound application."""

    kind: str = "Deployment"
    replicas: int = 2
    strategy: Object | None = None
    budgets: tuple[Object, ...] = (ONE_AT_A_TIME,)
    pre_stop: int = 5
    grace: int = 30
    start: int = 0
    has_probe: bool = True
    pod_quota: int = 0
    has_claim: bool = False

    def container(self) -> Object:
        container: Object = {
            "name": "web",
            "image": "busybox:1.35",
            "command": ["sh", "-c", PROGRAM.format(start=self.start)],
            "ports": [{"name": "http", "containerPort": 8080}],
        }
        if self.has_probe:
            container["readinessProbe"] = {"tcpSocket": {"port": "http"}, "periodSeconds": 2}
        if self.pre_stop:
            container["lifecycle"] = {"preStop": {"sleep": {"seconds": self.pre_stop}}}
        if self.has_claim:
            container["volumeMounts"] = [{"name": "data", "mountPath": "/data"}]
        return container

    def workload_spec(self) -> Object:
        template = {
            "metadata": {
                "labels": LABELS,
                "annotations": {"simulate.hardway.dev/start-seconds": str(self.start)},
            },
            "spec": {"containers": [self.container()], "terminationGracePeriodSeconds": self.grace},
        }
        spec: Object = {"selector": {"matchLabels": LABELS}, "template": template}
        if self.kind != "DaemonSet":
            spec["replicas"] = self.replicas
        if self.strategy:
            spec["strategy"] = self.strategy
        if self.has_claim:
            claim = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Mi"}}}
            spec["volumeClaimTemplates"] = [{"metadata": {"name": "data"}, "spec": claim}]
        return spec

    def objects(self, namespace: str) -> list[Object]:
        def manifest(api_version: str, kind: str, spec: Object, name: str = "web") -> Object:
            metadata = {"name": name, "namespace": namespace}
            return {"apiVersion": api_version, "kind": kind, "metadata": metadata, "spec": spec}

        objects = [
            manifest("apps/v1", self.kind, self.workload_spec()),
            manifest("v1", "Service", {"selector": LABELS, "ports": [{"port": 80, "targetPort": "http"}]}),
        ]
        for number, limit in enumerate(self.budgets):
            spec = {"selector": {"matchLabels": LABELS}, **limit}
            objects.append(manifest("policy/v1", "PodDisruptionBudget", spec, f"web-{number}"))
        if self.pod_quota:
            objects.append(manifest("v1", "ResourceQuota", {"hard": {"pods": self.pod_quota}}))
        return objects


SOUND = {
    "deployment": Sample(),
    "stateful-set": Sample(kind="StatefulSet", has_claim=True),
    "daemon-set": Sample(kind="DaemonSet", budgets=()),
}
# By the reason of its only finding: an application, and the change that the finding advises.
_FLAWS: Mapping[str, tuple[Sample, dict[str, Any]]] = {
    "no-prestop": (Sample(pre_stop=0), {"pre_stop": 5}),
    "one-replica": (Sample(replicas=1, budgets=(), start=8), {"replicas": 2, "budgets": (ONE_AT_A_TIME,)}),
    "recreate": (Sample(strategy={"type": "Recreate"}), {"strategy": {"type": "RollingUpdate"}}),
    "max-unavailable": (
        Sample(strategy={"rollingUpdate": {"maxUnavailable": "100%"}}, start=8),
        {"strategy": {"rollingUpdate": ONE_AT_A_TIME}},
    ),
    "no-readiness-probe": (Sample(has_probe=False, start=3), {"has_probe": True}),
    "budget-allows-nothing": (Sample(budgets=({"minAvailable": 2},)), {"budgets": (ONE_AT_A_TIME,)}),
    "overlapping-budgets": (Sample(budgets=(ONE_AT_A_TIME, ONE_AT_A_TIME)), {"budgets": (ONE_AT_A_TIME,)}),
    "no-room-for-surge": (Sample(pod_quota=2), {"strategy": NO_SURGE}),
}
UNSOUND = {reason: sample for reason, (sample, _) in _FLAWS.items()}
CURED = {reason: replace(sample, **change) for reason, (sample, change) in _FLAWS.items()}
RACES = {"no-prestop"}
"""On a real cluster, kube-proxy may be faster than the container's exit. Then no request is lost."""


def text_of(samples: Mapping[str, Sample]) -> str:
    return yaml.safe_dump_all(obj for name, sample in samples.items() for obj in sample.objects(name))


def findings_of(run: Object) -> set[tuple[str, str]]:
    """The sample and the reason of each finding, from the JSON of a run."""
    return {(each["object"]["namespace"], each["reason"]) for each in run["findings"]}
