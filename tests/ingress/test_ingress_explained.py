"""`hardway trace`, `open` and `why` for Ingresses and routes."""

from __future__ import annotations

from typing import Any

import pytest

from apimachinery import objects as o
from apimachinery.objects import Object
from controllers.ingress import classes, conditions
from controllers.ingress.cache import Cache
from controllers.ingress.model import Ref
from controllers.ingress.plan import compute_plan
from hardway.cli import ingressurl
from hardway.probes.snapshot import Snapshot
from hardway.trace import http
from hardway.trace.packet import Trace, TraceError
from hardway.why import ingresses as why
from kubeclient import resources as r
from tests.controllers.make import changed
from tests.hardway.why import cluster
from tests.hardway.why.examples import explained
from tests.ingress import make
from tests.ingress.explained import ADDRESS, running
from tests.ingress.make import annotated, filter_of, gateway, ingress, pairs, prefix, route, rule
from tests.ingress.statuses import proxy_pod

SHOP = ingress("shop", ("shop.localhost", "Prefix", "/cart", "a"), ("shop.localhost", "Exact", "/b", "b"))
WEIGHED = {"backendRefs": [{"name": "b", "port": 80}, {"name": "a", "port": 80, "weight": 3}]}
REWRITE = filter_of("URLRewrite", path={"type": "ReplacePrefixMatch", "replacePrefixMatch": "/v2"})
API = route(
    "api",
    WEIGHED,
    rule("a", prefix("/new", headers=pairs(beta="1")), filters=[REWRITE]),
    {"matches": [prefix("/old")], "filters": [filter_of("RequestRedirect", scheme="https")]},
    rule("gone", prefix("/gone")),
    hostnames=["api.example"],
)
OLD = annotated(
    ingress("old", ("old", "Prefix", "/api/(.*)", "a")),
    rewrite_target="/$1",
    whitelist_source_range="10.0.0.0/8",
)
PROXY = {**make.obj("Pod", "kube-system/proxy"), "status": {"podIP": "10.200.0.9"}}


def traced(url: str, *headers: str, source: str = "") -> Trace:
    def connection(sender: str, target: str) -> Trace:
        trace = Trace(arrived=True)
        trace.add(sender, "send", target)
        return trace

    cache, rows = running(SHOP, gateway(), API, *[OLD] * ("//old" in url))
    asked = http.Asked.parse(url, "get", headers, source)
    return http.follow(cache, Snapshot(pods=[PROXY]), connection, rows, asked)[0]


def test_a_request_from_the_machine_to_a_pod() -> None:
    trace = traced("http://shop.localhost/cart/1")
    assert trace.arrived
    assert [hop.detail for hop in trace.hops] == [
        "shop.localhost is 127.0.0.1",
        "127.0.0.1:80 is Service kube-system/ingress; a node's kube-proxy sends it to 10.200.0.9:10000",
        "Ingress default/shop, spec.rules[0].http.paths[0]: host shop.localhost, prefix /cart",
        "Service default/a:80 has 10.200.0.5:8080",
        "10.200.0.5:8080",
    ]


@pytest.mark.parametrize(
    ("url", "header", "arrived", "words"),
    [
        (
            "http://shop.localhost/carts",
            "",
            False,
            "404: no rule for shop.localhost/carts (there are rules for /b, /cart)",
        ),
        ("http://127.240.1.1/", "", False, "(there are rules for shop.localhost)"),
        ("http://127.240.1.1/b", "Host: shop.localhost", False, "503: Service default/b:80 has no ready pod"),
        ("http://127.240.1.2/b", "Host: shop.localhost", False, "404: no route of this listener matches"),
        ("http://api.example/new", "", True, "25% Service default/b:80, 75% Service default/a:80"),
        ("http://api.example/new/1", "Beta: 1", True, "the path becomes /v2/1"),
        ("http://api.example/old?q", "", True, "302: redirect to https://api.example/old?q"),
        ("http://old/api/x?q", "", True, "expression /api/(.*)"),
        ("http://old/api/x?q", "", True, "the path becomes /x?q"),
        ("http://old/api/x?q", "", True, "the client needs an address in 10.0.0.0/8"),
        ("http://api.example/gone", "", False, "500: Service default/gone does not exist"),
    ],
)
def test_the_trace_names_the_decision(url: str, header: str, arrived: bool, words: str) -> None:
    trace = traced(url, *filter(None, [header]))
    assert (trace.arrived, words in str(trace)) == (arrived, True), trace


