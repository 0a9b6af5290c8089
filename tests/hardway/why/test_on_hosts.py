"""Which checks on the hosts `why` chooses for an object, and what it takes from them."""

from __future__ import annotations

from dataclasses import replace
from typing import Any
from unittest.mock import Mock

import pytest

from apimachinery import objects as o
from deploy.bringup.finding import Finding, Topic
from deploy.hosts.inspection import NO_SUCH_NAME, NOT_TRIED, OK, TIMED_OUT
from hardway.probes import daemons
from hardway.probes.connections import Connection
from hardway.why import components as by
from hardway.why import hosts
from hardway.why.chain import Explanation, Log, Ref, Step
from hardway.why.pods import ENDS_IN_ERROR
from hardway.why.services import PING, UNDECLARED
from tests.hardway.probes.objects import (
    CLIENT,
    FAR,
    NODE_0,
    NODE_1,
    TOPOLOGY,
    changed,
    deny,
    service,
)
from tests.hardway.probes.observations import (
    DENIED,
    WORLD,
    let_hosts_respond,
    observation,
)

DNS = service("dns", TOPOLOGY.network.cluster_dns)
NODE = {"apiVersion": "v1", "kind": "Node", **WORLD.nodes[1]}
POD = {"apiVersion": "v1", "kind": "Pod", **FAR}
SERVICE = {"apiVersion": "v1", "kind": "Service", **WORLD.services[1]}
POLICY = {"apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy", **deny("far")}
NO_KUBELET = daemons.not_running(NODE_1, "kubelet", "stopped")
NO_PROXY = daemons.not_running(NODE_1, "kubeproxy", "stopped")
OFF = Finding(Topic.HOST, NODE_1, "it is off")
SILENT = Step(NODE, "silent", by.NODE_HEALTH, silent="kubelet")
STARTING = Step(POD, "starting", by.STARTING)


def workload(kind: str, version: str, selector: Any) -> Any:
    meta = {"namespace": "default", "name": "w"}
    return {"apiVersion": version, "kind": kind, "metadata": meta, "spec": {"selector": selector}}


def checked(obj: Any, *chain: Step, found: Any = (), log: str = "", notes: Any = ()) -> Explanation:
    inspector = Mock(topology=TOPOLOGY, survey=lambda *_: (list(found), observation()), api_problems=list)
    api = Mock(date=100, text=lambda path: log)
    return hosts.check(inspector, api, Explanation(obj, list(chain), list(notes)), [Ref.to(obj)])


@pytest.mark.parametrize(
    ("last", "found", "cause"),
    [
        (SILENT, NO_KUBELET, "kubelet does not run"),
        (SILENT, OFF, "it is off"),
        (SILENT, NO_PROXY, "silent"),
        (SILENT, replace(OFF, topic=Topic.ROUTE), "silent"),
        (SILENT, replace(OFF, unit="kubeproxy"), "silent"),
        (SILENT, replace(OFF, host=NODE_0), "silent"),
        (SILENT, Finding(Topic.CONNECTION, "", f"no way to {NODE_1}"), "No way to"),
        (replace(SILENT, silent=""), OFF, "silent"),
        (STARTING, NO_KUBELET, "kubelet does not run"),
        (STARTING, replace(OFF, topic=Topic.POD_RANGE), "it is off"),
        (STARTING, replace(OFF, fatal=False), "starting"),
        (STARTING, NO_PROXY, "starting"),
        (replace(STARTING, field="volumes"), NO_KUBELET, "starting"),
        (replace(STARTING, by=by.IMAGES), NO_KUBELET, "starting"),
    ],
)
def test_a_host_explains_a_silent_node_or_a_pod_that_does_not_start(
    last: Step, found: Finding, cause: str
) -> None:
    assert cause in checked(last.obj, last, found=[found]).chain[-1].title


def test_a_harmless_finding_of_a_node_is_a_note() -> None:
    explanation = checked(NODE, found=[replace(OFF, fatal=False, topic=Topic.ROUTE), NO_PROXY])
    assert "kube-proxy does not run" in explanation.chain[-1].title
    assert explanation.notes == ["On worker-1, it is off; see `hardway status`."]


