"""`down` stops pods, then the daemons with leases, then the hosts. `clean` removes only our files."""

from __future__ import annotations

import json
import shutil
import subprocess
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import pytest

from deploy.bringup import down, drain
from deploy.hosts import network, storage
from deploy.plan import folder
from deploy.plan.state import IMAGES, INIT, INIT_SOCKET, State
from deploy.system import cgroups, hostenvironment
from deploy.topology import Topology
from tests.deploy.backup.objects import by_hand
from tests.deploy.bringup import stoppods
from tests.deploy.bringup.livecluster import VOLUMES, LiveCluster
from tests.deploy.bringup.stubhosts import SMALL, StubHosts, TemporaryState
from tests.support.privatemachine import PrivateMachine

pytestmark = pytest.mark.medium
ALL = [host.name for host in SMALL.hosts]


@pytest.fixture
def running(
    hosts: StubHosts,
    cluster: LiveCluster,
    state: TemporaryState,
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
) -> StubHosts:
    """All hosts are up. worker-0 has a pod with a volume that is in memory, and a pod without one."""
    (tmp_path / "kubelet").mkdir()
    (tmp_path / "kubelet/__init__.py").touch()
    shutil.copy(stoppods.__file__, tmp_path / "kubelet")
    pods = [
        {"uid": n, "namespace": "default", "name": n, "grace": 30, "is_static": False}
        for n in ("db-0", "plain-0")
    ]
    variables = {
        "PYTHONPATH": str(tmp_path),
        "JOURNAL": str(tmp_path / "hosts/journal"),
        "PODS": json.dumps(pods),
    }
    usual = hostenvironment.for_command
    monkeypatch.setattr(hostenvironment, "for_command", lambda shell: usual(shell) | variables)
    state.with_keys()
    hosts.start(SMALL, *ALL)
    hosts.change("worker-0", "kubelet", arguments=["--container-runtime-endpoint=unix:///run/mine.sock"])
    hosts.change("worker-1", "kubelet", arguments=["--root-dir", "/mine"])
    state.router_netns.touch()
    cluster.server.on_sleep = lambda: None
    cluster.add_volume(by_hand("scratch", "/tmp/scratch", "worker-0"))
    cluster.add("StatefulSet", "db", "worker-0", claims=("scratch",))
    cluster.add("Pod", "plain", "worker-0")
    return hosts


def stop(hosts: StubHosts, cluster: Topology = SMALL, limit: float | None = None) -> list[str]:
    """Stop the cluster, check that nothing is left, and return the lines for the user."""
    said, before = list[str](), hosts.up()
    stopped = down.stop(hosts.state, cluster, limit=limit, say=said.append)
    assert (sorted(stopped.hosts), stopped.leftovers) == (sorted(before), ())
    assert hosts.up() == [] and not hosts.state.run.exists()
    return said


def test_pods_stop_first_and_leases_are_released_before_the_hosts_stop(running: StubHosts) -> None:
    said = stop(running)
    journal = running.journal("exited", "stopped", "shutdown")
    assert journal[:2] == ["worker-0 exited kubelet", "worker-1 exited kubelet"]
    assert sorted(journal[2:4]) == [
        'pods stopped unix:///run/containerd/containerd.sock /mine {"db-0": 30, "plain-0": 30}',
        'pods stopped unix:///run/mine.sock /var/lib/kubelet {"db-0": 30, "plain-0": 30}',
    ]
    assert journal[4:7] == [f"controller-0 exited {unit}" for unit in down.ELECTED]
    assert sorted(running.journal("shutdown")) == sorted(f"{name} shutdown" for name in ALL)
    [warning] = said
    assert warning.startswith("warning: claim default/of-scratch: its data in /tmp/scratch is only in memory")
    assert (running.state.host("worker-0") / "var-log").is_dir()


@pytest.mark.parametrize(("limit", "kubelets", "requests"), [(None, 2, 2), (0, 0, 0)])
def test_clean_stops_the_pods_too_unless_the_limit_is_zero(
    running: StubHosts, limit: float | None, kubelets: int, requests: int
) -> None:
    said: list[str] = []
    down.stop_pods(running.state, SMALL, SMALL.nodes, limit, said.append, keeps_volumes=False)
    assert (len(running.journal("exited")), len(running.journal("stopped")), said) == (kubelets, requests, [])


