"""`up` checks the machine and the data, and then starts the hosts that are down."""

from __future__ import annotations

import ipaddress
import socket
import threading
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, field, replace

import pytest

from deploy import topology
from deploy.addons import leftout
from deploy.bringup import apiclients, applied, clusters, doctor, down
from deploy.bringup.barestart import PRESENT, BareStart
from deploy.bringup.finding import Finding, check
from deploy.bringup.plan import METRICS_POD, Plan
from deploy.bringup.start import CONTAINERD, Start, UpError
from deploy.gateway import claim
from deploy.hosts import network, started, staticpods
from deploy.images import stock
from deploy.plan import configs, losses, steps
from deploy.plan.units import OUTSIDE_FD_VARIABLE, Unit
from deploy.topology import ROUTER, Host, Topology
from tests.deploy.bringup.stubhosts import DOCUMENT, SMALL, Lines, StubHosts, TemporaryState
from tests.support.ports import free_port

pytestmark = pytest.mark.medium

CONTROLLER, WORKER, _, BALANCER = SMALL.hosts


def with_network(base: Topology = SMALL, **fields: object) -> Topology:
    return replace(base, network=replace(base.network, **fields))


@pytest.fixture
def checks(monkeypatch: pytest.MonkeyPatch) -> list[Finding]:
    """The results of the machine's checks. One more fails while the cluster's port is needed."""
    results = [check("kernel", True, "fine")]

    def before_start(*_: object, cluster_up: bool) -> list[Finding]:
        return [*results, check("port", cluster_up, "it is taken", "free it", fatal=False)]

    monkeypatch.setattr(doctor, "before_start", before_start)
    return results


def preflight(state: TemporaryState, *hosts: Host, now: Topology = SMALL) -> list[str]:
    Start(Plan(now, state), report := Lines()).preflight(hosts)
    return report.lines


def test_a_failed_check_is_a_warning_or_a_refusal(state: TemporaryState, checks: list[Finding]) -> None:
    assert preflight(state, WORKER) == []
    assert preflight(state, WORKER, BALANCER) == ["warning: port: it is taken -> free it"]
    assert preflight(state, now=with_network(replace(SMALL, runtime="containerd"), pod_network="none")) == []
    checks.append(check("runc", False, "absent", "install it"))
    with pytest.raises(UpError, match=r"cannot run the cluster yet:\n.*runc") as raised:
        preflight(state, BALANCER)
    assert "port" not in str(raised.value) and "kernel" not in str(raised.value)


@pytest.mark.usefixtures("checks")
def test_etcds_data_decides_which_topology_may_start(state: TemporaryState) -> None:
    other = topology.parse(DOCUMENT | {"network": DOCUMENT["network"] | {"pods": "10.201.0.0/16"}})
    applied.Snapshot.of(clusters.write(state.root, DOCUMENT)).record(state.root)
    assert preflight(state, now=other) == []
    state.log("controller-0", "etcdlite").parent.mkdir(parents=True)
    state.log("controller-0", "etcdlite").touch()
    assert preflight(state) == [
        "warning: no controller has etcd's data any more, so the cluster starts empty"
    ]
    (state.host("controller-0") / "var-lib/etcd/member").mkdir(parents=True)
    assert preflight(state) == []
    with pytest.raises(UpError, match=r"network\.pods"):
        preflight(state, now=other)
    applied.forget(state.root)
    assert preflight(state, now=other) == []
    with pytest.raises(losses.Lost, match="controller-1, controller-2 would start without it"):
        preflight(state, now=topology.load(clusters.DEFAULT))


@dataclass
class Rehearsal(Start):
    """Records its imports and forks."""

    done: list[object] = field(default_factory=list)

    def import_daemons(self, units: Iterable[Unit]) -> None:
        self.done.append({unit.name for unit in units} & {"apiserver", "kubelet", "gateway"})

    def fork(self, down: Sequence[Host]) -> None:
        self.done.append([host.name for host in down])


