"""The Middlewares of Traefik are applied, or their Ingress is not served."""

from __future__ import annotations

from typing import Any

import pytest

from apimachinery.objects import Object
from controllers.ingress.annotations import TRAEFIK
from controllers.ingress.middlewares import ANNOTATION
from tests.ingress import make
from tests.ingress.access import HASHES, NOBODY, OPEN, admin, decision, login
from tests.ingress.annotated import observed, predicted
from tests.ingress.fallback import FALLBACK
from tests.ingress.make import annotated, ingress, opaque
from tests.ingress.running import Served

USERS = opaque("shared/users", users=f"ann:{HASHES['apr1']}\n".encode())
PASSWORD = {"basicAuth": {"secret": "users"}}
TO_HTTPS = {"redirectScheme": {"scheme": "https", "permanent": True}}
STRIP = {"stripPrefix": {"prefixes": ["/api", "/v1.0/"]}}


def allow(*ranges: str) -> Object:
    return {"ipAllowList": {"sourceRange": list(ranges)}}


def chained(original: Object, *specs: Any, entrypoints: str = "", **nginx: str) -> list[Object]:
    names = ", ".join(f"shared-m{number}@kubernetescrd" for number in range(len(specs)))
    annotations = {ANNOTATION: names, f"{TRAEFIK}router.entrypoints": entrypoints}
    middlewares = (
        make.obj("Middleware", f"shared/m{number}", spec=each) for number, each in enumerate(specs)
    )
    return [annotated(original, annotations, **nginx), *middlewares, USERS, FALLBACK]


CASES: dict[str, tuple[list[Object], dict[str, Any]]] = {
    "a redirect": (
        chained(OPEN, TO_HTTPS, STRIP),
        {"http://x/api/1?q": "301 https://x/api/1?q", "https://x/api/1": "a /1"},
    ),
    "an Ingress that only redirects": (
        chained(OPEN, {"redirectScheme": {"scheme": "https", "port": "443"}}, entrypoints="web"),
        {"http://x/": "302 https://x/", "https://x/": 404},
    ),
    "stripped prefixes": (
        chained(OPEN, STRIP),
        {
            "http://x/api": "a /",
            "http://x/v1.0/p?q": "a /p?q",
            "http://x/v1x0/p": "a /v1x0/p",
            "http://x/p/api": "a /p/api",
        },
    ),
    "an added prefix": (
        chained(OPEN, {"addPrefix": {"prefix": "/$1' %[src]"}}),
        {"http://x/p": "a /$1'%20%[src]/p"},
    ),
    "a new path": (chained(OPEN, {"replacePath": {"path": "/new"}}), {"http://x/p?q": "a /new?q"}),
}


@pytest.mark.parametrize("name", CASES)
def test_the_rules(name: str) -> None:
    objects, expected = CASES[name]
    assert {url: predicted(objects, url) for url in expected} == expected
    assert make.planned(objects).notices == []


@pytest.mark.slow
@pytest.mark.parametrize("name", CASES)
def test_haproxy_agrees(served: Served, name: str) -> None:
    objects, expected = CASES[name]
    served.serve(*objects)
    assert {url: observed(served, url) for url in expected} == expected


TWINS = [make.obj("Middleware", key, spec=STRIP) for key in ("a-b/c", "a/b-c")]


@pytest.mark.parametrize(
    ("objects", "words"),
    [
        (chained(admin(), STRIP, {"forwardAuth": {}}), "Middleware shared/m1: forwardAuth is not supported"),
        (chained(admin(), {"headers": {"allowedHosts": ["y"]}}), "headers.allowedHosts is not supported"),
        (chained(admin(), {"headers": {"customRequestHeaders": {"a\nb": ""}}}), "has characters"),
        (
            chained(admin(), {"headers": {"customResponseHeaders": {"Content-Length": "1"}}}),
            "cannot be changed",
        ),
        (chained(admin(), {}), "exactly one field"),
        (chained(admin(), STRIP | PASSWORD), "exactly one field"),
        (chained(admin(), {"basicAuth": "users"}), "spec.basicAuth must be a mapping"),
        (chained(admin(), {"basicAuth": {"secret": "gone"}}), "Secret shared/gone does not exist"),
        ([*chained(admin(), PASSWORD), opaque("shared/users", a=b"", b=b"")], "must have one key"),
        (chained(admin(), allow()), "1 to 10000 ranges"),
        (chained(admin(), allow("10.0.0.1"), allow("0.0.0.0/0")), "a second list"),
        (chained(admin(), PASSWORD, PASSWORD), "a second basicAuth"),
        (chained(admin(), STRIP, STRIP), "a second change"),
        (chained(admin(), {"stripPrefix": {"prefixes": ["/long"] * 500}}), "at most 1024"),
        (chained(admin(), {"redirectScheme": {"scheme": "http"}}), "only a redirect to https"),
        (chained(admin(), PASSWORD, **NOBODY), "restrictions both"),
        (
            chained(ingress("n", ("x", "Prefix", "/admin", "a"), ingressClassName="nginx"), STRIP),
            "may restrict",
        ),
        ([annotated(admin(), {ANNOTATION: "auth@file"})], "auth@file names no Middleware"),
        ([annotated(admin(), {ANNOTATION: "a-b-c@kubernetescrd"}), *TWINS], "names both"),
    ],
)
def test_a_middleware_that_is_not_applied_closes_its_ingress(objects: list[Object], words: str) -> None:
    [notice] = make.planned([OPEN, *objects]).notices
    assert (notice.reason, "router.middlewares" in notice.message) == ("AccessControlFailed", True)
    assert words in notice.message
    assert [decision([OPEN, *objects], f"http://x{each}") for each in ("/admin", "//admin", "/")] == [
        503,
        503,
        "open",
    ]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("specs", "statuses"),
    [
        ([PASSWORD], [401, 200]),
        ([allow("127.0.0.1")], [200, 200]),
        ([allow("127.0.0.1"), PASSWORD], [401, 200]),
        ([PASSWORD, allow("192.0.2.1")], [403, 403]),
        ([{"ipWhiteList": {"sourceRange": ["::/0"]}}], [403, 403]),
    ],
)
def test_restrictions(served: Served, specs: list[Object], statuses: list[int]) -> None:
    served.serve(OPEN, *chained(admin(), *specs))
    assert [served.request("http://x/ADMIN", **each).status for each in ({}, login("ann"))] == statuses


@pytest.mark.slow
def test_headers(served: Served) -> None:
    text = "'a' %[src] #"
    headers = {"customRequestHeaders": {"X-In": text}, "customResponseHeaders": {"X-Own": "", "X-Out": text}}
    served.serve(*chained(OPEN, {"headers": headers}))
    got = served.request("http://x/")
    assert (got.echoed["headers"]["x-in"], got.headers["x-out"], got.headers["x-own"]) == ([text], text, None)
