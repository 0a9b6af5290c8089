"""The control plane as static pods: manifests that kubelets accept, with the command lines of the units."""

from __future__ import annotations

import datetime
import subprocess
import sys
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any, cast

import pytest
import yaml

from deploy.access.control import Control
from deploy.access.goals import Goal, Reporter
from deploy.bringup import renewal
from deploy.bringup.plan import Plan
from deploy.bringup.up import BringUp
from deploy.hosts import staticpods
from deploy.hosts.files import write_files
from deploy.images import python
from deploy.images.standard import DAEMONS_PROGRAMS
from deploy.plan import configs
from deploy.plan.configs import Machine
from deploy.plan.state import State
from deploy.plan.units import Unit, static_units, unit_names, units_for
from deploy.systemd import REAL_NAMES
from deploy.topology import TOPOLOGIES, Topology, TopologyError, UnitOverride, load
from deploy.topology.fields import UNITS
from kubelet.pods.static import static_pod
from pki import layout
from pki.clock import utc_now
from tests.deploy.fakesupervisor import Supervisor

pytestmark = pytest.mark.medium

TOPOLOGY = load(TOPOLOGIES / "lab.yaml")
PODS = replace(TOPOLOGY, control_plane="pods")
MACHINE = Machine(restrict_oom=True)
HOST = PODS.host("controller-1")


def manifests(topology: Topology = PODS) -> dict[str, dict[str, Any]]:
    found = staticpods.manifests(topology, HOST, "an/image:1", MACHINE)
    return {path: yaml.safe_load(content) for path, (content, _) in found.items()}


def test_controllers_are_nodes() -> None:
    for network in (PODS.network, replace(PODS.network, pod_network="overlay")):
        topology = replace(PODS, network=network)
        assert unit_names(topology, HOST) == unit_names(topology, topology.host("worker-0"))
    assert [host.name for host in PODS.nodes if host.role == "controller"] == [
        "controller-0",
        "controller-1",
        "controller-2",
    ]
    assert staticpods.manifests(TOPOLOGY, HOST, "an/image:1", MACHINE) == {}
    written = configs.files_for(PODS, HOST, MACHINE)["/etc/kubernetes/kubelet-config.yaml"]
    assert yaml.safe_load(written)["registerWithTaints"][0]["effect"] == "NoSchedule"


def test_every_file_of_a_controller_with_a_kubelet_is_provided(tmp_path: Path) -> None:
    inventory = layout.generate(tmp_path, PODS.cluster_names())
    provided = {*configs.files_for(PODS, HOST, MACHINE), *inventory.host_files(HOST.name)}
    named = [
        argument.rpartition("=")[2]
        for unit in units_for(PODS, HOST, cgroup_root="/x")
        for argument in unit.argv
    ]
    assert {path for path in named if path.startswith("/etc/")} <= provided
    assert {"/etc/kubernetes/pki/kubelet.pem", "/etc/kubernetes/pki/apiserver.pem"} <= provided


def test_kubelets_accept_the_manifests_and_the_pods_do_what_the_units_do() -> None:
    units = {unit.name: unit for unit in units_for(TOPOLOGY, HOST, cgroup_root="")}
    found = manifests()
    assert len(found) == len(units) == 7
    for name, unit in units.items():
        path = staticpods.manifest_path(name)
        pod, _ = static_pod(yaml.safe_dump(found[path]).encode(), Path(path).name, HOST.name)
        [container] = pod["spec"]["containers"]
        assert container["command"] == [REAL_NAMES[name], *unit.argv]
        assert DAEMONS_PROGRAMS[REAL_NAMES[name]] == unit.package
        assert (pod["spec"]["hostNetwork"], pod["spec"]["priorityClassName"]) == (
            True,
            "system-node-critical",
        )
        assert pod["metadata"]["labels"] == {"component": container["name"], "tier": "control-plane"}


def test_pods_see_every_file_that_their_flags_name() -> None:
    for path, pod in manifests().items():
        [container] = pod["spec"]["containers"]
        seen = tuple(f"{mount['mountPath']}/" for mount in container["volumeMounts"])
        named = [word.rpartition("=")[2] for word in container["command"][1:]]
        files = [f"{word}/" for word in named if word.startswith(("/etc/", "/var/", "/run/"))]
        assert files, path
        assert [file for file in files if not file.startswith(seen)] == [], path


@pytest.mark.parametrize(
    ("override", "message"),
    [
        (UnitOverride("/usr/bin/etcd"), r"units\.etcdlite\.exec: cannot be used with `controlPlane: pods`"),
        (
            UnitOverride(flags={"data-dir": "/var/elsewhere"}),
            r"units\.etcdlite\.flags\.data-dir: its static pod",
        ),
    ],
)
def test_refused_by_name(override: UnitOverride, message: str) -> None:
    with pytest.raises(TopologyError, match=message):
        manifests(replace(PODS, units={"etcdlite": override}))


