"""How the goals, the plan and the waits of `up` differ for topologies other than the usual one."""

from __future__ import annotations

import ipaddress
import platform
from dataclasses import replace
from pathlib import Path
from unittest.mock import Mock

import pytest

from apimachinery import yamldoc
from deploy import addons, topology
from deploy.access.goals import Goal
from deploy.addons import table
from deploy.addons.folders import Folders
from deploy.bringup import doctor, registries, renewal, up
from deploy.bringup.goals import DNS_READY, DNS_SERVICE, HANDED_OVER, Goals, applied
from deploy.bringup.plan import Plan
from deploy.bringup.up import BringUp
from deploy.images import stored
from deploy.plan import sizes, steps
from deploy.plan.units import Unit
from deploy.topology import Registry, Topology
from tests.deploy import machines
from tests.deploy.bringup.stubhosts import DOCUMENT, SMALL, Lines, TemporaryState
from tests.deploy.up import Up

pytestmark = pytest.mark.medium
CONTROLLER, WORKER, _, BALANCER = SMALL.hosts
PODS, CONTAINERD = replace(SMALL, control_plane="pods"), replace(SMALL, runtime="containerd")


def with_network(base: Topology = SMALL, **fields: object) -> Topology:
    return replace(base, network=replace(base.network, **fields))


def goals_of(cluster: Topology, state: TemporaryState) -> dict[str, Goal]:
    state.with_keys()
    images = Mock()
    images.basic.name, images.dns.name = "basic", "DNS"
    return {goal.name: goal for goal in Goals(Up(cluster, state), images).all()}


FIXED_RANGE = replace(WORKER, pod_cidr=ipaddress.IPv4Network("10.200.0.0/24"))
NODE_GOALS = {
    "the usual node": (SMALL, ["pods' network configured", "node Ready"], True),
    "a fixed pod range": (replace(SMALL, hosts=(CONTROLLER, FIXED_RANGE, BALANCER)), ["node Ready"], True),
    "no pod network": (with_network(pod_network="none"), ["node registered"], False),
    "no proxy": (with_network(proxy_mode="none"), ["pods' network configured", "node Ready"], False),
}


@pytest.mark.parametrize(("cluster", "own", "awaits_dns"), NODE_GOALS.values(), ids=list(NODE_GOALS))
def test_up_waits_only_for_what_the_network_of_a_node_can_do(
    state: TemporaryState, cluster: Topology, own: list[str], awaits_dns: bool
) -> None:
    goals = goals_of(cluster, state)
    found = [name.removeprefix("worker-0: ") for name in goals if name.startswith("worker-0: ")]
    assert found == ["basic imported", *own, "DNS imported", *["cluster DNS responds"] * awaits_dns]
    assert (DNS_SERVICE in goals, DNS_READY in goals) == (True, awaits_dns)


@pytest.mark.parametrize(
    ("cluster", "has_archive", "imports"),
    [(CONTAINERD, True, True), (CONTAINERD, False, False), (SMALL, True, False)],
    ids=["containerd", "nothing is loaded", "the embedded runtime reads archives itself"],
)
def test_loaded_images_are_imported_only_into_containerd(
    state: TemporaryState, cluster: Topology, has_archive: bool, imports: bool
) -> None:
    state.with_keys()
    if has_archive:
        (state.images / stored.PATTERN.replace("*", "1")).touch()
    assert ("worker-0: loaded images imported" in goals_of(cluster, state)) is imports


@pytest.mark.parametrize(("workers", "awaited"), [(1, []), (2, ["worker-0", "worker-1"])])
def test_an_add_on_with_pods_waits_for_the_nodes_if_there_are_several(
    state: TemporaryState, workers: int, awaited: list[str]
) -> None:
    goals = goals_of(topology.parse(sizes.sized(DOCUMENT, 1, workers)), state)
    assert goals[applied(table.DNS)].prefers == tuple(f"{name}: node Ready" for name in awaited)
    without_pods = [addon for addon in table.ADDONS.values() if not addon.has_pods]
    assert {goals[applied(addon)].prefers for addon in without_pods} == {()}


