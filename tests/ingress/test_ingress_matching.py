"""Each matching rule of Ingress and of HTTPRoute. The tracer and the real HAProxy both follow the tables.

A request is `[METHOD] URL [header=value ...]`. Its outcome is the Service that gets it, or a status.
"""

from __future__ import annotations

from typing import Any

import pytest

from apimachinery.objects import Object
from controllers.ingress import matching
from controllers.ingress.model import Upstream
from tests.ingress import make
from tests.ingress.make import backend, exact, gateway, ingress, listener, pairs, prefix, route, rule
from tests.ingress.running import Served

EXACT, PREFIX, OWN = "Exact", "Prefix", "ImplementationSpecific"
Table = tuple[list[Object], dict[str, str | int]]


def paths(*entries: tuple[str, str, str]) -> list[Object]:
    return [ingress("one", *(("", *entry) for entry in entries))]


def hosts(**names: str) -> list[Object]:
    return [ingress("one", *((host, PREFIX, "/", to) for to, host in names.items()))]


def routed(*rules: Object) -> list[Object]:
    return [gateway(), route("one", *rules)]


INGRESS: dict[str, Table] = {
    "the root is a prefix of all": (paths((PREFIX, "/", "a")), {"x/": "a", "x/any/thing": "a"}),
    "exact": (
        paths((EXACT, "/shop", "a"), (EXACT, "/cart/", "b"), (EXACT, "/", "c")),
        {"x/shop": "a", "x/shop?q=1": "a", "x/shop/": 404, "x/Shop": 404, "x/shops": 404}
        | {"x/cart/": "b", "x/cart": 404, "x/": "c"},
    ),
    "a prefix is whole elements": (
        paths((PREFIX, "/shop/cart", "a")),
        {"x/shop/cart": "a", "x/shop/cart/": "a", "x/shop/cart/1": "a", "x/shop/cart?q": "a"}
        | {"x/shop/carts": 404, "x/shop/car": 404, "x/shop": 404, "x/SHOP/cart": 404, "x/my/shop/cart": 404},
    ),
    "the last slash of a prefix does not count": (
        paths((PREFIX, "/shop/", "a")),
        {"x/shop": "a", "x/shop/": "a", "x/shop/1": "a", "x/shops": 404},
    ),
    "the longest prefix wins": (
        paths((PREFIX, "/", "a"), (PREFIX, "/shop", "b"), (PREFIX, "/shop/cart", "c")),
        {"x/other": "a", "x/shop/other": "b", "x/shop/cart/1": "c", "x/shop/carts": "b"},
    ),
    "exact wins over a prefix": (
        paths((PREFIX, "/shop", "a"), (EXACT, "/shop", "b")),
        {"x/shop": "b", "x/shop/": "a"},
    ),
    "ImplementationSpecific is a prefix": (
        paths((OWN, "/shop", "a"), (OWN, "/cart/*", "b"), (OWN, "", "c"), (OWN, "/re(/|$)(.*)", "d")),
        {"x/shop/1": "a", "x/shops": "c", "x/cart/1": "b", "x/re/1": "c"},
    ),
    "odd characters are themselves": (
        paths(
            (EXACT, "/a.b", "a"), (PREFIX, "/café x", "b"), (EXACT, "/$HOME'(1)*", "c"), (EXACT, "/%41", "d")
        ),
        {"x/a.b": "a", "x/axb": 404, "x/caf%C3%A9%20x/1": "b", "x/$HOME'(1)*": "c", "x/%41": "d", "x/A": "d"},
    ),
    "a host has no case, port or last dot": (
        hosts(a="shop.example"),
        {"shop.example/": "a", "SHOP.Example/": "a", "shop.example./": "a", "x/ Host=shop.example:8080": "a"}
        | {"my.shop.example/": 404, "shop.examples/": 404, "10.0.0.1/": 404},
    ),
    "a wildcard is one label": (
        hosts(a="*.shop.example"),
        {"eu.shop.example/": "a", "x.eu.shop.example/": 404, "shop.example/": 404, "eushop.example/": 404},
    ),
    "name, then wildcard, then no host": (
        hosts(c="", b="*.shop.example", a="eu.shop.example"),
        {"eu.shop.example/": "a", "us.shop.example/": "b", "other/": "c"},
    ),
    "the host decides before the path": (
        [ingress("one", ("", EXACT, "/shop/1", "a"), ("x", PREFIX, "/shop", "b"), ("", PREFIX, "/", "c"))],
        {"x/shop/1": "b", "y/shop/1": "a", "x/other": "c"},
    ),
    "Ingresses share a host, and the oldest wins": (
        [
            ingress("a-young", ("x", PREFIX, "/", "a"), ("x", PREFIX, "/cart", "c"), born=2),
            ingress("b-old", ("x", PREFIX, "/", "b"), born=1),
        ],
        {"x/": "b", "x/cart": "c"},
    ),
    "default backends": (
        [
            ingress("with-host", ("x", PREFIX, "/shop", "a"), defaultBackend=backend("b"), born=1),
            ingress("alone", defaultBackend=backend("c"), born=2),
            ingress("late", defaultBackend=backend("d"), born=3),
        ],
        {"x/shop": "a", "x/other": "b", "y/shop": "c"},
    ),
    "the only default backend takes all hosts": (
        [ingress("one", ("x", PREFIX, "/shop", "a"), defaultBackend=backend("b"))],
        {"y/shop": "b"},
    ),
    "ports by name and number": (
        paths(
            (EXACT, "/1", backend("a", "http")),
            (EXACT, "/2", backend("a", "other")),
            (EXACT, "/3", backend("a", 81)),
        ),
        {"x/1": "a", "x/2": 503, "x/3": 503},
    ),
    "a missing Service harms only its path": (
        paths((PREFIX, "/", "a"), (PREFIX, "/gone", "gone")),
        {"x/": "a", "x/gone": 503},
    ),
    "classes": (
        [
            make.ingress_class("second", default=None),
            make.ingress_class("foreign", "example.org/other", default=None),
            *(
                ingress(name, (name, PREFIX, "/", "a"), ingressClassName=name)
                for name in ("hardway", "second", "foreign", "absent")
            ),
            ingress("none", ("none", PREFIX, "/", "a")),
        ],
        {"hardway/": "a", "second/": "a", "none/": "a", "foreign/": 404, "absent/": 404},
    ),
}