def test_a_request_from_a_pod_begins_with_its_connection() -> None:
    assert traced("http://shop.localhost/cart", source="web").hops[0] == (
        "web",
        "send",
        "svc/kube-system/ingress:80",
    )


@pytest.mark.parametrize(
    "arguments", [("ftp://x/",), ("http://x:y/",), ("http://x:81/",), ("http://x/", "colon")]
)
def test_what_cannot_be_traced_is_refused(arguments: tuple[str, ...]) -> None:
    with pytest.raises(TraceError, match=r"is not an http|serves http on port 81|must have the form"):
        traced(*arguments)


@pytest.mark.parametrize(
    ("wanted", "shift", "url", "advice"),
    [
        (Ref("Ingress", "default/shop"), 0, "http://shop.localhost/b", ""),
        (Ref("Ingress", "default/shop"), 8000, "http://shop.localhost:8080/b", ""),
        (Ref("", "default/shop"), 0, "http://shop.localhost/b", ""),
        (Ref("", "default/c"), 0, "http://127.240.1.1/", ""),
        (Ref("HTTPRoute", "default/api"), 0, "http://api.example/", "--resolve api.example:80:127.240.1.2"),
    ],
)
def test_the_url_that_open_prints(wanted: Ref, shift: int, url: str, advice: str) -> None:
    cache, rows = running(SHOP, ingress("any", ("", "Prefix", "/", "c")), gateway(), API, shift=shift)
    way = ingressurl.way_to(ingressurl.best_listener(compute_plan(cache), wanted), rows)
    assert (way.url, advice in way.advice, bool(way.advice)) == (url, True, bool(advice))


def test_open_takes_no_rule_for_grpc() -> None:
    calls, web = make.grpc_route("a", rule("a")), ingress("web", ("x", "Prefix", "/", "a"))
    wanted = Ref("", "default/a")
    assert ingressurl.best_listener(make.planned([gateway(), calls]), wanted) is None
    assert ingressurl.best_listener(make.planned([gateway(), calls, web]), wanted).rule.origin == Ref.of(web)


def test_open_leads_to_a_host_port() -> None:
    cache = Cache([make.ingress_class(), make.service("a"), SHOP, proxy_pod("10.0.0.20")])
    place = ingressurl.best_listener(compute_plan(cache), Ref("", "default/a"))
    url, advice = ingressurl.way_to(place, ingressurl.host_port_rows(cache))
    assert (url, "--resolve shop.localhost:80:10.0.0.20" in advice) == ("http://shop.localhost/cart", True)


# -- why -----------------------------------------------------------------------------------------------------


