"""The causes of a stalled cluster are found: a full disk, a unit that crashes, a second pod network."""

from __future__ import annotations

import contextlib
import os
from dataclasses import replace
from pathlib import Path

import pytest

from deploy.access.unitstatus import Phase, UnitStatus
from deploy.bringup import crashloop, diagnostics, doctor, pressure
from deploy.bringup.crashloop import CannotStart, Streak, Watch
from deploy.bringup.diagnostics import FULL_BYTES, FULL_FILES, WANTED_BYTES, FreeSpace
from deploy.plan.configs import CNI_CONF
from deploy.system import rootless
from deploy.topology import ROUTER
from tests.deploy import healthymachine
from tests.deploy.bringup.stubhosts import SMALL, StubHosts, TemporaryState
from tests.deploy.clock import Time
from tests.support.fakehost import FakeHost
from tests.support.needs import NOBODY
from tests.support.privatemachine import PrivateMachine


@pytest.mark.parametrize(
    ("free", "ok", "fatal"),
    [
        (FreeSpace(WANTED_BYTES, FULL_FILES), True, False),
        (FreeSpace(WANTED_BYTES - 1, None), False, False),
        (FreeSpace(FULL_BYTES, None), False, False),
        (FreeSpace(FULL_BYTES - 1, None), False, True),
        (FreeSpace(WANTED_BYTES, FULL_FILES - 1), False, True),
    ],
)
def test_the_limits_of_a_small_and_of_a_full_disk(free: FreeSpace, ok: bool, fatal: bool) -> None:
    result = diagnostics.disk(Path("/state"), free)
    assert (result.ok, result.fatal) == (ok, fatal)


@pytest.mark.needs("root")
@pytest.mark.parametrize(
    ("owner", "is_rootless", "files", "free"),
    [
        (None, False, 9, FreeSpace(100, 7)),
        (0, False, 0, FreeSpace(100, None)),
        (NOBODY, False, 9, FreeSpace(60, 7)),
        (0, True, 9, FreeSpace(60, 7)),
    ],
)
def test_reserved_blocks_count_only_for_a_cluster_of_root(
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    owner: int | None,
    is_rootless: bool,
    files: int,
    free: FreeSpace,
) -> None:
    if owner is not None:
        (tmp_path / "hosts").mkdir()
        os.chown(tmp_path / "hosts", owner, -1)
    if is_rootless:
        monkeypatch.setenv(rootless.WHO, "1000")
    disk = os.statvfs_result((10, 10, 20, 10, 6, files, 8, 7, 0, 255))
    monkeypatch.setattr(os, "statvfs", lambda _: disk)  # no file system of a test has reserved blocks
    assert diagnostics.free_space(tmp_path) == free


@pytest.mark.parametrize(("blocks", "withheld"), [(50_000, 1000), (500_000, 4096)])
def test_blocks_that_ext4_withholds_from_root_are_not_free(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, blocks: int, withheld: int
) -> None:
    monkeypatch.setattr(os, "geteuid", lambda: 0)
    monkeypatch.setattr(
        os, "statvfs", lambda _: os.statvfs_result((1, 1, blocks, withheld, 0, 0, 0, 0, 0, 255))
    )
    assert diagnostics.free_space(tmp_path).size == 0


@pytest.mark.medium
@pytest.mark.needs("root", "busybox")
@pytest.mark.filterwarnings("ignore:.*use of fork:DeprecationWarning")
def test_a_crashing_unit_is_named_with_the_end_of_its_log(
    machine: PrivateMachine, hosts: StubHosts, state: TemporaryState
) -> None:
    state.with_keys()
    hosts.start(SMALL, "worker-0", "balancer")
    hosts.start(SMALL, ROUTER, units=["gateway"])
    hosts.change("worker-0", "kubelet", failures=2, seconds=1, last_exit="exit code 1")
    hosts.change(ROUTER, "gateway", failures=3, seconds=1)
    state.log("worker-0", "kubelet").write_text("first\nunknown flag\n")
    with healthymachine.equipped(machine):
        results = doctor.report(SMALL, state, "")
    assert [(str(each), each.fix, each.fatal) for each in results if each.topic == "units"] == [
        (
            "worker-0: kubelet has exited 2 times in a row (exit code 1): unknown flag",
            "hardway logs worker-0 kubelet",
            True,
        ),
        ("router: gateway has exited 3 times in a row: (no such file)", "hardway logs router gateway", True),
    ]
    assert "port" not in [each.topic for each in results], "the running balancer has it"
    assert diagnostics.found(SMALL, state)[-2:] == results[-2:]


