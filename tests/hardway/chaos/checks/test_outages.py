"""The timeline of what the faults have taken away, and the expectations that read it."""

from __future__ import annotations

from dataclasses import replace

import pytest

from hardway.chaos.catalogue import SCHEDULABLE
from hardway.chaos.checks import pods, service, writes
from hardway.chaos.checks.deployments import Look, Rollout
from hardway.chaos.checks.losses import EFFECTS
from hardway.chaos.checks.outages import RETURN, timeline
from hardway.chaos.checks.record import Backup, Outcome, Run, Sample
from tests.hardway.chaos import runs

Fault = tuple  # the arguments of `runs.fault`; a last dict has its parameters
EVERYONE = "c0 c1 c2 w0 w1 lb"
PODS = {"p0": "w0", "p1": "w1", "p2": "w0"}
MOVED = {"p1": "w1", "p3": "w1", "p4": "w1"}


def with_faults(*faults: Fault) -> Run:
    run = runs.quiet()
    for fault in faults:
        runs.fault(run, *fault[:4], **(fault[4] if len(fault) > 4 else {}))
    return run


def verdict(outcome: Outcome) -> str:
    return "violated" if outcome.violations else "held" if outcome.judged else "not judged"


def test_each_fault_has_an_effect() -> None:
    assert EFFECTS.keys() == SCHEDULABLE.keys()


@pytest.mark.parametrize(
    ("faults", "without_quorum"),
    [
        ([("kill", "c0/etcdlite", 1, 7)], []),
        ([("kill", "c0/etcdlite", 1, 7), ("kill", "c1/etcdlite", 3, 9)], [(3, 7)]),
        ([("kill", "c0/etcdlite", 1, 7), ("pause", "c0/etcdlite", 3, 9)], []),
        ([("kill", "c0/etcdlite c1/etcdlite", 1, 1)], []),
        ([("kill", "c0/apiserver c1/apiserver", 1, 7)], []),
        ([("power-off", "c0", 1, 7), ("pause", "c2", 2, 4)], [(2, 4)]),
        ([("sleep", EVERYONE, 1, 7)], [(1, 7)]),
        ([("partition", "c0 c1", 1, 7)], []),
        ([("partition", "c0 c1", 1, 7, {"sides": "apart"})], [(1, 7)]),
        ([("partition", "c0 c1", 1, 7, {"sides": "apart", "from": "workers"})], []),
        ([("partition", "c0", 1, 7, {"direction": "in"}), ("kill", "c1", 2, 9)], [(2, 7)]),
        ([("partition", "c0", 1, 7, {"from": "c1"}), ("partition", "c1", 1, 7, {"from": "c2"})], []),
        ([("loss", "c0", 1, 7, {"percent": 99}), ("kill", "c1", 2, 9)], []),
        # Another fault brings a member back.
        ([("kill", "c0 c1", 1, 9), ("restart", "c1/etcdlite", 4, 4)], [(1, 4)]),
        ([("kill", "c0 c1", 1, 9), ("restart", "c1/scheduler", 0, 0)], [(1, 9)]),
        ([("power-off", "c0 c1", 1, 9), ("power-on", "c1", 5, 5)], [(1, 5)]),
        ([("partition", "c0", 1, 9), ("kill", "c1", 1, 9), ("power-off", "c0", 2, 3)], [(1, 3)]),
    ],
)
def test_when_the_quorum_is_lost_for_certain(
    faults: list[Fault], without_quorum: list[tuple[int, int]]
) -> None:
    found = timeline(with_faults(*faults))
    lost = [period for period in found.periods if not period.certain.can_commit(found.hosts)]
    assert ([(lost[0].start, lost[-1].end)] if lost else []) == without_quorum


def test_a_fault_that_failed_takes_nothing_for_certain() -> None:
    run = with_faults(("kill", "c0 c1", 1, 9))
    run.strikes[0].error = "HostDown"
    period = timeline(run).during(2, 3)
    assert period.certain.can_commit(run.hosts)
    assert not period.possible.quorum(run.hosts)


def test_a_write_can_collect_its_majority_across_two_outages() -> None:
    run = with_faults(("kill", "c0 c1", 1, 5.05), ("kill", "c2", 5.05, 9), ("kill", "c3", 1, 9))
    run.members = ("c0", "c1", "c2", "c3")
    run.etcd.calls = [runs.put(5)]
    assert verdict(writes.no_quorum_no_write(run, timeline(run))) == "held"
    run.etcd.calls = [runs.put(4)]
    assert verdict(writes.no_quorum_no_write(run, timeline(run))) == "violated"


