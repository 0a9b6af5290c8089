"""One rule decides which faults overlap, and a fault that the user has repaired is over."""

from __future__ import annotations

import fcntl
import itertools
import shutil
from dataclasses import replace

import pytest

from hardway.chaos import active, catalogue, overlaps
from hardway.chaos.catalogue import FAULTS
from hardway.chaos.faults import hosts as host_faults
from hardway.chaos.overlaps import Overlap, Use
from hardway.chaos.targets import Target
from hardway.console.chaosfaults import ChaosFaults, Refused
from tests.hardway.supervisors import Supervisors
from tests.support import virtualsleep

HOST = "controller-0"
MEMBER, OTHER = f"{HOST}/etcdlite", "controller-1/etcdlite"
LOG = b"a record of the log"
STATUS = "Name:\tetcd\nShdPnd:\t{:016x}\nSeccomp:\t2\n"


@pytest.fixture
def hosts(tmp_path, monkeypatch):
    """The member of HOST has a log and a process. The test holds the watchdog's lock, so that none starts."""
    made = Supervisors(tmp_path)
    made.cluster.folder.mkdir(exist_ok=True)
    made.segment = made.state.host(HOST) / "var-lib/etcd/member/wal/0.wal"
    made.process = made.root(HOST) / "proc/7"
    for folder in (
        made.segment.parent,
        made.process / "task/7",
        made.root(HOST) / "var",
        made.root(HOST) / "run",
    ):
        folder.mkdir(parents=True)
    (made.root(HOST) / "var/lib").symlink_to(made.state.host(HOST) / "var-lib")
    made.segment.write_bytes(LOG)
    (made.process / "status").write_text(STATUS.format(0))
    (made.process / "task/7/stat").write_text("7 (etcd) T 1")
    monkeypatch.setattr(host_faults, "faketime_library", lambda: "/lib/faketime.so")
    with (made.cluster.folder / "keeper.lock").open("w") as lock, virtualsleep.sleeping():
        fcntl.flock(lock, fcntl.LOCK_EX)
        yield made


def use(fault: str, host: str = HOST, *, is_open_ended: bool = False) -> Use:
    is_whole = FAULTS[fault].target in (catalogue.HOST, catalogue.HOSTS, catalogue.CLUSTER)
    return Use(fault, (Target(host, None if is_whole else "etcdlite"),), is_open_ended)


def test_the_rule_is_symmetric_and_applies_only_to_one_host(hosts):
    for first, second in itertools.product(FAULTS, repeat=2):
        forward, backward = (
            overlaps.conflict(hosts.cluster, use(one), use(other))
            for one, other in ((first, second), (second, first))
        )
        assert bool(forward) == bool(backward)
        assert overlaps.conflict(hosts.cluster, use(first), use(second, "controller-1")) is None


@pytest.mark.parametrize("fault", ["partition", "loss", "stall"])
def test_a_member_that_could_not_join_is_not_replaced(hosts, fault):
    assert overlaps.conflict(hosts.cluster, use(fault), use("replace-member")) == f"the network of {HOST}"


def test_only_these_faults_can_be_repeated_or_survive_a_power_loss(hosts):
    def allowed(pair):
        return {name for name in FAULTS if not overlaps.conflict(hosts.cluster, *map(use, pair(name)))}

    assert allowed(lambda name: (name, "power-off")) == {"starve", "sleep", "power-on"}
    assert allowed(lambda name: (name, name)) == {"starve", "sleep", "power-on", "partition", "loss", "stall"}


@pytest.mark.parametrize(
    ("second", "part"),
    [("kill", None), ("disk-full", None), ("power-off", "etcd data"), ("corrupt-wal", "etcd data")],
)
def test_a_prepared_disk_leaves_the_process_to_other_faults(hosts, second, part):
    found = overlaps.conflict(hosts.cluster, use("small-disk", is_open_ended=True), use(second))
    assert found == (part and f"the {part} of {HOST}")


def test_a_double_click_in_the_console_corrupts_the_log_once(hosts):
    console = ChaosFaults(hosts.cluster)
    console.inject("corrupt-wal", HOST, 10, {})
    (listed,) = console.active()
    with pytest.raises(Refused, match=f"`corrupt-wal {MEMBER}` has already changed .* {listed['id']}"):
        console.inject("corrupt-wal", HOST, 10, {})
    console.undo(listed["id"])
    assert (hosts.segment.read_bytes(), console.active(), hosts.not_running()) == (LOG, [], [])


def test_the_console_offers_no_target_that_an_active_fault_blocks(hosts):
    console = ChaosFaults(hosts.cluster)

    def offered(fault):
        return next(kind["targets"] for kind in console.kinds() if kind["name"] == fault)

    before = offered("pause")
    with active.inject(hosts.cluster, "kill", MEMBER, 60):
        assert set(before) - set(offered("pause")) == {MEMBER, HOST}
        assert HOST in offered("delay") and HOST not in offered("power-off")
    assert offered("pause") == before


