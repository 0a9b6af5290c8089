"""The API gets events of Ingresses, conditions of the Gateway API, and the load balancers' Services."""

from __future__ import annotations

from typing import Any

import pytest

from apimachinery import objects as o
from apimachinery.objects import Object
from controllers.ingress import classes, conditions, loadbalancers
from controllers.ingress.cache import Cache
from controllers.ingress.model import CONTROLLER, Ref, Upstream
from controllers.ingress.routes import Route
from tests.ingress import make
from tests.ingress.make import (
    filter_of,
    gateway,
    grant,
    https,
    ingress,
    listener,
    planned,
    route,
    rule,
    secret,
)
from tests.ingress.statuses import ABROAD, GOOD, OWNER, opened, proxy_pod, to, unwell

CHAIN, KEY = make.pair("tls")


def bad(*paths: Any, **spec: Any) -> Object:
    return ingress("bad", ("x", "Prefix", "/fine", "a"), *paths, born=1, **spec)


def with_secret(**parts: bytes) -> list[Object]:
    return [bad(tls=[{"secretName": "tls"}]), secret("tls", **parts)]


@pytest.mark.parametrize(
    ("objects", "reason", "words"),
    [
        ([bad(("x", "Prefix", "/", "gone"))], "BackendNotFound", "paths[0]: Service default/gone does not"),
        (
            [bad(("x", "Exact", "/", make.backend("a", 81)))],
            "BackendNotFound",
            "no TCP port 81 (it has 80 http)",
        ),
        ([bad(("x", "Exact", "/", {"resource": {"kind": "Bucket"}}))], "InvalidKind", "not a resource"),
        (
            [bad(("x", "Exact", "/", "b")), make.obj("Service", "b", spec={"type": "ExternalName"})],
            "InvalidKind",
            "ExternalName",
        ),
        ([bad(("x", "ImplementationSpecific", "/a/(.*)", "a"))], "UnsupportedValue", "regular expression"),
        ([bad(("x", "Exact", "/a\nb", "a"))], "UnsupportedValue", "'\\n'"),
        ([bad(("x", "Exact", "/a?b", "a"))], "UnsupportedValue", "'?'"),
        ([bad(("x", "Exact", "/" * 3000, "a"))], "UnsupportedValue", "longer than 2048"),
        ([bad(("good", "Prefix", "/", "b"))], "Conflict", "Ingress default/good has this host and path"),
        ([bad(tls=[{"secretName": "tls"}])], "InvalidCertificateRef", "Secret default/tls does not exist"),
        (with_secret(chain=b"text"), "InvalidCertificateRef", "no certificate in tls.crt"),
        (
            with_secret(private=KEY.replace(b"PRIVATE", b"ENCRYPTED PRIVATE")),
            "InvalidCertificateRef",
            "unencrypted",
        ),
        (with_secret(private=make.pair("other")[1]), "InvalidCertificateRef", "does not belong"),
        (with_secret(chain=CHAIN[:100] + CHAIN[165:]), "InvalidCertificateRef", "damaged"),
        (
            [
                o.edited(
                    bad(), metadata={**o.meta(bad()), "annotations": {"nginx.ingress.kubernetes.io/x": "1"}}
                )
            ],
            "UnsupportedAnnotation",
            "nginx.ingress.kubernetes.io/x",
        ),
    ],
)
def test_an_error_gives_a_notice_and_harms_no_other_rule(
    objects: list[Object], reason: str, words: str
) -> None:
    plan = planned([GOOD, *objects])
    [notice] = plan.notices
    assert (notice.about.key, notice.reason, words in notice.message) == ("default/bad", reason, True)
    [frontend] = plan.frontends
    whole = {
        each.host.name + each.match.path
        for each in frontend.rules
        if isinstance(each.choices[0].backend.destination, Upstream)
    }
    assert whole == {"good", "x/fine"}