@pytest.mark.parametrize(("runtime", "stocked"), [("containerd", ["worker-0"]), ("embedded", [])])
def test_controllers_start_before_workers_and_new_workers_get_the_stock(
    state: TemporaryState, monkeypatch: pytest.MonkeyPatch, runtime: str, stocked: list[str]
) -> None:
    start = Rehearsal(Plan(replace(SMALL, runtime=runtime), state), Lines())
    (state.host("worker-1") / CONTAINERD).mkdir(parents=True)
    monkeypatch.setattr(stock, "give", lambda image, target: start.done.append(target.parts[-3]))
    start.run(SMALL.hosts)
    controllers, workers = [{"apiserver", "gateway"}, ["controller-0", "balancer"]], ["worker-0", "worker-1"]
    assert start.done == [*controllers, {"kubelet", "gateway"}, *stocked, workers]


def test_new_hosts_get_their_files_before_they_are_forked(state: TemporaryState) -> None:
    state.with_keys()
    (state.host("worker-1") / "etc-work").mkdir(parents=True)
    Rehearsal(Plan(SMALL, state), Lines()).run(SMALL.hosts)
    prepared = {path.parents[1].name: path.read_text() for path in state.root.glob("hosts/*/etc/hostname")}
    assert prepared == {"controller-0": "controller-0\n", "worker-0": "worker-0\n"}


def test_only_what_is_down_is_started(state: TemporaryState, hosts: StubHosts) -> None:
    (start := Rehearsal(Plan(SMALL, state), Lines())).run([])
    assert start.done[:2] == [{"gateway"}, []], "the router starts although no other host does"
    state.with_keys()
    hosts.start(SMALL, ROUTER, "controller-0")
    (start := Rehearsal(Plan(SMALL, state), Lines())).run([WORKER])
    assert start.done == [{"kubelet"}, ["worker-0"]] and hosts.journal() == []
    Rehearsal(Plan(replace(SMALL, left_out=frozenset({leftout.METRICS})), state), Lines()).run([])
    assert hosts.journal() == ["controller-0 stop metricsserver"]


@pytest.mark.parametrize("is_brief", [False, True])
def test_a_process_with_threads_does_not_fork(state: TemporaryState, is_brief: bool) -> None:
    report, is_done = Lines(brief=is_brief), threading.Event()
    (thread := threading.Thread(target=is_done.wait)).start()
    try:
        with pytest.raises(UpError, match=f"started {doctor.thread_count() - 1} threads"):
            Start(Plan(SMALL, state), report).import_daemons([Unit(name="absent", package="absent")])
    finally:
        is_done.set()
        thread.join()
    assert [line.partition(":")[2][:27] for line in report.lines] == [" absent cannot be imported:"]
    assert report.details == ["importing 1 daemons ..."] * is_brief


@pytest.fixture
def local(state: TemporaryState) -> Topology:
    """SMALL, with a port and load balancers that no other cluster has."""
    state.with_keys()
    port = free_port()
    addresses = ipaddress.IPv4Network(f"127.99.{port >> 8}.{port & 255}/32")
    return with_network(replace(SMALL, outside=("127.0.0.1", port)), load_balancers=addresses)


@pytest.mark.parametrize("has_balancers", [False, True])
def test_the_balancer_inherits_the_machines_port(
    state: TemporaryState, local: Topology, has_balancers: bool
) -> None:
    start = Start(Plan(local if has_balancers else with_network(local, load_balancers=None), state), Lines())
    plan = start.host_plan(BALANCER, doctor.machine())
    try:
        outside, [haproxy] = plan.sockets[OUTSIDE_FD_VARIABLE], plan.units
        assert (haproxy.inherits, haproxy.environment[OUTSIDE_FD_VARIABLE]) == (
            (outside.fileno(),),
            str(outside.fileno()),
        )
        assert (claim.VARIABLE in plan.sockets) is has_balancers
        assert outside.getsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR)
        socket.create_connection(local.outside).close()
        with pytest.raises(UpError, match=f"cannot listen on 127.0.0.1:{local.outside[1]}"):
            start.host_plan(BALANCER, doctor.machine())
    finally:
        for each in plan.sockets.values():
            each.close()


