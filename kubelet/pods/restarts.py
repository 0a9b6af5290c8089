"""Decides whether a container that has exited runs again. Pure.

A rule with the action RestartAllContainers (KEP-5532) begins a new *round* of the pod. Each container carries
the number of its round in an annotation, so a restarted kubelet knows which ones are outdated.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from dataclasses import replace
from typing import Any

from kubelet.pods.observed import EXITED, ROUND, ContainerView, PodView
from kubelet.pods.resources import every_container
from kubelet.pods.spec import Container

RESTART_ALL = "RestartAllContainers"


def init_policy(policy: str) -> str:
    """Return the restart policy for init containers. They must succeed once, so Always becomes OnFailure."""
    return "OnFailure" if policy == "Always" else policy


def _action(container: Container, code: int) -> str:
    """Return the action of the first restartPolicyRules entry that matches the exit code, or ""."""
    for rule in container.get("restartPolicyRules") or ():
        requested = rule.get("exitCodes") or {}
        if (code in (requested.get("values") or ())) is (requested.get("operator") == "In"):
            return str(rule.get("action"))
    return ""


def should_restart(container: Container, policy: str, exited: ContainerView) -> bool:
    """Return True if an exited container should be restarted.

    Its own rules are checked first, then its own policy (KEP-5307), then the pod's policy. A container that
    was killed by a probe counts as failed, whatever its exit code. An interrupted one always runs again.
    """
    if exited.outdated or exited.interrupted or _action(container, exited.exit_code):
        return True
    policy = container.get("restartPolicy") or policy
    return policy == "Always" or (policy == "OnFailure" and (exited.exit_code != 0 or exited.unhealthy))


def can_restart_all(spec: Mapping[str, Any]) -> bool:
    rules = (rule for each in every_container(spec) for rule in each.get("restartPolicyRules") or ())
    return any(rule.get("action") == RESTART_ALL for rule in rules)


def mark_for_restart(spec: Mapping[str, Any], view: PodView, unhealthy: Collection[str] = ()) -> PodView:
    """Return the view with the pod's restart round set, and containers marked as outdated or unhealthy.

    `unhealthy` contains the IDs of the containers that were killed by a probe.
    """
    if not unhealthy and not can_restart_all(spec):
        return view
    declared = {container["name"]: container for container in every_container(spec)}

    def own_round(container: ContainerView) -> int:
        return int(container.annotations.get(ROUND, 0))

    def finishes_round(each: ContainerView) -> bool:
        has_own_exit = each.state == EXITED and not each.interrupted
        return has_own_exit and _action(declared.get(each.name, {}), each.exit_code) == RESTART_ALL

    latest = max((own_round(each) + finishes_round(each) for each in view.containers), default=0)
    containers = tuple(
        replace(
            each, unhealthy=each.id in unhealthy, outdated=each.name in declared and own_round(each) < latest
        )
        for each in view.containers
    )
    return replace(view, containers=containers, round=latest)


def is_restarting(view: PodView) -> bool:
    """Return True if a restart of all containers has begun, but no new container has been created yet."""
    return view.round > 0 and all(each.annotations.get(ROUND) != str(view.round) for each in view.containers)
