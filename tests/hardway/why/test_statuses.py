"""`why` reads the status forms of common operators, and never calls a status healthy that it cannot read."""

from typing import Any

import pytest

from apimachinery.objects import Object
from hardway.why import rules
from hardway.why.terminal import render
from kubeclient.resources import GVR
from tests.hardway.why.cluster import BOARDS, ROBOTS, ago, made, reader
from tests.hardway.why.examples import explained


def having(*written: str, age: float = 5, **fields: object) -> Object:
    """Return a status with conditions that are written as TYPE[=STATUS[=REASON]]."""
    named = (dict(zip(("type", "status", "reason"), each.split("="), strict=False)) for each in written)
    return {"conditions": [each | {"lastTransitionTime": ago(age)} | fields for each in named]}


ARGO = {"health": {"status": "Healthy"}, "sync": {"status": "Synced"}}
# fmt: off
CASES: dict[str, tuple[Any, str, str]] = {
    "Argo CD": (ARGO, "healthy", ""),
    "Argo CD, degraded": (ARGO | {"health": {"status": "Degraded"}}, "unhealthy", "health is Degraded"),
    "Argo CD, rolling out": (ARGO | {"health": {"status": "Progressing"}}, "progressing", "Progressing"),
    "Argo CD, out of sync": (ARGO | {"sync": {"status": "OutOfSync"}}, "unknown", "OutOfSync"),
    "Argo CD, bad path": (ARGO | having("ComparisonError", message="no path"), "unhealthy", "no path"),
    "Argo CD, warning": (ARGO | having("SharedResourceWarning"), "unknown", "SharedResourceWarning"),
    "Argo CD, failed sync": (ARGO | {"operationState": {"phase": "Failed", "message": "a hook"}},
                             "unhealthy", "a hook"),
    "Velero": ({"phase": "Completed"}, "healthy", ""),
    "Velero, partly": ({"phase": "PartiallyFailed", "errors": 2}, "unhealthy", "PartiallyFailed"),
    "Velero, invalid": ({"phase": "FailedValidation", "validationErrors": ["a", "b"]}, "unhealthy", "a; b"),
    "Velero, busy": ({"phase": "InProgress"}, "progressing", "InProgress"),
    "cert-manager": (having("Ready=False=DoesNotExist", "Issuing=True"), "unhealthy", "DoesNotExist"),
    "Flux, stalled": (having("Stalled=True=InvalidURL"), "unhealthy", "InvalidURL"),
    "Flux, busy": (having("Reconciling=True", "Ready=Unknown=Progressing"), "progressing", "Progressing"),
    "Tekton, running": (having("Succeeded=Unknown=Running", age=9999), "progressing", "Running"),
    "Tekton, timeout": (having("Succeeded=False=TaskRunTimeout"), "unhealthy", "TaskRunTimeout"),
    "KEDA, idle": (having("Ready=True", "Active=False", "Fallback=False", "Paused=Unknown"), "healthy", ""),
    "KEDA, fallback": (having("Ready=True", "Fallback=True"), "unknown", "Fallback"),
    "Crossplane, new": (having("Synced=True", "Ready=False=Creating"), "progressing", "Creating"),
    "Crossplane, stuck": (having("Ready=False=Creating", age=600), "unhealthy", "Creating"),
    "CloudNativePG": ({"phase": "Cluster in healthy state"}, "healthy", ""),
    "CloudNativePG, archive": (having("Ready=True", "ContinuousArchiving=False=ContinuousArchivingFailing"),
                               "unknown", "ContinuousArchiving"),
    "Strimzi": (having("Ready=True", "Warning=True"), "healthy", ""),
    "Strimzi, not ready": (having("NotReady=True=TimeoutException"), "unhealthy", "NotReady"),
    "Gateway API": ({"parents": [having("Accepted=True", "ResolvedRefs=False")]}, "unhealthy", "Refs"),
    "negative polarity": (having("Available=True", "Degraded=False", "Progressing=False"), "healthy", ""),
    "only negative polarity": (having("Degraded=False"), "unknown", "Its fields are conditions"),
    "finished rollout": (having("Available=True", "Progressing=True=NewReplicaSetAvailable"), "healthy", ""),
    "late rollout": (having("Available=True", "Progressing=False=DeadlineExceeded"), "unhealthy", "Deadline"),
    "old condition": (having("Ready=True", observedGeneration=1), "progressing", "has not seen"),
    "old status": ({"phase": "Healthy", "observedGeneration": "1"}, "progressing", "has not seen"),
    "snapshot": ({"readyToUse": False, "error": {"message": "no space"}}, "unhealthy", "no space"),
    "too few replicas": ({"phase": "Running", "replicas": 3, "readyReplicas": 1}, "unknown", "1 of its 3"),
    "partly ready": (having("PartiallyReady=True"), "unknown", ""),
    "complete, but failed": (having("Complete=True=JobFailed"), "unknown", "JobFailed"),
    "a conflict": (having("Ready=True", "Conflict=True"), "unhealthy", "Conflict"),
    "a negated word": ({"state": "NotRunning"}, "unknown", "NotRunning"),
    "an unknown phase": ({"phase": "Fermenting"} | having("Ready=True"), "unknown", "Fermenting"),
    "an unknown condition": (having("Tuned=True"), "unknown", "no condition or phase"),
    "unknown fields": ({"shards": {"a": "lost"}}, "unknown", "Its fields are shards"),
    "a string": ("FAILED", "unhealthy", "FAILED"),
    "a list": ([1], "unknown", "no condition or phase"),
    "wrong types": ({"conditions": [1, {"type": [], "status": {}}], "phase": 3, "health": []}, "unknown", ""),
}
# fmt: on


@pytest.mark.parametrize(("status", "state", "words"), CASES.values(), ids=CASES)
def test_a_status(status: Any, state: str, words: str) -> None:
    found = explained([made(BOARDS, meta={"generation": 2}, status=status)])
    assert found.state == state and words in render(found, {})


def test_only_a_kind_without_a_status_may_lack_one() -> None:
    assert [explained([made(kind)]).state for kind in (BOARDS, ROBOTS)] == ["healthy", "unknown"]


def test_the_kinds_of_kubernetes_need_no_sign_of_health() -> None:
    schemas = GVR("flowcontrol.apiserver.k8s.io", "v1", "flowschemas", False, "FlowSchema")
    schema = made(schemas, status=having("Dangling=False=Found"))
    assert reader([]).ask(lambda world: rules.explain(world, schema)).state == "healthy"