@pytest.fixture
def _gateway_kinds(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(cluster, "KINDS", [*cluster.KINDS, why.GATEWAY_CLASSES, why.GATEWAYS])


def reported(*objects: Object) -> list[Object]:
    """The objects with the statuses and events that the controller gives them, and all around them."""
    cache, _ = running(*objects)
    plan, now = compute_plan(cache), cluster.ago(5)
    found = [{**each, "metadata": {**o.meta(each), "uid": o.name(each)}} for each in objects]
    about = {Ref.of(each): each for each in found}
    events = [cluster.event(about[each.about], each.reason, each.message) for each in plan.notices]
    for each in found:
        if Ref.of(each) in plan.statuses:
            each["status"] = conditions.merged(each, plan.statuses[Ref.of(each)], now)
    standard = [make.ingress_class(), make.gateway_class(), make.service("a"), make.service("b")]
    standard = [each for each in standard if Ref.of(each) not in map(Ref.of, objects)]
    return [*found, *events, *standard, make.slice_of("a", 8080, "10.200.0.5")]


def one(to: Any = "a", path: str = "/", **spec: Any) -> Object:
    return ingress("one", ("x", "ImplementationSpecific", path, to), born=1, **spec)


def rival(host: str = "x", kind: str = "Prefix", path: str = "/", **more: Any) -> Object:
    return ingress("other/rival", (host, kind, path, "a"), **more)


HALF_BROKEN = gateway(make.listener(hostname="x"), make.https("secure", "tls", hostname="*.example"))
CANARY = route("r", rule("a", {"headers": [{"name": "canary", "value": True}]}))
DRAINED = {"backendRefs": [{"name": "a", "port": 80}, {"name": "b", "port": 80, "weight": 0}]}
EXTERNAL = make.obj("Service", "a", spec={"type": "ExternalName"})
TWICE = ingress("one", ("x", "Prefix", "/a", "a"), ("x", "Prefix", "/a/", "b"))
GUARDED, OPEN = (
    annotated(one(), whitelist_source_range="10.0.0.0/8"),
    ingress("open", ("x", "Prefix", "/", "a")),
)
ENTRYPOINTS = "traefik.ingress.kubernetes.io/router.entrypoints"
SECURE = [one(tls=[{"secretName": "tls"}]), make.secret("tls")]
SECURE_RIVAL = rival(path="/other", tls=[{"secretName": "own"}])


@pytest.mark.usefixtures("_gateway_kinds")
@pytest.mark.parametrize(
    ("objects", "words"),
    [
        ([one()], ""),
        ([one(ingressClassName="edge")], "Its class edge does not exist"),
        ([one(ingressClassName="nginx")], ""),
        ([one(ingressClassName="album")], "Its class album does not exist"),
        ([one(), rival(ingressClassName="traefik")], "Ingress other/rival already serves"),
        ([one("gone")], "Service gone, does not exist"),
        ([one(make.backend("a", 8080))], "Service a has no port 8080"),
        ([one("b")], "no ready endpoints"),
        ([one(path="/(.*)")], "regular expression"),
        ([one(path="/(.*)", tls=[{"secretName": "tls"}])], "use-regex"),
        ([one(path="/(.*)", ingressClassName="traefik")], "router.pathmatcher: PathRegexp"),
        ([one(path="/(.*)", ingressClassName="kong")], "not supported in this class"),
        (
            [one(), annotated(rival(path="/a"), auth_tls_secret="ca")],
            "auth-tls-secret of Ingress other/rival",
        ),
        ([one(tls=[{"secretName": "tls"}])], "Its Secret tls does not exist"),
        ([one(tls=[{"secretName": "tls"}]), make.secret("tls", chain=b"")], "no certificate in tls.crt"),
        ([one(), make.service("a", appProtocol="HTTPS")], ""),
        ([one(), EXTERNAL], "type ExternalName"),
        ([one({"resource": {"kind": "Bucket"}})], "not a resource"),
        ([one(), rival()], "Ingress other/rival already serves"),
        ([one(path="/a/*"), rival(path="/a")], "Ingress other/rival already serves"),
        ([annotated(one(), auth_url="http://x")], "nginx.ingress.kubernetes.io/auth-url may restrict"),
        (
            [annotated(one("gone"), auth_type="basic", auth_secret="s")],
            "auth-secret: Secret default/s does not",
        ),
        ([annotated(one(), proxy_body_size="big")], "proxy-body-size: 'big' is not a size"),
        ([annotated(one(), limit_rps="1")], ""),
        ([annotated(one("gone"), permanent_redirect="https://y")], ""),
        ([annotated(one(), canary="true"), rival()], ""),
        ([one(), annotated(rival(), canary="true")], ""),
        ([annotated(one(), canary="true")], "It is a canary without a main Ingress"),
        ([GUARDED, OPEN], ""),
        ([OPEN, GUARDED], "Ingress default/one restricts access"),
        ([TWICE], "It lists the same path twice"),
        ([*SECURE, SECURE_RIVAL, make.secret("other/own")], "Ingress other/rival has a certificate for x"),
        ([*SECURE, SECURE_RIVAL, make.secret("other/own", *make.pair("tls"))], ""),
        ([one(), rival(born=2)], ""),
        ([one(), rival("y")], ""),
        ([annotated(one(), {ENTRYPOINTS: "websecure"}), annotated(rival(), {ENTRYPOINTS: "web"})], ""),
        ([annotated(one(), {ENTRYPOINTS: "websecure"}), rival()], "Ingress other/rival already serves"),
        ([one(make.backend("page", "use-annotation"))], "the action page is not supported"),
        ([one(), rival(kind="Exact")], ""),
        ([one(), rival(ingressClassName="edge")], ""),
        ([route("r", rule("a")), gateway()], ""),
        ([CANARY, gateway()], "headers[0].value must be text"),
        ([route("r", rule("a")), gateway(make.listener(name=1))], "listeners[0].name must be text"),
        ([route("r", rule("a"), parent={"sectionName": "http"}), HALF_BROKEN], ""),
        ([route("r", rule("a"), parent={"port": 80}), route("s", rule("a")), HALF_BROKEN], ""),
        ([route("r", rule("a"), hostnames=["x"]), route("s", rule("a")), HALF_BROKEN], ""),
        ([route("r", rule("a"), hostnames=["a.example"]), HALF_BROKEN], "Secret default/tls does not"),
        ([route("r", rule("a"), parent={"port": 443}), HALF_BROKEN], "Secret default/tls does not"),
        ([gateway(make.https("l", "tls"), make.https("m", "tls", hostname="x")), make.secret("tls")], ""),
        ([route("r", rule("a"))], "Its Gateway default/gate does not exist"),
        ([route("r", rule("a")), gateway(gatewayClassName="other")], "Its class other does not exist"),
        ([route("r", rule("a")), gateway(make.https("l", "tls"))], "Secret default/tls does not exist"),
        ([route("r", rule("a"), parent={"sectionName": "web"}), gateway()], "has no listener web"),
        ([route("r", rule("gone")), gateway()], "Service default/gone does not exist"),
        ([route("r", rule("b")), gateway()], "no ready endpoints"),
        ([route("r", DRAINED), gateway()], ""),
        ([route("r", rule("a"), parentRefs=[])], "It has no parent"),
        ([one(make.backend("a", "http"))], ""),
    ],
)
def test_why_ends_at_the_cause(objects: list[Object], words: str) -> None:
    result = explained(reported(*objects))
    assert result.state == ("unhealthy" if words else "healthy")
    assert words in "".join(f"{step.title} {step.words}" for step in result.chain[-1:])


@pytest.mark.usefixtures("_gateway_kinds")
@pytest.mark.parametrize("cause", [rival(), EXTERNAL])
def test_why_trusts_no_event_whose_cause_has_gone(cause: Object) -> None:
    events = [each for each in reported(one(), cause) if each["kind"] == "Event"]
    assert (len(events) > 0, explained([*reported(one()), *events]).state) == (True, "healthy")


@pytest.mark.usefixtures("_gateway_kinds")
@pytest.mark.parametrize("change", ["deleted", "Ingress", "Secret"])
def test_why_trusts_no_conflict_of_certificates_after_a_change(change: str) -> None:
    objects = reported(*SECURE, SECURE_RIVAL, make.secret("other/own"))
    if change == "deleted":
        objects = [each for each in objects if o.namespace(each) != "other"]
    for each in objects:
        if (each["kind"], o.namespace(each)) == (change, "other"):
            each["metadata"]["managedFields"] = [{"time": cluster.ago(0)}]
    assert explained(objects).state == "healthy"


@pytest.mark.usefixtures("_gateway_kinds")
@pytest.mark.parametrize(
    ("warned", "resolved", "state"), [(9, 5, "healthy"), (5, 5, "healthy"), (5, 9, "unhealthy")]
)
def test_why_trusts_a_warning_until_it_is_resolved(warned: int, resolved: int, state: str) -> None:
    found, warning, *others = reported(annotated(one(), auth_type="basic", auth_secret="s"))
    end = cluster.event(found, "Resolved", f"the warning is withdrawn: {warning['message']}")
    events = [
        warning | {"lastTimestamp": cluster.ago(warned)},
        end | {"type": "Normal", "lastTimestamp": cluster.ago(resolved)},
    ]
    result = explained([found, *events, *others])
    assert (result.state, [each for each in result.notes if "Host header" not in each]) == (state, [])


@pytest.mark.usefixtures("_gateway_kinds")
def test_why_doubts_tls_without_a_secret() -> None:
    result = explained(reported(one(tls=[{"hosts": ["x"]}])))
    assert result.state == "unknown" and "no `secretName` for x" in result.failed[0]


OURS = make.ingress_class()


def test_why_knows_the_usual_classes() -> None:
    assert why.USUAL == classes.USUAL


@pytest.mark.parametrize("name", ["nginx", "traefik", "alb", "nginx-internal"])
@pytest.mark.parametrize(
    ("installed", "by_field", "by_annotation"),
    [
        ([OURS], True, True),
        ([make.ingress_class(default=None), make.ingress_class("edge", "example.org/edge")], True, True),
        ([], False, False),
        ([OURS, ("{}", "example.org/other")], False, False),
        ([OURS, ("{}", "hardway.dev/ingress")], True, True),
        ([OURS, ("public", "k8s.io/ingress-{}")], True, False),
    ],
)
def test_a_usual_class_is_ours_until_its_controller_is_installed(
    name: str, installed: list[Any], by_field: bool, by_annotation: bool
) -> None:
    known = [
        make.ingress_class(*(part.format(name) for part in each), None) if isinstance(each, tuple) else each
        for each in installed
    ]
    for obj, ours in (
        (one(ingressClassName=name), by_field),
        (annotated(one(), {classes.OLD_CLASS: name}), by_annotation),
    ):
        cache = Cache([obj, *known])
        assert (bool(classes.our_ingresses(cache)), why._is_ours(obj, known)) == (ours, ours)
        assert not (ours and list(classes.unserved(cache)))


@pytest.mark.usefixtures("_gateway_kinds")
def test_why_blames_no_condition_of_another_controller() -> None:
    found, parent, *others = reported(route("r", rule("a")), gateway())
    parents = found["status"]["parents"]
    for status in (*parents, parent["status"], *parent["status"]["listeners"]):
        status["conditions"].insert(0, {"type": "example.org/Degraded", "status": "False"})
    parents.insert(
        0, parents[0] | {"controllerName": "example.org/old"} | cluster.conditions(Accepted="False")
    )
    assert [explained([each, found, parent, *others]).state for each in (found, parent)] == ["healthy"] * 2


THEIRS = make.ingress_class("edge", "example.org/edge")
NOT_DEFAULT = make.ingress_class("edge", "example.org/edge", None)
TEMPLATE = make.obj("PodTemplate", "kube-system/ingress")
THEIR_GATEWAYS = make.gateway_class(controller="example.org/edge")
PROGRAMMED = gateway() | {"status": cluster.conditions(Programmed="True")}


def aged(seconds: int) -> Object:
    """An Ingress whose spec is that old. Its status has just been written."""
    writes = [{"time": cluster.ago(seconds)}, {"time": cluster.ago(0), "subresource": "status"}]
    return changed(one(), metadata={"managedFields": writes})


def rejected(generation: int) -> Object:
    condition = {"type": "Accepted", "status": "False", "observedGeneration": generation}
    return gateway() | {"status": {"conditions": [condition]}}


@pytest.mark.usefixtures("_gateway_kinds")
@pytest.mark.parametrize(
    ("objects", "state", "words"),
    [
        ([one(), THEIRS], "unhealthy", "controller for its class is running"),
        (
            [one(ingressClassName="edge"), OURS, NOT_DEFAULT],
            "unhealthy",
            "controller for its class is running",
        ),
        ([one(), NOT_DEFAULT], "unhealthy", "there is no default: Set `spec.ingressClassName`"),
        ([one(), make.ingress_class(default=None)], "unhealthy", "there is no default"),
        ([one()], "unhealthy", "Install an ingress controller"),
        ([one() | ADDRESS], "healthy", ""),
        ([one(ingressClassName="edge") | ADDRESS], "unhealthy", "class edge does not exist"),
        ([one() | ADDRESS, THEIRS, EXTERNAL], "healthy", ""),
        ([one({"resource": {"kind": "Bucket"}}) | ADDRESS, THEIRS], "healthy", ""),
        ([annotated(one("gone"), permanent_redirect="https://y"), THEIRS], "unhealthy", "Service gone"),
        ([one(), OURS, THEIRS], "unhealthy", "ingress add-on is not installed"),
        ([aged(29), OURS, TEMPLATE], "progressing", "has not been started"),
        ([aged(30), OURS, TEMPLATE], "unhealthy", "journalctl"),
        ([gateway(), make.gateway_class()], "unhealthy", "ingress add-on is not installed"),
        ([gateway(), THEIR_GATEWAYS], "unhealthy", "It has no status"),
        ([rejected(1), make.gateway_class()], "unhealthy", "Accepted=False"),
        ([rejected(0), make.gateway_class()], "progressing", "Accepted=False"),
        ([route("r", rule("a")), PROGRAMMED, THEIR_GATEWAYS], "progressing", "has not accepted it yet"),
    ],
)
def test_why_without_a_status_from_our_controller(objects: list[Object], state: str, words: str) -> None:
    result = explained([*objects, make.service("a"), make.slice_of("a", 8080, "10.200.0.5")])
    assert result.state == state
    assert words in "".join(f"{step.title}: {step.advice}" for step in result.chain[-1:])


@pytest.mark.parametrize(("its_class", "titles"), [(OURS, ["Its proxy is not working"]), (THEIRS, [])])
def test_why_blames_our_proxy_only_for_our_ingresses(its_class: Object, titles: list[str]) -> None:
    proxy = changed(cluster.workload(r.DEPLOYMENTS, paused=True), metadata=TEMPLATE["metadata"])
    result = explained([ingress("one") | ADDRESS, its_class, proxy])
    assert [step.title for step in result.chain[:1]] == titles


def test_why_calls_no_unreadable_class_missing() -> None:
    assert explained([ingress("one", ingressClassName="edge") | ADDRESS], "ingressclasses").state == "unknown"


@pytest.mark.usefixtures("_gateway_kinds")
@pytest.mark.parametrize(
    ("written", "warned", "state"),
    [
        (9, 9, "unhealthy"),
        (9, 10, "healthy"),
        (9999, why.STALE, "unhealthy"),
        (9999, why.STALE + 1, "healthy"),
    ],
)
def test_why_trusts_a_warning_until_a_change_or_for_a_while(written: int, warned: int, state: str) -> None:
    found, *others = reported(aged(written))
    assert (
        explained([found, cluster.event(found, "InvalidAnnotation", "wrong", warned), *others]).state == state
    )


@pytest.mark.usefixtures("_gateway_kinds")
@pytest.mark.parametrize(
    ("parent", "spec", "status", "is_blamed"),
    [
        ({}, {}, {}, True),
        ({"sectionName": "other"}, {}, {}, False),
        ({}, {"allowedRoutes": None}, {}, False),
        ({}, {"hostname": "z"}, {}, False),
        ({}, {}, {"supportedKinds": [{"kind": "GRPCRoute"}]}, False),
        ({}, {}, {"attachedRoutes": 0}, False),
        ({}, {}, cluster.conditions(Programmed="False"), False),
    ],
)
def test_why_blames_only_a_listener_that_the_route_uses(
    parent: Object, spec: Object, status: Object, is_blamed: bool
) -> None:
    listener = make.listener(hostname="x", allowedRoutes={"namespaces": {"from": "All"}}) | spec
    broken = {"name": "http", "supportedKinds": [{"kind": "HTTPRoute"}], "attachedRoutes": 1}
    broken |= cluster.conditions(ResolvedRefs="False") | status
    shared = changed(PROGRAMMED, spec={"listeners": [listener]}, status={"listeners": [broken]})
    far = route("other/r", parent={"namespace": "default", **parent}, hostnames=["x", "y"])
    assert explained([far, shared, THEIR_GATEWAYS]).chain[-1].title.startswith("Its listener") == is_blamed


@pytest.mark.parametrize(
    ("references", "state"),
    [
        ([{"name": "b"}], "unhealthy"),
        ([{"name": "b", "kind": "Bucket"}], "healthy"),
        ([{"name": "b", "namespace": "other"}], "healthy"),
        ([{"name": "a"}, {}], "unhealthy"),
        (80, "unhealthy"),
    ],
)
def test_why_follows_only_the_services_that_a_route_names(references: object, state: str) -> None:
    in_a_mesh = route("r", {}, {"backendRefs": references}, parent={"kind": "Service"})
    assert explained([in_a_mesh, make.service("b")]).state == state