def test_a_note_about_ping_goes_when_a_fault_is_found() -> None:
    assert checked(SERVICE, Step(SERVICE, "broken", by.SLICES), notes=[PING, "other"]).notes == ["other"]


def test_a_real_connection_replaces_the_guess_about_a_port(monkeypatch: pytest.MonkeyPatch) -> None:
    let_hosts_respond(monkeypatch, WORLD, lambda _: OK)
    explanation = checked(SERVICE, notes=[UNDECLARED, PING])
    assert (explanation.state, explanation.notes) == ("healthy", [PING])
    assert explanation.checked == ["TCP to 1 pod", "TCP to its cluster IP from 2 pods"]


@pytest.mark.parametrize(
    ("obj", "far", "is_tried"),
    [
        (POD, FAR, True),
        (workload("Deployment", "apps/v1", {"matchLabels": {"app": "far"}}), FAR, True),
        (workload("ReplicationController", "v1", {"app": "far"}), FAR, True),
        (workload("ReplicationController", "v1", {"app": "x"}), FAR, False),
        (workload("Deployment", "example.com/v1", {"matchLabels": {"app": "far"}}), FAR, False),
        (POD, changed(FAR, metadata={"namespace": "shop"}), False),
        (POD, changed(FAR, metadata={"deletionTimestamp": o.format_time(1)}), False),
        (POD, changed(FAR, status={"phase": "Pending"}), False),
        (POD, changed(FAR, status={"podIP": ""}), False),
    ],
)
def test_which_pods_are_tried(monkeypatch: pytest.MonkeyPatch, obj: Any, far: Any, is_tried: bool) -> None:
    sent: list[Connection] = []
    objects = replace(WORLD, pods=[CLIENT, far], services=[*WORLD.services, DNS])
    let_hosts_respond(monkeypatch, objects, lambda each: sent.append(each) or OK)
    explanation = checked(obj)
    assert [(each.source.pod, each.port) for each in sent] == [
        ("default/client", 9),
        ("default/far", 53),
    ] * is_tried
    assert list(explanation.checked) == ["DNS from 1 pod"] * is_tried
    assert (
        list(explanation.unchecked)
        == ["Service far", "Service names", "the application's behaviour"] * is_tried
    )


@pytest.mark.parametrize(
    ("objects", "sources"),
    [
        (DENIED, []),
        (replace(WORLD, pods=[CLIENT, changed(FAR, spec={"hostNetwork": True})]), []),
        (WORLD, ["default/client"]),
    ],
)
def test_no_connection_goes_to_an_isolated_pod_or_a_node(
    monkeypatch: pytest.MonkeyPatch, objects: Any, sources: Any
) -> None:
    sent: list[Connection] = []
    let_hosts_respond(monkeypatch, objects, lambda each: sent.append(each) or OK)
    checked(POD)
    assert [each.source.pod for each in sent] == sources


@pytest.mark.parametrize(("policy", "state"), [("ClusterFirst", "unhealthy"), ("Default", "unknown")])
def test_a_pod_without_dns(monkeypatch: pytest.MonkeyPatch, policy: str, state: str) -> None:
    objects = replace(WORLD, pods=[CLIENT, changed(FAR, spec={"dnsPolicy": policy})], services=[DNS])
    objects = replace(objects, endpoint_slices=[])
    let_hosts_respond(monkeypatch, objects, lambda each: TIMED_OUT if each.name else OK)
    explanation = checked(POD)
    assert (explanation.state, len(explanation.notes)) == (state, int(state == "unknown"))
    assert not explanation.checked


@pytest.mark.parametrize(("name", "state"), [("far", "unhealthy"), ("other", "healthy")])
def test_a_policy_is_checked_on_the_nodes_of_its_pods(
    monkeypatch: pytest.MonkeyPatch, name: str, state: str
) -> None:
    let_hosts_respond(monkeypatch, DENIED, lambda _: OK)
    assert checked(POLICY | deny(name)).state == state


