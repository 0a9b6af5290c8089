"""What `why` adds from the hosts to the rules' explanation."""

from __future__ import annotations

import pytest

from apimachinery.objects import Object
from kubeclient.resources import NODES
from tests.hardway.status.world import World
from tests.hardway.why import cluster

pytestmark = pytest.mark.medium

WORKER = "worker-0"


def titles(found: Object) -> list[str]:
    return [step["title"] for step in found["chain"]]


def silence_kubelet(world: World) -> None:
    world.api.objects[0] = cluster.made(NODES, WORKER, status=cluster.conditions(Ready="Unknown"))


def test_a_silent_node_gets_its_cause_and_the_log_of_its_kubelet(world: World) -> None:
    silence_kubelet(world)
    for host in world.hosts.values():
        host.write_log("kubelet", f"the last words on {host.host}")
    world.hosts[WORKER].stop_unit("kubeproxy")
    assert len(titles(world.why(f"node/{WORKER}"))) == 1  # the proxy cannot silence a node
    world.hosts[WORKER].stop_unit("kubelet")
    found = world.why(f"node/{WORKER}")
    assert titles(found)[1:] == ["On worker-0, kubelet does not run (its state is stopped)"]
    assert found["logs"] == {"kubelet on worker-0": ["the last words on worker-0"]}
    world.hosts[WORKER].go_down()
    found = world.why(f"node/{WORKER}")
    assert (titles(found)[1:], found["notes"]) == (
        ["On worker-0, the host is down (host worker-0 is not up)"],
        [],
    )


def test_an_alarm_of_etcd_silences_a_node(world: World) -> None:
    silence_kubelet(world)
    world.members["controller-0"]["errors"] = ["alarm:NOSPACE"]
    assert titles(world.why(f"node/{WORKER}"))[1].endswith("etcd is not working: 4 KiB; alarm:NOSPACE")
    world.hosts[WORKER].inspection = "too old"
    found = world.why(f"node/{WORKER}")
    assert (len(titles(found)), found["notes"]) == (1, ["worker-0 could not be looked at: too old."])


def test_the_problem_of_another_host_is_a_note(world: World) -> None:
    world.hosts["controller-0"].stop_unit("scheduler")
    found = world.why(f"node/{WORKER}")
    note = "On controller-0, kube-scheduler does not run (its state is stopped); see `hardway status`."
    assert (found["state"], found["notes"]) == ("healthy", [note])


def test_the_status_of_a_pod_is_outdated_without_its_kubelet(world: World) -> None:
    status = cluster.container(ready=True, restartCount=0, state={"running": {}}) | cluster.conditions(
        Ready="True"
    )
    world.api.objects.append(cluster.pod(status | {"podIP": "10.200.0.2"}, nodeName=WORKER))
    world.hosts[WORKER].stop_unit("kubeproxy")
    assert world.why("pod/web")["state"] == "healthy"
    world.hosts[WORKER].stop_unit("containerd")
    assert titles(world.why("pod/web")) == ["On worker-0, containerd does not run (its state is stopped)"]
    world.hosts[WORKER].go_down()
    assert "the host is down" in titles(world.why("pod/web"))[0]
