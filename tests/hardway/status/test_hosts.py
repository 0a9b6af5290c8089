"""What `status` and `why` say about hosts, units and nodes."""

from __future__ import annotations

import json
from dataclasses import replace
from typing import Any

import pytest

from apimachinery.columns import table
from apimachinery.objects import Object
from componentbase import wellknown
from deploy.access.unitstatus import Phase
from deploy.gateway.plan import REGISTRY_REPORT, REPORT
from kubeclient.resources import NODES, PODS
from tests.hardway.status.world import World
from tests.hardway.why import cluster

pytestmark = pytest.mark.medium

WORKER = "worker-0"


def unit_of(status: dict[str, Any], host: str, name: str | None) -> dict[str, Any]:
    (found,) = (each for each in status["units"] if (each["host"], each["unit"]) == (host, name))
    return dict(found)


def test_a_healthy_cluster(world: World) -> None:
    for name, namespace in (("a", "shop"), ("b", "default"), ("c", "shop")):
        pod = cluster.made(PODS, name, meta={"namespace": namespace}, spec={}, status={"phase": "Pending"})
        world.api.objects.append(pod)
    world.api.objects[0]["spec"] = {"podCIDR": "10.200.0.0/24"}
    world.hosts[WORKER].change("kubelet", seconds=12.3, restarts=2, last_exit="exit code 1")
    found = world.status()
    assert (found["code"], found["state"], found["cause"], found["warnings"]) == (0, "healthy", None, [])
    assert unit_of(found, WORKER, "kubelet") == {
        "host": WORKER,
        "address": "10.240.0.20",
        "unit": "kubelet",
        "state": "running",
        "uptime": "12s",
        "restarts": 2,
        "lastExit": "exit code 1",
    }
    assert unit_of(found, "router", "gateway")["state"] == "running"
    member = {
        "member": "controller-0",
        "id": "a",
        "role": "leader",
        "term": 2,
        "revision": 7,
        "size": "4 KiB",
    }
    assert found["members"] == [member]
    assert found["apiservers"] == [
        {"apiserver": "controller-0", "url": "https://10.240.0.10:6443", "state": "ready"}
    ]
    assert found["nodes"] == [{"node": WORKER, "state": "Ready", "podCIDR": "10.200.0.0/24"}]
    assert [(each["namespace"], each["phase"], each["count"]) for each in found["pods"]] == [
        ("default", "Pending", 1),
        ("shop", "Pending", 2),
    ]
    assert found["registry"][0]["state"] == "the gateway has not opened it"
    assert not {"leftOut", "services"} & set(found)
    assert world.text().startswith("HOST ")
    assert world.why(f"node/{WORKER}")["inspected"] == ["controller-0", WORKER, "balancer", "router"]


def test_a_cluster_that_is_down_is_not_asked(world: World) -> None:
    world.state.router_netns.unlink()
    for host in world.hosts.values():
        host.go_down()
    found = world.status()
    assert (found["code"], found["state"], found["cause"], found["fixes"]) == (3, "down", None, {})
    assert "members" not in found and world.api.asked == []
    assert unit_of(found, WORKER, None)["state"] == "down"
    assert world.text().endswith("\n\nCluster 'lab' is down.\n")
    assert [str(each) for each in world.inspector.api_problems()] == ["the cluster is down"]


def test_a_stopped_unit_is_named_with_the_command_that_starts_it(world: World) -> None:
    world.hosts[WORKER].write_log("kubeproxy", "an error of an earlier run")
    world.hosts[WORKER].stop_unit("kubeproxy")
    found, cause = world.status(), "worker-0: kube-proxy does not run (its state is stopped)"
    assert (found["code"], found["fixes"]) == (4, {cause: "Run `hardway start worker-0 kubeproxy`."})
    assert unit_of(found, WORKER, "kubeproxy")["uptime"] is None
    assert world.text().startswith(f"Cluster 'lab' is degraded: {cause}\n")


@pytest.mark.parametrize(
    "fields", [{"phase": Phase.STOPPED, "failed": True}, {"phase": Phase.WAITING, "failures": 1}]
)
def test_a_unit_that_has_exited_is_named_with_its_last_complaint(
    world: World, fields: dict[str, Any]
) -> None:
    world.hosts[WORKER].write_log("kubeproxy", "error: no file", "Usage:", "  --flag")
    world.hosts[WORKER].change("kubeproxy", state="x", pid=None, seconds=None, **fields)
    cause = "worker-0: kube-proxy does not run (its state is x): error: no file"
    assert world.status()["fixes"] == {cause: "Read `hardway logs worker-0 kubeproxy`."}


