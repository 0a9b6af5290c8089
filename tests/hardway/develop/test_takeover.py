"""`debug` leads the work to one instance of a daemon, and leaves the cluster as it was before."""

from __future__ import annotations

import contextlib
import itertools
import shutil
import subprocess
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from apimachinery import objects as o
from componentbase import wellknown
from deploy.hosts import staticpods
from hardway.develop import taints
from hardway.develop.takeover import BALANCER_CONFIG, NODE_LEASES, Takeover, extra_flags
from hardway.probes import placement
from pki import layout
from tests.hardway.status.servers import serving, tls
from tests.hardway.supervisors import MemoryPlan, running, sized
from tests.support import memoryapi

pytestmark = pytest.mark.medium
LARGE, SMALL, WITH_PODS = sized(3, 2), sized(1, 2), sized(1, 1, controlPlane="pods")
CONTROLLERS = [f"controller-{number}" for number in range(3)]
NODES, OWN_TAINT = "/api/v1/nodes", {"key": "mine", "effect": "NoSchedule"}


def take_over(plan: MemoryPlan, host: str, name: str) -> Takeover:
    takeover = Takeover(plan, placement.find(plan, name, plan.topology.host(host))[0])
    takeover.begin()
    return takeover


@pytest.fixture(scope="module")
def keys(tmp_path_factory: pytest.TempPathFactory) -> Path:
    layout.generate(folder := tmp_path_factory.mktemp("keys"), LARGE.cluster_names())
    return folder


@pytest.fixture
def plan(tmp_path: Path, keys: Path) -> MemoryPlan:
    made = running(LARGE, tmp_path)
    (made.state.root / "pki").symlink_to(keys / "pki")
    made.change("balancer", "haproxy", arguments=("-f", "/etc/haproxy/haproxy.cfg"))
    return made


@pytest.fixture
def server() -> Iterator[memoryapi.Server]:
    with memoryapi.serving() as made:
        for name in ("worker-0", "worker-1", "worker-2"):
            made.create(NODES, {"metadata": {"name": name}})
            own = [OWN_TAINT] if name == "worker-2" else None
            made.call("PATCH", f"{NODES}/{name}", {"spec": {"taints": own}})
        yield made


def taint_keys(server: memoryapi.Server) -> list[list[str]]:
    return [[each["key"] for each in node["spec"].get("taints", ())] for node in server.named(NODES).values()]


@pytest.mark.parametrize(
    ("host", "name", "stopped", "flags"),
    [
        ("controller-1", "scheduler", CONTROLLERS, ["--leader-elect=false"]),
        ("controller-1", "metricsserver", CONTROLLERS, []),
        ("controller-1", "etcdlite", ["controller-1"], []),
        ("worker-1", "kubeproxy", ["worker-1"], []),
    ],
)
def test_the_instances_that_would_take_the_work_stop_until_the_end(
    plan: MemoryPlan, server: memoryapi.Server, host: str, name: str, stopped: list[str], flags: list[str]
) -> None:
    takeover = take_over(plan, host, name)
    takeover.maintain()
    assert plan.stopped() == plan.reserved() == [f"{each}/{name}" for each in stopped]
    takeover.end()
    takeover.wait_until_restored()
    assert (plan.stopped(), plan.reserved(), server.writes, extra_flags(name)) == ([], [], [], flags)


def test_the_balancer_sends_everything_to_the_debugged_api_server(plan: MemoryPlan) -> None:
    takeover = take_over(plan, "controller-1", "apiserver")
    config = (plan.state.host("balancer") / BALANCER_CONFIG[1:]).read_text()
    assert [name for name in CONTROLLERS if LARGE.host(name).address in config] == ["controller-1"]
    assert plan.journal[3:] == ["TERM balancer/haproxy", "start balancer/haproxy"]
    assert plan.hosts["balancer"].requests["start"]["arguments"] == ["-f", BALANCER_CONFIG]
    assert "balancer/haproxy" in plan.reserved()
    assert extra_flags("apiserver") == ["--disable-http2-serving=true"]
    takeover.end()
    takeover.wait_until_restored()
    assert (plan.stopped(), plan.reserved()) == ([], [])


@pytest.mark.parametrize(("controllers", "balancer"), [(1, "running"), (3, "stopped"), (3, None)])
def test_a_balancer_without_a_choice_or_a_process_is_left_alone(
    tmp_path: Path, controllers: int, balancer: str | None
) -> None:
    plan = running(LARGE if controllers == 3 else SMALL, tmp_path)
    if balancer:
        plan.hosts["balancer"].entries["haproxy"]["state"] = balancer
    else:
        plan.hosts["balancer"].entries.clear()
    take_over(plan, "controller-0", "apiserver").end()
    assert plan.journal == [f"TERM {name}/apiserver" for name in CONTROLLERS[:controllers]]


@pytest.mark.parametrize("slow", [{"state": "waiting"}, {"reserved": True}])
def test_the_end_waits_for_each_unit_that_ran_before(plan: MemoryPlan, slow: dict[str, object]) -> None:
    plan.hosts["controller-0"].entries["addonmanager"]["state"] = "stopped"
    takeover, host = take_over(plan, "controller-1", "addonmanager"), plan.hosts["controller-2"]
    host.after_start, looks = slow, itertools.count()
    takeover.end()
    entry = host.entries["addonmanager"]
    host.on_request = lambda _: entry.update({"state": "running", "reserved": False} if next(looks) else {})
    takeover.wait_until_restored()
    assert (plan.stopped(), entry["reserved"]) == (["controller-0/addonmanager"], False)


