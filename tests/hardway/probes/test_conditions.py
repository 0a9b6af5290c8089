"""What the probes conclude from given facts, on both sides of each condition."""

from __future__ import annotations

import json
from dataclasses import replace
from ipaddress import ip_network
from typing import Any

import pytest

from apimachinery import objects as o
from deploy.bringup.finding import Finding, Topic
from deploy.hosts.inspection import NO_SUCH_NAME, NOT_TRIED, OK, REFUSED, TIMED_OUT, Reply
from hardway.probes import connections, daemons, names, network, responses, survey
from hardway.probes.connections import Connection
from hardway.probes.facts import HostFacts, PodNetwork
from hardway.probes.observation import End, Observation
from hardway.probes.policies import Policies
from hardway.probes.responses import Response
from kubeproxy.family import of_address
from kubeproxy.trace import Packet
from tests.hardway.probes.objects import (
    CLIENT,
    FAR,
    NEAR,
    NODE_0,
    NODE_1,
    OPEN,
    TOPOLOGY,
    changed,
    deny,
    endpoints,
    pod,
    service,
)
from tests.hardway.probes.observations import (
    DENIED,
    ISOLATING,
    NO_FILTER,
    NO_FORWARDING,
    WORLD,
    link,
    observation,
    with_outcome,
)

IPV4, IPV6 = of_address("10.0.0.1"), of_address("::1")
DNS = TOPOLOGY.network.cluster_dns
FROM, TO = End.of(CLIENT), End.of(FAR)
FAR_SERVICE = WORLD.services[1]
WITH_DNS = replace(
    WORLD,
    pods=[changed(CLIENT, metadata={"uid": "1"}), NEAR, FAR],
    services=[*WORLD.services, service("dns", DNS, ports=[{"name": "dns", "port": 53, "protocol": "UDP"}])],
    endpoint_slices=[
        *WORLD.endpoint_slices,
        endpoints("dns", (TO.address, NODE_1)) | {"ports": [{"name": "dns", "port": 53, "protocol": "UDP"}]},
    ],
)
ASKER = WITH_DNS.pods[0]
RECENT = {"creationTimestamp": o.format_time(95)}


def with_network(seen: Observation, **fields: Any) -> Observation:
    return replace(seen, topology=replace(TOPOLOGY, network=replace(TOPOLOGY.network, **fields)))


def without(seen: Observation, host: str) -> Observation:
    return replace(seen, facts={name: each for name, each in seen.facts.items() if name != host})


def text_of(findings: Any) -> str:
    return " ".join(f"{each.text}. {each.fix}" for each in findings if each)


def assert_says(findings: Any, words: str) -> None:
    text = text_of(findings)
    assert words in text if words else not text, text


def test_the_snapshot_finds_only_live_pods_with_an_address_of_their_own() -> None:
    for parts in (
        {"status": {"phase": "Pending"}},
        {"metadata": {"deletionTimestamp": o.format_time(1)}},
        {"spec": {"hostNetwork": True}},
    ):
        assert replace(WORLD, pods=[changed(FAR, **parts)]).pods_on(NODE_1) == []
    assert replace(WORLD, pods=[FAR | {"status": {"phase": "Running"}}]).pods_on(NODE_1) == []
    ended = changed(FAR, status={"phase": "Failed"})
    assert replace(WORLD, pods=[ended, FAR]).pod_at(TO.address) == FAR
    assert WORLD.has_pod("default", TO.address)
    assert not WORLD.has_pod("shop", TO.address) and not WORLD.has_pod("default", "192.0.2.1")
    assert list(map(o.name, WORLD.slices_at(TO.address))) == ["far-1", "names-1"]


@pytest.mark.parametrize(
    ("age", "is_settled", "is_new"), [(5, False, True), (6, True, True), (10, True, False)]
)
def test_the_hosts_get_time_to_follow_a_change(age: int, is_settled: bool, is_new: bool) -> None:
    meta = {"creationTimestamp": o.format_time(100 - age)}
    objects = replace(WORLD, endpoint_slices=[changed(WORLD.endpoint_slices[1], metadata=meta)])
    assert objects.has_settled_endpoints(FAR_SERVICE) == is_settled
    assert objects.is_new(changed(WORLD.nodes[0], metadata=meta)) == is_new
    for later, end in (
        (objects, End("", "10.32.0.21")),
        (replace(WORLD, pods=[changed(FAR, metadata=meta)]), TO),
        (replace(WORLD, policies=[changed(deny("x"), metadata=meta)]), TO),
    ):
        assert survey.is_steady(observation(objects=later), end) == is_settled