def test_a_certificate_as_people_save_it_is_served() -> None:
    saved = b"\xef\xbb\xbfsubject=CN = tls\r\n" + CHAIN.replace(b"\n", b"\r\n").rstrip()
    plan = planned(with_secret(chain=saved, private=b"Bag Attributes\n" + KEY))
    assert (plan.notices, [frontend.scheme for frontend in plan.frontends]) == ([], ["http", "https"])


@pytest.mark.parametrize(
    ("states", "used"),
    [
        ([{"ready": True}, {}, {"ready": False}], [1, 2]),
        ([{"ready": True}, {"ready": False, "serving": True, "terminating": True}], [1]),
        ([{"ready": False}, {"ready": False, "serving": True, "terminating": True}], [2]),
    ],
)
def test_terminating_pods_get_requests_only_if_none_is_ready(states: list[Object], used: list[int]) -> None:
    slices = [make.slice_of("a", port, "10.0.0.1", "fd00::1", **each) for port, each in enumerate(states, 1)]
    assert list(planned([GOOD, *slices]).endpoints.values()) == [tuple(f"10.0.0.1:{port}" for port in used)]


@pytest.mark.parametrize(
    ("ours", "other", "change"),
    [
        (None, None, "true"),
        ("true", None, "-"),
        ("false", None, "-"),
        (None, "true", "-"),
        ("true", "true", None),
    ],
)
def test_our_class_is_the_default_while_no_other_is(ours: str | None, other: str | None, change: Any) -> None:
    cache = Cache([make.ingress_class(default=ours), make.ingress_class("nginx", "example.org/other", other)])
    assert classes.default_mark(cache).get(classes.DEFAULT, "-") == change


def test_without_a_default_class_only_named_ingresses_are_ours() -> None:
    old = make.obj("Ingress", "old", meta={"annotations": {classes.OLD_CLASS: "hardway"}}, spec={})
    cache = Cache([make.ingress_class(default=None), GOOD, old, ingress("lost", ingressClassName="edge")])
    assert classes.our_ingresses(cache) == [old]
    assert [(each.about.key, each.reason) for each in classes.unserved(cache)] == [
        ("default/lost", "ClassNotFound")
    ]


def annotated(annotations: dict[str, str], **parts: Any) -> Object:
    return make.obj("Ingress", "one", meta={"annotations": annotations}, spec={}, **parts)


@pytest.mark.parametrize(
    ("objects", "words"),
    [
        (
            [annotated({classes.OLD_CLASS: "edge"}), make.ingress_class()],
            "edge does not exist. Name one of",
        ),
        ([gateway(gatewayClassName="eg"), make.gateway_class()], f"`spec.controllerName: {CONTROLLER}`"),
        ([GOOD], "No IngressClass exists. Install a controller"),
        ([gateway()], "GatewayClass hardway does not exist. Install a controller"),
        ([annotated({}, status={"loadBalancer": {"ingress": [{"ip": "10.0.0.1"}]}})], ""),
    ],
)
def test_an_object_that_no_controller_will_serve_is_warned(objects: list[Object], words: str) -> None:
    assert [words in each.message for each in classes.unserved(Cache(objects))] == [True] * bool(words)


@pytest.mark.parametrize(("name", "possible"), [("edge", True), ("example.org/edge", False)])
def test_only_a_class_with_a_valid_name_can_be_created(name: str, possible: bool) -> None:
    [notice] = classes.unserved(Cache([annotated({classes.OLD_CLASS: name}), make.ingress_class()]))
    assert ("create it" in notice.message) == possible


def test_the_annotations_of_other_controllers_are_named() -> None:
    foreign = ["alb.ingress.kubernetes.io/a", "haproxy-ingress.github.io/b", "konghq.com/c", "nginx.org/d"]
    others = [
        "cert-manager.io/issuer",
        "example.org/nginx",
        "kubernetes.io/tls-acme",
        "meta.helm.sh/release-name",
    ]
    [notice] = planned([annotated(dict.fromkeys([*foreign, *others], "1"))]).notices
    assert notice.message.endswith(f": {', '.join(foreign)}")