def test_new_pods_prefer_the_node_of_a_debugged_kubelet(plan: MemoryPlan, server: memoryapi.Server) -> None:
    plan.hosts["controller-0"].is_down, key = True, "debug.hardway.dev/worker-0"
    server.create(NODE_LEASES, {"metadata": {"name": "worker-0"}, "spec": {}})
    takeover = take_over(plan, "worker-0", "kubelet")
    assert taint_keys(server) == [[], [key], ["mine", key]]
    assert plan.hosts["controller-1"].reservations["kubelet on worker-0"][-1] == "worker-0"
    server.call("PATCH", f"{NODES}/worker-1", {"spec": {"taints": None}})
    server.writes.clear()
    takeover.maintain()
    assert taint_keys(server) == [[], [key], ["mine", key]]
    assert [write for write in server.writes if "/nodes/" in write] == [f"PATCH {NODES}/worker-1"]
    takeover.end()
    assert (taint_keys(server), plan.reserved()) == ([[], [], ["mine"]], [])


def test_no_node_is_tainted_without_a_controller_to_undo_it(
    plan: MemoryPlan, server: memoryapi.Server
) -> None:
    for name in CONTROLLERS:
        plan.hosts[name].is_down = True
    server.create(NODE_LEASES, {"metadata": {"name": "worker-0"}, "spec": {}})
    take_over(plan, "worker-0", "kubelet").maintain()
    assert taint_keys(server) == [[], [], ["mine"]]


@pytest.mark.parametrize(("age", "is_renewed"), [(14, False), (16, True)])
def test_the_lease_of_a_paused_kubelet_is_renewed(
    plan: MemoryPlan, server: memoryapi.Server, age: int, is_renewed: bool
) -> None:
    then = o.format_micro_time(time.time() - age)
    server.create(NODE_LEASES, {"metadata": {"name": "worker-0"}, "spec": {"renewTime": then}})
    take_over(plan, "worker-0", "kubelet").maintain()
    assert (server.find(f"{NODE_LEASES}/worker-0")["spec"]["renewTime"] > then) == is_renewed


def test_a_controller_keeps_trying_to_remove_the_taints(plan: MemoryPlan, server: memoryapi.Server) -> None:
    taints.set_preference(server.api, "worker-0", wanted=True)
    server.fail("PATCH", 409, times=3)
    taints.main(str(plan.state.kubeconfig), "worker-0")
    assert taint_keys(server) == [[], [], ["mine"]]
    server.fail("GET", 500, times=10)
    server.on_sleep = lambda: time.monotonic.__self__.advance(1000)  # the virtual clock
    with pytest.raises(SystemExit, match="worker-0 was not removed"):
        taints.main(str(plan.state.kubeconfig), "worker-0")


@pytest.mark.parametrize(
    ("status", "asked"),
    [
        ({"header": {"member_id": "1"}, "leader": "2"}, ["controller-2"]),
        ({"header": {"member_id": "1"}, "leader": "1"}, []),
        ({"leader": "2"}, []),
    ],
)
def test_a_debugged_etcd_member_is_made_the_leader(
    plan: MemoryPlan, status: dict[str, object], asked: list[str]
) -> None:
    transfers: list[str] = []
    with contextlib.ExitStack() as stack:
        for name in CONTROLLERS[1:]:  # the first does not respond

            def respond(path: str, name: str = name) -> tuple[int, object]:
                transfers.extend([name] if path.endswith("/transfer-leadership") else [])
                return 200, status

            context = tls(plan.state.root / "pki" / name / "etcd-server.pem")
            plan.hosts[name].ports[wellknown.ETCD_PORT] = stack.enter_context(serving(respond, context))
        take_over(plan, "controller-1", "etcdlite").maintain()
    assert transfers == asked


class Kubelet(contextlib.ExitStack):
    """Runs a process with a static pod's name while the manifest exists. It acts at every second request."""

    def __init__(self, manifest: Path, program: Path) -> None:
        super().__init__()
        self.manifest, self.program, self.process, self._turns = manifest, program, None, itertools.count(1)
        program.symlink_to(str(shutil.which("sleep")))
        self.callback(self._stop)

    def _stop(self) -> None:
        if self.process:
            self.process.kill()
            self.process.wait()
        self.process = None

    def act(self, command: str = "") -> None:
        if command and (command != "pid" or next(self._turns) % 2):
            return
        if not self.manifest.exists():
            self._stop()
        elif not self.process:
            self.process = subprocess.Popen([self.program, "60"])


def test_a_static_pod_is_moved_aside_and_awaited_again(tmp_path: Path) -> None:
    plan, path = running(WITH_PODS, tmp_path), staticpods.manifest_path("addonmanager")
    host, root = plan.hosts["controller-0"], plan.state.host("controller-0")
    take_over(plan, "controller-0", "addonmanager")
    assert plan.reserved() == []  # the user has stopped this pod
    (manifest := root / path[1:]).write_text("the pod")
    with Kubelet(manifest, tmp_path / "kube-addon-manager") as kubelet:
        kubelet.act()
        host.on_request = kubelet.act
        takeover = take_over(plan, "controller-0", "addonmanager")
        move, aside, back = host.reservations["addonmanager"]
        assert (kubelet.process, move, back, plan.journal) == (None, "mv", path, [])
        takeover.end()
        (root / aside[1:]).rename(manifest)
        takeover.wait_until_restored()
        assert kubelet.process and manifest.read_text() == "the pod"