@pytest.mark.parametrize("is_on", [False, True])
def test_the_plan_of_a_host(state: TemporaryState, local: Topology, is_on: bool) -> None:
    plan = Plan(with_network(local, outside="machine", outside_allow=("iscsi",) * is_on), state)
    controller, worker = (
        Start(plan, Lines(), is_on).host_plan(each, doctor.machine()) for each in SMALL.hosts[:2]
    )
    assert (worker.initiator, controller.initiator, worker.sockets) == (is_on, False, {})
    assert {unit.held for unit in worker.units} == {is_on}
    bare = BareStart(plan, Lines()).host_plan(WORKER, doctor.machine())
    assert (bare.units, tuple(bare.files)) == ((), PRESENT)


def test_a_plan_has_only_the_files_and_units_of_its_steps(state: TemporaryState) -> None:
    state.with_keys()
    plan = Plan(SMALL, state, [steps.HOSTS, steps.ETCD, steps.ENCRYPTION])
    assert set(plan.files(CONTROLLER, doctor.machine())) == {*steps.HOSTS.files, *steps.ENCRYPTION.files}
    assert [unit.name for unit in plan.units(CONTROLLER)] == ["etcdlite"]
    with_pods = Plan(replace(SMALL, control_plane="pods", left_out=frozenset({leftout.METRICS})), state)
    assert [each.log(CONTROLLER, "apiserver").stem for each in (plan, with_pods)] == ["apiserver", "kubelet"]
    assert len(with_pods.manifests(CONTROLLER)) == 6 and METRICS_POD not in with_pods.manifests(CONTROLLER)
    assert [each.daemons_image.path.name[:7] for each in (plan, with_pods)] == ["cluster", "daemons"]
    assert plan.addon_values()["INGRESS_PORTS"] == "[]"


def test_a_lost_key_of_secrets_is_not_made_again(state: TemporaryState) -> None:
    state.with_keys()
    (state.host("controller-0") / "var-lib/etcd/member").mkdir(parents=True)
    (key := state.root / "pki/encryption-config.yaml").unlink()
    with pytest.raises(losses.Lost, match="its key is needed to decrypt Secrets"):
        Plan(SMALL, state).make_certificates(Lines())
    assert not key.exists()


class Sleeping(Plan):
    """Its daemons are programs that do nothing."""

    def units(self, host: Host) -> tuple[Unit, ...]:
        names = [unit.name for unit in super().units(host)][:2]
        return tuple(Unit(name=name, program="/bin/sleep", arguments=("600",)) for name in names)


@pytest.fixture
def real(state: TemporaryState, local: Topology, hosts: StubHosts) -> Iterator[Plan]:
    """A plan for real hosts. Only its router is a stub."""
    hosts.start(local, ROUTER)
    state.router_netns.unlink()
    try:
        yield Sleeping(local, state)
    finally:
        down.stop(state, local, limit=0)


@pytest.mark.needs("ip")
@pytest.mark.filterwarnings("ignore:.*use of fork:DeprecationWarning")
def test_hosts_start_with_their_files_and_without_outdated_ones(real: Plan, state: TemporaryState) -> None:
    outdated = [
        state.host("worker-0") / configs.CNI_CONF[1:],
        state.host("controller-0") / staticpods.manifest_path("apiserver")[1:],
    ]
    for file in outdated:
        file.parent.mkdir(parents=True)
        file.write_text("of another topology")
    Start(real, report := Lines(), holds=True).fork([CONTROLLER, WORKER, BALANCER])
    assert report.lines[-1] == "hosts up: controller-0, worker-0, balancer"
    assert not any(file.exists() for file in outdated) and network.is_namespace(state.router_netns)
    assert (real.root(WORKER) / "etc/hostname").read_text() == "worker-0\n"
    assert [unit.is_running for unit in real.control(CONTROLLER).units().values()] == [True, True]
    assert all(map(apiclients.is_held, real.control(WORKER).units().values()))
    assert (state.run / f"{WORKER.name}{started.SUFFIX}").exists()
    assert (state.run / "runtime").read_text() == "embedded"
    assert state.run.stat().st_mode & 0o777 == 0o700
    socket.create_connection(real.topology.outside).close()
    down.stop(state, real.topology, limit=0)
    with pytest.raises(ConnectionRefusedError):  # only the balancer had the socket
        socket.create_connection(real.topology.outside)