@pytest.mark.parametrize(("port", "address"), [(70000, "10.0.0.1"), (-1, "10.0.0.1"), (80, "999.0.0.1")])
def test_an_endpoint_that_haproxy_would_refuse_is_left_out(port: int, address: str) -> None:
    assert list(planned([GOOD, make.slice_of("a", port, address)]).endpoints.values()) == [()]


@pytest.mark.parametrize(
    ("protocol", "h2c"), [("grpc", True), ("HTTP2", True), ("h2c", True), ("http", False)]
)
def test_the_app_protocols_of_charts(protocol: str, h2c: bool) -> None:
    assert [each.http2 for each in planned([GOOD, make.service("a", appProtocol=protocol)]).endpoints] == [
        h2c
    ]


# -- load balancers -----------------------------------------------------------------------------------------


def test_nothing_is_made_without_an_ingress_of_ours() -> None:
    assert planned([ingress("theirs", ingressClassName="edge")]).load_balancers == []


def test_the_address_is_written_once_the_proxy_is_behind_it_and_only_ours_is_taken_back() -> None:
    moved = ingress("moved", ingressClassName="edge")
    service, *slices = opened(planned([GOOD]))
    assert planned([GOOD, service]).statuses == {}
    statuses = planned([GOOD, moved, service, *slices]).statuses
    ours = service["status"]
    assert statuses[Ref.of(GOOD)] == ours
    theirs = {"loadBalancer": {"ingress": [{"ip": "10.0.0.1"}]}}
    after = [
        conditions.merged(o.with_status(moved, each), statuses[Ref.of(moved)], "") for each in (ours, theirs)
    ]
    assert after == [{"loadBalancer": {}}, theirs]


def test_with_host_ports_the_addresses_are_those_of_nodes_with_a_ready_proxy() -> None:
    others = [proxy_pod("10.0.0.3", "False"), proxy_pod("10.0.0.4", deletionTimestamp="2026-01-01T00:00:00Z")]
    others.append(proxy_pod("10.0.0.5", labels={}))
    assert planned([GOOD, *others]).statuses == {}
    plan = planned([GOOD, gateway(), proxy_pod("10.0.0.2"), proxy_pod("10.0.0.1"), *others])
    assert plan.statuses[Ref.of(GOOD)]["loadBalancer"]["ingress"] == [{"ip": "10.0.0.1"}, {"ip": "10.0.0.2"}]
    specs = [loadbalancers.service(each, OWNER)["spec"] for each in plan.load_balancers]
    assert [(each["type"], each["ports"][0]["targetPort"]) for each in specs] == [
        ("ClusterIP", 80),
        ("LoadBalancer", 10000),
    ]


def test_ports_of_the_proxy_stay_with_their_gateways() -> None:
    late = gateway(listener(), listener("more", 81), key="z")
    first = planned([late])
    second = planned([GOOD, gateway(), late, *opened(first)])
    assert second.load_balancers[-1] == first.load_balancers[0]
    assert len({frontend.target for frontend in second.frontends}) == 4


@pytest.mark.parametrize(
    ("host", "local"), [("a.localhost", "true"), ("*.localhost", "true"), ("notlocalhost", "false")]
)
def test_only_names_of_localhost_open_a_port_of_it(host: str, local: str) -> None:
    service = opened(planned([ingress("one", (host, "Prefix", "/", "a"))]))[0]
    assert o.annotations_of(service)[loadbalancers.LOCALHOST] == local


# -- the Gateway API -----------------------------------------------------------------------------------------


def status_of(obj: Object, *others: Object) -> Object:
    objects = [obj, *others]
    return planned([*objects, *opened(planned(objects))]).statuses[Ref.of(obj)]


def elsewhere(name: str, **more: str) -> Object:
    return listener(
        "l", 443, "HTTPS", tls={"certificateRefs": [{"name": name, "namespace": "other", **more}]}
    )


