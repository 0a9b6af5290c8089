"""The faults of units and files, from the command line, on fake supervisors."""

from __future__ import annotations

import argparse
import fcntl
import json
import subprocess
import time
from concurrent.futures import Future
from dataclasses import asdict
from unittest.mock import Mock

import pytest

from hardway.chaos import active, commands, watchdog
from hardway.chaos.faults import disks, links
from hardway.chaos.faults import hosts as host_faults
from hardway.chaos.faults.fault import FaultError
from hardway.chaos.real import runfiles
from hardway.chaos.scenarios import schema
from tests.hardway.supervisors import NO_PROCESS, Supervisors
from tests.support import virtualsleep

MEMBER, SCHEDULER = "controller-0/etcdlite", "controller-0/scheduler"
LOG = b"a record of the log"


@pytest.fixture
def hosts(tmp_path):
    """The test holds the watchdog's lock, so that none starts."""
    made = Supervisors(tmp_path)
    made.cluster.folder.mkdir(exist_ok=True)
    with (made.cluster.folder / "keeper.lock").open("w") as lock, virtualsleep.sleeping():
        fcntl.flock(lock, fcntl.LOCK_EX)
        yield made


@pytest.fixture
def chaos(hosts, capsys):
    def run(line, code=0):
        parser = argparse.ArgumentParser()
        commands.options(parser)
        arguments = parser.parse_args(line.split())
        assert arguments.chaos_run(hosts.cluster, arguments) == code
        return "".join(capsys.readouterr())

    return run


@pytest.mark.parametrize(
    ("line", "journal", "output"),
    [
        (f"kill {SCHEDULER}", ["KILL", "start"], f"kill {SCHEDULER}: done\n"),
        (f"restart {SCHEDULER}", ["TERM", "start"], f"restart {SCHEDULER}: done\n"),
        (f"pause {SCHEDULER} --for 1m", ["STOP", "CONT"], f"pause {SCHEDULER}: active for 60 s\nundone\n"),
        (f"kill {SCHEDULER} --for 2s", ["KILL", "start"], f"kill {SCHEDULER}: active for 2 s\nundone\n"),
    ],
)
def test_a_fault_ends_with_its_command(hosts, chaos, line, journal, output):
    assert chaos(line) == output
    assert hosts.journal == [f"{verb} {SCHEDULER}" for verb in journal]
    assert (hosts.not_running(), active.active(hosts.cluster)) == ([], [])


def test_a_host_stands_for_all_its_daemons_which_die_at_once(hosts, chaos):
    units = hosts.cluster.units("worker-0")
    assert f"To target one daemon, use a name such as: worker-0/{units[0]}" in chaos("kill worker-0")
    assert hosts.journal == [f"{verb} worker-0/{unit}" for verb in ("KILL", "start") for unit in units]
    assert "To target one daemon" not in chaos("balancer --for 1s")


def test_detached_faults_stay_until_they_are_undone(hosts, chaos):
    killed = chaos(f"kill {SCHEDULER} --for 1h --detach").partition(":")[0]
    assert "is active; run `hardway chaos undo " in chaos(f"pause {MEMBER} --detach")
    assert [
        line.split(maxsplit=1)[1] for line in sorted(chaos("active").splitlines(), key=lambda line: line[10:])
    ] == [
        f"kill {SCHEDULER} (for another 3600 s)",
        f"pause {MEMBER} (until undone)",
    ]
    assert watchdog.has_work(hosts.cluster)
    with pytest.raises(ValueError, match=f"no active fault has the ID 'x' .*{killed}"):
        chaos(f"undo {killed} x")
    assert hosts.not_running() == [SCHEDULER]
    assert chaos(f"undo {killed}") == f"undone: kill {SCHEDULER}\n"
    assert chaos("undo") == f"undone: pause {MEMBER}\n"
    assert (hosts.not_running(), hosts.journal[-1]) == ([], f"CONT {MEMBER}")
    assert not watchdog.has_work(hosts.cluster)


def test_a_fault_that_cannot_be_undone_stays_on_record(hosts, chaos):
    chaos(f"restart {SCHEDULER} --for 1h --detach")
    hosts["controller-0"].entries.pop("scheduler")
    assert chaos("undo", code=1).startswith(f"still active: restart {SCHEDULER}")
    assert len(active.recorded(hosts.cluster)) == 1


