"""A Job's pod failure policy (KEP-3329), success policy (KEP-3998) and limit for restarts. Pure.

By default all failures are alike. With a failure policy the user tells them apart: a preempted pod should not
use up a retry, and an exit code that means "bad input" should not get one. With a success policy, some of the
indexes are enough, such as the leader's. In both, the first rule that matches decides.

Unlike upstream, a pod or container that Hardway itself has interrupted uses up no retry.

Upstream: `pod_failure_policy.go` and `success_policy.go` in `pkg/controller/job`.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable
from dataclasses import dataclass

from apimachinery import interruptions, objects
from apimachinery.api import ContainerStatus, Job, Pod, PodFailurePolicyOnExitCodesRequirement
from controllers import pods
from controllers.job import indexes, jobspec


@dataclass(frozen=True, slots=True)
class Decision:
    """The failure policy's decision about one failed pod. Without a matching rule the failure counts."""

    action: str = "Count"  # Count, Ignore, FailIndex or FailJob
    message: str = ""


def match_failure_policy(job: Job, pod: Pod) -> Decision:
    """What the failure of this pod means for the Job (`matchPodFailurePolicy`)."""
    if interruptions.is_drained(pod):
        return Decision("Ignore")
    policy = objects.spec(job).get("podFailurePolicy") or {}
    for number, rule in enumerate(policy.get("rules") or ()):
        action = rule.get("action", "Count")
        which_rule = f"matching {action} rule at index {number}"
        requirement = rule.get("onExitCodes")
        if requirement is not None and (cause := _match_exit_codes(requirement, pod)):
            return Decision(action, f"{cause} {which_rule}")
        for pattern in rule.get("onPodConditions") or ():
            if objects.condition_status(pod, pattern["type"]) == pattern.get("status", "True"):
                cause = f"Pod {objects.key(pod)} has condition {pattern['type']}"
                return Decision(action, f"{cause} {which_rule}")
    return Decision()


def ignores_failure(job: Job, pod: Pod) -> bool:
    return match_failure_policy(job, pod).action == "Ignore"


def _match_exit_codes(requirement: PodFailurePolicyOnExitCodesRequirement, pod: Pod) -> str | None:
    """A description of the first failed container that meets the requirement."""
    only_name = requirement.get("containerName")
    listed_codes = requirement.get("values") or ()
    must_be_listed = requirement.get("operator") == "In"
    for container in _all_container_statuses(pod):
        name = container.get("name")
        if only_name and name != only_name:
            continue
        state = container.get("state") or {}
        terminated = state.get("terminated") or {}
        code = terminated.get("exitCode", 0)
        if code == 0:
            continue  # otherwise NotIn would match each container that has not failed
        if (code in listed_codes) == must_be_listed:
            return f"Container {name} for pod {objects.key(pod)} failed with exit code {code}"
    return None


def match_success_policy(job: Job, succeeded: Collection[int]) -> int | None:
    """The number of the first rule that the succeeded indexes fulfil (`matchSuccessPolicy`)."""
    policy = objects.spec(job).get("successPolicy") or {}
    for number, rule in enumerate(policy.get("rules") or ()):
        counted = set(succeeded)
        possible = jobspec.index_count(job)
        if rule.get("succeededIndexes") is not None:
            listed = indexes.parse(rule["succeededIndexes"], jobspec.index_count(job))
            counted &= listed
            possible = len(listed)
        needed = rule.get("succeededCount") or possible
        if len(counted) >= needed:
            return number
    return None


def restarts_exhausted(job: Job, owned: Iterable[Pod]) -> bool:
    """True if containers have restarted as often as `backoffLimit` allows (`pastBackoffLimitOnFailure`).

    With the restart policy OnFailure, the kubelet retries within the pod. So no failed pod would be counted.
    """
    template = objects.spec(job).get("template") or {}
    if objects.spec(template).get("restartPolicy") != "OnFailure":
        return False
    restarts = 0
    for pod in owned:
        if pods.phase(pod) in ("Running", "Pending"):
            restarts += sum(container.get("restartCount", 0) for container in _all_container_statuses(pod))
            restarts -= interruptions.restarts(pod)
    return restarts > 0 and restarts >= jobspec.backoff_limit(job)


def _all_container_statuses(pod: Pod) -> list[ContainerStatus]:
    status = objects.status(pod)
    return (status.get("containerStatuses") or []) + (status.get("initContainerStatuses") or [])