@pytest.mark.parametrize(
    ("faults", "expected"),
    [
        ([("kill", "c0/etcdlite", 1, 1)], "not judged"),  # too short to demand a write
        ([("kill", "c0/etcdlite", 1, 10)], "violated"),
        ([("kill", "w0/kubelet", at, at) for at in (1, 4, 7)], "violated"),  # short periods are joined
        ([("kill", f"c{number}", 1 + 4 * number, 2 + 4 * number) for number in range(3)], "not judged"),
        ([("kill", "c0 c1", 1, 60)], "not judged"),
        ([("partition", "c0 c1", 1, 60)], "not judged"),  # the clients reach only the third member
        ([("partition", "c0 c1", 1, 60, {"traffic": "store-peers"})], "violated"),
        ([("disk-slow", "c0 c1 c2", 1, 15, {"ms": 500})], "not judged"),
        ([("disk-slow", "c0 c1 c2", 1, 31, {"ms": 500})], "violated"),
        ([("disk-slow", "c0 c1 c2", 1, 200, {"ms": 5000})], "not judged"),
        ([("delay", "c0", 1, 10, {"ms": 900})], "violated"),
        ([("delay", "c1", 1, 10, {"ms": 900})], "not judged"),  # it leads
        ([("starve", EVERYONE, 1, 60)], "not judged"),
        ([("loss", "c0 c1 c2", 1, 10, {"percent": 1})], "violated"),
        ([("loss", "c0 c1 c2", 1, 60, {"percent": 30})], "not judged"),
    ],
)
def test_when_etcd_owes_a_write(faults: list[Fault], expected: str) -> None:
    run = with_faults(*faults)
    run.start, run.end = 1, run.healed + RETURN
    run.etcd.calls = runs.refused_puts(0, 300)
    run.samples = [Sample(float(second), "c1", 1, 3, 0) for second in range(0, 300, 10)]
    assert verdict(writes.writes_continue(run, timeline(run))) == expected


def test_a_write_after_a_kill_without_a_duration_counts() -> None:
    run = with_faults(("kill", "c0/etcdlite", 1, 1))
    run.end = 6
    run.etcd.calls = [runs.put(2)]
    assert verdict(writes.writes_continue(run, timeline(run))) == "held"


@pytest.mark.parametrize("start", [0, 5, 20, 31, 40, 50])
@pytest.mark.parametrize(
    ("seconds", "has_tried", "expected"), [(9, True, "violated"), (6, True, "held"), (9, False, "not judged")]
)
def test_a_gap_counts_wherever_clients_tried(
    start: int, seconds: int, has_tried: bool, expected: str
) -> None:
    run = with_faults(("kill", "c0/etcdlite", 5, 40), ("kill", "w0/kubelet", 24, 24))
    run.end = 60
    run.etcd.calls = [runs.put(second) for second in range(60) if not start <= second < start + seconds]
    if has_tried:
        run.etcd.calls += runs.refused_puts(start, start + seconds)
    assert verdict(writes.writes_continue(run, timeline(run))) == expected


def test_a_lost_quorum_that_no_write_has_met_proves_nothing() -> None:
    run = with_faults(("kill", "c0 c1", 1.2, 1.8))
    run.etcd.calls = [runs.put(1), runs.put(2)]
    assert verdict(writes.no_quorum_no_write(run, timeline(run))) == "not judged"


@pytest.mark.parametrize(
    ("host", "series", "expected"),
    [
        ("c0", "xx", "held"),
        ("c0", "xxx", "violated"),
        ("c0", "x..x..x..x..x", "violated"),
        ("w1", "x.." * 15, "held"),  # one of the three pods is lost
        ("w1", "x" * 25, "violated"),
    ],
)
def test_the_service_may_lose_only_the_share_of_lost_pods(host: str, series: str, expected: str) -> None:
    run = with_faults(("power-off", host, 1, 60))
    run.service.looks = [Look(0.0, 3, PODS)]
    run.service.responses = [
        (tick / 2, "w0", mark == ".") for tick, mark in enumerate(series.center(120, "."))
    ]
    assert verdict(service.service_continues(run, timeline(run))) == expected


@pytest.mark.parametrize(
    ("fault", "expected"),
    [
        (("kill", "c0", 1, 20), "violated"),
        (("kill", "c0", 9, 11), "not judged"),
        (("kill", "c0 c1", 1, 20), "not judged"),
    ],
)
def test_a_backup_may_fail_only_without_a_leader(fault: Fault, expected: str) -> None:
    run = with_faults(fault)
    run.backups = [Backup("kill", 10.0, refused="no member", ended=11.0)]
    assert verdict(writes.backups_complete(run, timeline(run))) == expected


