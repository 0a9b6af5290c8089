"""Tables for the resources of pods: cgroup values, admission, preemption and resizes."""

from __future__ import annotations

from typing import Any

import pytest

from kubelet.node import admission
from kubelet.pods import resize, resources
from kubelet.pods.resources import SYSTEM_PRIORITY
from tests.kubelet.builders import EXITED, container, pod, seen, view

ALLOCATABLE = {"cpu": "4", "memory": "1000", "pods": "3"}
STATIC = {"metadata": {"annotations": {"kubernetes.io/config.source": "file"}}}


def requesting(requests: dict[str, str], **spec: Any) -> Any:
    return pod(container(resources={"requests": requests}), **spec)


def limited(**limits: str) -> dict[str, Any]:
    return {"requests": limits, "limits": limits}


@pytest.mark.parametrize(
    ("made", "score"),
    [
        (pod(container(resources=limited(cpu="1", memory="1"))), -997),
        (pod(priorityClassName="system-node-critical", priority=SYSTEM_PRIORITY + 1000), -997),
        (pod(priorityClassName="system-cluster-critical", priority=SYSTEM_PRIORITY), 1000),
        (requesting({"cpu": "1"}), 999),
        (requesting({"memory": "996"}), 4),
        (requesting({"memory": "998"}), 3),
    ],
)
def test_the_oom_scores_of_the_qos_classes_never_meet(made: Any, score: int) -> None:
    assert resources.oom_score(made, made["spec"]["containers"][0], memory_capacity=1000) == score


@pytest.mark.parametrize(
    ("own", "shares", "quota"),
    [
        (limited(cpu="0"), 2, 0),
        (limited(cpu="1m"), 2, 1000),
        (limited(cpu="11m"), 11, 1100),
        (limited(cpu="257"), 262_144, 25_700_000),
        ({"limits": {"cpu": "1"}}, 1024, 100_000),
        ({"limits": {"cpu": "1"}, "requests": {"cpu": "0"}}, 2, 100_000),
    ],
)
def test_cpu_values_stay_within_the_bounds_of_the_kernel(own: Any, shares: int, quota: int) -> None:
    sized = container(resources=own)
    values = resources.linux_resources(pod(sized), sized, resources.Rules())
    assert (values.cpu_shares, values.cpu_quota) == (shares, quota)


@pytest.mark.parametrize(
    ("requests", "others", "shortage"),
    [
        ({"memory": "400"}, [{"memory": "300"}] * 2, None),
        ({"memory": "401"}, [{"memory": "300"}] * 2, ("memory", 401, 600, 1000)),
        ({"memory": "1001", "cpu": "4001m"}, [], ("cpu", 4001, 0, 4000)),
        ({"memory": "1", "cpu": "0"}, [{"cpu": "5"}], None),
        ({"hugepages-2Mi": "2Mi"}, [], ("hugepages-2Mi", 2 << 20, 0, 0)),
        ({}, [{}] * 3, ("pods", 1, 3, 3)),
    ],
)
def test_a_pod_may_fill_the_node_exactly(requests: Any, others: list[Any], shortage: Any) -> None:
    assert resources.insufficient(requesting(requests), map(requesting, others), ALLOCATABLE) == shortage


WITH_PORT = pod(container(ports=[{"containerPort": 80, "hostPort": 80}]))


@pytest.mark.parametrize(
    ("made", "reason"),
    [
        (pod(nodeSelector={"disk": "fast"}), None),
        (pod(nodeSelector={"disk": "slow"}), "NodeAffinity"),
        (WITH_PORT, "NodePorts"),
    ],
)
def test_a_static_pod_is_exempt_only_from_taints(made: Any, reason: str | None) -> None:
    node = {
        "metadata": {"name": "worker-0", "labels": {"disk": "fast"}},
        "spec": {"taints": [{"key": "broken", "effect": "NoExecute"}]},
    }
    refusal = admission.misfit(made | STATIC, [WITH_PORT], node, ALLOCATABLE)
    assert (refusal and refusal.reason) == reason


CRITICAL = requesting({"cpu": "1"}, priority=SYSTEM_PRIORITY)


@pytest.mark.parametrize(
    ("made", "others", "preempted"),
    [
        (CRITICAL, [requesting({"cpu": "3"})], []),
        (CRITICAL, [requesting({"cpu": "3"}), requesting({"cpu": "1"})], [1]),
        (CRITICAL, [requesting({"cpu": "2", "memory": size}) for size in ("1", "2")], [0]),
        (CRITICAL, [requesting({"cpu": "4"}, priority=SYSTEM_PRIORITY)], []),
        (CRITICAL, [requesting({"cpu": "4"}, priority=SYSTEM_PRIORITY - 1) | STATIC], [0]),
        (requesting({"cpu": "1"}) | STATIC, [requesting({"cpu": "4"}, priority=1000)], [0]),
    ],
)
def test_preemption_takes_the_smallest_pod_that_may_go(made: Any, others: Any, preempted: list[int]) -> None:
    assert admission.victims(made, others, ALLOCATABLE) == [others[index] for index in preempted]