@pytest.mark.parametrize("has_dns", [False, True])
def test_only_the_last_add_ons_wait_for_the_service_of_dns(state: TemporaryState, has_dns: bool) -> None:
    goals = goals_of(replace(SMALL, left_out=frozenset(() if has_dns else {"dns"})), state)
    present = [addon for addon in table.ADDONS.values() if applied(addon) in goals]
    waiting = [addon for addon in present if goals[applied(addon)].after == DNS_SERVICE]
    assert waiting == [addon for addon in present if has_dns and addon.step is steps.CLUSTER_DNS]
    assert (DNS_SERVICE in goals, table.DNS in present) == (has_dns, has_dns)
    assert goals[HANDED_OVER].after == applied(present[-1])


def test_a_plan_without_add_ons_hands_nothing_over(state: TemporaryState) -> None:
    goals = Goals(Up(SMALL, state, [steps.ETCD]), Mock()).all()
    assert [(goal.name, goal.stage) for goal in goals] == [
        ("controller-0: etcd member healthy", "etcd is healthy")
    ]


# -- the plan ----------------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("cluster", "pullers"),
    [(SMALL, ["kubelet"]), (CONTAINERD, ["containerd"])],
    ids=["embedded", "containerd"],
)
def test_only_the_unit_that_pulls_images_gets_the_users_proxy(
    state: TemporaryState, monkeypatch: pytest.MonkeyPatch, cluster: Topology, pullers: list[str]
) -> None:
    monkeypatch.setenv("HTTPS_PROXY", "http://192.0.2.1:3128")
    plan = Plan(with_network(cluster, outside="machine"), state)
    units = [unit for host in (*cluster.by_role("balancer"), WORKER) for unit in plan.units(host)]
    assert [unit.name for unit in units if "HTTPS_PROXY" in unit.environment] == pullers


def test_ingress_has_host_ports_only_on_machines(state: TemporaryState) -> None:
    plans = (Plan(each, state) for each in (SMALL, topology.parse(machines.DOCUMENT)))
    assert [plan.addon_values_with("")["INGRESS_PORTS"] for plan in plans] == [
        "[]",
        addons.INGRESS_HOST_PORTS,
    ]


def test_an_object_of_the_users_add_on_is_left_out_of_ours(state: TemporaryState) -> None:
    state.with_keys()
    first, *others = Plan(SMALL, state).addon(table.DNS.name)
    Folders(SMALL, state).write("mine.yaml", yamldoc.write(first))
    assert Plan(SMALL, state).addon(table.DNS.name) == others


def test_the_report_counts_renewed_certificates_and_has_no_empty_warning(state: TemporaryState) -> None:
    state.with_keys()
    Plan(SMALL, state).make_certificates(Lines())
    Plan(SMALL, state).make_certificates(report := Lines())
    assert [line.partition(", ")[2] for line in report.details] == ["files created or renewed: 0"]
    assert report.lines == []


# -- waits and refusals ------------------------------------------------------------------------------------


def test_static_pods_get_a_longer_timeout() -> None:
    assert (up.default_timeout(SMALL), up.default_timeout(PODS)) == (90, 300)


@pytest.mark.parametrize(("cluster", "order"), [(SMALL, ["late", "early"]), (PODS, ["early", "late"])])
def test_with_static_pods_the_goals_that_need_no_api_come_first(
    state: TemporaryState, cluster: Topology, order: list[str]
) -> None:
    goals = [Goal("late", lambda: None), Goal("early", lambda: None, early=True)]
    assert not BringUp(Plan(cluster, state), report := Lines()).pursue(goals)
    assert report.lines == order


