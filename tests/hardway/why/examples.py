"""Objects that `why` explains in several tests."""

from __future__ import annotations

from apimachinery.objects import Object
from hardway.why import rules
from hardway.why.chain import Explanation
from kubeclient import resources as r
from tests.hardway.why.cluster import (
    conditions,
    container,
    made,
    pod,
    reader,
)

NODE = made(r.NODES, "n", status=conditions(Ready="True"))
CRASH = container(
    state={"waiting": {"reason": "CrashLoopBackOff"}}, lastState={"terminated": {"exitCode": 3}}
)
NAMED_CLAIM = [{"name": "gpu", "resourceClaimName": "web"}]
WANTS_GPU = {"devices": {"requests": [{"name": "r", "exactly": {"deviceClassName": "web"}}]}}
HAS_GPU = {"allocation": {"devices": {"results": [{"pool": "n"}]}}, "reservedFor": [{"uid": "Pod-web"}]}
GPU_CLAIM = made(r.RESOURCECLAIMS, spec=WANTS_GPU)


def without_gpu(words: str = "1 cannot allocate all claims") -> Object:
    return pod(conditions(words, PodScheduled="False"), nodeName="", resourceClaims=NAMED_CLAIM)


def explained(objects: list[Object], forbidden: str = "\0") -> Explanation:
    return reader([*objects, NODE], forbidden).ask(lambda world: rules.explain(world, objects[0]))
