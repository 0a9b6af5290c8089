"""Decides which ports of an application get requests, and names all that a run says nothing about. Pure."""

from __future__ import annotations

from collections.abc import Sequence
from typing import cast

from apimachinery import objects as o
from apimachinery.api import Service
from hardway.chaos.checks.observed import Observed, Remark, Requests
from hardway.chaos.running.maintenance import workloads
from hardway.why.chain import Ref
from kubeclient.resources import INGRESSES, SERVICES
from kubelet.pods.behaviour import serving_container


def note_other_objects(observed: Observed) -> None:
    for ref, obj in observed.objects.items():
        if workloads.is_custom(obj):
            text = "It is a custom resource. The run does not judge what its operator would make of it."
            observed.unjudged.append(Remark(ref, text))
        elif workloads.is_batch(obj):
            text = "Its pods are meant to end, so the run neither evicts them nor waits for them."
            observed.notes.append(Remark(ref, text))
        elif workloads.is_a(obj, INGRESSES):
            observed.notes.append(Remark(ref, "Requests go straight to the Services, and not through it."))


def choose_ports(observed: Observed, running: Sequence[Ref]) -> None:
    """Fill in `observed.requests`. A Service without requests is harmless if another one has its pods."""
    reached: set[Ref] = set()
    skipped: list[tuple[Remark, set[Ref]]] = []
    for ref, obj in observed.objects.items():
        if not workloads.is_a(obj, SERVICES):
            continue
        service = cast("Service", obj)
        behind = {each.workload for each in observed.pods if workloads.selects(service, each.pod)}
        if o.spec(obj).get("selector") and (not behind or not behind.issubset(running)):
            reason = "its pods did not start" if behind else "its selector matches no pod of a workload"
            observed.unjudged.append(Remark(ref, f"It got no requests, since {reason}."))
        elif reason := _why_no_requests(service):
            skipped.append((Remark(ref, f"It got no requests, since {reason}."), behind))
        else:
            for port in service["spec"]["ports"]:
                if port["protocol"] == "TCP":
                    observed.requests.append(Requests(service, port["port"], port["targetPort"]))
                    reached |= behind
                else:
                    text = f"Its port {port['port']}/{port['protocol']} got no requests, since they use TCP."
                    skipped.append((Remark(ref, text), behind))
    for remark, behind in skipped:
        remarks = observed.notes if behind <= reached else observed.unjudged
        remarks.append(remark)
    for workload in running:
        if workload not in reached:
            text = "No request went to its pods. The run shows only whether they are replaced."
            observed.notes.append(Remark(workload, text))


def note_undeclared_ports(observed: Observed) -> None:
    """A simulated container serves any port. If it declares only others, the Service may well be wrong."""
    for port in observed.requests:
        pod = next(each.pod for each in observed.pods if workloads.selects(port.service, each.pod))
        declared = [
            each["containerPort"] for each in serving_container(pod, port.target_port).get("ports", ())
        ]
        if declared and isinstance(port.target_port, int) and port.target_port not in declared:
            text = f"No container declares its targetPort {port.target_port}. Correct it, or declare it."
            observed.unjudged.append(Remark(port.ref, text))


def _why_no_requests(service: Service) -> str:
    spec = service["spec"]
    if spec["type"] == "ExternalName" or not spec.get("selector"):
        return "it leads out of the application"
    if spec["clusterIP"] == "None":
        return "it is headless: its clients choose a pod themselves"
    if spec.get("internalTrafficPolicy") == "Local":
        return "it serves only the clients on the nodes of its pods"
    return ""