def test_only_the_pods_own_namespace_must_be_steady() -> None:
    elsewhere = changed(deny("far"), metadata=RECENT | {"namespace": "shop"})
    assert survey.is_steady(observation(objects=replace(WORLD, policies=[elsewhere])), TO)
    assert not survey.is_steady(observation(objects=replace(WORLD, pods=[])), TO)


def test_a_new_node_is_not_judged_by_its_rules() -> None:
    nodes = [changed(each, metadata=RECENT) for each in WORLD.nodes]
    assert not list(survey.of_host(observation(objects=replace(WORLD, nodes=nodes), iptables=""), NODE_0))


@pytest.mark.parametrize(("changes", "words"), [({}, ""), ({"sysctls": NO_FORWARDING}, "ip_forward is 0")])
def test_a_failure_towards_a_new_pod_counts_only_with_a_lasting_cause(changes: Any, words: str) -> None:
    connection, objects = Connection(FROM, TO), replace(WORLD, pods=[CLIENT, changed(FAR, metadata=RECENT)])
    seen = with_outcome(observation(objects=objects, **changes), connection, TIMED_OUT)
    assert_says(survey.failures(seen, [connection]), words)


def test_a_stopped_agent_gets_no_time_to_enforce_a_policy() -> None:
    seen = observation(objects=replace(DENIED, now=1))
    for host, unit, words in (
        (NODE_1, "networkpolicy", "not enforced"),
        (NODE_0, "networkpolicy", ""),
        (NODE_1, "kubelet", ""),
    ):
        stopped = replace(seen, daemons=[daemons.not_running(host, unit, "stopped")])
        assert_says(survey.of_policies(stopped, FAR), words)


def test_which_pods_send_the_test_connections() -> None:
    assert survey.clients(DENIED) == [CLIENT]
    assert survey.clients(WORLD, IPV6) == []
    assert list(survey.between_pods(TOPOLOGY, WORLD)) == [Connection(FROM, TO), Connection(TO, FROM)]


def test_which_pod_asks_dns() -> None:
    def queries(objects: Any, topology: Any = TOPOLOGY) -> list[tuple[str, str]]:
        return [(each.source.pod, each.target.address) for each in survey.to_dns(topology, objects)][:1]

    newest = changed(NEAR, metadata={"creationTimestamp": o.format_time(50)})
    objects = replace(WITH_DNS, pods=[ASKER, newest, FAR])
    assert queries(objects) == [("default/near", "")]
    assert queries(replace(objects, policies=[deny("near")])) == [("default/client", "")]
    own = replace(objects, pods=[ASKER, changed(newest, spec={"dnsPolicy": "Default"}), FAR])
    assert queries(own) == [("default/client", DNS)]
    assert queries(replace(objects, policies=[deny("far")])) == []
    assert queries(objects, with_network(observation(), proxy_mode="none").topology) == []


@pytest.mark.parametrize(
    ("outcome", "port", "has_failed"),
    [(REFUSED, 9, False), (REFUSED, 80, True), (TIMED_OUT, 9, True), (NOT_TRIED, 9, False)],
)
def test_a_refusal_of_the_closed_port_proves_the_path(outcome: str, port: int, has_failed: bool) -> None:
    connection = Connection(FROM, TO, port)
    assert connection.has_failed(with_outcome(observation(), connection, outcome)) == has_failed


@pytest.mark.parametrize(
    ("spec", "source", "port", "words"),
    [
        ({}, FROM, 80, ""),
        ({}, FROM, 81, "Use one of the Service's ports"),
        ({"ports": [{"port": 80, "targetPort": 81}]}, FROM, 81, "not to its `targetPort`"),
        ({"internalTrafficPolicy": "Local"}, FROM, 80, "on worker-0, which `internalTrafficPolicy: Local`"),
        ({"ports": [{"port": 80, "name": "x"}]}, FROM, 80, "no ready endpoint for port 80."),
        ({}, End("controller-0", "10.240.0.10"), 80, ""),
    ],
)
def test_a_service_explains_a_failure(spec: Any, source: End, port: int, words: str) -> None:
    seen = observation(objects=replace(WORLD, services=[changed(FAR_SERVICE, spec=spec)]))
    assert_says([Connection(source, End("", "10.32.0.21"), port).service_problem(seen)], words)


