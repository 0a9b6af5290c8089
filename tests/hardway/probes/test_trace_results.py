"""How `trace` joins its computed path with what it has observed, and how it prints the result."""

from __future__ import annotations

from dataclasses import replace
from functools import partial
from typing import Any
from unittest.mock import Mock

import pytest

from deploy.bringup.finding import Finding, Result, Topic
from deploy.hosts.inspection import NO_SUCH_NAME, NOT_TRIED, OK, REFUSED, TIMED_OUT, Reply
from hardway.probes import connections
from hardway.probes.facts import PodNetwork
from hardway.probes.observation import Observation
from hardway.trace import http, observed, requests
from hardway.trace.hops import Hop, Trace
from hardway.trace.packet import follow
from tests.hardway.probes.objects import (
    CLIENT,
    NODE_1,
    TOPOLOGY,
    changed,
    deny,
)
from tests.hardway.probes.observations import (
    DENIED,
    ISOLATING,
    WORLD,
    observation,
)
from tests.hardway.why.network import Network

QUERY = connections.lookup(CLIENT, "far.")


def concluded(
    seen: Observation, target: str, outcome: str, lookup: str | None = None, **fields: Any
) -> Trace:
    model = replace(follow(seen.objects, TOPOLOGY, "client", target), **fields)
    assert model.sent
    connection = observed.connection_of(TOPOLOGY, seen.objects, model.sent)
    replies = {connection.attempt: Reply(outcome), QUERY.attempt: Reply(lookup or OK)}
    facts = {name: replace(each, replies=replies) for name, each in seen.facts.items()}
    return observed.conclude(replace(seen, facts=facts), model, connection, QUERY if lookup else None)


@pytest.mark.parametrize(
    ("lookup", "outcome", "cause"),
    [(OK, OK, ""), (NO_SUCH_NAME, OK, "cannot resolve far"), (NO_SUCH_NAME, TIMED_OUT, "a connection from")],
)
def test_a_failed_lookup_is_the_cause_only_if_the_connection_works(
    lookup: str, outcome: str, cause: str
) -> None:
    trace = concluded(observation(), "svc/far", outcome, lookup)
    assert (trace.arrived, cause in trace.cause, bool(trace.cause)) == (not cause, True, bool(cause))
    assert trace.evidence == [
        f"observed: the pod's query for far: {lookup}",
        f"observed: a TCP connection from 10.200.0.2 to 10.32.0.21:80: {outcome}",
    ]


def test_the_evidence_says_what_was_only_computed() -> None:
    seen = replace(observation(), missed={"worker-2": "it is off"})
    assert concluded(seen, "svc/far", NOT_TRIED, NOT_TRIED).evidence == [
        "computed: the address of the name; no query was sent from the pod",
        "computed: the hops on worker-2, which could not be inspected (it is off)",
        "computed: the result from the rules and routes of router, worker-0, worker-1; no packet was sent, "
        "since the pod's network could not be entered",
    ]
    assert concluded(observation(), "svc/far", OK, evidence=["given"]).evidence[0] == "given"
    (only,) = concluded(replace(observation(), facts={}), "10.200.1.4:8080", OK).evidence
    assert only.startswith("computed: the result; no packet")


def test_a_trace_without_an_address_inspects_no_host() -> None:
    checked = observed.check(TOPOLOGY, Mock(), WORLD, Trace())
    assert checked.evidence == ["computed: there is no address to connect to"]


@pytest.mark.parametrize(
    ("seen", "target", "outcome", "arrived", "cause"),
    [
        (
            observation(NODE_1, DENIED, nftables=ISOLATING),
            "svc/far",
            TIMED_OUT,
            False,
            "no ingress rule allows",
        ),
        (observation(NODE_1, DENIED), "svc/far", NOT_TRIED, True, "is not enforced"),
        (
            observation(NODE_1, DENIED, pods={"10.200.1.4": PodNetwork()}),
            "svc/far",
            REFUSED,
            False,
            "nothing listens",
        ),
        (
            observation(NODE_1, pods={"10.200.1.4": PodNetwork()}),
            "svc/far",
            NOT_TRIED,
            False,
            "nothing listens",
        ),
        (observation(), "svc/empty", REFUSED, False, "has no ready endpoint"),
        (observation(), "svc/empty", OK, True, "the computed result did not occur"),
    ],
)
def test_the_verdict(seen: Observation, target: str, outcome: str, arrived: bool, cause: str) -> None:
    trace = concluded(seen, target, outcome)
    assert (trace.arrived, cause in trace.cause) == (arrived, True), trace


def test_an_egress_policy_is_enforced_on_the_senders_node() -> None:
    policy = changed(deny("client"), spec={"policyTypes": ["Egress"]})
    trace = concluded(observation(objects=replace(WORLD, policies=[policy])), "svc/far", OK)
    assert trace.cause.startswith("worker-0: NetworkPolicy default/for-client is not enforced")


def part(hops: int, cause: str = "", arrived: bool = False, differs_at: int = 0) -> Trace:
    return Trace(
        [Hop("a", "b", "c")] * hops,
        arrived,
        cause=cause,
        fix=cause and f"fix {cause}",
        differs_at=differs_at,
        evidence=[cause],
    )