def test_a_block_undoes_its_fault_also_on_a_host_that_has_gone_down(hosts):
    with active.inject(hosts.cluster, "kill", SCHEDULER, 60):
        hosts["controller-0"].is_down = True
    assert (active.active(hosts.cluster), hosts.journal) == ([], [f"KILL {SCHEDULER}"])


def abandoned_run(cluster, **fields):
    run = runfiles.RunFile("abc", "", "chaos-abc", NO_PROCESS, 1, **fields)
    run.path(cluster).parent.mkdir(exist_ok=True)
    run.path(cluster).write_text(json.dumps(asdict(run)) + "\n")
    return run


def test_what_a_killed_run_has_left_waits_for_the_cluster(hosts, chaos):
    killed = chaos(f"kill {SCHEDULER} --for 1h --detach").partition(":")[0]
    run = abandoned_run(hosts.cluster)
    run.add(hosts.cluster, {"number": 1})
    assert (runfiles.unfinished(hosts.cluster), run.entries(hosts.cluster)) == ([run], [{"number": 1}])
    chaos(f"undo {killed}")
    assert watchdog.has_work(hosts.cluster)
    assert "They will be removed after `hardway up`" in chaos("undo", code=1)
    abandoned_run(hosts.cluster, version=runfiles.VERSION + 1)
    assert runfiles.unfinished(hosts.cluster) == []


@pytest.mark.parametrize(("load", "namespace"), [("", ""), ("own", "chaos-own-{}")])
def test_a_run_is_on_record_from_its_beginning(hosts, load, namespace):
    run = runfiles.begin(hosts.cluster, load)
    run.scratch.rmdir()
    assert (runfiles.unfinished(hosts.cluster), run.is_abandoned) == ([run], False)
    assert run.load_namespace == namespace.format(run.id)


def scenario(**step):
    return schema.parse(
        {"name": "own", "title": "x", "length": "9s", "faults": [{"at": "1s", "for": "1s", **step}]}
    )


@pytest.mark.parametrize(
    ("step", "problem"),
    [
        ({"fault": "fail-writes", "target": "all"}, "own: the fault fail-writes needs --simulate"),
        ({"fault": "clock", "target": "worker-0/containerd"}, "its clock cannot be shifted"),
        ({"fault": "stall", "target": "worker-0/containerd"}, "does not keep any connection open"),
        ({"fault": "kill", "target": "worker-9"}, "worker-9"),
    ],
)
def test_a_scenario_that_does_not_fit_is_refused_before_it_starts(hosts, step, problem):
    commands.check_runnable(hosts.cluster, [scenario(fault="drain", target="worker-0")])
    with pytest.raises(ValueError, match=problem):
        commands.check_runnable(hosts.cluster, [scenario(**step)])


def test_a_scenario_needs_all_hosts_and_all_members(hosts, chaos):
    hosts["controller-1"].make_stopped("etcdlite")
    with pytest.raises(ValueError, match="etcd is stopped on controller-1; run `hardway up` to start it"):
        chaos("run leader-killed")
    chaos(f"kill {MEMBER} --for 1h --detach")
    with pytest.raises(ValueError, match="controller-0, controller-1; run `hardway chaos undo` to end"):
        chaos("run leader-killed")
    hosts["worker-1"].is_down = True
    with pytest.raises(ValueError, match="these hosts are down: worker-1;"):
        chaos("run leader-killed")


@pytest.fixture
def segment(hosts):
    data = hosts.state.host("controller-0") / "var-lib"
    (data / "etcd/member/wal").mkdir(parents=True)
    (hosts.root("controller-0") / "var").mkdir()
    (hosts.root("controller-0") / "var/lib").symlink_to(data)
    for name in ("0.wal", "1.wal"):
        (data / "etcd/member/wal" / name).write_bytes(LOG)
    return data / "etcd/member/wal/1.wal"


def test_a_torn_log_gets_a_page_of_zeros_while_its_member_is_down(hosts, chaos, segment):
    chaos("torn-wal controller-0")
    assert segment.read_bytes() == LOG + bytes(disks.TORN_BYTES)
    assert hosts.journal == [f"KILL {MEMBER}", f"start {MEMBER}"]


def test_a_corrupt_log_is_restored(hosts, segment):
    with active.inject(hosts.cluster, "corrupt-wal", "controller-0", 60):
        assert sum(ours != theirs for ours, theirs in zip(segment.read_bytes(), LOG, strict=True)) == 1
    assert segment.read_bytes() == LOG
    assert hosts.journal == [f"KILL {MEMBER}", f"start {MEMBER}"] * 2
    assert not list(hosts.state.host("controller-0").glob("wal-*"))


