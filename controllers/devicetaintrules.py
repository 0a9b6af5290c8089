"""The condition that reports what a DeviceTaintRule evicts. Pure. The texts are those of Kubernetes."""

from typing import NamedTuple

from apimachinery import objects
from apimachinery.api import DeviceTaintRule
from apimachinery.objects import Object
from controllers.taints import NO_EXECUTE

CONDITION = "EvictionInProgress"


class Reach(NamedTuple):
    """What a rule selects, and the pods that it has yet to evict if its effect is NoExecute."""

    published_devices: int
    allocated_devices: int
    pods: int
    namespaces: int


def describe_rule(rule: DeviceTaintRule, reach: Reach, evicted: int) -> Object:
    """The condition, without its time. `evicted` counts this process's evictions for the rule."""
    effect = rule["spec"]["taint"]["effect"]
    where = f"in {_counted(reach.namespaces, 'namespace', 'different namespaces')}"
    is_evicting = effect == NO_EXECUTE and reach.pods > 0
    if is_evicting:
        reason = "PodsPendingEviction"
        sentences = [f"{_counted(reach.pods, 'pod needs', 'pods need')} to be evicted {where}."]
    elif effect == NO_EXECUTE:
        reason, sentences = "Completed" if evicted else "NotStarted", []
    elif effect == "None":  # a dry run
        reason = "NoEffect"
        sentences = [
            f"{_counted(reach.published_devices, 'published device')} selected.",
            f"{_counted(reach.allocated_devices, 'allocated device')} selected.",
            f"{_counted(reach.pods, 'pod')} would be evicted {where} if the effect was NoExecute.",
            "This information will not be updated again. Recreate the DeviceTaintRule to trigger an update.",
        ]
    else:
        reason, sentences = "OtherEffect", ["Eviction only happens for the NoExecute effect."]
    if evicted:
        sentences.append(f"{_counted(evicted, 'pod')} evicted since starting the controller.")
    return {
        "type": CONDITION,
        "status": str(is_evicting),
        "reason": reason,
        "message": " ".join(sentences),
        "observedGeneration": objects.generation(rule),
    }


def _counted(number: int, singular: str, plural: str = "") -> str:
    return f"{number} {singular if number == 1 else plural or singular + 's'}"
