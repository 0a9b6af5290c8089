"""Decides whether a pod fits the node, and which pods are preempted for a critical one. Pure."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

from apimachinery.api import Pod
from apimachinery.nodeaffinity import pod_matches_node
from apimachinery.qos import BEST_EFFORT, BURSTABLE, GUARANTEED, qos_class
from apimachinery.tolerations import untolerated
from kubelet.node.status import extended
from kubelet.pods.hostports import conflict
from kubelet.pods.lifecycle import Refusal
from kubelet.pods.resources import critical, insufficient, pod_request
from kubelet.pods.static import is_static

Object = Mapping[str, Any]


def capacity(node: Object, own: Mapping[str, str]) -> dict[str, str]:
    """The kubelet's `own` allocatable resources, and the extended ones that others have given the Node."""
    return {**extended((node.get("status") or {}).get("capacity") or {}), **own}


def misfit(pod: Pod, others: Sequence[Pod], node: Object, own: Mapping[str, str]) -> Refusal | None:
    """The reason and message if the pod cannot run beside the others. `node` is empty until it is known."""
    if missing := insufficient(pod, others, capacity(node, own)):
        return Refusal(f"OutOf{missing.name}", f"Node didn't have enough resource: {missing}")
    metadata, spec = node.get("metadata") or {}, pod["spec"]
    if metadata.get("labels") and not pod_matches_node(spec, metadata["labels"], metadata["name"]):
        return _failed("NodeAffinity", "didn't match Pod's node affinity/selector")
    if conflict(pod, others) is not None:
        return _failed("NodePorts", "didn't have free ports for the requested pod ports")
    taints = (node.get("spec") or {}).get("taints") or ()
    if untolerated(taints, spec.get("tolerations") or (), ("NoExecute",)) and not is_static(pod):
        return _failed("TaintToleration", "had taints that the pod didn't tolerate")
    return None


def _failed(predicate: str, text: str) -> Refusal:
    return Refusal(predicate, f"Predicate {predicate} failed: node(s) {text}")


def victims(pod: Pod, others: Sequence[Pod], allocatable: Mapping[str, str]) -> list[Pod]:
    """The pods that must go for a critical pod; none if it fits, or if it would not fit without them.

    Pods of a better QoS class are spared first, and within a class the larger ones.
    """
    if not critical(pod) or not insufficient(pod, others, allocatable):
        return []
    weaker = [each for each in others if not critical(each) or _priority(each) < _priority(pod)]
    spared = [each for each in others if critical(each) and _priority(each) >= _priority(pod)]
    if insufficient(pod, spared, allocatable):
        return []
    chosen: list[Pod] = []
    for each in sorted(weaker, key=_worth, reverse=True):
        (chosen if insufficient(pod, [*spared, each], allocatable) else spared).append(each)
    return chosen


def _priority(pod: Pod) -> int:
    return int(pod["spec"].get("priority") or 0)


def _worth(pod: Pod) -> tuple[int, int, int]:
    spec = pod["spec"]
    rank = (BEST_EFFORT, BURSTABLE, GUARANTEED).index(qos_class(pod))
    return rank, pod_request(spec, "memory"), pod_request(spec, "cpu")