def test_a_host_keeps_edited_manifests_while_it_has_static_pods(tmp_path: Path) -> None:
    wanted = staticpods.manifests(PODS, HOST, "an/image:1", MACHINE)
    staticpods.write_missing(tmp_path, wanted)
    edited, removed = (tmp_path / path.lstrip("/") for path in list(wanted)[:2])
    other = edited.with_name("of-a-user.yaml")
    edited.write_text("edited")
    other.write_text("other")
    removed.unlink()
    staticpods.write_missing(tmp_path, wanted)
    assert (edited.read_text(), removed.exists()) == ("edited", True)
    staticpods.prepare(tmp_path, wanted)
    assert (tmp_path / "var-lib/etcd").stat().st_mode & 0o777 == 0o700
    assert (edited.exists(), removed.exists(), other.exists()) == (True, True, True)
    staticpods.prepare(tmp_path, staticpods.manifests(PODS, HOST, "an/image:2", MACHINE))
    assert (edited.exists(), removed.exists(), other.exists()) == (True, False, True)
    staticpods.prepare(tmp_path, {})
    assert list(edited.parent.iterdir()) == [other]


def test_a_new_certificate_replaces_the_pod(tmp_path: Path) -> None:
    wanted = staticpods.manifests(PODS, HOST, "an/image:1", MACHINE)
    staticpods.write_missing(tmp_path, wanted)
    path = staticpods.manifest_path("apiserver")
    place = tmp_path / path.lstrip("/")
    staticpods.restart(tmp_path, ["apiserver"], "abc")
    pods = [static_pod(content, "x.yaml", "n")[0] for content in (wanted[path][0], place.read_bytes())]
    assert pods[0]["metadata"]["uid"] != pods[1]["metadata"]["uid"]
    assert pods[0]["spec"] == pods[1]["spec"]


def test_renewed_certificates_reach_units_and_static_pods(tmp_path: Path) -> None:
    run, root = Plan(PODS, State("lab", tmp_path / "state")), tmp_path / "root"
    old = utc_now() - datetime.timedelta(days=362)
    inventory = layout.generate(run.state.root, PODS.cluster_names(), now=old)
    write_files(root, run.files(HOST, MACHINE) | run.manifests(HOST))
    static, supervisor = static_units(PODS, HOST), Supervisor()

    def renew() -> list[str]:
        files = inventory.host_files(HOST.name)
        return renewal.renew(cast(Control, supervisor), root, run.units(HOST), files, static)

    assert renew() == []
    before = (root / staticpods.manifest_path("etcdlite").lstrip("/")).read_bytes()
    layout.generate(run.state.root, PODS.cluster_names())
    assert renew() == ["kubelet", "kubeproxy", *UNITS["controller"]]
    assert "stop etcdlite" not in supervisor.asked
    assert (root / staticpods.manifest_path("etcdlite").lstrip("/")).read_bytes() != before
    assert renew() == []


def test_daemons_are_found_by_their_network_and_command() -> None:
    unit = Unit(name="scheduler", package="code")
    with subprocess.Popen(
        [sys.executable, "-m", "code"], stdin=subprocess.PIPE, stderr=subprocess.DEVNULL
    ) as one:
        assert ("scheduler", one.pid) in list(staticpods.processes(one.pid, [unit]))
        assert list(staticpods.processes(one.pid, [Unit(name="addonmanager", package="cod")])) == []


def test_a_program_of_the_image_has_the_real_name_and_is_found(tmp_path: Path) -> None:
    program, module = python.named_entries({"kube-controller-manager": "waiting"})
    assert program.content is not None and module.source is not None
    (tmp_path / "program").write_bytes(program.content)
    (tmp_path / "proctitle.py").write_bytes(module.source.read_bytes())
    (tmp_path / "waiting.py").write_text("import sys; print(sys.argv[1:], flush=True); sys.stdin.read()")
    command = [sys.executable, str(tmp_path / "program"), "--v=2"]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as one:
        assert one.stdout is not None and one.stdout.readline() == "['--v=2']\n"
        assert Path(f"/proc/{one.pid}/comm").read_text() == "kube-controller\n"
        found = staticpods.processes(one.pid, [Unit(name="controllers", package="controllers")])
        assert ("controllers", one.pid) in list(found)


def test_goals_that_need_the_api_wait_for_it(tmp_path: Path) -> None:
    asked: list[str] = []

    def probe(name: str) -> str | None:
        asked.append(name)
        return "not yet" if asked.count(name) < 3 else None

    goals = [Goal(name, partial(probe, name), early=name == "image") for name in ("api", "image")]
    assert not BringUp(Plan(PODS, State("lab", tmp_path)), Reporter()).pursue(goals)
    assert asked == ["image"] * 3 + ["api"] * 3
    missed = BringUp(Plan(PODS, State("lab", tmp_path)), Reporter(), timeout=0).pursue(
        [replace(goals[1], probe=lambda: "absent"), goals[0]]
    )
    assert [one.problem for one in missed] == ["absent"]


def test_units_that_are_pods_cannot_be_stopped() -> None:
    with pytest.raises(ValueError, match=r"etcdlite is a static pod on controller-1.*/manifests/etcd\.yaml"):
        staticpods.refuse(PODS, HOST, "etcdlite")
    staticpods.refuse(TOPOLOGY, HOST, "etcdlite")
    staticpods.refuse(PODS, HOST, "kubelet")