def invalid(kind: str, reason: str) -> dict[str, str]:
    return {kind: reason, "Programmed": "Invalid"}


@pytest.mark.parametrize(
    ("entry", "others", "reasons"),
    [
        (listener("l", 81), [], {}),
        (listener("l", 81, "http"), [], {}),
        (listener("l", 81, "TCP"), [], invalid("Accepted", "UnsupportedProtocol")),
        (listener("l", 80), [], invalid("Accepted", "HostnameConflict") | {"Conflicted": "HostnameConflict"}),
        (
            {**https("l", "tls"), "port": 80},
            [secret("tls")],
            invalid("Accepted", "ProtocolConflict") | {"Conflicted": "ProtocolConflict"},
        ),
        (https("l", "tls"), [], invalid("ResolvedRefs", "InvalidCertificateRef")),
        (https("l", "tls"), [secret("tls", chain=b"")], invalid("ResolvedRefs", "InvalidCertificateRef")),
        (elsewhere("tls", kind="ConfigMap"), [], invalid("ResolvedRefs", "InvalidCertificateRef")),
        (elsewhere("tls"), [secret("other/tls")], invalid("ResolvedRefs", "RefNotPermitted")),
        (elsewhere("tls"), [secret("other/tls"), grant("other/g", "Gateway", "default", "Secret")], {}),
        (
            listener("l", 81, allowedRoutes={"kinds": [{"kind": "TCPRoute"}]}),
            [],
            {"ResolvedRefs": "InvalidRouteKinds"},
        ),
    ],
)
def test_conditions_of_a_listener(entry: Object, others: list[Object], reasons: dict[str, str]) -> None:
    status = status_of(gateway(entry, listener("plain"), listener("apart", 90)), *others)
    assert (unwell(status["listeners"][0]), unwell(status["listeners"][2]), unwell(status)) == (
        reasons,
        {},
        {},
    )
    assert status["conditions"][0]["reason"] == (
        "ListenersNotValid" if "Programmed" in reasons else "Accepted"
    )
    assert status["addresses"] == [{"type": "IPAddress", "value": "127.240.1.1"}]


@pytest.mark.parametrize(
    ("obj", "reason"),
    [
        (gateway(listener(protocol="UDP")), "ListenersNotValid"),
        (gateway(addresses=[{"value": "10.0.0.1"}]), "UnsupportedAddress"),
        (gateway(infrastructure={"parametersRef": {"name": "x"}}), "InvalidParameters"),
        (gateway(tls={"frontend": {}}), "Invalid"),
    ],
)
def test_a_gateway_that_is_refused_has_no_frontend(obj: Object, reason: str) -> None:
    assert (unwell(status_of(obj)), planned([obj]).load_balancers) == (invalid("Accepted", reason), [])


def test_a_gateway_names_what_it_ignores_and_waits_for_its_address() -> None:
    obj = gateway(allowedListeners={"namespaces": {"from": "All"}})
    status = planned([obj]).statuses[Ref.of(obj)]
    assert unwell(status) == {"Programmed": "AddressNotAssigned"}
    assert status["conditions"][0]["message"] == "not supported: spec.allowedListeners"


def allowing(origin: str, **selector: Any) -> Object:
    return gateway(listener(allowedRoutes={"namespaces": {"from": origin, "selector": selector}}))


VISITOR = route("other/r", rule("a"), parent={"namespace": "default"})
MIRROR = rule("a", filters=[filter_of("RequestMirror")])
NOT_ALLOWED, NOT_PERMITTED = {"Accepted": "NotAllowedByListeners"}, {"ResolvedRefs": "RefNotPermitted"}


