"""The commands `up`, `worker`, `down` and `clean` as the user types them, on stub hosts."""

from __future__ import annotations

import shutil
from dataclasses import dataclass, replace

import pytest

from deploy import advice, topology
from deploy.bringup import applied, clusters, drain, recovery
from deploy.bringup.drain import DrainError
from deploy.bringup.start import UpError
from deploy.hosts import started
from deploy.plan import folder, sizes
from deploy.system import browserlibs, statedir
from deploy.topology import Topology
from deploy.topology.origin import APPLIED
from hardway.cli import app, commandline, draining, table, up
from hardway.cli.context import Context
from tests.deploy.bringup.livecluster import NODES, PODS, LiveCluster
from tests.deploy.bringup.runningcluster import LEASES, any_machine, boot
from tests.deploy.bringup.stubhosts import DOCUMENT, SMALL, StubHosts

__all__ = ["any_machine"]
pytestmark = [pytest.mark.medium, pytest.mark.filterwarnings("ignore:.*use of fork:DeprecationWarning")]
PARSER = app.parser()


@dataclass
class User:
    hosts: StubHosts
    capsys: pytest.CaptureFixture[str]
    printed: str = ""

    def types(self, line: str, cluster: Topology = SMALL, file: str = clusters.KEPT) -> int:
        arguments = commandline.parse(PARSER, line.split())
        arguments.topology = self.hosts.state.root / file
        try:
            context = Context(cluster, self.hosts.state, arguments, notes=("a note on the machine",))
            return table.COMMANDS[arguments.verb].local(context)
        finally:
            self.printed = self.capsys.readouterr().out

    def misses(self, *texts: str) -> list[str]:
        return [text for text in texts if text not in self.printed]

    def workers(self, file: str) -> list[str]:
        return [host.name for host in topology.load(self.hosts.state.root / file).by_role("worker")]