def test_a_member_without_a_log_is_started_again(hosts):
    with pytest.raises(FaultError, match="does not contain a write-ahead log"):
        active.inject(hosts.cluster, "corrupt-wal", "controller-0", 60)
    assert (hosts.not_running(), active.active(hosts.cluster)) == ([], [])


def test_a_slow_disk_needs_a_member_that_runs_under_the_filter(hosts):
    root = hosts.root("controller-0")
    with pytest.raises(FaultError, match="did not start under the fsync filter"):
        active.inject(hosts.cluster, "disk-slow", "controller-0", 60)
    assert (hosts.not_running(), active.recorded(hosts.cluster)) == ([], [])
    for folder in ("run", "proc/7"):
        (root / folder).mkdir(parents=True)
    (root / "proc/7/status").write_text("Name:\tetcd\nSeccomp:\t2\n")
    with active.inject(hosts.cluster, "watched-disk", "controller-0", 60):
        rule, restarts = root / disks.RULE.lstrip("/"), len(hosts.journal)
        assert "wrap" in hosts["controller-0"].started_with["etcdlite"]
        with active.inject(hosts.cluster, "disk-slow", "controller-0", 60, ms=250):
            assert "0.25" in rule.read_text()
        assert (rule.exists(), len(hosts.journal)) == (False, restarts)
    assert hosts["controller-0"].started_with["etcdlite"] == {}


@pytest.mark.parametrize("is_up", [True, False])
def test_a_forged_certificate_is_replaced_by_the_true_one(hosts, is_up):
    hosts.state.with_keys()
    true, path = (hosts.state.root / "pki/apiserver.pem").read_bytes(), "etc/kubernetes/pki/apiserver.pem"
    with active.inject(hosts.cluster, "certificate", "controller-0/apiserver", 60):
        assert (hosts.root("controller-0") / path).read_bytes() != true
        assert hosts.journal == ["TERM controller-0/apiserver", "start controller-0/apiserver"]
        hosts["controller-0"].is_down = not is_up
    assert ((hosts.root if is_up else hosts.state.host)("controller-0") / path).read_bytes() == true


def test_a_fault_gets_its_parameters_and_a_positive_duration(hosts, chaos):
    with pytest.raises(SystemExit):
        chaos(f"pause {MEMBER} --for 0s")
    with pytest.raises(ValueError, match="ms"):
        chaos("delay worker-0 --ms soon")
    assert (hosts.journal, active.active(hosts.cluster)) == ([], [])


def test_a_sweep_returns_the_faults_that_it_undid_and_keeps_the_others(hosts):
    paused = active.inject(hosts.cluster, "pause", MEMBER, 3600)
    stuck = active.inject(hosts.cluster, "restart", SCHEDULER, 3600)
    hosts["controller-0"].entries.pop("scheduler")
    assert active.sweep(hosts.cluster) == [paused.record]
    assert [each.id for each in active.recorded(hosts.cluster)] == [stuck.record.id]


def test_a_fault_is_over_at_its_end_and_not_before():
    record = active.Record("ab12", "partition", ("worker-0",), {"from": "everyone"}, 50.0, 80.0, 0, 0)
    assert [active.due(record, now) for now in (79.9, 80.0)] == [False, True]
    assert record.say(80.0) == "ab12  partition worker-0 from=everyone (expired, but not undone yet)"


@pytest.fixture
def unwatched(tmp_path, monkeypatch):
    """Fake hosts, and the list of the programs that were started. No program really runs."""
    started = []
    monkeypatch.setattr(subprocess, "run", lambda argv, **options: started.append(argv))
    with virtualsleep.sleeping():
        yield Supervisors(tmp_path), started


def test_the_watchdog_starts_whenever_it_gets_work(unwatched):
    hosts, started = unwatched
    cluster = hosts.cluster
    commands.resume_watchdog(cluster.topology, cluster.state)
    assert started == []
    cluster.folder.mkdir(exist_ok=True)
    active.farewell(cluster).touch()
    handle = active.inject(cluster, "kill", SCHEDULER, 3600)
    assert (len(started), active.farewell(cluster).exists()) == (1, False)
    commands.resume_watchdog(cluster.topology, cluster.state)
    assert len(started) == 2
    hosts["controller-0"].entries.pop("scheduler")
    with pytest.raises((FaultError, KeyError)):
        handle.undo()
    assert len(started) == 3
    runfiles.begin(cluster).scratch.rmdir()
    assert [argv[0] for argv in started] == ["setsid"] * 4