@pytest.mark.parametrize(
    ("obj", "others", "reasons"),
    [
        (to(), [], {}),
        (to(name="gone"), [], {"ResolvedRefs": "BackendNotFound"}),
        (to(port=81), [], {"ResolvedRefs": "BackendNotFound"}),
        (to(kind="Bucket", group="example.org"), [], {"ResolvedRefs": "InvalidKind"}),
        (to(namespace="other"), [], NOT_PERMITTED),
        (to(namespace="other"), [grant("other/g", "HTTPRoute", "default", "Service")], {}),
        (to(namespace="other"), [grant("other/g", "HTTPRoute", "default", "Service", name="a")], {}),
        (
            to(namespace="other"),
            [grant("other/g", "HTTPRoute", "default", "Service", name="b")],
            NOT_PERMITTED,
        ),
        (to(namespace="other"), [grant("other/g", "HTTPRoute", "third", "Service")], NOT_PERMITTED),
        (to(namespace="other"), [grant("other/g", "Gateway", "default", "Service")], NOT_PERMITTED),
        (to(namespace="other"), [grant("other/g", "HTTPRoute", "default", "Secret")], NOT_PERMITTED),
        (to(namespace="other"), [grant("default/g", "HTTPRoute", "default", "Service")], NOT_PERMITTED),
        (route("r", rule("a"), parent={"sectionName": "none"}), [], {"Accepted": "NoMatchingParent"}),
        (
            route("r", rule("a"), parent={"sectionName": "http", "port": 81}),
            [],
            {"Accepted": "NoMatchingParent"},
        ),
        (
            route("r", rule("a"), hostnames=["x"]),
            [gateway(listener(hostname="y"))],
            {"Accepted": "NoMatchingListenerHostname"},
        ),
        (VISITOR, [], NOT_ALLOWED),
        (VISITOR, [allowing("All")], {}),
        (VISITOR, [allowing("Selector", matchLabels={"team": "x"})], {}),
        (VISITOR, [allowing("Selector", matchLabels={"team": "y"})], NOT_ALLOWED),
        (VISITOR, [allowing("Selector", matchExpressions=[{"key": "team", "operator": "Is"}])], NOT_ALLOWED),
        (to(), [gateway(listener(allowedRoutes={"kinds": [{"kind": "GRPCRoute"}]}))], NOT_ALLOWED),
        (route("r", MIRROR), [], {"Accepted": "UnsupportedValue"}),
        (route("r", rule("a", retry={"attempts": 2})), [], {"Accepted": "UnsupportedValue"}),
        (route("r", rule("a"), MIRROR), [], {"PartiallyInvalid": "UnsupportedValue"}),
        (make.grpc_route("r", rule("a", make.call("a.B", "C"))), [], {}),
        (make.grpc_route("r", rule("a", make.call("", "C"))), [], {"Accepted": "UnsupportedValue"}),
        (make.grpc_route("r", rule("gone")), [], {"ResolvedRefs": "BackendNotFound"}),
    ],
)
def test_conditions_of_a_route(obj: Object, others: list[Object], reasons: dict[str, str]) -> None:
    statuses = planned([gateway(), obj, *ABROAD, *others]).statuses
    [parent] = statuses[Ref.of(obj)]["parents"]
    assert (unwell(parent), parent["controllerName"]) == (reasons, CONTROLLER)
    assert statuses[Ref.of(gateway())]["listeners"][0]["attachedRoutes"] == ("Accepted" not in reasons)


def test_entries_of_other_controllers_and_times_stay() -> None:
    obj = route("r", rule("a"), parentRefs=[{"name": "gate"}, {"name": "theirs"}])
    objects = [gateway(), gateway(key="theirs", gatewayClassName="other"), obj]
    wanted = planned(objects).statuses[Ref.of(obj)]
    theirs = {"parentRef": {"name": "theirs"}, "controllerName": "example.org/other", "conditions": []}
    first = {"parents": [*conditions.merged(obj, wanted, "early")["parents"], theirs]}
    assert conditions.merged(o.with_status(obj, first), wanted, "late") == first
    orphaned = planned(objects[1:]).statuses[Ref.of(obj)]
    assert conditions.merged(o.with_status(obj, first), orphaned, "late") == {"parents": [theirs]}