@pytest.fixture(autouse=True)
def offline(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(browserlibs, "provide", lambda tell: "cannot download the libraries")


@pytest.fixture
def user(hosts: StubHosts, cluster: LiveCluster, capsys: pytest.CaptureFixture[str]) -> User:
    shutil.rmtree(hosts.state.host("worker-2"))
    cluster.server.call("DELETE", f"{NODES}/worker-2")
    boot(hosts, cluster)
    clusters.write(hosts.state.root, DOCUMENT)
    return User(hosts, capsys)


def test_up_records_the_topology_observes_a_restore_and_says_how_to_go_on(
    user: User, cluster: LiveCluster
) -> None:
    state = user.hosts.state
    advice.select(statedir.for_advice(state))
    cluster.add("ReplicaSet", "web", "worker-0")
    recovery.expect_after_restore(state, list(cluster.server.named(PODS).values()))
    cluster.server.call("DELETE", f"{PODS}/web-0", {"gracePeriodSeconds": 0})
    assert user.types("up") == 0 and user.workers(APPLIED) == ["worker-0", "worker-1"]
    assert recovery.after_restore(state) is None and cluster.pods() == {"web": ["worker-0"]}
    expected = ("a note on the machine", "workloads of the backup", up.READY_AGAIN, "The cluster is ready")
    uses = (f"export KUBECONFIG={state.exported_kubeconfig}", f"--state {state.root} exec controller-0")
    assert user.misses(*expected, *uses, "curl --cacert", "warning: cannot download the libraries") == []
    assert (
        "Components that you need to install" not in user.printed
        and "Starting the cluster" not in user.printed
    )


def test_up_names_the_parts_that_are_left_to_the_user(user: User) -> None:
    without = replace(SMALL, left_out=topology.parse(DOCUMENT | {"addons": {"dns": False}}).left_out)
    for host in SMALL.hosts:
        started.remember(user.hosts.state, without, host)
    assert user.types("up", without) == 0
    assert (
        user.misses("Components that you need to install", "Its Service needs the address 10.32.0.10") == []
    )
    assert "workloads of the backup" not in user.printed
    assert user.types("up --no-hints", without) == 0
    assert "Components that you need" not in user.printed and "export KUBECONFIG" not in user.printed


def test_a_failed_up_says_what_is_missing_and_how_to_go_on(user: User, cluster: LiveCluster) -> None:
    cluster.server.call("DELETE", f"{LEASES}/worker-1")
    assert user.types("up --timeout 0.001") == 1
    assert (
        user.misses("NOT REACHED  worker-1: node Ready", "goals were not reached in 0 s", up.next_steps())
        == []
    )
    assert "The cluster is ready" not in user.printed
    overlay = replace(SMALL, network=replace(SMALL.network, pod_network="overlay"))
    with pytest.raises(UpError) as raised:
        user.types("up", overlay)
    assert raised.value.__notes__ == [up.next_steps()]
    user.hosts.state.router_netns.unlink()
    with pytest.raises(UpError) as raised:
        user.types("up", overlay)
    assert not hasattr(raised.value, "__notes__")


def test_a_removed_worker_leaves_the_files_the_hosts_and_the_api(user: User, cluster: LiveCluster) -> None:
    state = user.hosts.state
    applied.Snapshot.of(state.root / clusters.KEPT).record(state.root)
    cluster.add("ReplicaSet", "web", "worker-1")
    assert user.types("worker remove worker-1", file=APPLIED) == 0
    assert cluster.pods() == {"web": ["worker-0"]} and list(cluster.server.named(NODES)) == ["worker-0"]
    assert user.workers(clusters.KEPT) == user.workers(APPLIED) == ["worker-0"]
    assert "worker-1" not in user.hosts.up() and not state.host("worker-1").exists()
    assert "worker-1" not in (state.host("worker-0") / "etc/hosts").read_text()
    assert user.misses(up.READY_AGAIN, "worker-1 has stopped") == []


SCRATCH = {"volumes": [{"name": "scratch", "emptyDir": {}}]}
PROTECTED = [
    ("Pod", {}, "--force"),
    ("ReplicaSet", SCRATCH, "--delete-emptydir-data"),
    ("DaemonSet", SCRATCH, "--ignore-daemonsets"),
    ("Pod", SCRATCH, "--force --delete-emptydir-data"),
]


@pytest.mark.slow
@pytest.mark.parametrize("is_up", [True, False])
@pytest.mark.parametrize(("kind", "spec", "needed"), PROTECTED)
def test_a_worker_is_removed_only_with_the_options_that_kubectl_drain_needs(
    user: User, cluster: LiveCluster, kind: str, spec: dict, needed: str, is_up: bool
) -> None:
    cluster.add(kind, "mine", "worker-1", **spec)
    if not is_up:
        drain.stop_host(user.hosts.state, "worker-1")
    for missing in needed.split():
        others = " ".join(each for each in draining.SWITCHES if each != missing)
        with pytest.raises(DrainError, match=rf"pod default/mine-0 .*\({missing}\)"):
            user.types(f"worker remove worker-1 {others}")
    assert user.types(f"worker remove worker-1 --dry-run {needed}") == 0
    assert cluster.pods() == {"mine": ["worker-1"]} and cluster.server.writes == []
    assert user.workers(clusters.KEPT) == ["worker-0", "worker-1"]
    assert user.types(f"worker remove worker-1 --timeout 1m {needed}") == 0
    assert list(cluster.server.named(NODES)) == ["worker-0"]


@pytest.mark.slow
@pytest.mark.parametrize(("kind", "spec", "needed"), [*PROTECTED, ("StatefulSet", {}, "--disable-eviction")])
def test_up_removes_a_worker_only_with_the_options_that_kubectl_drain_needs(
    user: User, cluster: LiveCluster, kind: str, spec: dict, needed: str
) -> None:
    state = user.hosts.state
    applied.Snapshot.of(state.root / clusters.KEPT).record(state.root)
    cluster.add(kind, "mine", "worker-1", **spec)
    if kind == "StatefulSet":
        cluster.add_budget("mine", 1)
    drain.stop_host(state, "worker-1")
    smaller = topology.load(clusters.write(state.root, sizes.without_worker(DOCUMENT, "worker-1")))
    with pytest.raises(UpError, match=rf"(?s)worker-1 is no longer in the topology.*\({needed.split()[0]}\)"):
        user.types("up", smaller)
    assert cluster.pods() == {"mine": ["worker-1"]} and user.workers(APPLIED) == ["worker-0", "worker-1"]
    assert user.types(f"up {needed}", smaller) == 0
    assert list(cluster.server.named(NODES)) == user.workers(APPLIED) == ["worker-0"]


def test_a_worker_stays_if_its_pods_do_not_move(user: User, cluster: LiveCluster) -> None:
    cluster.add("ReplicaSet", "web", "worker-1")
    cluster.broken.add("web")
    with pytest.raises(DrainError):
        user.types("worker remove worker-1 --timeout 2")
    assert user.misses("is not ready again (0 of 1 pods): ") == []
    assert "worker-1" in user.hosts.up() and user.workers(clusters.KEPT) == ["worker-0", "worker-1"]
    with pytest.raises(ValueError, match="topology file is missing or invalid"):
        user.types("worker remove worker-1", file=folder.RECOVERED)


def test_down_keeps_the_files_and_clean_removes_them(user: User) -> None:
    state = user.hosts.state
    state.router_netns.unlink()
    assert user.types("down --grace-period 0") == 0 and user.misses("stopped 5 hosts") == []
    assert user.hosts.up() == [] and state.kubeconfig.exists()
    assert user.types("clean") == 0 and user.misses("already down", "removed") == []
    assert not state.root.exists()


@pytest.mark.parametrize("seconds", ["-0.5", "inf", "nan"])
def test_a_grace_period_must_be_a_duration(seconds: str, capsys: pytest.CaptureFixture[str]) -> None:
    with pytest.raises(SystemExit):
        commandline.parse(PARSER, ["down", f"--grace-period={seconds}"])
    assert "must be a number of seconds, 0 or more" in capsys.readouterr().err