ROUTES: dict[str, Table] = {
    "a rule without matches takes all": (routed(rule("a")), {"x/": "a", "POST y/any?q=1": "a"}),
    "exact and prefix": (
        routed(rule("a", prefix("/shop/")), rule("b", exact("/shop")), rule("c", prefix("/shop/cart"))),
        {
            "x/shop": "b",
            "x/shop/": "a",
            "x/shop/carts": "a",
            "x/shop/cart/1": "c",
            "x/shops": 404,
            "x/Shop": 404,
        },
    ),
    "all headers of a match; names have no case, values have": (
        routed(rule("a", {"headers": pairs(Colour="red", size="a, b")})),
        {"x/ COLOUR=red size=a,_b": "a", "x/ colour=red": 404, "x/ colour=Red size=a,_b": 404}
        | {"x/ colour=red size=a": 404},
    ),
    "only the first entry of a name counts": (
        routed(rule("a", {"headers": pairs(colour="red", COLOUR="blue")})),
        {"x/ colour=red": "a", "x/ colour=blue": 404},
    ),
    "all parameters of a match, with their case": (
        routed(rule("a", {"queryParams": pairs(q="a b;c", page="1")})),
        {
            "x/?q=a+b%3bc&page=1": "a",
            "x/?z&page=1&q=a%20b%3Bc": "a",
            "x/?q=a+b%3bc": 404,
            "x/?Q=a+b%3bc&page=1": 404,
        }
        | {"x/?q=a+b%3bc&page=10": 404, "x/?q=a+b%3bc&mypage=1": 404},
    ),
    "method": (
        routed(rule("a", {"method": "POST"}), rule("b", {"method": "GET"})),
        {"POST x/": "a", "x/": "b", "PUT x/": 404},
    ),
    "any match of a rule, with all its parts": (
        routed(rule("a", prefix("/shop", method="PUT"), {"headers": pairs(v="2")})),
        {"PUT x/shop": "a", "x/shop": 404, "PUT x/": 404, "x/ v=2": "a"},
    ),
    "path, then method": (
        routed(rule("a", {"method": "GET", "headers": pairs(v="1")}), rule("b", prefix("/shop"))),
        {"x/shop v=1": "b", "x/ v=1": "a"},
    ),
    "method, then headers, then parameters": (
        routed(
            rule("d", {"queryParams": pairs(p="1", q="1")}),
            rule("c", {"headers": pairs(v="1")}),
            rule("b", {"headers": pairs(v="1", w="1")}),
            rule("a", {"method": "PUT"}),
        ),
        {"PUT x/?p=1&q=1 v=1 w=1": "a", "x/?p=1&q=1 v=1 w=1": "b", "x/?p=1&q=1 v=1": "c", "x/?p=1&q=1": "d"},
    ),
    "more parameters win": (
        routed(rule("a", {"queryParams": pairs(p="1")}), rule("b", {"queryParams": pairs(p="1", q="1")})),
        {"x/?p=1&q=1": "b", "x/?p=1": "a"},
    ),
    "ties: the oldest route, its name, the first rule": (
        [
            gateway(),
            route("a-young", rule("a"), born=2),
            route("c-old", rule("b"), born=1),
            route("b-old", rule("c"), rule("d"), born=1),
        ],
        {"x/": "c"},
    ),
    "a wildcard is one label or more": (
        [gateway(), route("one", rule("a"), hostnames=["*.shop.example", "other"])],
        {"eu.shop.example/": "a", "x.eu.shop.example/": "a", "shop.example/": 404, "eushop.example/": 404}
        | {"x/ Host=OTHER:80": "a"},
    ),
    "the most specific hostname wins before the path": (
        [
            gateway(),
            route("a", rule("a", exact("/1"))),
            route("b", rule("b", prefix("/1")), hostnames=["*.example"]),
            route("c", rule("c"), hostnames=["*.shop.example"]),
            route("d", rule("d"), hostnames=["a.shop.example"]),
        ],
        {"x/1": "a", "x.example/1": "b", "eu.shop.example/1": "c", "a.shop.example/1": "d"},
    ),
    "a route gets only the hosts that its listener has too": (
        [
            gateway(listener("wild", hostname="*.shop.example"), listener("one", hostname="one.example")),
            route("a", rule("a"), hostnames=["eu.shop.example", "other.example"]),
            route("b", rule("b"), hostnames=["*.example"]),
        ],
        {"eu.shop.example/": "a", "us.shop.example/": "b", "one.example/": "b", "other.example/": 404},
    ),
    "a request belongs to one listener": (
        [
            gateway(
                listener("all"), listener("wild", hostname="*.example"), listener("one", hostname="a.example")
            ),
            route("a", rule("a", prefix("/a")), parent={"sectionName": "one"}),
            route("b", rule("b"), parent={"sectionName": "wild"}),
            route("c", rule("c"), parent={"sectionName": "all"}),
        ],
        {"a.example/a": "a", "a.example/": 404, "b.example/": "b", "other/": "c"},
    ),
    "a parent's port": (
        [gateway(listener(), listener("more", 8080)), route("a", rule("a"), parent={"port": 8080})],
        {"x:8080/": "a", "x/": 404},
    ),
    "what cannot be served returns 500, or is dropped": (
        routed(
            rule("a"),
            rule("gone", prefix("/gone")),
            {"matches": [prefix("/none")]},
            rule("b", prefix("/guarded"), filters=[make.filter_of("ExtensionRef", name="login")]),
            rule("b", {"path": {"type": "RegularExpression", "value": "/re.*"}}),
            {"matches": [prefix("/zero")], "backendRefs": [{"name": "b", "port": 80, "weight": 0}]},
        ),
        {"x/gone": 500, "x/none": 500, "x/guarded": 500, "x/re": "a", "x/zero": 500},
    ),
}
TABLES = pytest.mark.parametrize(
    ("objects", "outcomes"),
    [
        pytest.param(*table, id=f"{kind}: {name}")
        for kind, tables in (("Ingress", INGRESS), ("HTTPRoute", ROUTES))
        for name, table in tables.items()
    ],
)


