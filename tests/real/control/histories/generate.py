"""Draws a history from a seed. Pure.

The result of a history must not depend on a choice that Kubernetes leaves to chance, on a timer, or on a
difference that a scenario records. The comments say where that limits the actions.
"""

from __future__ import annotations

import random
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import Any

Row = Mapping[str, Any]
LENGTH = 9
IMAGES = ("ok", "ok-2", "ok-3", "unready", "unready-2")
CLAIM = {"accessModes": ["ReadWriteOnce"], "storageClassName": "$ns"}
SLOW = {"template.metadata.labels.slow": ""}


@dataclass(frozen=True)
class Action:
    """Steps of a scenario. With `on`, they go to one object that this target selects: the one at `pick`.

    The steps name that object as `@`.
    """

    rows: tuple[Row, ...]
    on: str = ""
    pick: int = 0


def _on(rng: random.Random, target: str, verb: str, body: Any = None) -> Action:
    return Action(({f"{verb} @": body},), target, rng.randrange(100))


def _patch(kind: str, changes: Row) -> Action:
    return Action(({f"patch {kind}/w": changes},), f"{kind}/w")


def _recreate(rng: random.Random, kind: str, fields: Row) -> Action:
    """The successor waits for the garbage collector, because it could otherwise collide with what is left."""
    policy = rng.choice(["Orphan", "Orphan", "Background", "Foreground"])
    dependents = ("ReplicaSet", "ControllerRevision", "Pod", "PersistentVolumeClaim")
    gone = [{f"expect {each}": 0} for each in (f"{kind}/w", *(f"{other} owner=*" for other in dependents))]
    rows = ({f"delete {kind}/w": policy}, *gone, {f"create {kind}/w": fields})
    return Action(rows, f"{kind}/w")


def _pod_action(rng: random.Random, *, evictions: bool = True) -> Action:
    running = "Pod phase=Running terminating=false"
    return rng.choice(
        [
            _on(rng, "Pod terminating=false", "delete"),
            _on(rng, running, "evict" if evictions else "delete"),
            _on(rng, f"{running} ready=true", "report", "unready"),
            _on(rng, f"{running} ready=false", "report", "ok"),
            _on(rng, running, "report", rng.choice(["exit-0", "exit-1"])),
        ]
    )


def _finish_terminating() -> Action:
    return Action(({"delete Pod terminating=true": {"gracePeriodSeconds": 0}},), "Pod terminating=true")


def _budget(rng: random.Random) -> Row:
    field, other = rng.sample(["spec.minAvailable", "spec.maxUnavailable"], 2)
    return {field: rng.choice([0, 1, 2, "30%", "50%", "100%"]), other: None}


def _deployment(rng: random.Random) -> tuple[list[Action], Callable[[], list[Action]]]:
    def strategy() -> Row:
        if rng.random() < 0.25:
            return {"spec.strategy": {"type": "Recreate", "rollingUpdate": None}}
        surge, unavailable = rng.choice([(1, 0), (0, 1), (0, 2), (2, 1), ("25%", "25%"), ("50%", "50%")])
        rolling = {"maxSurge": surge, "maxUnavailable": unavailable}
        return {"spec.strategy": {"type": "RollingUpdate", "rollingUpdate": rolling}}

    fields = {
        "spec.replicas": rng.randint(1, 4),
        "spec.revisionHistoryLimit": rng.randint(0, 2),
        **strategy(),
    }
    return [Action(({"create Deployment/w": fields},))], lambda: [
        *[_patch("Deployment", {"image": rng.choice(IMAGES)})] * 4,
        *[_patch("Deployment", {"spec.replicas": rng.randint(0, 5)})] * 2,
        *[_pod_action(rng)] * 3,
        _patch("Deployment", {"spec.paused": rng.random() < 0.5}),
        _patch("Deployment", strategy()),
        _on(rng, "ReplicaSet", "delete"),
        _recreate(rng, "Deployment", fields),
    ]


def _statefulset(rng: random.Random) -> tuple[list[Action], Callable[[], list[Action]]]:
    def retention() -> Row:
        policy = {when: rng.choice(["Retain", "Delete"]) for when in ("whenDeleted", "whenScaled")}
        return {"spec.persistentVolumeClaimRetentionPolicy": policy}

    rolling = {"type": "RollingUpdate", "rollingUpdate": {"partition": rng.randint(0, 2)}}
    strategies = [rolling, rolling, {"type": "OnDelete", "rollingUpdate": None}]
    claim = {"metadata": {"name": "d"}, "spec": {**CLAIM, "resources": {"requests": {"storage": "1Gi"}}}}
    slow, parallel, claims = (rng.random() < chance for chance in (0.25, 0.4, 0.7))
    fields = {"spec.replicas": rng.randint(1, 3), "spec.revisionHistoryLimit": rng.randint(0, 2)}
    fields |= (SLOW if slow else {}) | ({"spec.podManagementPolicy": "Parallel"} if parallel else {})
    if claims:  # pods that name their node need no bound volume
        fields |= {"spec.volumeClaimTemplates": [claim], "pod.nodeName": "shared", **retention()}
    return [Action(({"create StatefulSet/w": fields},))], lambda: [
        *[_patch("StatefulSet", {"image": rng.choice(IMAGES)})] * 3,
        *[_patch("StatefulSet", {"spec.replicas": rng.randint(0, 4)})] * 3,
        # A budget may take a quick successor for the evicted pod, because it has the same name.
        *[_pod_action(rng, evictions=slow)] * 3,
        _patch("StatefulSet", {"spec.updateStrategy": rng.choice(strategies)}),
        _patch("StatefulSet", {"spec.ordinals.start": rng.randint(0, 2)}),
        *([_patch("StatefulSet", retention()), _on(rng, "PersistentVolumeClaim", "delete")] * claims),
        *([_finish_terminating()] * 4 if slow else [_recreate(rng, "StatefulSet", fields)]),
    ]