@pytest.mark.parametrize(("seconds", "state"), [(None, "waiting"), (1.0, "restarting")])
def test_a_crash_loop_is_named_once(world: World, seconds: float | None, state: str) -> None:
    host = world.hosts[WORKER]
    host.write_log("kubelet", "error: no key", *["starting"] * 5)
    host.crash("kubelet")
    if seconds:
        host.change("kubelet", phase=Phase.RUNNING, state="running", pid=7, seconds=seconds)
    host.stop_unit("kubeproxy")
    assert list(world.status()["fixes"].items()) == [
        (
            "worker-0: kubelet has exited 3 times in a row (exit code 1): starting",
            "hardway logs worker-0 kubelet",
        ),
        (
            "worker-0: kube-proxy does not run (its state is stopped)",
            "Run `hardway start worker-0 kubeproxy`.",
        ),
    ]
    title = world.why(f"node/{WORKER}")["cause"]["title"]
    assert title == f"On worker-0, kubelet does not run (its state is {state}): error: no key"


def test_a_crashing_gateway_degrades_the_cluster(world: World) -> None:
    world.hosts["router"].crash("gateway")
    found = world.status()
    assert (found["code"], found["cause"]) == (4, "router: gateway has exited 3 times in a row (exit code 1)")


def test_a_reserved_unit_degrades_the_cluster_without_a_fix(world: World) -> None:
    world.hosts[WORKER].stop_unit("kubeproxy")
    world.hosts[WORKER].change("kubeproxy", reserved=True)
    found = world.status()
    assert (found["code"], found["fixes"]) == (4, {})
    assert found["cause"] == "worker-0 10.240.0.20 kubeproxy stopped 0 is in use by `hardway debug`"


def test_a_metrics_server_that_is_left_out_need_not_run(world: World) -> None:
    world.hosts["controller-0"].stop_unit("metricsserver")
    assert world.status()["code"] == 4
    world.topology = replace(world.topology, left_out=frozenset({"metrics"}))
    found = world.status()
    assert (found["code"], [each["leftOut"] for each in found["leftOut"]]) == (0, ["metrics server"])
    assert "metricsserver" not in [each["unit"] for each in found["units"]]


def test_a_host_that_does_not_respond_is_not_called_down(world: World) -> None:
    world.hosts[WORKER].become_unreachable("it hangs")
    found = world.status()
    assert (found["code"], found["cause"]) == (4, "worker-0: the host could not be reached (it hangs)")
    assert (unit_of(found, WORKER, None)["state"], found["warnings"]) == ("unknown", [])
    assert "could not be reached" in world.why(f"node/{WORKER}")["cause"]["title"]
    world.hosts[WORKER].go_down()
    found = world.status()
    assert found["cause"] == "worker-0: the host is down (host worker-0 is not up)"
    assert "`hardway up` starts" in found["fixes"][found["cause"]]
    assert not any("/proxy/" in path for path in world.api.asked)


def test_a_failed_inspection_leaves_the_state_unknown(world: World) -> None:
    world.hosts[WORKER].inspection = "too old"
    found = world.status()
    cause = "worker-0: its routes and rules could not be inspected: too old"
    assert (found["code"], found["state"], found["cause"]) == (1, "unknown", cause)
    assert world.text().startswith(f"The state of cluster 'lab' is unknown: {cause}")


@pytest.mark.parametrize(
    ("name", "seconds", "fields", "argv", "problem"),
    [
        ("kube-proxy", 200, {"ports": [10256]}, (), ""),
        ("kube-proxy", 60, {}, (), ""),
        ("python", 60, {}, (), ""),
        ("python", 200, {}, (), "listens on no port; its unit runs the program python"),
        ("python", 200, {}, ("--policies-only",), ""),
        ("sleep", 60, {}, (), "listens on no port; its unit runs the program sleep"),
        ("sleep", 1, {}, (), ""),
        ("sleep", 60, {"session": 8}, (), ""),
        ("kube-proxy", 60, {"is_stopped": True}, (), "is paused by a signal"),
        ("kube-proxy", 60, {"is_stopped": True, "pid": 8}, (), ""),
    ],
)
def test_the_process_of_a_unit(
    world: World, name: str, seconds: float, fields: Object, argv: tuple[str, ...], problem: str
) -> None:
    host = world.hosts[WORKER]
    host.change("kubeproxy", pid=7, seconds=seconds)
    host.has_process(name, *argv)
    host.facts["processes"] = [{"pid": 7, "session": 7, "name": name, **fields}]
    assert list(world.status()["fixes"]) == [f"worker-0: kube-proxy {problem}"] * bool(problem)


