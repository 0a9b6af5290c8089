"""What `status` and `why` say about etcd, the API servers, certificates and leases."""

from __future__ import annotations

import datetime
import shutil
from dataclasses import replace

import pytest

from componentbase.wellknown import API_PORT, ETCD_PORT
from deploy.access.api import APIError, Unreachable
from deploy.bringup import diagnostics
from kubeclient.resources import PODS
from pki import layout
from pki.clock import utc_now
from tests.hardway.status.world import World
from tests.hardway.why import cluster
from tests.support.ports import free_port

pytestmark = pytest.mark.medium

C0, C1, C2 = CONTROLLERS = ("controller-0", "controller-1", "controller-2")


def lose_leader(world: World, *silent: str) -> None:
    """No member has a leader, these members do not respond, and no API server is ready."""
    world.api.failure = 500, "[+]ping ok\n[-]etcd failed"
    for member in world.members.values():
        del member["leader"]
    for host in silent:
        del world.hosts[host].ports[ETCD_PORT]


def causes(world: World) -> list[str]:
    return [str(each) for each in world.inspector.api_problems()]


def test_the_roles_of_members(three: World) -> None:
    three.members[C2]["isLearner"] = True
    found = three.status()
    assert (found["code"], [each["role"] for each in found["members"]]) == (
        0,
        ["leader", "follower", "learner"],
    )


def test_single_servers_that_do_not_work(three: World) -> None:
    three.members[C0]["errors"] = ["memberID:1 alarm:NOSPACE"]
    del three.members[C1]["leader"], three.hosts[C2].ports[ETCD_PORT]
    three.listen(C1, API_PORT, lambda path: (500, "[+]ping ok\n[-]etcd failed"), "apiserver.pem")
    assert three.status()["fixes"] == {
        f"{C0}: etcd is not working: 4 KiB; memberID:1 alarm:NOSPACE": f"hardway logs {C0} etcdlite",
        f"{C1}: etcd is not working: no leader": f"hardway logs {C1} etcdlite",
        f"{C2}: etcd is not working: [Errno 111] Connection refused": f"hardway logs {C2} etcdlite",
        f"{C1}: kube-apiserver is not working: 500 [-]etcd failed": f"hardway logs {C1} apiserver",
    }


def test_a_port_that_another_program_serves(world: World) -> None:
    world.listen(C0, ETCD_PORT, lambda path: (200, "hello"), f"{C0}/etcd-server.pem")
    assert world.status()["cause"].endswith("its response is not the status of an etcd member")
    (world.pki / "etcd-client.pem").unlink()
    assert "etcd is not working: cannot load" in world.status()["cause"]


def test_a_lost_quorum_is_named_with_a_fix_for_each_member(three: World) -> None:
    lose_leader(three, *CONTROLLERS)
    three.hosts[C0].stop_unit("etcdlite")
    three.hosts[C1].go_down()
    fixes = three.status()["fixes"]
    (detail,) = (each for each in fixes if "quorum" in each)
    assert f"it needs 2 of 3 members, and there is no response from {C0}, {C1}, {C2}." in detail
    assert fixes[detail].startswith(
        f"Run `hardway start {C0} etcdlite`. `hardway up` starts the hosts that are down. "
        f"Read `hardway logs {C2} etcdlite`"
    )
    assert set(three.api.asked) == {"/readyz"}  # any other request would only wait


@pytest.mark.parametrize(
    ("silent", "cause"),
    [((C2,), "no member has a leader. 2 of 3 must reach"), ((C1, C2), f"no response from {C1}, {C2}.")],
)
def test_members_without_a_leader(three: World, silent: tuple[str, ...], cause: str) -> None:
    lose_leader(three, *silent)
    (detail,) = causes(three)
    assert cause in detail


@pytest.mark.parametrize(("unreachable", "is_known"), [((C0,), True), ((C0, C1), False)])
def test_hosts_that_were_not_reached_may_have_a_quorum(
    three: World, unreachable: tuple[str, ...], is_known: bool
) -> None:
    lose_leader(three, *CONTROLLERS)
    for host in unreachable:
        three.hosts[host].become_unreachable()
    assert any("quorum" in each for each in causes(three)) == is_known


def test_a_ready_api_server_proves_a_quorum(world: World) -> None:
    del world.hosts[C0].ports[ETCD_PORT]
    found = world.status()
    assert list(found["fixes"]) == [f"{C0}: etcd is not working: [Errno 111] Connection refused"]
    assert "nodes" in found


def test_a_refused_certificate_is_no_lost_quorum(world: World) -> None:
    world.listen(C0, ETCD_PORT, lambda path: (200, "{}"), "apiserver.pem")
    world.api.failure = 500, "no"
    text = world.text()
    assert f"{C0}: TLS with etcd failed: " in text.splitlines()[0]
    assert "quorum" not in text and "restore" not in text