def test_a_refused_fault_does_not_start_its_prerequisite(hosts):
    active.inject(hosts.cluster, "kill", MEMBER, 60)
    with pytest.raises(Overlap):
        active.inject(hosts.cluster, "disk-slow", MEMBER, 60)
    assert (hosts.journal, len(active.recorded(hosts.cluster))) == ([f"KILL {MEMBER}"], 1)


def test_a_prerequisite_is_not_listed_and_ends_with_its_fault(hosts):
    active.inject(hosts.cluster, "disk-slow", MEMBER)
    (listed,) = active.active(hosts.cluster)
    assert listed.fault == "disk-slow"
    with pytest.raises(Overlap, match=f"`disk-slow {MEMBER}` .* {listed.id}\\)"):
        active.inject(hosts.cluster, "kill", MEMBER)
    active.undo(hosts.cluster, listed)
    assert (active.recorded(hosts.cluster), hosts[HOST].described["etcdlite"].wrap) == ([], ())


def test_a_slow_disk_outlasts_a_kill_and_ends_with_the_prepared_disk(hosts):
    prepared = active.inject(hosts.cluster, "watched-disk", MEMBER)
    active.inject(hosts.cluster, "disk-slow", MEMBER)
    active.inject(hosts.cluster, "kill", MEMBER)
    assert [each.fault for each in active.active(hosts.cluster)] == ["watched-disk", "disk-slow"]
    prepared.undo()
    assert (active.recorded(hosts.cluster), list((hosts.root(HOST) / "run").iterdir())) == ([], [])


def restart(hosts):
    hosts[HOST].make_stopped("etcdlite")
    hosts[HOST].call("start", unit="etcdlite")
    (hosts.process / "task/7/stat").write_text("7 (etcd) S 1")


def replace_log(hosts):
    hosts.segment.write_bytes(b"the log of a restored member")
    restart(hosts)


def replace_certificates(hosts):
    for name in ("server", "peer"):
        shutil.copy(
            hosts.state.root / f"pki/{HOST}/etcd-{name}.pem", hosts.root(HOST) / f"etc/etcd/{name}.pem"
        )


REPAIRS = {
    **dict.fromkeys(("kill", "restart", "pause", "clock", "watched-disk", "disk-slow", "disk-fail"), restart),
    "corrupt-wal": replace_log,
    "certificate": replace_certificates,
}


@pytest.mark.parametrize("is_noticed", [False, True])
@pytest.mark.parametrize("fault", REPAIRS)
def test_a_repaired_fault_is_not_listed_and_its_end_disturbs_nothing(hosts, fault, is_noticed):
    if fault == "certificate":
        hosts.state.with_keys()
    handle = active.inject(hosts.cluster, fault, MEMBER, 60)
    assert active.active(hosts.cluster) == [handle.record]
    REPAIRS[fault](hosts)
    hosts.journal.clear()
    log = hosts.segment.read_bytes()
    if is_noticed:
        assert active.active(hosts.cluster) == []
    handle.undo()
    assert set(hosts.journal) <= {f"CONT {MEMBER}"}
    assert (active.recorded(hosts.cluster), hosts.segment.read_bytes()) == ([], log)


def test_a_restart_does_not_repair_a_corrupt_log(hosts):
    with active.inject(hosts.cluster, "corrupt-wal", MEMBER, 60) as handle:
        restart(hosts)
        assert active.active(hosts.cluster) == [handle.record]
    assert hosts.segment.read_bytes() == LOG


def test_a_process_that_has_yet_to_receive_the_signal_counts_as_paused(hosts):
    (hosts.process / "task/7/stat").write_text("7 (etcd) D 1")
    (hosts.process / "status").write_text(STATUS.format(0x40000))
    handle = active.inject(hosts.cluster, "pause", MEMBER, 60)
    assert active.active(hosts.cluster) == [handle.record]


def test_a_repaired_target_leaves_its_fault_and_can_be_broken_again(hosts):
    both = active.inject(hosts.cluster, "kill", [Target(*each.split("/")) for each in (MEMBER, OTHER)], 60)
    restart(hosts)
    assert [each.targets for each in active.active(hosts.cluster)] == [(OTHER,)]
    active.inject(hosts.cluster, "kill", MEMBER, 60)
    both.undo()
    assert hosts.not_running() == [MEMBER]


def test_a_power_loss_is_over_when_the_host_is_up(hosts):
    hosts[HOST].is_down = True
    handle = active.inject(hosts.cluster, "power-off", HOST, 60)
    assert active.active(hosts.cluster) == [handle.record]
    hosts[HOST].is_down = False
    assert active.active(hosts.cluster) == []


def test_a_console_that_does_not_know_a_new_worker_leaves_its_fault_alone(hosts):
    handle = active.inject(hosts.cluster, "kill", "worker-1/kubelet", 60)
    topology = hosts.cluster.topology
    earlier = replace(topology, hosts=tuple(host for host in topology.hosts if host.name != "worker-1"))
    assert active.active(replace(hosts.cluster, topology=earlier)) == [handle.record]
