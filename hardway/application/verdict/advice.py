"""Causes and advice that several rules share, including all advice to add replicas, which can destroy data.

A second pod of a database either writes to the same files, or gets an empty disk and serves different data.
More replicas are therefore never recommended for a workload that writes to a volume. For any other workload,
the advice states the condition under which it is safe.
"""

from __future__ import annotations

import math
import shlex

from apimachinery.objects import Object
from hardway.application.verdict.findings import Cause
from hardway.chaos.checks.observed import Observed, PodHistory, Requests
from hardway.chaos.checks.record import Run
from hardway.chaos.objects import claims, helm, timing
from hardway.chaos.running.maintenance import workloads
from hardway.why.chain import Ref

SLEEP = "`lifecycle: {preStop: {sleep: {seconds: 5}}}`"
BUDGET = "a PodDisruptionBudget with `maxUnavailable: 1`"
OR_ALLOW = "Otherwise allow the outage in the `--config` file."
ACCEPT_ONCE = "accept this finding with its `diff`."
KEEP_POLICY = "`helm.sh/resource-policy: keep`"
IF_STATELESS = "If the workload is stateless and two copies can run side by side,"
ASSUMED_STOP = (
    "The container exits on SIGTERM. If it actually keeps serving for a while, "
    "set that time as `stop` in the `--config` file."
)
OUTAGE_MARGIN = 1.5  # outage lengths vary between runs
OUTAGE_STEP = 10  # seconds


def pods_behind(port: Requests, observed: Observed) -> list[PodHistory]:
    """Return the pods that the Service's EndpointSlices have listed at any time."""
    service = port.ref
    return [pod for pod in observed.pods if service in pod.services]


def outages_to_allow(workload: Ref, observed: Observed) -> dict[Ref, int]:
    """Suggest an outage limit in seconds for each of a workload's Services, above its longest outage."""
    limits: dict[Ref, int] = {}
    for port in observed.requests:
        if port.lost and any(pod.workload == workload for pod in pods_behind(port, observed)):
            limit = OUTAGE_STEP * math.ceil((port.longest_outage * OUTAGE_MARGIN + 1) / OUTAGE_STEP)
            limits[port.ref] = max(limit, limits.get(port.ref, 0))
    return limits


def assumed_start(run: Run, workload: Ref) -> str:
    """Describe the start time that the simulation assumed, or return "" if it was configured or measured."""
    objects = run.application.objects
    unknown = timing.without_stated_start(objects[workload], objects)
    if not run.simulated or not unknown:
        return ""
    seconds = max(map(timing.assumed_start, unknown))
    return (
        f"A container takes {seconds:g} s to start. "
        "Set the real start time as `start` in the `--config` file."
    )


def more_replicas(workload: Object, observed: Observed) -> str:
    """Return advice on adding a replica, or "" for a workload that writes data and must not run twice."""
    if claims.writes_data(workload):
        return ""
    if workload["kind"] == "DaemonSet":
        return f"{IF_STATELESS} let it run on a second worker"
    if autoscaler := workloads.autoscaler_of(Ref.to(workload), observed.objects.values()):
        return f"{IF_STATELESS} set `minReplicas: 2` in {Ref.to(autoscaler)}"
    return f"{IF_STATELESS} set `replicas: 2`"


def one_replica(run: Run, workload: Object) -> Cause:
    """Build the cause for an outage in which a Service's only pod was unavailable."""
    ref = Ref.to(workload)
    if ref.kind == "Pod":
        return no_controller(workload)
    assumed = assumed_start(run, ref)
    limits = outages_to_allow(ref, run.application)
    entries = ", ".join(f"{{object: {service}, upTo: {seconds}s}}" for service, seconds in limits.items())
    allow = f"To accept the outage, add `outages: [{entries}]` to the `--config` file."
    if workloads.wanted_pods(workload) > 1:
        text = (
            "A Service routed to only one of the workload's pods, "
            "so it was down while that pod was being replaced."
        )
        return Cause("one-replica", ref, text, allow, "spec.replicas", assumed)
    if more := more_replicas(workload, run.application):
        text = "The workload has one replica, so no pod can serve requests while it is being replaced."
        change = (
            f"{more}. {OR_ALLOW}" if ref.kind == "DaemonSet" else f"{more}, and give it {BUDGET}. {OR_ALLOW}"
        )
        return Cause("one-replica", ref, text, change, "spec.replicas", assumed)
    text = (
        "The workload's only pod writes to a volume, so no pod can serve requests while it is being replaced."
    )
    change = (
        "Keep a single pod, because a second one would write to the same files or serve different data. "
        f"{allow}"
    )
    return Cause("single-writer", ref, text, change, "spec.replicas", assumed)


def adopt(ref: Ref) -> str:
    """Return instructions for making Helm adopt an existing object into a release."""
    which = shlex.join([ref.kind.lower(), ref.name, *(("-n", ref.namespace) if ref.namespace else ())])
    label = f"kubectl label --overwrite {which} {helm.MANAGED_BY}=Helm"
    annotate = (
        f"kubectl annotate --overwrite {which} {helm.RELEASE_NAME}=RELEASE {helm.RELEASE_NAMESPACE}=NAMESPACE"
    )
    return (
        f"Before the upgrade, let Helm adopt it: run `{label}` and `{annotate}`, "
        "with the name and the namespace of your release. "
        f"Annotate its template with {KEEP_POLICY}, or a rollback will delete it."
    )


def no_controller(pod: Object) -> Cause:
    text = "The pod has no controller, so nothing replaces it, and `kubectl drain` refuses to evict it."
    kind = "a StatefulSet with one replica" if claims.writes_data(pod) else "a Deployment"
    return Cause("no-controller", Ref.to(pod), text, f"Run the pod as part of {kind}.")


def job_in_service(job: Ref) -> Cause:
    text = (
        "The Job's pod has labels that a Service selects, "
        "so it receives some of the Service's requests while it is running."
    )
    change = "Give the Job's pod labels that the Service does not select."
    assumed = "The Job's program does not serve that port."
    return Cause("job-in-service", job, text, change, "spec.template.metadata.labels", assumed)