def test_expired_certificates_are_named_if_servers_only_hang_up(world: World) -> None:
    shutil.rmtree(world.pki)
    layout.generate(world.state.root, world.topology.cluster_names(), now=utc_now() - datetime.timedelta(400))
    world.lead_kubeconfig_to(free_port())
    world.hosts[C0].ports.clear()
    (problem,) = world.inspector.api_problems()
    assert "expired on" in str(problem) and "`hardway up`" in problem.fix
    assert world.status()["fixes"] == {str(problem): problem.fix}


def test_a_ready_api_server_points_to_the_balancer(world: World) -> None:
    port = free_port()
    world.lead_kubeconfig_to(port)
    balancer = f"the API server is ready on {C0}, so check the load balancer in front of it"
    assert list(world.status()["fixes"]) == [
        balancer,
        f"API at https://127.0.0.1:{port}: [Errno 111] Connection refused",
    ]
    # The API does not need these two.
    world.hosts[C0].stop_unit("scheduler")
    world.hosts["worker-0"].go_down()
    assert causes(world) == [balancer]
    world.hosts["balancer"].stop_unit("haproxy")
    with pytest.raises(
        Unreachable, match=r"does not respond .* Cause: balancer: haproxy does not run .*\nRun `"
    ):
        world.why("node/worker-0")


@pytest.mark.parametrize("code", [401, 500])
def test_an_api_that_fails_is_not_the_fault_of_the_balancer(world: World, code: int) -> None:
    world.api.responses["/api/v1/nodes"] = code, {"message": "no"}
    assert list(world.status()["fixes"]) == [f"API at https://127.0.0.1:{world.api_port}: {code}: no"]


def test_why_explains_only_a_failure_of_the_whole_api(world: World) -> None:
    lose_leader(world, C0)
    with pytest.raises(Unreachable, match=r"(?s)^the API fails \(500.*Cause: etcd has no quorum"):
        world.why("node/worker-0")
    world.api.failure, world.api.responses["/api/v1/pods"] = None, (403, {"message": "forbidden"})
    with pytest.raises(APIError, match="forbidden"):
        world.why("node/worker-0")


def test_a_full_disk_may_be_the_cause(world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(diagnostics, "FULL_BYTES", 1 << 60)
    assert " is full: " in world.status()["cause"]
    world.lead_kubeconfig_to(free_port())
    with pytest.raises(Unreachable, match=r"\nThe machine may be the cause: the disk of "):
        world.why("node/worker-0")


@pytest.mark.parametrize(
    ("silence", "seconds", "flags", "is_named"),
    [
        (81, 81, (), True),
        (79, 600, (), False),
        (600, 79, (), False),
        (600, 600, ("--leader-elect=false",), False),
    ],
)
@pytest.mark.parametrize("started_by", ["supervisor", "user", "kubelet"])
def test_a_scheduler_that_renews_no_lease(
    world: World, started_by: str, silence: int, seconds: int, flags: tuple[str, ...], is_named: bool
) -> None:
    host = world.hosts[C0]
    world.api.objects += [
        cluster.lease("kube-scheduler", silence),
        cluster.lease("kube-controller-manager", 1),
    ]
    host.has_process("kube-scheduler", *flags, seconds=seconds if started_by == "user" else 0)
    host.change("scheduler", seconds=None if started_by == "user" else seconds)
    if started_by == "kubelet":
        del host.statuses["scheduler"]
        world.topology = replace(world.topology, control_plane="pods")
        spec = {"containers": [{"name": "main", "command": ["kube-scheduler"], "args": flags}]}
        status = cluster.container(state={"running": {"startedAt": cluster.ago(seconds)}})
        name, meta = f"kube-scheduler-{C0}", {"namespace": "kube-system"}
        world.api.objects.append(cluster.made(PODS, name, meta=meta, spec=spec, status=status))
    detail = f"{C0}: kube-scheduler runs, but nobody has renewed its lease for {silence} s"
    assert world.status()["fixes"] == ({detail: f"hardway logs {C0} scheduler"} if is_named else {})


def test_a_stopped_scheduler_is_not_blamed_for_its_lease(world: World) -> None:
    world.api.objects.append(cluster.lease("kube-scheduler", 600))
    world.hosts[C0].change("scheduler", seconds=600)
    assert world.status()["fixes"] == {}  # the host does not tell its flags
    world.hosts[C0].has_process("kube-scheduler")
    world.hosts[C0].stop_unit("scheduler")
    assert list(world.status()["fixes"]) == [f"{C0}: kube-scheduler does not run (its state is stopped)"]
