"""Records that are made by hand. In each, a fault begins at second 10 and deletes a pod."""

from __future__ import annotations

import copy
from typing import Any

from hardway.chaos.checks.observed import Membership, Period, PodHistory, Requests, Snapshot
from hardway.chaos.checks.record import Run, Simulated, Strike
from hardway.chaos.scenarios import schema
from hardway.why.chain import Ref
from tests.hardway.application.samples import Sample

WEB = Ref("apps/v1", "Deployment", "shop", "web")
MAINTENANCE = schema.find("maintenance")


def record(sample: Sample, fault: str, lost: list[float], *, together: bool = False) -> Run:
    """The pods on worker-0 are deleted at second 10, and a new one is ready at 20."""
    objects: list[Any] = sample.objects("shop")
    workload, service = objects[:2]
    if sample.has_probe:  # the API's default
        workload["spec"]["template"]["spec"]["containers"][0]["readinessProbe"]["successThreshold"] = 1
    run = Run(MAINTENANCE, 1, 1.0, 60.0, workers=("worker-0", "worker-1"), simulated=Simulated())
    run.strikes.append(Strike(0, fault, ("worker-0",), 9.9, 10.0, 30.0))

    def pod(node: str) -> Any:
        template = workload["spec"]["template"]
        metadata = {**template["metadata"], "namespace": "shop", "name": "web"}
        return {
            "metadata": metadata,
            "spec": {**template["spec"], "nodeName": node},
            "status": {"podIP": "10.0.0.1"},
        }

    ref, observed = Ref.to(workload), run.application
    observed.objects[ref] = workload
    for number in range(sample.replicas):
        if together or number == 0:
            observed.pods.append(PodHistory(ref, pod("worker-0"), 0.0, [Period(0.0, 10.0)], 10.0, 16.0))
        else:
            observed.pods.append(PodHistory(ref, pod("worker-1"), 0.0, [Period(0.0)]))
    observed.pods.append(PodHistory(ref, pod("worker-1"), 11.0, [Period(20.0)]))
    observed.requests.append(Requests(service, 80, "http", 100, lost))
    service["spec"].update(type="ClusterIP", ports=[{"port": 80, "targetPort": "http", "protocol": "TCP"}])
    for history in observed.pods:
        listed = Period(history.scheduled, history.gone)
        history.services[Ref.to(service)] = Membership([listed], copy.deepcopy(history.ready), {"": 8080})
    objects_by_ref = {ref: workload, Ref.to(service): service}
    observed.snapshots.append(Snapshot("install", 0.0, objects_by_ref, observed.pods[:-1]))
    observed.recovered = True
    return run
