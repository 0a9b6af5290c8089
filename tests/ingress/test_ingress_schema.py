"""The substitute CRDs store values of any type. Such an object harms only itself."""

from __future__ import annotations

import random
from collections.abc import Iterator
from typing import Any

import pytest

from apimachinery.objects import Object
from controllers.ingress import config
from controllers.ingress.model import Ref, Rule
from controllers.ingress.plan import Plan
from tests.ingress import make
from tests.ingress.make import filter_of, gateway, grant, listener, pairs, planned, prefix, route, rule
from tests.ingress.statuses import ABROAD, GOOD, to, unwell

ABSENT = object()
WRONG = [ABSENT, None, True, 0, -1, 443, 10**30, 1.5, "", "x", [], ["x"], [[]], [{}], {}, {"x": []}]
SELECTOR = {"matchLabels": {"a": "b"}, "matchExpressions": [{"key": "a", "operator": "In", "values": ["b"]}]}
ALLOWED = {"namespaces": {"from": "Selector", "selector": SELECTOR}, "kinds": [{"kind": "HTTPRoute"}]}
FULL_PATH = {"type": "ReplaceFullPath", "replaceFullPath": "/new"}
NEW_PREFIX = {"type": "ReplacePrefixMatch", "replacePrefixMatch": "/new"}
CHANGES = [
    filter_of("RequestHeaderModifier", set=pairs(a="1"), add=pairs(b="2"), remove=["c"]),
    filter_of("URLRewrite", hostname="y", path=NEW_PREFIX),
]
REDIRECT = filter_of("RequestRedirect", scheme="https", hostname="y", port=1, statusCode=301, path=FULL_PATH)
BACKEND = {"group": "", "kind": "Service", "namespace": "other", "name": "a", "port": 80, "weight": 2}
PARENT = {"group": make.GROUP, "kind": "Gateway", "namespace": "default", "sectionName": "http", "port": 80}
RICH = [
    gateway(
        listener(allowedRoutes=ALLOWED),
        make.https("one", "tls", hostname="a.example"),
        make.https("wild", "tls", hostname="*.example"),
    ),
    route(
        "web",
        {
            "matches": [prefix("/a", method="GET", headers=pairs(a="1"), queryParams=pairs(b="2"))],
            "filters": CHANGES,
            "backendRefs": [{**BACKEND, "filters": [filter_of("ResponseHeaderModifier", remove=["a"])]}],
            "timeouts": {"request": "1s"},
        },
        {"filters": [REDIRECT]},
        parent=PARENT,
        hostnames=["x"],
    ),
    make.grpc_route("calls", rule("a", make.call("a.B", "C", headers=pairs(a="1")))),
    grant("other/g", "HTTPRoute", "default", "Service", name="a"),
]
AROUND = [
    *(GOOD, *ABROAD, make.secret("tls")),
    make.obj("Namespace", "/default", meta={"labels": {"a": "b"}}),
    gateway(key="fine"),
    route("fine", rule("a"), parent={"name": "fine"}),
]


def spoiled(value: Any, wrong: list[object], count: int, rng: random.Random) -> Iterator[Any]:
    """Copies of a value. Each place in it gets `count` of the wrong values, one at a time."""
    yield from rng.sample(wrong, count)
    if isinstance(value, dict):
        for key in value:
            for new in spoiled(value[key], wrong, count, rng):
                yield {name: each for name, each in {**value, key: new}.items() if each is not ABSENT}
    elif isinstance(value, list):
        for index, old in enumerate(value):
            for new in spoiled(old, wrong, count, rng):
                yield [each for each in (*value[:index], new, *value[index + 1 :]) if each is not ABSENT]


def of_others(plan: Plan) -> list[Rule]:
    rules = (each for frontend in plan.frontends for each in frontend.rules)
    return [each for each in rules if each.origin.key in ("default/good", "default/fine")]


@pytest.mark.parametrize("count", [2, pytest.param(len(WRONG), marks=pytest.mark.slow)])
@pytest.mark.parametrize("obj", RICH, ids=lambda each: each["kind"])
def test_a_wrong_value_at_any_place_harms_no_other_object(obj: Object, count: int) -> None:
    before = planned([*AROUND, *RICH])
    assert (before.notices, len(of_others(before))) == ([], 3)
    for spec in spoiled(obj["spec"], WRONG, count, random.Random(0)):
        plan = planned([*AROUND, *RICH, {**obj, "spec": None if spec is ABSENT else spec}])
        config.render(plan.frontends, plan.endpoints, config.Settings("/run"))
        assert of_others(plan) == of_others(before), spec
        assert {each.about for each in plan.notices} <= {Ref.of(obj)}, spec


def test_null_is_an_absent_value() -> None:
    plain = planned([gateway(), route("r", rule("a"))])
    with_null = route("r", rule("a", {"method": None}, retry=None), parent={"kind": None})
    assert planned([gateway(listener(hostname=None)), with_null]).load_balancers == plain.load_balancers


@pytest.mark.parametrize(
    ("entry", "words"),
    [
        (listener(name=443), "spec.listeners[0].name must be text"),
        (listener(port=70000), "spec.listeners[0].port must be a number from 1 to 65535"),
        ({"name": "l", "port": 80}, "spec.listeners[0].protocol is missing"),
    ],
)
def test_a_malformed_gateway_is_not_accepted(entry: Object, words: str) -> None:
    status = planned([gateway(entry)]).statuses[Ref.of(gateway())]
    assert unwell(status) == {"Accepted": "Invalid", "Programmed": "Invalid"}
    assert words in status["conditions"][0]["message"]


def test_a_malformed_route_is_not_accepted() -> None:
    obj = route("r", rule("a", {"headers": [{"name": "canary", "value": True}]}))
    [parent] = planned([gateway(), obj]).statuses[Ref.of(obj)]["parents"]
    assert unwell(parent) == {"Accepted": "UnsupportedValue"}
    assert "spec.rules[0].matches[0].headers[0].value must be text" in parent["conditions"][0]["message"]


@pytest.mark.parametrize("side", ["from", "to"])
@pytest.mark.parametrize("permitted", [False, True])
def test_a_malformed_grant_permits_nothing_and_harms_nothing(side: str, permitted: bool) -> None:
    bad, good = (grant(f"other/{name}", "HTTPRoute", "default", "Service") for name in ("bad", "good"))
    del bad["spec"][side][0]["group"]
    plan = planned([gateway(), obj := to(namespace="other"), *ABROAD, bad, *[good] * permitted])
    [parent] = plan.statuses[Ref.of(obj)]["parents"]
    assert unwell(parent) == ({} if permitted else {"ResolvedRefs": "RefNotPermitted"})
    assert [(each.about, each.reason) for each in plan.notices] == [(Ref.of(bad), "Malformed")]