@pytest.mark.parametrize(
    ("others", "pod_network", "is_hidden"),
    [
        (["20-mine.conf"], "routes", True),
        (["20-mine.conf"], "none", False),
        (["05-mine.conflist"], "routes", False),
        (["20-mine.conf.bak"], "routes", False),
    ],
)
def test_a_second_pod_network_is_reported_once_if_ours_hides_it(
    state: TemporaryState, others: list[str], pod_network: str, is_hidden: bool
) -> None:
    for host in SMALL.nodes:
        (ours := state.host(host.name) / CNI_CONF[1:]).parent.mkdir(parents=True)
        for name in (ours.name, *others):
            ours.with_name(name).touch()
    cluster = replace(SMALL, network=replace(SMALL.network, pod_network=pod_network))
    found = diagnostics.local_problems(cluster, state)
    assert [each.topic for each in found if each.topic != "disk" or each.ok] == ["pod network"] * is_hidden


@pytest.mark.needs("root")
@pytest.mark.parametrize("is_troubled", [False, True])
def test_a_busy_machine_is_blamed_only_for_a_troubled_cluster(
    machine: PrivateMachine, is_troubled: bool
) -> None:
    machine.empty("/proc")
    machine.write("/proc/self/mounts")
    machine.write("/proc/pressure/cpu", "some avg10=99.00 avg60=0\n")
    assert len(pressure.found("/hardway/lab", is_troubled=is_troubled)) == is_troubled


@pytest.mark.parametrize(
    ("looks", "is_hopeless"),
    [
        ({10: 1, 13: 4}, True),
        ({10: 1, 11: 2, 12: 2, 13: 4}, True),
        ({10: 1, 12.9: 4}, False),
        ({10: 1, 13: 3}, False),
        ({10: 9, 20: 9}, False),
        ({10: 0, 20: 0, 21: 4}, False),
        ({10: 3, 20: 1, 21: 4}, False),
    ],
)
def test_a_daemon_is_hopeless_after_four_failures_in_a_row_over_three_seconds(
    looks: dict[float, int], is_hopeless: bool
) -> None:
    streak = Streak()
    assert [streak.is_hopeless(failures, now) for now, failures in looks.items()][-1] is is_hopeless


@pytest.mark.parametrize(
    ("failures", "seconds", "waits"), [(1, None, True), (1, 1.9, True), (1, 2.0, False), (0, 0.0, False)]
)
def test_up_waits_a_limited_time_for_a_daemon_that_has_just_failed(
    state: TemporaryState, tmp_path: Path, failures: int, seconds: float | None, waits: bool
) -> None:
    time, host, absent = Time(), FakeHost("a", tmp_path / "a"), FakeHost("b", tmp_path / "b")
    host.statuses["x"] = UnitStatus("x", Phase.RUNNING, "running", seconds=seconds, failures=failures)
    absent.go_down()
    Watch(state, [absent, host], pytest.fail, time, time.sleep).settle()
    assert time.now - Time().now == crashloop.WAIT_TIMEOUT * waits


def test_a_warning_about_the_router_excuses_no_unit_of_another_host(
    state: TemporaryState, tmp_path: Path
) -> None:
    time, warnings = Time(), list[str]()
    router, host = (FakeHost(name, tmp_path / name) for name in (ROUTER, "a"))
    watch = Watch(state, [router, host], warnings.append, time, time.sleep)
    for crashing, outcome in ((router, contextlib.nullcontext()), (host, pytest.raises(CannotStart))):
        with outcome:
            for failures in range(1, 5):
                crashing.crash("x", failures)
                watch.check()
                time.sleep(crashloop.INTERVAL)
    assert len(warnings) == 1