@pytest.mark.parametrize(
    ("faults", "expected"),
    [
        ([("kill", "w0/kubelet", 1, 20)], "violated"),
        ([("kill", "w0/kubelet", 1, 60)], "held"),  # the pod on the other worker has stayed
        ([("kill", "w0/kubelet", 1, 20), ("partition", "w0", 20, 40)], "held"),
        ([("kill", "w0/kubelet", 1, 20), ("partition", "w0", 60, 80)], "violated"),
        ([("partition", "w0", 1, 100, {"from": "w1"})], "violated"),
        ([("stall", "w0/kubelet", 1, 100)], "violated"),
        ([("sleep", EVERYONE, 1, 100)], "violated"),
        ([("balancer", "lb", 1, 100)], "not judged"),
        ([("drain", "w0", 1, 2)], "held"),
        ([("rollout", "all", 1, 2)], "not judged"),
    ],
)
def test_which_pods_must_stay(faults: list[Fault], expected: str) -> None:
    run = with_faults(*faults)
    run.service.looks = [Look(0.0, 3, PODS), Look(200.0, 3, MOVED)]
    assert verdict(pods.pods_stay(run, timeline(run))) == expected
    assert verdict(pods.pods_ready(run, timeline(run))) == expected


@pytest.mark.parametrize(
    ("faults", "expected"),
    [
        ([("power-off", "w0", 1, 180)], "violated"),
        ([("partition", "w0", 1, 180)], "violated"),
        ([("power-off", "w0", 1, 60)], "not judged"),
        ([("power-off", "w0 w1", 1, 180)], "not judged"),
        ([("power-off", "w0", 1, 180), ("kill", "c0/controllers", 40, 40)], "not judged"),
        ([("power-off", "c0", 1, 180)], "not judged"),
    ],
)
def test_when_pods_must_move(faults: list[Fault], expected: str) -> None:
    run = with_faults(*faults)
    run.service.looks = [Look(float(second), 3, PODS) for second in range(150)]
    assert verdict(pods.pods_moved(run, timeline(run))) == expected
    if expected == "violated":
        run.service.looks.append(Look(150.0, 3, MOVED))  # too late
        assert verdict(pods.pods_moved(run, timeline(run))) == expected


@pytest.mark.parametrize(
    ("fault", "expected"),
    [
        (("kill", "w0/kubeproxy", 1, 100), "violated"),
        (("kill", "w0/kubelet", 1, 100), "held"),  # a new pod may wait on that worker
        (("drain", "w0", 1, 100), "held"),
    ],
)
def test_a_rollout_must_end_during_a_fault_only_if_all_workers_work(fault: Fault, expected: str) -> None:
    run = runs.quiet()
    runs.fault(run, *fault, until="rolled-out").met = False
    run.rollout = Rollout(110.0, 120.0, began=1.0)
    assert verdict(pods.rolls_out(run, timeline(run))) == expected


def test_pods_that_have_moved_and_a_node_that_had_none() -> None:
    run = with_faults(("power-off", "w0", 1, 60))
    run.service.looks = [Look(0.0, 3, PODS), Look(59.9, 3, MOVED)]
    assert verdict(pods.pods_moved(run, timeline(run))) == "held"
    run.service.looks = [Look(0.0, 3, MOVED), Look(59.9, 3, MOVED)]
    assert verdict(pods.pods_moved(run, timeline(run))) == "not judged"


@pytest.mark.parametrize(
    ("fault", "expected"),
    [
        (("power-off", "c0 c1 c2", 1, 5), "violated"),
        (("power-off", "w0", 1, 3), "not judged"),  # a few requests may all go to its pods
        (("power-off", "w0", 1, 100), "violated"),
        (("power-off", "w0 w1", 1, 100), "not judged"),
        (("sleep", EVERYONE, 1, 100), "not judged"),
    ],
)
def test_when_the_service_owes_a_response(fault: Fault, expected: str) -> None:
    run = with_faults(fault)
    run.service.looks = [Look(0.0, 3, PODS)]
    run.start, run.end = 1, run.healed + RETURN
    run.service.responses = [(tick / 2, worker, False) for tick in range(600) for worker in run.workers]
    assert verdict(service.service_continues(run, timeline(run))) == expected


@pytest.mark.parametrize(("drained", "expected"), [("w0", "held"), ("w0 w1", "not judged")])
def test_a_response_proves_something_only_if_a_pod_had_to_stay(drained: str, expected: str) -> None:
    run = with_faults(("drain", drained, 1, 20))
    run.service.looks = [Look(0.0, 3, PODS)]
    run.service.responses = [(second + 0.5, "w0", True) for second in range(30)]
    assert verdict(service.service_continues(run, timeline(run))) == expected


@pytest.mark.parametrize(("fault", "expected"), [("power-off", "held"), ("pause", "violated")])
def test_only_a_loss_of_power_excuses_a_restart(fault: str, expected: str) -> None:
    run = with_faults((fault, "w0", 1, 3))
    run.service.looks = [Look(0.0, 3, PODS), replace(Look(20.0, 3, PODS), restarts={"w0": 2})]
    assert verdict(pods.no_restart(run, timeline(run))) == expected