def test_before_down_all_faults_end_and_no_request_to_the_watchdog_remains(unwatched):
    hosts, _ = unwatched
    cluster = hosts.cluster
    active.undo_all(cluster)
    assert not (cluster.folder / "keeper.lock").exists()
    active.inject(cluster, "kill", SCHEDULER, 3600)
    commands.before_down(cluster.topology, cluster.state, argparse.Namespace(topology=cluster.topology_file))
    assert (active.active(cluster), active.farewell(cluster).exists()) == ([], False)


def test_the_watchdog_cleans_up_only_a_killed_run_and_only_once_at_a_time(hosts):
    load, threads = Mock(return_value=hosts.cluster), Mock(submit=Mock(return_value=Future()))
    watching = watchdog.Watchdog(load, threads)
    runfiles.begin(hosts.cluster).scratch.rmdir()
    watching.start_jobs()
    assert (load.call_count, threads.submit.call_count) == (1, 0)
    run = abandoned_run(hosts.cluster)
    for _ in range(3):
        watching.start_jobs()
    assert load.call_count == 2, "the topology is read again before a job"
    assert [call.args[1:] for call in threads.submit.call_args_list] == [(hosts.cluster, run)]


@pytest.mark.parametrize(
    ("has_fault", "is_dismissed", "seconds"), [(False, False, 20), (True, False, 50), (True, True, 30)]
)
def test_the_watchdog_stays_until_it_is_idle_or_dismissed(
    hosts, monkeypatch, has_fault, is_dismissed, seconds
):
    cluster, now = hosts.cluster, [0.0]
    cluster.state.run.mkdir(exist_ok=True)
    handle = active.inject(cluster, "pause", MEMBER, 3600) if has_fault else Mock()

    def sleep(interval):
        now[0] += interval
        if now[0] == 30:
            (active.farewell(cluster).touch if is_dismissed else handle.undo)()

    monkeypatch.setattr(watchdog, "time", Mock(time=time.time, monotonic=lambda: now[0], sleep=sleep))
    watchdog.Watchdog(lambda: cluster, Mock()).run_until_idle()
    assert now[0] == pytest.approx(seconds, abs=watchdog.INTERVAL)


def test_the_clock_of_a_replaced_program_cannot_be_shifted():
    cluster = Mock()
    target = (active.Target("controller-0", "scheduler"),)
    cluster.topology.change_of.return_value.exec = ()
    assert not host_faults.clock(cluster, target, {"seconds": 1}, "key").applied
    cluster.topology.change_of.return_value.exec = ("kube-scheduler",)
    with pytest.raises(FaultError, match="not one of Hardway's own daemons"):
        host_faults.clock(cluster, target, {"seconds": 1}, "key")


def test_hosts_that_are_up_are_not_powered_on_again(unwatched):
    hosts, started = unwatched
    host_faults.power_on(hosts.cluster, ["worker-0"])
    assert started == []


def test_a_partition_covers_the_pods_of_a_peer_and_the_router_only_on_request(hosts):
    cluster = hosts.cluster
    file = hosts.state.host("worker-0") / links.configs.CNI_CONF.lstrip("/")
    file.parent.mkdir(parents=True)
    file.write_text(json.dumps({"plugins": [{"ipam": {"ranges": [[{"subnet": "10.200.0.0/24"}]]}}]}))
    peers = [cluster.address("worker-0"), "10.200.0.0/24", cluster.address("worker-1")]
    assert links.addresses(cluster, ["worker-0", "worker-1"], router=False) == peers
    assert links.addresses(cluster, [], router=True) == [str(cluster.topology.network.router.ip)]


def test_a_run_names_the_sleep_that_has_frozen_its_hosts(hosts, monkeypatch):
    asleep = active.Record("a", "sleep", (), {}, 0, None, 0, 0)
    monkeypatch.setattr(active, "recorded", lambda _: [asleep])
    monkeypatch.setattr(active, "forget_repaired", lambda _: None)
    monkeypatch.setattr(type(hosts.cluster), "is_up", lambda *_: False)  # once their listen queues are full
    with pytest.raises(ValueError, match="the fault `sleep` has frozen the cluster"):
        commands.check_runnable(hosts.cluster, [])