@pytest.mark.parametrize(
    ("name", "reply", "objects", "words"),
    [
        ("far", Reply("response code 2", DNS), WITH_DNS, "the DNS server responds, but pod default/client"),
        ("far", Reply(TIMED_OUT, "10.0.0.1"), WITH_DNS, "queries the DNS server 10.0.0.1"),
        ("far", Reply(TIMED_OUT, DNS), WITH_DNS, "See `hardway why service/kube-dns"),
        ("far", Reply(TIMED_OUT, DNS), replace(WITH_DNS, endpoint_slices=[]), "has no ready pod"),
        ("far", Reply(TIMED_OUT, DNS), replace(WITH_DNS, policies=[deny("far")]), ", so pod default/client"),
        ("far", Reply(TIMED_OUT, DNS), replace(WITH_DNS, policies=[deny("far")]), "needs both UDP and TCP"),
        ("a.example.org", Reply(NO_SUCH_NAME, DNS), WITH_DNS, "This cluster has no egress"),
    ],
)
def test_the_cause_of_a_failed_lookup(name: str, reply: Reply, objects: Any, words: str) -> None:
    query = connections.lookup(ASKER, name)
    seen = observation(objects=objects, replies={query.attempt: reply}, iptables=None)
    assert_says([query.cause(seen)], words)
    assert "egress" not in query.cause(replace(seen, topology=OPEN)).fix


@pytest.mark.parametrize(
    ("address", "tcp", "udp", "protocol", "words"),
    [
        (TO.address, [("0.0.0.0", 80)], [], "tcp", ""),
        ("fd00::4", [("0.0.0.0", 80)], [], "tcp", "only on that address"),
        (TO.address, [], [("::", 80)], "udp", ""),
        (TO.address, [], [("::", 80)], "tcp", "Use `protocol: UDP`"),
        (
            TO.address,
            [("::", 80)],
            [],
            "udp",
            "80 for UDP in pod default/far, which listens on that port only for TCP",
        ),
        (TO.address, [], [("::", 81), ("::", 80)], "tcp", "only for UDP"),
        (TO.address, [("::", port) for port in range(1, 6)], [], "tcp", "[::]:5. Use a port"),
        (TO.address, [("::", port) for port in range(1, 7)], [], "tcp", "[::]:5, ..."),
    ],
)
def test_what_listens_on_a_port(address: str, tcp: Any, udp: Any, protocol: str, words: str) -> None:
    seen = observation(NODE_1, pods={address: PodNetwork(tcp, udp)})
    assert_says(seen.listener(TO._replace(address=address), 80, protocol), words)


def test_a_host_that_was_not_inspected_has_no_findings() -> None:
    seen = without(observation(objects=DENIED), NODE_1)
    (port,) = seen.ports(NODE_1, FAR_SERVICE, IPV4)
    assert_says(seen.bridge_filter(NODE_1, IPV4), "")
    assert_says(seen.pod_range(NODE_1, IPV4), "")
    assert_says(seen.service_rules(NODE_1, port), "")
    assert_says(seen.policy_rules(FAR, "Ingress", IPV4), "")
    assert_says(seen.obstacles(FROM, TO), "")
    assert_says(seen.routes(NODE_0, TO._replace(address="10.9.9.9")), "")


def test_a_pod_without_an_address_in_a_family_has_no_findings_there() -> None:
    seen = observation(objects=DENIED)
    assert_says(seen.policy_rules(FAR, "Ingress", IPV6), "")
    assert_says(seen.pod_range(NODE_0, IPV6), "")
    assert seen.ports(NODE_0, WORLD.services[3], IPV4) == []


def test_a_pod_with_a_foreign_address_is_named() -> None:
    assert_says(observation().routes(NODE_0, TO._replace(address="10.9.9.9")), "outside the node's podCIDR")


def test_the_proxy_mode_decides_which_rules_are_expected() -> None:
    seen = observation(objects=DENIED, sysctls=NO_FILTER, iptables="")
    (port,) = seen.ports(NODE_0, FAR_SERVICE, IPV4)
    userspace = with_network(seen, proxy_mode="userspace")
    assert_says(userspace.bridge_filter(NODE_0, IPV4), "")
    assert_says(userspace.policy_rules(FAR, "Ingress", IPV4), "userspace mode has no packet filter")
    left = with_network(userspace, pod_network="none", has_policies=False)
    assert_says(left.policy_rules(FAR, "Ingress", IPV4), "a network plugin may still enforce it")
    assert_says(with_network(seen, proxy_mode="none").service_rules(NODE_0, port), "")
    (unread,) = observation(NODE_1, DENIED, nftables=None).policy_rules(FAR, "Ingress", IPV4)
    assert not unread.fatal and "may still enforce" in unread.text


