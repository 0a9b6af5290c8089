"""What `hardway open` takes a name for, and what it says if that does not respond."""

from __future__ import annotations

from unittest.mock import Mock

import pytest

from apimachinery import objects as o
from apimachinery import publishing
from apimachinery.objects import Object
from controllers.ingress.model import Ref
from controllers.ingress.plan import compute_plan
from deploy.gateway.urls import NotReachable
from hardway.cli import ingressurl
from tests.hardway.why.cluster import FakeApi
from tests.ingress import make
from tests.ingress.explained import ADDRESS, running
from tests.ingress.statuses import proxy_pod

WEB = make.ingress("web", ("", "Prefix", "/", "a")) | ADDRESS
PROXY = proxy_pod("10.0.0.20")
URL = "http://10.0.0.20/"


@pytest.fixture(autouse=True)
def _no_waiting_and_no_port_forwards(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(ingressurl, "WAIT_TIMEOUT", -1)
    monkeypatch.setattr(ingressurl.urls, "reachable", lambda _: [])


class Api(FakeApi):
    def get(self, target: str) -> Object:
        return super().get(target.partition("?")[0])  # the objects need no selection


def url_of(text: str, objects: list[Object], forbidden: str = "\0") -> str | None:
    usual = [
        make.ingress_class(),
        make.service("a"),
        make.service("b"),
        make.slice_of("a", 8080, "10.200.0.5"),
    ]
    way = ingressurl.find(Api([*objects, *usual], forbidden), Mock(), text)
    return way.url if way else None


@pytest.mark.parametrize(
    ("text", "others", "url"),
    [
        ("ingress/web", [], URL),
        ("ingress/web", [make.service("ingress/web")], None),
        ("ingress/default/web", [make.service("ingress/default")], URL),
        ("ingress", [], None),
        ("default/a", [], URL),
        ("a", [make.obj("Service", "a", spec={"type": "NodePort"})], None),
        ("b", [], None),
    ],
)
def test_a_name_means_an_ingress_or_a_service(text: str, others: list[Object], url: str | None) -> None:
    assert url_of(text, [*others, WEB, PROXY]) == url


def test_a_full_name_is_not_looked_up_as_a_service() -> None:
    assert url_of("ingress/default/web", [WEB, PROXY], forbidden="/services/") == URL


@pytest.mark.parametrize(
    ("objects", "problem"),
    [
        ([PROXY], "it does not exist"),
        ([make.ingress("web", ingressClassName="edge"), PROXY], "none of its rules is served"),
        ([WEB | {"status": {}}, PROXY], "has not loaded it yet"),
        ([make.ingress("web", ("", "Prefix", "/", "b")) | ADDRESS, PROXY], "no pod behind it is ready"),
        ([WEB], "its address is not open"),
    ],
)
def test_a_refusal_names_what_is_missing(objects: list[Object], problem: str) -> None:
    with pytest.raises(NotReachable, match=problem):
        url_of("ingress/web", objects)


def test_a_redirect_needs_no_pod() -> None:
    assert url_of("ingress/web", [make.annotated(WEB, permanent_redirect="https://y"), PROXY]) == URL


def test_only_an_ingress_needs_the_api() -> None:
    assert url_of("a", [], forbidden="services") is url_of("a", [], forbidden="ingresses") is None
    with pytest.raises(NotReachable, match="403"):
        url_of("ingress/web", [], forbidden="ingresses")


@pytest.mark.parametrize("fault", [{"problem": "the port is taken"}, {"pods": 0}, {"port": 81}])
def test_a_broken_port_forward_is_no_way(fault: Object) -> None:
    cache, rows = running(WEB)
    place = ingressurl.best_listener(compute_plan(cache), Ref.of(WEB))
    assert ingressurl.way_to(place, [row | fault for row in rows]) is None


@pytest.mark.parametrize("condition", [{"method": "POST"}, {"headers": make.pairs(beta="1")}])
def test_a_rule_that_a_browser_reaches_comes_first(condition: Object) -> None:
    route = make.route("r", make.rule("a", make.prefix("/", **condition), make.prefix("/plain")))
    place = ingressurl.best_listener(make.planned([make.gateway(), route]), Ref.of(route))
    assert place.rule.match.path == "/plain"


@pytest.mark.parametrize("annotations", [{}, {"whitelist_source_range": "10.0.0.0/8"}])
def test_an_expression_is_opened_at_its_literal_beginning(annotations: dict[str, str]) -> None:
    web = make.ingress("web", ("", "ImplementationSpecific", "/api/(.*)", "a")) | ADDRESS
    assert (
        url_of("ingress/web", [make.annotated(web, use_regex="true", **annotations), PROXY]) == f"{URL}api/"
    )


def test_an_ingress_is_not_taken_for_the_service_of_its_name() -> None:
    with pytest.raises(NotReachable, match="it does not exist"):
        url_of("ingress/a", [WEB, PROXY])


def test_after_a_port_conflict_an_ingress_has_no_address_but_opens_on_another_port(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    cache, rows = running(WEB, shift=8000)
    own = [each for each in cache.all("Service", "EndpointSlice") if o.namespace(each) == "kube-system"]
    conflict = {"type": publishing.BALANCER_ERROR, "status": "True", "message": "port 80 is in use"}
    own[0]["status"] = {"conditions": [conflict]}
    plan = make.planned([WEB, *own])
    assert plan.statuses[Ref.of(WEB)] == {"loadBalancer": {}}
    assert plan.notices == [(Ref.of(WEB), "PortConflict", "it has no address: port 80 is in use")]
    monkeypatch.setattr(ingressurl.urls, "reachable", lambda _: rows)
    assert url_of("ingress/web", [WEB | {"status": {}}, *own]) == "http://127.240.1.1:8080/"
