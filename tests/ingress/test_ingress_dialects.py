"""The annotations and paths of Traefik, Kong and the clouds' controllers, and the limits of ingress-nginx."""

from __future__ import annotations

import contextlib
from typing import Any

import pytest

from apimachinery.objects import Object
from controllers.ingress.annotations import ALB, APPGW, KONG, NGINX, TRAEFIK
from tests.ingress import make
from tests.ingress.annotated import observed, predicted, web
from tests.ingress.fallback import FALLBACK
from tests.ingress.make import annotated, ingress
from tests.ingress.running import Served

AZURE = "azure-application-gateway"
TO_HTTPS = '{"Type": "redirect", "RedirectConfig": {"Protocol": "HTTPS", "Port": "443"}}'


def of(name: str, annotations: dict[str, str], *paths: tuple[str, Any], kind: str = "") -> Object:
    rules = (("x", kind or "ImplementationSpecific", *each) for each in paths or [("/", "a")])
    return annotated(ingress(f"one-{len(str(annotations))}", *rules, ingressClassName=name), annotations)


CASES: dict[str, tuple[list[Object], dict[str, Any]]] = {
    "wildcards": (
        [of("alb", {}, ("/*", "a"), ("/api*", "b"), ("/img/*.png", "c"), ("/v?", "d"))],
        {"/": "a /", "/apis": "b /apis", "/img/1/2.png": "c /img/1/2.png", "/img/2xpng": "a /img/2xpng"}
        | {"/v1": "d /v1", "/v10": "a /v10"},
    ),
    "a wildcard after a Prefix": ([of(AZURE, {}, ("/shop/*", "a"), kind="Prefix")], {"/shop/1": "a /shop/1"}),
    "another controller's rewrite": (
        [of("alb", {f"{NGINX}rewrite-target": "/"}, ("/shop", "a"))],
        {"/shop/1": "a /shop/1"},
    ),
    "another controller's entrypoint": ([of("nginx", {f"{TRAEFIK}router.tls": "true"})], {"/": "a /"}),
    "an Ingress for each entrypoint": (
        [
            of("traefik", {f"{TRAEFIK}router.entrypoints": "web"}),
            of("traefik", {f"{TRAEFIK}router.entrypoints": "websecure"}, ("/", "b")),
        ],
        {"/": "a /", "https://x/": "b /"},
    ),
    "both entrypoints": (
        [of("traefik", {f"{TRAEFIK}router.entrypoints": "web, websecure"})],
        {"/": "a /", "https://x/": "a /"},
    ),
    "a router with TLS": ([of("traefik", {f"{TRAEFIK}router.tls": "true"})], {"/": 404, "https://x/": "a /"}),
    "no HTTP": ([of("gce", {"kubernetes.io/ingress.allow-http": "false"})], {"/": 404, "https://x/": "a /"}),
    "one listener": ([of("alb", {f"{ALB}listen-ports": '[{"HTTP": 80}]'})], {"/": "a /", "https://x/": 404}),
    "a redirect of ALB": ([of("alb", {f"{ALB}ssl-redirect": "443"})], {"/p?q": "301 https://x/p?q"}),
    "a redirect as an action": (
        [of("alb", {f"{ALB}actions.r": TO_HTTPS}, ("/*", make.backend("r", "use-annotation")), ("/*", "a"))],
        {"/p": "301 https://x/p", "https://x/p": "a /p"},
    ),
    "a redirect of Azure": ([of(AZURE, {f"{APPGW}ssl-redirect": "true"})], {"/": "301 https://x/"}),
    "a class of AKS is nginx": (
        [of("webapprouting.kubernetes.azure.com", {f"{NGINX}rewrite-target": "/$1"}, ("/a/(.*)", "a"))],
        {"/a/1": "a /1"},
    ),
    "the class of MicroK8s is nginx": (
        [of("public", {f"{NGINX}rewrite-target": "/$1"}, ("/a/(.*)", "a"))],
        {"/a/1": "a /1"},
    ),
    "Traefik's matchers": (
        [
            of("traefik", {f"{TRAEFIK}router.pathmatcher": "PathRegexp"}, ("/v[12](/|$)", "a")),
            of("traefik", {f"{TRAEFIK}router.pathmatcher": "Path"}, ("/p", "b")),
        ],
        {"/v1": "a /v1", "/de/v2/": "a /de/v2/", "/v12": 404, "/p": "b /p", "/p/1": 404},
    ),
    "Kong strips a path": ([of("kong", {f"{KONG}strip-path": "true"}, ("/p", "a"))], {"/p/1": "a /1"}),
    "a redirect of Kong": (
        [of("kong", {f"{KONG}protocols": "https", f"{KONG}https-redirect-status-code": "302"})],
        {"/": "302 https://x/", "https://x/": "a /"},
    ),
    "Kong does not redirect a protocol that it serves": (
        [of("kong", {f"{KONG}protocols": "http,https", f"{KONG}https-redirect-status-code": "302"})],
        {"/": "a /", "https://x/": "a /"},
    ),
    "a prefix": (
        [of(AZURE, {f"{APPGW}backend-path-prefix": "/"}, ("/shop/*", "a"), ("/api*", "b"))],
        {"/shop/1?q": "a /1?q", "/shop": "a /", "/api/1": "b /1"},
    ),
    "a prefix with odd characters": (
        [of(AZURE, {f"{APPGW}backend-path-prefix": "/$1' %[src]/"}, ("/shop", "a"))],
        {"/shop/1": "a /%241'%20%[src]/1"},
    ),
}