def test_conditions_of_other_controllers_stay_in_their_places() -> None:
    theirs = {"type": "example.org/Checked", "status": "False", "lastTransitionTime": "early"}
    over = {"type": "OverlappingTLSConfig", "status": "True"}
    old = {"conditions": [theirs], "listeners": [{"name": "http", "conditions": [over, theirs]}]}
    obj = o.with_status(gateway(), old)
    new = conditions.merged(obj, status_of(obj), "late")
    firsts = [(each["conditions"][0], len(each["conditions"])) for each in (new, *new["listeners"])]
    assert firsts == [(theirs, 3), (theirs, 5)]
    assert conditions.merged(o.with_status(obj, new), status_of(obj), "later") == new


def test_listeners_that_share_server_names_say_so() -> None:
    hosts = {"one": "a.example", "apart": "a.test", "wild": "*.example"}
    status = status_of(gateway(*(https(name, "tls", hostname=hosts[name]) for name in hosts)), secret("tls"))
    shared = {"OverlappingTLSConfig": "OverlappingHostnames"}
    assert list(map(unwell, status["listeners"])) == [shared, {}, shared]


@pytest.mark.parametrize(
    ("host", "reasons"), [("a.example", {"Accepted": "HostnameConflict"}), ("a.test", {})]
)
def test_a_host_belongs_to_the_kind_of_its_oldest_route(host: str, reasons: dict[str, str]) -> None:
    old = make.grpc_route("r", rule("a"), hostnames=["*.example"])
    young = route("r", rule("b"), hostnames=[host], born=1)
    statuses = planned([gateway(), young, old]).statuses
    assert [unwell(statuses[Ref.of(each)]["parents"][0]) for each in (old, young)] == [{}, reasons]


@pytest.mark.parametrize("refused", [rule("a", make.call("", "Pay")), MIRROR])
def test_a_route_that_is_not_accepted_takes_no_host(refused: Object) -> None:
    old, young = make.grpc_route("old", refused), route("young", rule("b"), born=1)
    plan = planned([gateway(), old, young])
    reasons = [unwell(plan.statuses[Ref.of(each)]["parents"][0]) for each in (old, young)]
    assert reasons == [{"Accepted": "UnsupportedValue"}, {}]
    assert [each.origin.key for each in plan.frontends[0].rules] == ["default/young", "default/gate"]


def test_a_malformed_object_harms_only_itself() -> None:
    plan = planned([gateway(), gateway({"name": "l"}, key="bad"), to(), route("bad", {"filters": [{}]})])
    assert [(each.about.key, each.reason) for each in plan.notices] == [("default/bad", "Malformed")] * 2
    assert [each.origin.key for each in plan.frontends[0].rules] == ["default/r", "default/gate"]


SERVICE_A = {"group": "", "kind": "Service", "name": "a"}


@pytest.mark.parametrize(
    ("spec", "is_refused"),
    [
        ({"targetRefs": [SERVICE_A]}, True),
        ({"targetRef": SERVICE_A}, True),
        ({"targetRefs": [SERVICE_A | {"sectionName": "http"}]}, True),
        ({"targetRefs": [SERVICE_A | {"sectionName": "metrics"}]}, False),
        ({"targetRefs": [SERVICE_A | {"name": "b"}, SERVICE_A | {"kind": "ServiceImport"}]}, False),
    ],
)
def test_a_backend_with_a_tls_policy_gets_no_plain_text(spec: Object, is_refused: bool) -> None:
    cache = Cache([make.service("a"), make.obj("BackendTLSPolicy", "strict", spec=spec)])
    to_a = {"backendRefs": [{"name": "a", "port": 80}]}
    compiled = Route(cache, make.obj("HTTPRoute", "web", spec={"rules": [to_a]}))
    _, resolved = compiled.conditions(None)
    assert (resolved["status"] == "False") == is_refused
    assert ("BackendTLSPolicy default/strict" in resolved["message"]) == is_refused
    assert ("Upstream(" in repr(compiled.rules)) != is_refused