def test_without_a_grace_period_down_still_has_the_containers_recorded(running: StubHosts) -> None:
    assert stop(running, limit=0) == []
    assert running.journal("exited", "stopped")[:2] == ["worker-0 exited kubelet", "worker-1 exited kubelet"]
    assert running.journal("stopped") == []


@pytest.mark.parametrize(("limit", "seconds"), [(None, 20), (3, 3), (60, 20)])
def test_kubelets_with_a_shutdown_period_stop_their_pods_while_the_api_is_up(
    running: StubHosts, limit: float | None, seconds: int
) -> None:
    said = stop(running, replace(SMALL, kubelet={"shutdownGracePeriod": "20s"}), limit)
    assert sorted(running.journal()[:2]) == ["worker-0 shutdown", "worker-1 shutdown"]
    assert said[-1] == f"waiting up to {seconds} s for the kubelets to stop their pods"


def test_the_hosts_stop_although_the_pods_cannot_be_read(running: StubHosts, cluster: LiveCluster) -> None:
    cluster.server.fail(f"GET {VOLUMES}", 200)  # the response has no items
    assert stop(running) == ["warning: the pods could not be stopped gracefully: KeyError: 'items'"]


def test_workers_that_are_down_get_no_warning(running: StubHosts) -> None:
    for name in ("worker-0", "worker-1"):
        drain.stop_host(running.state, name)
        assert not running.state.socket(name).exists() and running.state.host(name).is_dir()
    assert running.up() == ["controller-0", "balancer"]
    assert stop(running) == []


@pytest.mark.usefixtures("server")  # for its virtual time
def test_a_daemon_that_hangs_and_hosts_that_left_the_topology_stop_too(hosts: StubHosts) -> None:
    hosts.start(SMALL, "controller-0", units=["controllers", "scheduler"])
    hosts.start(SMALL, "former")
    hosts.change("controller-0", "scheduler", hangs=True)
    assert down.known_hosts(hosts.state, SMALL) == [*ALL, "former"]
    stop(hosts)
    assert hosts.journal("exited") == ["controller-0 exited controllers"]
    assert down.stop(hosts.state, SMALL) == down.Stopped((), ())


def test_static_pods_of_controllers_are_stopped_like_other_pods(running: StubHosts) -> None:
    with_pods = replace(SMALL, control_plane="pods")
    drain.stop_host(running.state, "controller-0")
    running.start(with_pods, "controller-0")
    assert len(stop(running, with_pods)) == 1
    assert "controller-0 exited kubelet" in running.journal() and len(running.journal("stopped")) == 3


def test_up_waits_for_the_hosts_of_an_interrupted_down(hosts: StubHosts) -> None:
    said: list[str] = []
    hosts.start(SMALL, "worker-0", "worker-1")
    down.finish_shutdowns(hosts.state, SMALL, said.append)
    hosts.change("worker-1", shutting_down=True)
    down.finish_shutdowns(hosts.state, SMALL, said.append)
    assert hosts.up() == ["worker-0"] and said == ["waiting for hosts that are shutting down: worker-1"]


@pytest.fixture
def stray(state: State) -> Iterator[subprocess.Popen[bytes]]:
    """A process in a host's cgroup that is not below the host's pid 1."""
    groups, cgroup = cgroups.find(), state.host_cgroup("worker-0")
    cgroups.make(groups, cgroup)
    with subprocess.Popen(["sleep", "600"], preexec_fn=lambda: cgroups.join(groups, cgroup)) as process:
        yield process
        process.kill()
    cgroups.remove(groups, state.cgroup)


@pytest.mark.needs("root", "cgroup-limits")
def test_processes_that_are_left_in_the_cgroups_are_killed(
    state: State, stray: subprocess.Popen[bytes]
) -> None:
    assert down.stop(state, SMALL).leftovers == ()
    assert stray.wait(10) == -9
    assert not any((root / state.cgroup[1:]).exists() for root in cgroups.find().everywhere)


@pytest.mark.needs("root", "ip")
@pytest.mark.filterwarnings("ignore:.*use of fork:DeprecationWarning")
def test_the_outer_namespace_is_removed(state: State) -> None:
    state.run.mkdir()
    network.open_router(state.router_netns, SMALL.network)
    try:
        down.stop(state, SMALL)
        assert not state.run.exists()
    finally:
        network.close_router(state.router_netns)


