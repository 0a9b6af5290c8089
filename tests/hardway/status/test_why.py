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


SSH = "-A INPUT -p tcp --dport 22 -j DROP\n"
NFT = "table inet fw {\n\tchain out {\n\t\ttcp dport 25 drop\n\t\ttcp dport 6443 reject\n\t}\n}\n"


@pytest.mark.parametrize(
    ("host", "facts", "named"),
    [
        (WORKER, {"iptables": f"{SSH}-A OUTPUT -p tcp --dport 6443 -j DROP"}, "--dport 6443 -j DROP"),
        (WORKER, {"nftables": NFT}, "inet fw drops packets (`tcp dport 6443 reject`)"),
        ("balancer", {"iptables": "-A INPUT -p tcp --dport 6443 -j DROP"}, "on balancer iptables drops"),
        (WORKER, {}, "a connection to the API at 10.240.0.30:6443 failed (timed out)"),
    ],
)
def test_a_node_that_cannot_reach_the_api(world: World, host: str, facts: Object, named: str) -> None:
    silence_kubelet(world)
    world.hosts[WORKER].outcomes[6443] = "timed out"
    world.hosts[WORKER].facts = {"iptables": SSH if facts else "", "nftables": ""}  # no rule for any Service
    world.hosts[host].facts |= facts
    assert named in titles(world.why(f"node/{WORKER}"))[-1]
    found = world.status()
    assert named in found["troubles"][0]["detail"]
    assert not any("restart kube-proxy" in fix for fix in found["fixes"].values())


def test_a_firewall_that_does_not_block_the_api_is_only_a_note(world: World) -> None:
    silence_kubelet(world)
    world.hosts[WORKER].facts = {"iptables": SSH}
    found = world.why(f"node/{WORKER}")
    assert len(titles(found)) == 1 and "--dport 22" in found["notes"][0]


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
