"""`hardway status` with given responses of supervisors, daemons and the API."""

from __future__ import annotations

import datetime
import ssl
from pathlib import Path
from unittest.mock import MagicMock, Mock

import pytest

from apimachinery.objects import Object
from deploy.access.control import HostDown
from deploy.plan.state import State
from deploy.topology import load
from hardway.probes.facts import Finding, Topic
from hardway.probes.observation import Observation
from hardway.probes.snapshot import Snapshot
from hardway.probes.survey import Survey
from hardway.status import report
from pki import layout
from pki.ca import utc_now
from tests.hardway.why.cluster import NOW, conditions, lease

LAB = load(Path(__file__).parents[2] / "deploy/topologies/lab.yaml")
UNITS = {
    "kubelet": {"state": "running", "seconds": 12.3, "restarts": 0, "last_exit": ""},
    "kubeproxy": {"state": "stopped", "seconds": 4, "restarts": 2, "last_exit": "code 1"},
}


def supervisor(host: str, _: Path) -> MagicMock:
    """Only that of worker-0 tells its units."""
    return MagicMock(
        **{"call.side_effect": [{"units": UNITS} if host == "worker-0" else HostDown("no socket")]}
    )


@pytest.fixture
def inspector(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> report.Inspector:
    """The checks of other modules find nothing, so nothing on the machine is read."""
    monkeypatch.setattr(State, "router_netns", tmp_path / "router.netns")
    monkeypatch.setattr(report, "Control", supervisor)
    for check in (
        "diagnostics.found",
        "daemons.unhealthy",
        "daemons.exceptions",
        "outdated.of_units",
        "pressure.found",
    ):
        module, name = check.split(".")
        monkeypatch.setattr(getattr(report, module), name, Mock(return_value=[]))
    monkeypatch.setattr("hardway.probes.daemons.Control", supervisor)
    monkeypatch.setattr(report, "survey", Mock(return_value=Survey([], Observation(LAB, Snapshot(), {}))))
    for name in ("Api", "kubeconfig", "tls_context", "tlsutil", "probes"):
        monkeypatch.setattr(report, name, MagicMock())
    return report.Inspector(LAB, State("lab", tmp_path))


def test_a_cluster_that_is_down_is_not_asked(inspector: report.Inspector) -> None:
    found = inspector.report()
    assert (found.state, found.problems, [each.key for each in found.sections]) == ("down", [], ["units"])
    assert found.text().endswith("no socket\n\nCluster 'lab' is down.")
    assert not report.daemons.unhealthy.called


def test_only_running_units_have_an_age_and_a_health_check(inspector: report.Inspector) -> None:
    inspector.state.router_netns.touch()
    found = inspector.report()
    assert [row[2:] for row in found.sections[0].rows if row[0] == "worker-0"] == [
        ("kubelet", "running", "12s", "0", ""),
        ("kubeproxy", "stopped", "", "2", "code 1"),
    ]
    asked = report.daemons.unhealthy.call_args.args[2]
    assert [(each.host.name, each.name) for each in asked if not each.is_static_pod] == [
        ("worker-0", "kubelet")
    ]
    assert "no kubeconfig yet" in found.text()


@pytest.mark.parametrize(
    ("response", "state"),
    [
        ((200, b"ok"), "ready"),
        ((500, b"[+]ping ok\n[-]etcd failed"), "500 [-]etcd failed"),
        (TimeoutError(), "TimeoutError"),
    ],
)
def test_an_api_server_shows_only_its_failed_checks(
    inspector: report.Inspector, response: object, state: str
) -> None:
    report.probes.get.side_effect = [response] * len(LAB.hosts)
    assert {row[2] for row in inspector.apiservers()} == {state}


def test_the_sections_of_a_cluster_without_a_gateway(inspector: report.Inspector) -> None:
    (inspector.state.root / "pki").mkdir()
    inspector.state.kubeconfig.touch()
    inspector.state.router_netns.touch()
    report.probes.get.return_value = 200, b"{}"
    sections = {each.key: each.rows for each in inspector.report().sections}
    assert list(sections) == ["units", "members", "apiservers", "nodes", "pods", "registry"]
    assert sections["registry"][0][1] == "the gateway has not opened it"


@pytest.mark.parametrize(
    ("status", "state"),
    [
        ({}, "NotReady"),
        (conditions("NetworkReady=false", Ready="False"), "NotReady"),
        (conditions(Ready="True", DiskPressure="True", MemoryPressure="False"), "Ready,DiskPressure"),
    ],
)
def test_the_state_of_a_node(inspector: report.Inspector, status: Object, state: str) -> None:
    assert inspector.nodes([{"metadata": {"name": "n"}, "status": status}]) == [("n", state, "-")]


def members(*roles: str) -> list[report.Row]:
    return [(f"c{number}", "1", role) for number, role in enumerate(roles)]


def test_a_member_without_a_leader_is_no_follower() -> None:
    row = report.member_row("c0", {"header": {"member_id": "7"}})
    assert (row[2], report.WORKS["members"](row)) == ("no leader", False)


@pytest.mark.parametrize(
    ("roles", "cause", "way_back"),
    [
        (
            ("-", "-", "no leader"),
            "needs 2 of 3 members, and there is no response from c0, c1",
            "start c0 etcd",
        ),
        (("no leader", "-", "-"), "no response from c1, c2", "`hardway up` starts the hosts"),
        (("no leader", "-", "-"), "no response from c1, c2", "`hardway logs c2 etcdlite`"),
        (("no leader", "no leader", "-"), "2 of 3 must reach each other", "check the network"),
    ],
)
def test_a_lost_quorum_is_named_with_the_way_back(roles: tuple[str, ...], cause: str, way_back: str) -> None:
    units = [("c0", "", "etcdlite", "stopped"), ("c1", "", "-", "down"), ("c2", "", "etcdlite", "running")]
    problem = report.lost_quorum(members(*roles), units)
    assert problem is not None
    assert problem.detail.startswith("etcd has no quorum")
    assert cause in problem.detail
    assert way_back in problem.remedy


def test_no_command_of_ours_is_advised_for_an_etcd_that_the_user_starts() -> None:
    problem = report.lost_quorum(members("no leader", "-", "-"), [])
    assert problem is not None
    assert "Start etcd on c1" in problem.remedy and "hardway logs" not in problem.remedy


def test_a_leader_shows_that_there_is_a_quorum() -> None:
    assert report.lost_quorum(members("-", "follower", "leader"), []) is None
    assert report.lost_quorum(members("leader", "-", "-"), []) is None  # after --force-new-cluster


def test_status_names_the_lost_quorum_and_does_not_wait_for_the_api(inspector: report.Inspector) -> None:
    (inspector.state.root / "pki").mkdir()
    inspector.state.kubeconfig.touch()
    inspector.state.router_netns.touch()
    report.probes.get.side_effect = TimeoutError()
    assert "etcd has no quorum" in inspector.report().text()
    assert not report.Api.from_kubeconfig.called


@pytest.fixture
def running(inspector: report.Inspector) -> report.Inspector:
    (inspector.state.root / "pki").mkdir()
    inspector.state.kubeconfig.touch()
    inspector.state.router_netns.touch()
    report.probes.get.return_value = 200, b'{"leader": 1}'
    return inspector


def test_a_refused_certificate_is_no_lost_quorum(running: report.Inspector) -> None:
    report.probes.get.side_effect = ssl.SSLError(1, "certificate verify failed: certificate has expired")
    text = running.report().text()
    assert "certificate has expired" in text.splitlines()[0]
    assert "quorum" not in text and "restore" not in text


def test_expired_certificates_are_named_if_servers_only_hang_up(running: report.Inspector) -> None:
    running.state.kubeconfig.unlink()
    layout.generate(running.state.root, LAB.cluster_names(), now=utc_now() - datetime.timedelta(days=400))
    report.probes.get.side_effect = ConnectionResetError()
    (problem,) = running.api_problems()
    assert "expired on" in problem.detail and "`hardway up`" in problem.remedy
    assert running.report().cause == problem.detail


def test_a_ready_api_server_points_to_the_balancer(running: report.Inspector) -> None:
    """A daemon that the API does not need is not its cause."""
    report.survey.return_value.findings.append(
        Finding(Topic.DAEMON, "controller-0", "dead", unit="scheduler")
    )
    (problem,) = running.api_problems()
    assert "look at the balancer" in problem.detail
    report.probes.get.side_effect = ConnectionRefusedError()
    (problem,) = running.api_problems()
    assert "no quorum" in problem.detail


@pytest.mark.parametrize(("host", "is_named"), [("controller-0", True), ("worker-0", False)])
def test_a_worker_that_is_down_does_not_explain_a_silent_api(
    running: report.Inspector, host: str, is_named: bool
) -> None:
    report.survey.return_value.findings.append(Finding(Topic.HOST, host, "the host is down"))
    assert (f"{host}: the host is down" in [each.detail for each in running.api_problems()]) == is_named


@pytest.mark.parametrize(
    ("silence", "flags", "is_named"),
    [(600, [], True), (2, [], False), (600, ["--leader-elect=false"], False)],
)
def test_an_old_lease_is_a_problem_only_for_a_daemon_that_elects(
    monkeypatch: pytest.MonkeyPatch, silence: int, flags: list[str], is_named: bool
) -> None:
    monkeypatch.setattr(report.daemons, "arguments", Mock(return_value=["kube-scheduler", *flags]))
    api = Mock(date=NOW, get=lambda path: {"items": [lease("kube-scheduler", silence)]})
    found = report.daemons.leaderless(Mock(), api, [("c0", "", "scheduler", "running", "900s")])
    detail = "c0: kube-scheduler runs, but nobody has renewed its lease for 600 s"
    assert [each.detail for each in found] == [detail] * is_named


def test_the_first_line_has_the_cause_and_not_its_effect(running: report.Inspector) -> None:
    findings = [Finding(Topic.DNS, "", "no names"), Finding(Topic.ROUTE, "worker-0", "no route")]
    report.survey.return_value = Survey(findings, Observation(LAB, Snapshot(), {}, {"worker-1": "too old"}))
    text = running.report().text()
    assert text.startswith("Cluster 'lab' is degraded: worker-0: no route\n")
    assert "worker-1: its routes and rules could not be looked at: too old" in text


def test_pods_are_counted_by_namespace_and_phase(inspector: report.Inspector) -> None:
    pods = [{"metadata": {"namespace": name}, "status": {"phase": "Running"}} for name in "bab"]
    assert inspector.pods(pods) == [("a", "Running", "1"), ("b", "Running", "2")]


def test_a_column_is_as_wide_as_its_longest_cell() -> None:
    assert report.table(("A", "B"), [("long", 1)]).splitlines() == ["A      B", "long   1"]