def test_a_policy_that_is_not_enforced_does_not_block_a_service(monkeypatch: pytest.MonkeyPatch) -> None:
    let_hosts_respond(monkeypatch, DENIED, lambda _: OK)
    (cause,) = checked(SERVICE, Step(POLICY, "it isolates", by.NETWORK_POLICY)).chain
    assert "is not enforced" in cause.title


@pytest.mark.parametrize(
    ("last", "cause"),
    [
        (Step(POD, "crashed", by.RESTARTS, log=Log("c", True)), "cannot resolve"),
        (Step(POD, "crashed", by.RESTARTS), "crashed"),
        (Step(POD, "crashed", by.RESTARTS, field="containers[0].resources", log=Log("c", True)), "crashed"),
        (Step(POD, "probe", by.PROBES), "probe"),
    ],
)
def test_the_log_is_searched_only_if_it_can_have_the_cause(
    monkeypatch: pytest.MonkeyPatch, last: Step, cause: str
) -> None:
    let_hosts_respond(monkeypatch, replace(WORLD, pods=[FAR]), lambda each: NO_SUCH_NAME)
    assert cause in checked(POD, last, log="bad address 'db'").chain[-1].title


def test_which_logs_are_read() -> None:
    statuses = [
        {"name": "c", "restartCount": 1},
        {"name": "d", "restartCount": 1, "ready": True},
        {"name": "e"},
    ]
    status = {"containerStatuses": statuses, "initContainerStatuses": [{"name": "a", "ready": True}]}
    spec = {
        "initContainers": [{"name": each} for each in "ab"],
        "containers": [{"name": each} for each in "cde"],
    }
    cluster = hosts._Cluster(
        Mock(), Mock(text=lambda path: path.partition("container=")[2].partition("&tail")[0])
    )
    read = cluster.log(changed(FAR, spec=spec, status=status))
    assert read == [
        "b&previous=false",
        "c&previous=true",
        "c&previous=false",
        "d&previous=false",
        "e&previous=false",
    ]


@pytest.mark.parametrize("obj", [POD, SERVICE])
def test_a_connection_that_could_not_be_made_rules_out_healthy(
    monkeypatch: pytest.MonkeyPatch, obj: Any
) -> None:
    let_hosts_respond(monkeypatch, WORLD, lambda _: NOT_TRIED)
    explanation = checked(obj)
    assert explanation.state == "unknown"
    assert "connections from pod default/client on worker-0" in explanation.not_checked


def test_a_failure_that_no_check_reports_rules_out_healthy(monkeypatch: pytest.MonkeyPatch) -> None:
    """The objects have just changed, so the failure is not yet a cause."""
    let_hosts_respond(monkeypatch, replace(WORLD, now=0), lambda each: TIMED_OUT if each.source.pod else OK)
    explanation = checked(SERVICE)
    assert explanation.state == "unknown" and "timed out" in explanation.failed[0]


@pytest.mark.parametrize(
    ("error", "state"),
    [
        ("dial tcp 10.32.0.20:80: connection refused", "healthy"),
        ("dial tcp 10.32.0.20:80: i/o timeout", "unknown"),
        ("dial tcp 192.0.2.1:80: connection refused", "unknown"),
        ("ERROR 10.32.0.20:80 has returned nonsense", "unknown"),
    ],
)
def test_a_connection_that_works_clears_only_the_error_that_it_disproves(
    monkeypatch: pytest.MonkeyPatch, error: str, state: str
) -> None:
    client = changed(FAR, spec={"containers": [{"name": "c", "args": ["http://10.32.0.20"]}]})
    pods = [client if each is FAR else each for each in WORLD.pods]
    let_hosts_respond(monkeypatch, replace(WORLD, pods=pods), lambda _: OK)
    doubt = f"Container c {ENDS_IN_ERROR}: {error}"
    api = Mock(date=100, text=lambda path: error)
    found = hosts.check(Mock(topology=TOPOLOGY), api, Explanation(POD, [], [doubt], failed=[doubt]), [])
    assert "TCP to 10.32.0.20:80" in found.checked
    assert (found.state, "works now" in found.notes[0]) == (state, state == "healthy")
