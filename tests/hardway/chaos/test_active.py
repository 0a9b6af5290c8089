"""Active faults are recorded on disk. Any process can undo them, exactly once and in the right order."""

from __future__ import annotations

import os
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import Future
from dataclasses import replace
from pathlib import Path
from unittest.mock import Mock

import pytest

from deploy import topology
from deploy.plan.state import State
from deploy.topology import TOPOLOGIES
from hardway.chaos import active, catalogue, watchdog
from hardway.chaos.active import Record
from hardway.chaos.catalogue import CatalogueError, Entry, Values
from hardway.chaos.cluster import Cluster
from hardway.chaos.faults import disks, locks
from hardway.chaos.faults.fault import Fault, FaultError
from hardway.chaos.targets import Target
from tests.support.privatemachine import skipped_sleeps

FILE = TOPOLOGIES / "lab.yaml"
STORE = Target("controller-0", "etcdlite")
WORKER = Target("worker-0")


@pytest.fixture
def done(monkeypatch: pytest.MonkeyPatch) -> Iterator[list[str]]:
    """Record applied and undone faults instead of making them. No watchdog is started."""
    said: list[str] = []

    def build(name: str) -> catalogue.Build:
        def make(cluster: Cluster, targets: tuple[Target, ...], values: Values, key: str) -> Fault:
            where = ", ".join(str(target) for target in targets)

            def apply() -> None:
                if values.get("ms") == 666:
                    raise FaultError("no such luck")
                said.append(f"+{name} {where}")

            return Fault(apply, lambda: said.append(f"-{name} {where}"))

        return make

    faked = {name: replace(entry, build=build(name)) for name, entry in catalogue.FAULTS.items()}
    monkeypatch.setattr(catalogue, "FAULTS", faked)
    monkeypatch.setattr(active, "ensure_watchdog", lambda cluster: None)
    monkeypatch.setattr(disks, "SATISFIED", dict.fromkeys(disks.SATISFIED, lambda cluster, host: False))
    return said


@pytest.fixture
def cluster(tmp_path: Path) -> Cluster:
    return Cluster(topology.load(FILE), State("lab", tmp_path), FILE)


def test_in_force_until_undone(cluster: Cluster, done: list[str]) -> None:
    handle = active.inject(cluster, "delay", WORKER, ms="50")
    assert [record.fault for record in active.active(cluster)] == ["delay"]
    assert handle.record.values == {"ms": 50.0, "jitter": 0.0}
    assert handle.record.until is None
    handle.undo()
    handle.undo()
    assert done == ["+delay worker-0", "-delay worker-0"]
    assert active.active(cluster) == []


def test_what_happens_once_leaves_nothing(cluster: Cluster, done: list[str]) -> None:
    active.inject(cluster, "kill", STORE)
    assert done == ["+kill controller-0/etcdlite", "-kill controller-0/etcdlite"]
    assert active.active(cluster) == []


def test_with_a_duration_it_stays_down(cluster: Cluster, done: list[str]) -> None:
    handle = active.inject(cluster, "kill", STORE, 30.0)
    assert done == ["+kill controller-0/etcdlite"]
    assert handle.record.until is not None
    assert not active.due(handle.record, handle.record.since)
    later = replace(handle.record, until=handle.record.since - 1)
    assert active.due(later, handle.record.since)


def test_another_process_sees_and_undoes_it(cluster: Cluster, done: list[str]) -> None:
    active.inject(cluster, "pause", STORE)
    [record] = active.active(Cluster(cluster.topology, cluster.state, FILE))
    assert active.undo(cluster, record)
    assert not active.undo(cluster, record)
    assert done == ["+pause controller-0/etcdlite", "-pause controller-0/etcdlite"]