@pytest.mark.parametrize(
    ("code", "problem"), [(200, ""), (401, ""), (500, "/healthz returned 500: [-]sync failed")]
)
def test_the_health_endpoint_of_a_running_unit(world: World, code: int, problem: str) -> None:
    response = code, "[+]ping ok\n[-]sync failed"
    world.listen(WORKER, wellknown.KUBELET_HEALTH_PORT, lambda path: response)
    fixes = {f"kubelet on worker-0: {problem}": "hardway logs worker-0 kubelet"} if problem else {}
    assert world.status()["fixes"] == fixes
    world.hosts[WORKER].stop_unit("kubelet")
    assert list(world.status()["fixes"]) == ["worker-0: kubelet does not run (its state is stopped)"]


def test_the_health_endpoint_of_a_static_pod(world: World) -> None:
    world.listen("controller-0", wellknown.SCHEDULER_PORT, lambda path: (500, "no"), "apiserver.pem")
    del world.hosts["controller-0"].statuses["scheduler"]
    assert world.status()["fixes"] == {}
    world.topology = replace(world.topology, control_plane="pods")
    assert list(world.status()["fixes"]) == ["scheduler on controller-0: /healthz returned 500: no"]


@pytest.mark.parametrize(
    ("status", "pod_network", "state", "problem"),
    [
        ({}, "routes", "NotReady", "NotReady"),
        (
            cluster.conditions("NetworkReady=false", Ready="False"),
            "routes",
            "NotReady",
            "NotReady: NetworkReady=false",
        ),
        (cluster.conditions("NetworkReady=false", Ready="False"), "none", "NotReady (no pod network)", ""),
        (cluster.conditions("PLEG", Ready="False"), "none", "NotReady", "NotReady: PLEG"),
        (
            cluster.conditions("ok", Ready="True", DiskPressure="True", MemoryPressure="False"),
            *("routes", "Ready,DiskPressure", "Ready,DiskPressure"),
        ),
    ],
)
def test_the_state_of_a_node(
    world: World, status: Object, pod_network: str, state: str, problem: str
) -> None:
    world.topology = replace(world.topology, network=replace(world.topology.network, pod_network=pod_network))
    world.api.objects[0] = cluster.made(NODES, WORKER, status=status)
    found = world.status()
    assert found["nodes"] == [{"node": WORKER, "state": state, "podCIDR": None}]
    assert found["fixes"] == ({f"worker-0 is {problem}": "hardway why node/worker-0"} if problem else {})


def test_a_kubelet_that_the_api_server_cannot_call(world: World) -> None:
    world.api.responses[f"/api/v1/nodes/{WORKER}/proxy/healthz"] = 503, {"message": "no route"}
    assert world.status()["cause"].endswith("so `logs` and `exec` fail: 503: no route")
    assert "no route" in world.why(f"node/{WORKER}")["cause"]["title"]


def test_the_first_line_has_the_cause_and_not_its_effects(world: World) -> None:
    world.api.objects[0] = cluster.made(NODES, WORKER, status=cluster.conditions(Ready="Unknown"))
    world.hosts[WORKER].outcome = "timed out"
    world.hosts[WORKER].stop_unit("kubelet")
    world.hosts["router"].stop_unit("gateway")
    names = [each["name"] for each in world.status()["troubles"] if each["name"] not in ("disk", "machine")]
    assert names == ["units", "units", "connection", "connection", "node", "DNS"]
    assert [step["daemon"] for step in world.why(f"node/{WORKER}")["chain"]][1:] == ["kubelet"]


def test_the_first_labs_have_no_kubeconfig(world: World) -> None:
    world.state.kubeconfig.unlink()
    world.hosts[WORKER].stop_unit("kubelet")
    assert list(world.status()["fixes"]) == [
        "worker-0: kubelet does not run (its state is stopped)",
        "there is no kubeconfig yet, as in the first labs or chapters",
    ]


@pytest.mark.parametrize(("problem", "state"), [("", "open"), ("the port is taken", "the port is taken")])
def test_what_the_gateway_reports(world: World, problem: str, state: str) -> None:
    folder, name = world.state.host("router") / "var-lib", world.topology.local_registry_name
    folder.mkdir(parents=True)
    forward = {"service": "default/web", "kind": "NodePort", "url": "http://x", "problem": "", "pods": 1}
    for path, content in ((REPORT, [forward]), (REGISTRY_REPORT, {"name": name, "problem": problem})):
        (folder / path.rpartition("/")[2]).write_text(json.dumps(content))
    found = world.status()
    assert found["registry"] == [{"registry": name, "state": state}]
    assert [each["onThisMachine"] for each in found["services"]] == ["http://x"]


def test_a_column_is_as_wide_as_its_longest_cell() -> None:
    assert table(("A", "B"), [("long", 1)]).splitlines() == ["A      B", "long   1"]