def test_the_bridge_filter_matters_only_for_translated_connections_between_neighbours() -> None:
    seen, near = observation(sysctls=NO_FILTER), End.of(NEAR)
    assert_says(seen.obstacles(FROM, near, is_translated=True), "bridge-nf-call")
    assert_says(seen.obstacles(FROM, near), "")
    assert_says(seen.obstacles(FROM, End(NODE_0, "10.240.0.20"), is_translated=True), "")


def test_rules_of_a_deleted_policy_are_out_of_date() -> None:
    assert_says(observation(NODE_1, nftables=ISOLATING).obstacles(FROM, TO), "out of date")
    assert_says(observation(NODE_1, DENIED, nftables=ISOLATING).obstacles(FROM, TO), "")
    assert_says(observation(NODE_1, nftables=ISOLATING).obstacles(End(NODE_1, "10.240.0.21"), TO), "")


def test_only_a_fatal_problem_of_the_host_itself_means_that_it_is_down() -> None:
    down = Finding(Topic.HOST, NODE_0, "it is off")
    others = [replace(down, fatal=False), replace(down, topic=Topic.DAEMON), replace(down, host=NODE_1)]
    assert replace(observation(), daemons=[*others, down]).down(NODE_0) == [down]


def test_ipv6_has_its_own_forwarding_switch() -> None:
    facts = HostFacts(NODE_0, sysctls={"net.ipv6.conf.all.forwarding": "0"})
    assert network.forwarding(facts, IPV6) and not network.forwarding(facts, IPV4)


@pytest.mark.parametrize(
    ("kind", "subnet", "address", "words"),
    [
        ("bridge", "10.200.0.0/25", "10.200.0.1", ""),
        ("bridge", "10.200.0.0/16", "10.200.0.1", "gives pods the range 10.200.0.0/16"),
        ("ptp", "10.200.0.0/16", "10.9.0.1", ""),
        ("bridge", "fd00::/64", "fd00::1", ""),
        ("bridge", "10.200.0.0/24", "169.254.0.1", ""),
        ("bridge", "10.200.0.0/24", "10.9.0.1", "cni0 has the address 10.9.0.1/24"),
    ],
)
def test_the_pod_range_of_a_node(kind: str, subnet: str, address: str, words: str) -> None:
    text = json.dumps({"type": kind, "ipam": {"subnet": subnet}})
    assert_says(
        [network.pod_range(HostFacts(NODE_0, [link("cni0", address)], cni_text=text), "10.200.0.0/24")], words
    )


@pytest.mark.parametrize(
    ("host", "route", "words"),
    [
        (NODE_0, {"gateway": "10.240.0.21"}, ""),
        (NODE_0, {"gateway": "10.240.0.99"}, "goes via 10.240.0.99"),
        (NODE_0, {"dev": "eth0"}, "goes to the link eth0"),
        (NODE_0, {"type": "blackhole"}, "`blackhole 10.200.1.0/24` stops"),
        (NODE_0, {"nexthops": []}, ""),
        (NODE_0, {"dst": "default", "gateway": "192.0.2.1"}, ""),
        (NODE_1, {"dev": "eth0", "gateway": "10.240.0.1"}, "goes via 10.240.0.1"),
        (NODE_1, {"dst": "default", "gateway": "10.240.0.1"}, "(the pods of worker-1)."),
        ("router", {"dst": "default", "gateway": "192.0.2.1"}, "(the pods of worker-1)."),
    ],
)
def test_the_route_to_a_pod(host: str, route: Any, words: str) -> None:
    facts = observation(host, routes=[{"dst": "10.200.1.0/24"} | route]).facts
    assert_says([network.route(facts, host, NODE_1, ip_network("10.200.1.0/24"), TO.address)], words)


def peers(*allowed: Any) -> Any:
    return deny("far", ingress=[{"from": [each]} for each in allowed])


NO_EGRESS = changed(deny("client"), spec={"policyTypes": ["Egress"]})
BLOCK = {"ipBlock": {"cidr": "192.0.2.0/24"}}