def test_what_a_fault_needs_is_in_force_around_it(cluster: Cluster, done: list[str]) -> None:
    handle = active.inject(cluster, "disk-full", Target("controller-0"))
    handle.undo()
    where = "controller-0/etcdlite"
    assert done == [
        f"+small-disk {where}",
        f"+disk-full {where}",
        f"-disk-full {where}",
        f"-small-disk {where}",
    ]


def test_what_is_there_is_not_needed_again(
    cluster: Cluster, done: list[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(disks, "SATISFIED", {"small-disk": lambda cluster, host: True})
    active.inject(cluster, "disk-full", Target("controller-0"))
    assert done == ["+disk-full controller-0/etcdlite"]


def test_a_fault_that_fails_is_not_in_force(cluster: Cluster, done: list[str]) -> None:
    with pytest.raises(FaultError, match="no such luck"):
        active.inject(cluster, "disk-slow", STORE, ms=666)
    where = "controller-0/etcdlite"  # what failed half-way is undone as well
    assert done == [f"+watched-disk {where}", f"-disk-slow {where}", f"-watched-disk {where}"]
    assert active.active(cluster) == []


def test_on_one_daemon_the_newest_is_undone_first(cluster: Cluster, done: list[str]) -> None:
    active.inject(cluster, "disk-full", STORE)
    active.sweep(cluster)
    assert done[2:] == ["-disk-full controller-0/etcdlite", "-small-disk controller-0/etcdlite"]


def define(name: str, apply: Callable[[], object] = list, undo: Callable[[], object] = list) -> None:
    """Change one of the faults that `done` has faked."""
    catalogue.FAULTS[name] = replace(catalogue.FAULTS[name], build=lambda *_: Fault(apply, undo))


@pytest.mark.parametrize(("fault", "target"), [("partition", "controller-1"), ("kill", "controller-1/etcd")])
def test_a_slow_fault_holds_up_no_other(cluster: Cluster, done: list[str], fault: str, target: str) -> None:
    define("replace-member", apply=active.inject(cluster, fault, target, 60).undo)
    with skipped_sleeps(locks.TIMEOUT):
        active.inject(cluster, "replace-member", STORE)
    assert active.active(cluster) == []


def test_faults_of_one_daemon_take_turns(cluster: Cluster, done: list[str]) -> None:
    define("disk-fail", apply=lambda: active.inject(cluster, "disk-full", STORE))
    disks.SATISFIED.update(dict.fromkeys(disks.SATISFIED, lambda cluster, host: True))
    with pytest.raises(FaultError, match="the same target"), skipped_sleeps(locks.TIMEOUT):
        active.inject(cluster, "disk-fail", STORE)
    assert done == []


def test_an_undoing_that_hangs_and_fails_keeps_no_other_in_force(cluster: Cluster, done: list[str]) -> None:
    is_resumed = threading.Event()

    def hang() -> None:
        raise FaultError(f"resumed meanwhile: {is_resumed.wait(30)}")

    define("pause", undo=is_resumed.set)
    define("power-off", undo=hang)
    active.inject(cluster, "pause", STORE)
    active.inject(cluster, "power-off", WORKER)
    errors = {record.fault: str(error) for record, error in active.undo_each(cluster, active.active(cluster))}
    assert errors == {"pause": "None", "power-off": "resumed meanwhile: True"}
    [left] = active.active(cluster)
    assert left.say(time.time()).endswith("power-off worker-0 (expired, but not undone yet)")


def test_half_a_fault_stays_recorded_for_the_watchdog(cluster: Cluster, done: list[str]) -> None:
    define("replace-member", Mock(side_effect=KeyboardInterrupt), Mock(side_effect=FaultError))
    with pytest.raises(KeyboardInterrupt):
        active.inject(cluster, "replace-member", STORE)
    [left] = active.active(cluster)
    assert active.due(left, time.time())


def test_a_removed_worker_takes_its_faults_along(cluster: Cluster, done: list[str]) -> None:
    active.inject(cluster, "pause", WORKER)
    active.inject(cluster, "partition", [WORKER, Target("worker-1")])
    hosts = tuple(host for host in cluster.topology.hosts if host.name != WORKER.host)
    active.sweep(replace(cluster, topology=replace(cluster.topology, hosts=hosts)))
    assert (done[2:], active.active(cluster)) == (["-partition worker-1"], [])


def test_a_fault_outlasts_a_sleep(cluster: Cluster, done: list[str]) -> None:
    killed = active.inject(cluster, "kill", STORE, 60)
    active.inject(cluster, "sleep", "all")
    with pytest.raises(FaultError, match="while the `sleep` fault is active"):
        killed.undo()
    active.sweep(cluster)
    assert [each.split()[0] for each in done] == ["+kill", "+sleep", "-sleep", "-kill"]


def test_a_fault_ends_with_its_owner(cluster: Cluster, done: list[str]) -> None:
    owner = subprocess.Popen([sys.executable, "-c", "input()"], stdin=subprocess.PIPE)
    handle = active.inject(cluster, "pause", STORE)
    record = replace(handle.record, owner=owner.pid, owner_started=active.started_at(owner.pid) or 0)
    assert not active.due(record, record.since)
    owner.kill()
    os.waitid(os.P_PID, owner.pid, os.WEXITED | os.WNOWAIT)
    assert active.due(record, record.since), "a zombie undoes nothing"
    owner.communicate()
    assert active.due(record, record.since)


def test_a_pid_that_is_used_again_is_not_the_owner(cluster: Cluster, done: list[str]) -> None:
    mine = active.inject(cluster, "pause", STORE).record
    assert mine.owner == os.getpid()
    assert not active.orphaned(mine)
    assert active.orphaned(replace(mine, owner_started=mine.owner_started - 1))
    assert not active.orphaned(active.inject(cluster, "delay", WORKER, detached=True).record)


def test_half_a_record_is_no_fault(cluster: Cluster, done: list[str]) -> None:
    active.inject(cluster, "pause", STORE)
    (active.folder(cluster) / "x.json").write_text('{"id": "x"')
    assert len(active.active(cluster)) == 1


def test_before_down_everything_is_undone_but_power(
    cluster: Cluster, done: list[str], capsys: pytest.CaptureFixture[str]
) -> None:
    active.inject(cluster, "pause", STORE)
    active.inject(cluster, "power-off", WORKER)
    active.undo_all(cluster)
    assert done[2:] == ["-pause controller-0/etcdlite"]
    assert active.active(cluster) == []


def test_down_names_only_the_faults_that_it_could_not_undo(
    cluster: Cluster, done: list[str], capsys: pytest.CaptureFixture[str]
) -> None:
    define("delay", undo=Mock(side_effect=FaultError("no luck")))
    active.inject(cluster, "pause", STORE)
    stuck = active.inject(cluster, "delay", WORKER)
    active.undo_all(cluster)
    assert capsys.readouterr().err == f"{stuck.record}: no luck\n"


def at_once(work: Callable[..., bool], *arguments: object) -> Future[bool]:
    result: Future[bool] = Future()
    try:
        result.set_result(work(*arguments))
    except FaultError as error:
        result.set_exception(error)
    return result


def test_the_watchdog_undoes_what_is_due_and_backs_off(
    cluster: Cluster, done: list[str], monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    failing = Mock(side_effect=FaultError("no luck"))
    define("power-off", undo=failing)
    lasting = active.inject(cluster, "delay", "worker-1")
    active.inject(cluster, "pause", STORE, 1e-9)
    active.inject(cluster, "power-off", WORKER, 1e-9)
    clock = Mock(time=time.time)
    monkeypatch.setattr(watchdog, "time", clock)
    watching = watchdog.Watchdog(lambda: cluster, Mock(submit=at_once))
    for second in range(100):
        clock.monotonic.return_value = second
        watching.start_jobs()
    assert done[2:] == ["-pause controller-0/etcdlite"]
    assert (failing.call_count, capsys.readouterr().err.count("no luck")) == (6, 1)
    lasting.undo()
    watching.start_jobs()
    assert failing.call_count == 7
    assert not watching.is_wanted(), "the cluster is not up"


def test_one_watchdog_a_cluster(cluster: Cluster, monkeypatch: pytest.MonkeyPatch) -> None:
    inherited: list[int] = []
    monkeypatch.setattr(subprocess, "run", lambda *_, stdin, **__: inherited.append(os.dup(stdin.fileno())))
    for _ in range(2):
        active.ensure_watchdog(cluster)
        active.ensure_watchdog(cluster)
        assert len(inherited) == 1
        os.close(inherited.pop())  # it exits


@pytest.mark.parametrize(("has_successor", "rounds"), [(False, 2), (True, 1)])
def test_a_leaving_watchdog_takes_late_work_unless_another_has_started(
    cluster: Cluster, monkeypatch: pytest.MonkeyPatch, tmp_path: Path, has_successor: bool, rounds: int
) -> None:
    def has_work(_: Cluster) -> bool:
        if has_successor:
            assert locks.try_lock(of_successor)
        return watching.run_until_idle.call_count == 1

    watching = Mock(cluster=cluster)
    monkeypatch.setattr(watchdog, "Watchdog", lambda *_: watching)
    monkeypatch.setattr(watchdog, "has_work", has_work)
    with (tmp_path / "lock").open("a") as own, (tmp_path / "lock").open("a") as of_successor:
        assert locks.try_lock(own)
        monkeypatch.setattr(sys, "stdin", own)
        assert watchdog.main([str(FILE), str(tmp_path)]) == 0
    assert watching.run_until_idle.call_count == rounds


@pytest.mark.parametrize(
    ("fault", "targets", "params", "words"),
    [
        ("delay", [STORE], {}, "this fault targets a whole host, not the unit controller-0/etcdlite"),
        (
            "restart",
            [WORKER],
            {},
            "this fault targets a unit; choose one of: worker-0/containerd, worker-0/kubelet",
        ),
        ("restart", [Target("worker-0", "etcdlite")], {}, "worker-0 does not run etcdlite"),
        ("disk-full", [WORKER], {}, "worker-0 is a worker, not a controller"),
        ("delay", [WORKER, Target("worker-1")], {}, "one target at a time, not 2"),
        ("delay", [WORKER], {"speed": 1}, "unknown parameter 'speed'"),
        ("drizzle", [WORKER], {}, "unknown fault 'drizzle'"),
    ],
)
def test_refused_before_anything_is_done(
    cluster: Cluster,
    done: list[str],
    fault: str,
    targets: list[Target],
    params: dict[str, object],
    words: str,
) -> None:
    with pytest.raises(CatalogueError, match=words):
        active.inject(cluster, fault, targets, **params)
    assert done == []


def test_a_record_says_itself() -> None:
    record = Record("ab12", "delay", ("worker-0",), {"ms": 100.0, "jitter": 0.0}, 50.0, 80.0, 1, 1)
    assert record.say(60.0) == "ab12  delay worker-0 ms=100 jitter=0 (for another 20 s)"
    assert replace(record, until=None, values={}).say(60.0) == "ab12  delay worker-0 (until undone)"


def test_the_catalogue_is_data_for_a_form() -> None:
    described = {each["name"]: each for each in catalogue.describe()}
    assert described["delay"]["parameters"][0] == {
        "name": "ms", "default": 100, "help": "the delay in each direction, in milliseconds", "choices": [],
    }  # fmt: skip
    for entry in catalogue.ENTRIES:
        assert isinstance(entry, Entry)
        assert entry.values({}) == {each.name: each.parse(each.default) for each in entry.parameters}
        assert entry.needs is None or entry.needs in disks.SATISFIED