def _daemonset(rng: random.Random) -> tuple[list[Action], Callable[[], list[Action]]]:
    def update() -> Row:
        """A rollout that stops halfway would stop at random nodes, so a broken one has no limit."""
        image = rng.choice(IMAGES)
        limit = rng.choice([1, 2, "50%"]) if image.startswith("ok") else 9
        rolling = dict(zip(rng.sample(["maxSurge", "maxUnavailable"], 2), (limit, 0), strict=True))
        kinds = [{"type": "RollingUpdate", "rollingUpdate": rolling}] * 4
        kinds.append({"type": "OnDelete", "rollingUpdate": None})
        return {"image": image, "spec.updateStrategy": rng.choice(kinds)}

    def node(changes: Row) -> Action:
        return Action(({f"patch Node/$ns-{rng.choice('abc')}": changes},))

    def fields() -> Row:
        """A successor starts at another generation, or the real controller takes old pods for new ones.

        It has no tight history limit, because the order in which revisions fall out of use is random.
        """
        return {"annotations.deprecated.daemonset.template.generation": str(rng.randrange(1, 10**6))}

    taints = [None, None, [{"key": "x", "effect": "NoSchedule"}], [{"key": "x", "effect": "NoExecute"}]]
    return [Action(({"nodes": list("abc")}, {"create DaemonSet/w": fields()}))], lambda: [
        *[_patch("DaemonSet", update())] * 4,
        *[_pod_action(rng)] * 3,
        *[node({"spec.taints": rng.choice(taints)})] * 2,
        node({"labels.pool": rng.choice(["$ns", "other"])}),
        _recreate(rng, "DaemonSet", fields()),
    ]


def _job(rng: random.Random) -> tuple[list[Action], Callable[[], list[Action]]]:
    """Pods fail in the past, and only finished ones are deleted: no back-off is running between actions."""
    fields: dict[str, Any] = {"spec.parallelism": rng.randint(1, 4), "spec.backoffLimit": rng.randint(0, 4)}
    indexed, slow = rng.random() < 0.5, rng.random() < 0.25
    fields |= {"spec.completions": rng.choice([2, 3, 5] if indexed else [None, 2, 4])} | (
        SLOW if slow else {}
    )
    actions = ["Ignore", "FailJob", "Count"]
    if indexed:
        fields["spec.completionMode"] = "Indexed"
        if rng.random() < 0.5:
            fields |= {
                "spec.backoffLimitPerIndex": rng.randint(0, 1),
                "spec.maxFailedIndexes": rng.randint(0, 2),
            }
            actions.append("FailIndex")
        if rng.random() < 0.3:
            fields["spec.successPolicy.rules"] = [
                rng.choice([{"succeededCount": 2}, {"succeededIndexes": "1"}])
            ]
    if rng.random() < 0.5:
        codes = {"operator": "In", "values": [2]}
        fields["spec.podFailurePolicy.rules"] = [{"action": rng.choice(actions), "onExitCodes": codes}]
    running = "Pod phase=Running terminating=false"
    # 1.34 keeps the start time of a suspended Job, and the API of 1.36 then refuses a new one.
    resume = ({"status Job/w": {"status.startTime": None}}, {"patch Job/w": {"spec.suspend": False}})
    # Of equal indexes, either may be deleted. So an Indexed Job only grows, or stops.
    sizes = [0, 5] if indexed else range(5)
    return [Action(({"create Job/w": fields},))], lambda: [
        *[_on(rng, running, "report", {"state": "exit-0", "ago": 700})] * 3,
        *[_on(rng, running, "report", {"state": rng.choice(["exit-1", "exit-2"]), "ago": 700})] * 4,
        _on(rng, running, "report", "unready"),
        _on(rng, "Pod phase=!Running", "delete"),
        _patch("Job", {"spec.parallelism": rng.choice(sizes)}),
        _patch("Job", {"spec.suspend": True}),
        *[Action(resume, "Job/w conditions.Suspended.status=True")] * 3,
        *([_finish_terminating()] * 2 if slow else [_recreate(rng, "Job", fields)]),
    ]


WORKLOADS = (_deployment, _statefulset, _daemonset, _job)


def history(seed: int) -> list[Action]:
    rng, workload = random.Random(seed), WORKLOADS[seed % len(WORKLOADS)]
    actions, choices = workload(rng)
    budget = rng.random() < 0.6
    if budget:
        actions.append(Action(({"create PodDisruptionBudget/w": _budget(rng)},)))
    for _ in range(LENGTH):
        actions.append(rng.choice([*choices(), *[_patch("PodDisruptionBudget", _budget(rng))] * budget]))
    return actions