@pytest.mark.parametrize(
    ("policy", "source", "target", "words"),
    [
        (deny("far"), TO.address, TO.address, ""),
        (deny("far"), "10.240.0.21", TO.address, ""),
        (deny("far"), "10.9.9.9", TO.address, "from the address 10.9.9.9 (an ipBlock)"),
        (deny("far"), "10.240.0.20", TO.address, "from the address 10.240.0.20"),
        (deny("far"), FROM.address, TO.address, "pods with app=client in the namespace default"),
        (NO_EGRESS, FROM.address, TO.address, "no egress rule allows port 80/TCP to pod default/far"),
        (peers(BLOCK), FROM.address, TO.address, "any port from 192.0.2.0/24."),
        (peers(*[BLOCK] * 4), FROM.address, TO.address, "/24. Allow"),
        (peers(*[BLOCK] * 5), FROM.address, TO.address, "/24; ..."),
        (peers({"namespaceSelector": {}}), "10.9.9.9", TO.address, "all pods in any namespace. Allow"),
        (
            peers({"podSelector": {"matchLabels": {"app": "agent"}}}),
            FROM.address,
            TO.address,
            "(there are none)",
        ),
    ],
)
def test_a_denial_names_both_ends(policy: Any, source: str, target: str, words: str) -> None:
    agent = pod("agent", "10.240.0.20", NODE_0, namespace="system", hostNetwork=True)
    client = changed(CLIENT, metadata={"labels": {"app": "client", "pod-template-hash": "1"}})
    objects = replace(
        WORLD, pods=[client, changed(FAR, status={"hostIP": "10.240.0.21"}), agent], policies=[policy]
    )
    assert_says([Policies(objects).denial(Packet(source, target, 80, "tcp"))], words)


def member(name: str, owner: str = "", ready: str = "False", **spec: Any) -> Any:
    made = pod(name, "10.200.1.9", NODE_1, **spec)
    owners = [{"kind": "StatefulSet", "name": owner, "controller": True}] * bool(owner)
    return changed(
        made,
        metadata={"ownerReferences": owners},
        status={"conditions": [{"type": "Ready", "status": ready}]},
    )


@pytest.mark.parametrize(
    ("name", "found", "words"),
    [
        ("a.b.c.default", [], ""),
        ("far.default.svc.cluster", [], "the full name is"),
        ("names", [FAR], ""),
        ("db", [member("db")], "Create a Service for the pod"),
        ("a.db.default", [member("db")], "has no Service db"),
        ("a.db.default", [member("db-0", "db")], "has no Service db"),
        ("a.db.default", [member("a", subdomain="db", namespace="shop")], "or correct the name"),
        ("db", [member("db-0", "db")], "Create a Service for its pods"),
        ("db", [member("db-0", "db", namespace="shop")], "has no Service db"),
        ("db-1.names", [member("db-0", "db")], "earlier pod db-0 is not ready"),
        ("db-1.names", [member("db-2", "db")], "no pod has the host name"),
        ("db-1.names", [member("x-0", "x")], "no pod has the host name"),
        ("db-x.names", [member("db-0", "db")], "no pod has the host name"),
        ("db-0.names", [member("db-0", namespace="shop")], "no pod has the host name"),
        ("db-0.names", [member("db-0")], "has no subdomain"),
        ("db-0.names", [member("db-0", subdomain="names")], "does not have the host name db-0"),
    ],
)
def test_the_objects_explain_a_name(name: str, found: Any, words: str) -> None:
    assert_says([names.unresolved(replace(WORLD, pods=found), "cluster.local", CLIENT, name)], words)


def test_an_unready_pod_has_a_name_if_its_service_publishes_it() -> None:
    published = service("db", "None", publishNotReadyAddresses=True)
    objects = replace(WORLD, pods=[member("a", subdomain="db", hostname="a")], services=[published])
    assert names.unresolved(objects, "cluster.local", CLIENT, "a.db") is None


def reply(status: int = 0, **fields: Any) -> Reply:
    return Reply(OK, **{"text": f"HTTP/1.1 {status} X\r\nLocation: /b\r\n\r\n" if status else ""} | fields)


@pytest.mark.parametrize(
    ("tls", "sent", "other", "is_wrong"),
    [
        (True, reply(), reply(200), True),
        (True, reply(400), reply(200), False),
        (True, reply(error=TIMED_OUT), reply(200), False),
        (True, reply(), reply(), False),
        (True, reply(), reply(400), False),
        (False, reply(), reply(error="TLSV13_ALERT_CERTIFICATE_REQUIRED"), True),
        (False, reply(text=responses.TLS_ALERT), reply(), True),
        (False, reply(500), reply(200), False),
    ],
)
def test_a_wrong_scheme_is_recognised(tls: bool, sent: Reply, other: Reply, is_wrong: bool) -> None:
    assert responses.needs_other_scheme(Response(sent, tls), Response(other, not tls)) == is_wrong


def test_a_response_in_words() -> None:
    shown = [str(Response(each, False)) for each in (reply(302), reply(201), Reply(REFUSED))]
    assert shown == ["302 to /b", "201", f"no connection ({REFUSED})"]