@pytest.mark.parametrize(
    ("first", "second", "cause", "differs_at"),
    [
        (part(2), part(1, "b", differs_at=1), "b", 3),
        (part(2), part(1, "b", True), "b", 0),
        (part(2, "a", differs_at=1), part(1), "a", 1),
        (part(2, "a"), part(1, "b", True), "a", 0),
        (part(2, "a"), part(1, "b"), "b", 0),
    ],
)
def test_joined_traces_keep_the_worse_cause(first: Trace, second: Trace, cause: str, differs_at: int) -> None:
    first.extend(second)
    assert (first.cause, first.fix, first.differs_at) == (cause, f"fix {cause}", differs_at)
    assert (len(first.hops), len(first.evidence)) == (3, 2)


@pytest.mark.parametrize(
    ("trace", "starts"),
    [
        (Trace(), ["does not arrive"]),
        (replace(part(1), evidence=[]), ["cause: a: c", " 1  a", "does not arrive"]),
        (replace(part(1, arrived=True), evidence=[]), [" 1  a", "arrives"]),
        (part(1, "x", True, 1), ["warning: x", " 1  a", "x", "differs: ", "advice: fix x", "arrives"]),
        (Trace(arrived=True, is_tested=False), ["should arrive, but was not tested"]),
        (Trace(arrived=True, is_partial=True, cause="x"), ["cause: x", "arrives only at some endpoints"]),
    ],
)
def test_the_printed_trace(trace: Trace, starts: list[str]) -> None:
    lines = str(trace).splitlines()
    assert [line[: len(start)] for line, start in zip(lines, starts, strict=True)] == starts


def test_a_request_that_was_not_sent_is_marked_as_computed() -> None:
    for result in (None, Mock(was_sent=False)):
        http._add_result(trace := Trace(arrived=True), result)
        assert trace.arrived and trace.evidence[0].startswith("computed: what the proxy does")


@pytest.mark.parametrize(
    ("had_arrived", "is_fatal", "has_arrived", "arrived", "cause"),
    [
        (True, True, False, False, "bad"),
        (True, True, True, True, "bad"),
        (True, False, False, True, "bad"),
        (False, False, True, False, ""),
    ],
)
def test_the_proxys_response_decides(
    had_arrived: bool, is_fatal: bool, has_arrived: bool, arrived: bool, cause: str
) -> None:
    result = Mock(finding=Finding(Topic.CONNECTION, "", "bad", fatal=is_fatal), has_arrived=has_arrived)
    result.is_conclusive = True
    http._add_result(trace := Trace(arrived=had_arrived), result)
    assert (trace.arrived, trace.cause, trace.evidence[0][:9]) == (arrived, cause, "observed:")


@pytest.mark.parametrize(
    ("status", "access", "was_tested"),
    [(200, Mock(), True), (401, None, True), (401, Mock(), False), (403, Mock(), False), (0, None, False)],
)
def test_a_request_that_the_proxy_has_stopped_has_not_arrived(
    status: int, access: object, was_tested: bool
) -> None:
    route = Mock(**{"backend.filters.access": access})
    route.has_refused = partial(requests.Route.has_refused, route)
    http._add_result(trace := Trace(arrived=True), requests.Result(route, Mock(status=status), None))
    assert trace.verdict == ("arrives" if was_tested else "should arrive, but was not tested")


OKAY, NOTHING = Reply(OK, text="HTTP/1.1 200 OK\r\n\r\n"), Reply(OK, error="closed")


@pytest.mark.parametrize(
    ("request_line", "plain", "tls", "count", "cause"),
    [
        ("GET http://far/", OKAY, OKAY, 1, ""),
        ("POST http://far/", OKAY, OKAY, 0, ""),
        ("GET http://far/", NOTHING, OKAY, 2, "port 80 of far speaks TLS"),
        ("GET https://far/", OKAY, NOTHING, 2, "port 443 of far speaks plain HTTP"),
        ("GET http://far/", NOTHING, NOTHING, 2, "port 80 of far returns no response (closed)"),
        ("GET http://far/", Reply(OK, error=TIMED_OUT), OKAY, 1, "port 80 of far returns no response in 0 s"),
    ],
)
def test_a_request_straight_to_a_service(
    request_line: str, plain: Reply, tls: Reply, count: int, cause: str
) -> None:
    method, url = request_line.split()
    peers = Network(lambda sent: tls if sent.tls_name else plain)
    model = follow(WORLD, TOPOLOGY, "client", "svc/far")
    trace = http._send_directly(model, http.Asked.parse(url, method, ()), peers.seen, peers.extend)
    assert (len(peers.sent), trace.cause, trace.arrived) == (count, cause, not cause)
    assert trace.evidence[-1].startswith("observed" if count else "computed")
    assert trace.result is (Result.FAILED if cause else Result.PASSED if count else Result.NOT_CHECKED)
    assert (
        "speaks" not in cause or trace.fix == f"Use {'http' if 'https' in url else 'https'}:// for this port."
    )


def test_no_request_follows_a_failed_connection() -> None:
    peers, model = Network(lambda sent: OKAY), follow(DENIED, TOPOLOGY, "client", "svc/far")
    http._send_directly(model, http.Asked.parse("http://far/", "GET", ()), peers.seen, peers.extend)
    assert peers.sent == []