def test_a_missed_early_goal_ends_the_wait_for_static_pods(state: TemporaryState) -> None:
    goals = [Goal("late", lambda: None), Goal("early", lambda: "no image", early=True)]
    missed = BringUp(Plan(PODS, state), report := Lines(), timeout=0).pursue(goals)
    assert ([(each.goal.name, each.problem) for each in missed], report.lines) == (
        [("early", "no image")],
        [],
    )


# -- the machine and the hosts' files ----------------------------------------------------------------------


@pytest.mark.parametrize(
    ("route", "ranges"),
    [
        ({"dst": "10.200.3.0/24"}, ["network.pods"]),
        ({"dst": "10.200.3.0/24", "type": "unicast"}, ["network.pods"]),
        ({"dst": "10.200.3.1", "type": "local"}, []),
        ({"dst": "10.200.3.0/24", "type": "blackhole"}, []),
        ({"dst": "default"}, []),
        ({"dst": "192.168.0.0/16"}, []),
    ],
)
def test_only_a_route_to_another_network_overlaps(route: dict[str, str], ranges: list[str]) -> None:
    assert [line.split()[0] for line in doctor.overlaps(SMALL, [route, route])] == ranges


@pytest.mark.parametrize(
    ("said", "ok", "fatal", "text"),
    [
        ("containerd (a build without a version)", True, True, "of unknown version"),
        ("containerd 1.5.18", False, True, "1.5.18 does not serve CRI v1"),
        ("containerd 1.6", False, False, "1.6 can lose the last lines"),
        ("containerd 1.7", True, True, "1.7, CNI plugins"),
    ],
)
def test_the_version_of_containerd_decides_its_result(said: str, ok: bool, fatal: bool, text: str) -> None:
    found = doctor.containerd(said)
    assert (found.ok, found.fatal, found.text[: len(text)]) == (ok, fatal, text)


def test_a_processor_without_a_seccomp_profile_filters_no_calls(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(platform, "machine", lambda: "riscv64")
    assert not doctor.filters_calls()


def test_only_a_certificate_that_a_host_has_and_that_differs_is_outdated(tmp_path: Path) -> None:
    (source := tmp_path / "new.pem").write_text("new")
    source.chmod(0o640)
    (root := tmp_path / "host").mkdir()
    (root / "same.pem").write_text("new")
    (root / "old.pem").write_text("old")
    files = dict.fromkeys(("/same.pem", "/old.pem", "/absent.pem"), source)
    assert renewal.outdated(root, files) == {"/old.pem": (b"new", 0o640)}


@pytest.mark.parametrize(
    ("argument", "uses"),
    [
        ("--cert=/pki/a.pem", True),
        ("--config=/etc/names-it", True),
        ("--config=/etc/other", False),
        ("--folder=/etc/", False),
        ("--log=/var/names-it", False),
    ],
)
def test_a_unit_uses_a_file_through_a_flag_or_a_configuration(
    tmp_path: Path, argument: str, uses: bool
) -> None:
    for name, text in (("etc/names-it", "/pki/a.pem"), ("etc/other", ""), ("var/names-it", "/pki/a.pem")):
        (tmp_path / name).parent.mkdir(exist_ok=True)
        (tmp_path / name).write_text(text)
    unit = Unit(name="daemon", program="/bin/daemon", arguments=("--also=/etc/other", argument))
    assert renewal.users(tmp_path, [unit], ["/pki/b.pem", "/pki/a.pem"]) == ["daemon"] * uses


@pytest.mark.parametrize("has_our_file", [False, True])
def test_a_registry_whose_folder_has_only_a_certificate_was_set_up_by_hand(
    tmp_path: Path, has_our_file: bool
) -> None:
    name = "example.org"
    (folder := tmp_path / registries.CERTS_D[1:] / name).mkdir(parents=True)
    if has_our_file:
        (folder / "hosts.toml").write_text(registries.hosts_toml(Registry(name=name)))
    (folder / "ca.crt").touch()
    assert registries.by_hand(name, tmp_path) is not has_our_file
