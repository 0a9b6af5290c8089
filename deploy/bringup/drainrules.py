"""The options of `kubectl drain`, and the pods that it refuses to delete without them. It does no I/O."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass

from apimachinery import objects as o
from apimachinery.objects import Object
from apimachinery.selectors import label_selector_from
from controllers.ingress.loadbalancers import is_proxy
from deploy.inventory import objects, volumes, workloads


@dataclass(frozen=True)
class DrainOptions:
    """What the user allows a drain to do. The fields are the options of `kubectl drain`."""

    force: bool = False
    ignore_daemonsets: bool = False
    delete_emptydir_data: bool = False
    disable_eviction: bool = False
    grace_period: int = -1  # a negative value keeps each pod's own grace period
    skip_wait_for_delete_timeout: int = 0


DEFAULTS = DrainOptions()


def refusals(pods: Iterable[Object], options: DrainOptions) -> Iterator[str]:
    """Yield a line for each reason why one of a node's pods may not be deleted, with the option for it."""
    for pod in pods:
        if o.is_finished(pod) or workloads.MIRROR in o.annotations_of(pod):
            continue
        owner, name = o.controller_of(pod), f"pod {o.key(pod)}"
        if owner is not None and owner["kind"] == "DaemonSet":
            if not options.ignore_daemonsets:
                yield f"{name} belongs to a DaemonSet, so it cannot move (--ignore-daemonsets)"
            continue
        if owner is None and not options.force:
            yield f"{name} has no controller, so nothing would replace it (--force)"
        # The built-in Ingress proxy generates the files in its emptyDir again when it starts.
        if _has_empty_dir(pod) and not is_proxy(pod) and not options.delete_emptydir_data:
            yield f"{name} would lose the files in its emptyDir (--delete-emptydir-data)"


def refusals_while_down(stored: Mapping[str, Object], node: str, options: DrainOptions) -> Iterator[str]:
    """Yield the refusals for a stopped node, whose pods are deleted without an eviction.

    Waiting cannot help here, so only a budget that never allows an eviction counts. `stored` must contain the
    collections in `objects.FOR_PLACEMENT`.
    """
    pods = pods_on(stored, node)
    yield from refusals(pods, options)
    for budget in () if options.disable_eviction else objects.below(stored, objects.BUDGETS):
        status = o.status(budget)
        if 0 < status.get("expectedPods", 0) <= status.get("desiredHealthy", 0):
            for pod in filter(workloads.is_evictable, pods):
                if covers(budget, pod) and not o.is_terminating(pod):
                    yield (
                        f"pod {o.key(pod)} has the disruption budget {o.key(budget)}, which allows no "
                        "eviction (--disable-eviction)"
                    )


def pods_on(stored: Mapping[str, Object], node: str) -> list[Object]:
    """Return the pods in `stored` that are bound to a node."""
    return [pod for pod in objects.below(stored, volumes.STORED_PODS) if o.spec(pod).get("nodeName") == node]


def covers(budget: Object, pod: Object) -> bool:
    """Return True if the PodDisruptionBudget selects the pod."""
    selector = label_selector_from(o.spec(budget).get("selector"))
    return o.namespace(budget) == o.namespace(pod) and selector.matches(o.labels(pod))


def explained(node: str, reasons: Iterable[str]) -> str:
    """Return the message for a node's refusals, or "" if there are none."""
    lines = "".join(f"\n  {reason}" for reason in reasons)
    advice = "Move or delete these pods, or allow their deletion with the options in brackets"
    return lines and f"{node} cannot be drained:{lines}\n{advice}"


def _has_empty_dir(pod: Object) -> bool:
    return any(volume.get("emptyDir") is not None for volume in o.spec(pod).get("volumes") or ())