@pytest.mark.parametrize(
    ("wanted", "current", "restarts"),
    [
        (limited(cpu="1000m", memory="1024"), seen(), []),
        (limited(cpu="2", memory="1Ki"), seen(), [False]),
        (limited(cpu="2", memory="2Ki"), seen(), [True]),
        (limited(cpu="1", memory="1Ki") | {"requests": {"cpu": "1", "memory": "1"}}, seen(), [True]),
        (limited(cpu="2", memory="2Ki"), seen(state=EXITED), []),
        (limited(cpu="2", memory="2Ki"), seen(attempt=1), []),
    ],
)
def test_a_resize_restarts_by_the_policy_of_what_changed(wanted: Any, current: Any, restarts: Any) -> None:
    policies = [
        {"resourceName": "cpu", "restartPolicy": "NotRequired"},
        {"resourceName": "memory", "restartPolicy": "RestartContainer"},
    ]
    spec = pod(container("not-created"), container(resources=wanted, resizePolicy=policies))["spec"]
    actuated = resize.Actuated({"c-0": limited(cpu="1", memory="1Ki")}, {})
    assert [each.restart for each in resize.compute_resizes(spec, view(current), actuated)] == restarts


@pytest.mark.parametrize(("cpu", "same"), [("1000m", True), ("1001m", False)])
def test_another_spelling_is_no_resize(cpu: str, same: bool) -> None:
    assert resize.same_sizes({"c": {}, "d": limited(cpu="1")}, {"c": {}, "d": limited(cpu=cpu)}) == same


@pytest.mark.parametrize(("name", "subject"), [("c", "container"), ("", "pod")])
@pytest.mark.parametrize(
    ("old", "new", "refused"),
    [
        ("200", "101", False),
        ("200", "100", True),
        ("100", "100", False),
        ("0", "99", True),
        ("200", "0", False),
    ],
)
def test_a_lowered_memory_limit_must_exceed_the_usage(
    name: str, subject: str, old: str, new: str, refused: bool
) -> None:
    error = resize.below_usage({name: limited(memory=new)}, {name: limited(memory=old)}, {name: 100})
    assert (bool(error), f"to set {subject} " in error) == (refused, refused)


def test_a_new_limit_of_the_pod_reaches_a_container_that_has_none() -> None:
    spec, actuated = pod(resources=limited(cpu="2"))["spec"], resize.Actuated({"c-0": {}}, limited(cpu="1"))
    assert resize.compute_resizes(spec, view(seen()), actuated) == [resize.Resize("c-0", "c", {}, False)]


def test_requests_that_a_resize_adds_are_allocated_before_they_are_in_force() -> None:
    made = pod(*(container(name, resources={"requests": {"cpu": "1"}}) for name in "cd"))
    totals = resize.pod_totals(made, view(seen("c"), seen("d", EXITED)), resize.Actuated({"c-0": {}}, {}))
    assert totals == {"allocatedResources": {"cpu": "2"}, "resources": {"requests": {"cpu": "1"}}}


@pytest.mark.parametrize(
    ("policy", "memory", "score"), [("Always", "10", 800), ("Always", "300", 700), ("", "10", 990)]
)
def test_a_sidecar_is_not_killed_before_the_smallest_container(policy: str, memory: str, score: int) -> None:
    first = container("first", restartPolicy=policy, resources={"requests": {"memory": memory}})
    regular = [container(size, resources={"requests": {"memory": size}}) for size in ("500", "200")]
    assert resources.oom_score(pod(*regular, init=(first,)), first, memory_capacity=1000) == score


def test_a_limit_of_zero_gives_way_to_that_of_the_pod() -> None:
    unlimited = container(resources=limited(cpu="0", memory="0"))
    made = pod(unlimited, resources=limited(cpu="1", memory="500"))
    found = resources.linux_resources(made, unlimited, resources.USUAL)
    assert (found.cpu_quota, found.memory_limit_in_bytes) == (100_000, 500)


@pytest.mark.parametrize("huge", ["8Ei", "100E", "1e400"])
def test_huge_limits_fit_into_the_messages_of_the_runtime(huge: str) -> None:
    made = container(resources=limited(cpu=huge, memory=huge))
    values = resources.linux_resources(pod(made), made, resources.Rules(swap=1))
    assert (values.cpu_quota, values.memory_limit_in_bytes) == (2**44 - 1, 2**63 - 1)
    assert resources.insufficient(pod(made), [], ALLOCATABLE) is not None