def _urls(name: str) -> dict[str, Any]:
    return {f"http://x{url}" if url[0] == "/" else url: each for url, each in CASES[name][1].items()}


@pytest.mark.parametrize("name", CASES)
def test_the_rules(name: str) -> None:
    objects = [*CASES[name][0], FALLBACK]
    assert {url: predicted(objects, url) for url in _urls(name)} == _urls(name)
    assert len(make.planned(objects).notices) == name.startswith("another")


@pytest.mark.slow
@pytest.mark.parametrize("name", CASES)
def test_haproxy_agrees(served: Served, name: str) -> None:
    served.serve(*CASES[name][0], FALLBACK)
    assert {url: observed(served, url) for url in _urls(name)} == _urls(name)


@pytest.mark.parametrize(
    ("name", "key", "value", "reason"),
    [
        ("alb", f"{ALB}scheme", "internet-facing", "UnsupportedAnnotation"),
        ("alb", f"{ALB}listen-ports", '[{"HTTP": 8080}]', "InvalidAnnotation"),
        ("alb", f"{ALB}listen-ports", "80", "InvalidAnnotation"),
        pytest.param("alb", f"{ALB}listen-ports", "[" * 100_000, "InvalidAnnotation", id="deep"),
        ("alb", f"{ALB}actions.r", TO_HTTPS.replace('"Port"', '"Host"'), "InvalidAnnotation"),
        ("alb", f"{ALB}actions.r", '{"redirectConfig": []}', "InvalidAnnotation"),
        ("alb", f"{ALB}actions.r", "[]", "InvalidAnnotation"),
        ("alb", f"{ALB}actions.r", TO_HTTPS.replace("HTTPS", "HTTP"), "InvalidAnnotation"),
        ("alb", f"{ALB}listen-ports", "[]", "InvalidAnnotation"),
        ("alb", f"{ALB}listen-ports", '[{"HTTP": 80}, {"HTTPS": 8443}]', "InvalidAnnotation"),
        ("traefik", f"{TRAEFIK}router.entrypoints", ",", "InvalidAnnotation"),
        ("traefik", f"{TRAEFIK}router.entrypoints", "web,metrics", "InvalidAnnotation"),
        ("nginx", f"{NGINX}limit-rps", "many", "InvalidAnnotation"),
    ],
)
def test_an_annotation_without_effect_is_named(name: str, key: str, value: str, reason: str) -> None:
    [notice] = make.planned(objects := [of(name, {key: value})]).notices
    assert (notice.reason, key in notice.message, predicted(objects, "http://x/")) == (reason, True, "a /")