@pytest.mark.needs("root", "cgroup-limits")
def test_a_removed_worker_leaves_no_cgroup(state: State) -> None:
    groups, cgroup = cgroups.find(), state.host_cgroup("worker-0")
    cgroups.make(groups, cgroup)
    try:
        drain.stop_host(state, "worker-0")
        assert not any((root / cgroup[1:]).exists() for root in groups.everywhere)
    finally:
        cgroups.remove(groups, state.cgroup)


@pytest.mark.needs("root")
@pytest.mark.parametrize(
    ("is_whole", "sessions"), [(True, ["0", "1"]), (False, ["1"])], ids=["down", "one worker"]
)
def test_the_iscsi_sessions_of_a_stopped_host_are_closed(
    state: State, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, is_whole: bool, sessions: list[str]
) -> None:
    (tmp_path / "iscsiadm").write_text(f'#!/bin/sh\n[ "$2" != session ] || echo "$4" >> {tmp_path}/closed\n')
    (tmp_path / "iscsiadm").chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path), prepend=":")
    monkeypatch.setattr(storage, "SESSIONS", tmp_path)
    for number in "01":
        (tmp_path / f"session{number}").mkdir()
        (tmp_path / f"session{number}/ifacename").write_text(f"kubelet-{number}")
        (state.host(f"worker-{number}") / storage.RECORDS / f"kubelet-{number}").mkdir(parents=True)
    if is_whole:
        down.stop(state, SMALL)
    else:
        drain.stop_host(state, "worker-1")
    assert (tmp_path / "closed").read_text().split() == sessions


# -- clean -------------------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("parent", "users", "left", "words"),
    [
        (".state", [], [], "removed {root}"),
        ("clusters", [], ["clusters"], "removed {root}"),
        (".state", [".state/other"], [".state", ".state/other"], "removed {root}"),
        (
            ".state",
            [".state/lab/notes"],
            [".state", ".state/lab", f".state/lab/{folder.MARK}", ".state/lab/notes"],
            "removed the cluster from {root}, but kept files that may be yours: notes",
        ),
    ],
)
def test_clean_removes_the_cluster_and_nothing_else(
    tmp_path: Path, parent: str, users: list[str], left: list[str], words: str
) -> None:
    (state := TemporaryState("lab", tmp_path / parent / "lab", tmp_path / "run")).with_keys()
    state.host("worker-0").mkdir(parents=True)
    for name in users:
        (tmp_path / name).touch()
    assert down.clean(state) == words.format(root=state.root)
    assert sorted(str(path.relative_to(tmp_path)) for path in tmp_path.rglob("*")) == left


def test_clean_keeps_a_folder_that_the_user_has_made(state: TemporaryState) -> None:
    state.root.mkdir()
    state.with_keys()
    assert down.clean(state) == f"removed the cluster from {state.root}"
    assert list(state.root.iterdir()) == []


def test_the_keys_of_machines_are_not_cleaned_as_a_local_cluster(state: TemporaryState) -> None:
    state.make()
    down.refuse_foreign(state)
    folder.claim(state.root, machines=True)
    with pytest.raises(ValueError, match="contains the keys of a cluster on machines"):
        down.refuse_foreign(state)


def test_clean_moves_nothing_in_a_folder_that_is_not_a_clusters(state: TemporaryState) -> None:
    state.exported_kubeconfig.parent.mkdir(parents=True)
    state.exported_kubeconfig.write_text("[not a kubeconfig")
    with pytest.raises(folder.NotOurs):
        down.clean(state)
    assert sorted(state.root.rglob("*")) == [state.root / "pki", state.exported_kubeconfig]


def test_clean_removes_nothing_under_hosts_that_it_cannot_reach(
    machine: PrivateMachine, state: TemporaryState
) -> None:
    state.with_keys()
    machine.hide_processes()
    machine.write("/proc/7/comm", f"{INIT}\n")
    machine.write("/proc/7/mountinfo", f"2 1 0:9 /lab-0/worker-0.sock {INIT_SOCKET} rw - tmpfs none rw\n")
    (images := Path(f"/proc/7/root{IMAGES}")).parent.mkdir(parents=True)
    images.symlink_to(state.images)
    with pytest.raises(ValueError, match="is in use by hosts"):
        down.clean(state)
    assert state.kubeconfig.exists()