def parsed(request: str) -> tuple[str, str, dict[str, Any]]:
    """URL, method and headers. An underscore in a header is a space."""
    words = request.split()
    method = words.pop(0) if words[0].isupper() and "/" not in words[0] else "GET"
    return f"http://{words[0]}", method, dict(each.replace("_", " ").split("=") for each in words[1:])


@TABLES
def test_the_tracer(objects: list[Object], outcomes: dict[str, str | int]) -> None:
    frontends = {frontend.port: frontend for frontend in make.planned(objects).frontends}

    def outcome(url: str, method: str, headers: dict[str, str]) -> str | int:
        request = matching.Request.to(url, method, tuple(headers.items()))
        found = matching.find(frontends[8080 if ":8080/" in url else 80], request)
        if found is None:
            return 404
        to = found.choices[0].backend.destination
        return to.service.removeprefix("default/") if isinstance(to, Upstream) else to.status

    assert {request: outcome(*parsed(request)) for request in outcomes} == outcomes


@pytest.mark.slow
@TABLES
def test_haproxy(served: Served, objects: list[Object], outcomes: dict[str, str | int]) -> None:
    served.serve(*objects)
    responses = {
        each: served.request(url, method, **headers)
        for each in outcomes
        for url, method, headers in [parsed(each)]
    }
    assert {request: response.outcome for request, response in responses.items()} == outcomes