@pytest.mark.parametrize(
    ("name", "annotations", "port_name", "http2", "tls"),
    [
        ("alb", {f"{ALB}backend-protocol": "HTTPS"}, "http", False, True),
        ("alb", {f"{ALB}backend-protocol-version": "GRPC"}, "http", True, False),
        (AZURE, {f"{APPGW}backend-protocol": "https"}, "http", False, True),
        ("traefik", {}, "https", False, True),
        ("nginx", {}, "https", False, False),
    ],
)
def test_the_protocol_of_pods(name: str, annotations: Object, port_name: str, http2: bool, tls: bool) -> None:
    [upstream] = make.planned([of(name, annotations), make.service("a", name=port_name)]).endpoints
    assert (upstream.http2, upstream.tls) == (http2, tls)


@pytest.mark.slow
def test_filters_of_other_controllers(served: Served) -> None:
    served.serve(of("kong", {f"{KONG}preserve-host": "false"}))
    assert served.request("http://x/").echoed["headers"]["host"] == [f"127.0.0.1:{served.apps['a']}"]
    served.serve(of("alb", {f"{ALB}inbound-cidrs": "192.0.2.0/24"}))
    assert served.request("http://x/").status == 403
    served.serve(of("alb", {f"{ALB}target-group-attributes": "a=b,stickiness.enabled=true"}))
    assert served.request("http://x/").headers["set-cookie"].startswith("AWSALB=")
    served.serve(of(AZURE, {f"{APPGW}cookie-based-affinity": "true", f"{APPGW}backend-hostname": "inner"}))
    got = served.request("http://x/")
    assert (got.echoed["headers"]["host"], "set-cookie" in got.headers) == (["inner"], True)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("limits", "admitted"),
    [
        ({"limit_rpm": "1"}, 5),
        ({"limit_rpm": "3", "limit_burst_multiplier": "1", "limit_rps": "9999999999"}, 3),
        ({"limit_rpm": "1", "limit_whitelist": "127.0.0.0/8", "limit_connections": "1"}, 8),
        ({"limit_rpm": "1", "limit_allowlist": "192.0.2.1"}, 5),
        ({"limit_rpm": "1", "limit_burst_multiplier": "9999999999"}, 8),
    ],
)
def test_a_rate_counts_for_all_paths_of_its_ingress(served: Served, limits: Object, admitted: int) -> None:
    one = ingress("one", ("x", "Prefix", "/0", "a"), ("x", "Prefix", "/1", "b"))
    served.serve(annotated(one, **limits), web("/other", to="c", **limits))
    statuses = [served.request(f"http://x/{number % 2}").status for number in range(8)]
    assert statuses == [200] * admitted + [503] * (8 - admitted)
    assert served.request("http://x/other").status == 200


@pytest.mark.slow
def test_open_requests_have_a_limit(served: Served) -> None:
    served.serve(web(limit_connections="1"))
    assert served.request("http://x/").status == 200
    with contextlib.closing(served.connect("http://x")) as connection:
        upgrade = {"Connection": "upgrade", "Upgrade": "websocket", "Sec-WebSocket-Key": "A" * 22 + "=="}
        connection.request("GET", "/", headers={"Host": "x", **upgrade})
        assert connection.getresponse().status == 101
        assert served.request("http://x/").status == 503


@pytest.mark.parametrize(
    ("name", "annotations", "is_sticky"),
    [
        ("alb", {f"{ALB}target-group-attributes": "stickiness.enabled=true"}, True),
        ("alb", {f"{ALB}target-group-attributes": "stickiness.enabled=false"}, False),
        (AZURE, {f"{APPGW}cookie-based-affinity": "true"}, True),
        (AZURE, {}, False),
    ],
)
def test_cookies_and_headers_are_set_only_on_request(name: str, annotations: Object, is_sticky: bool) -> None:
    filters = make.planned([of(name, annotations)]).frontends[0].rules[0].choices[0].backend.filters
    assert (bool(filters.affinity), filters.request) == (is_sticky, ())
