"""The annotations of ingress-nginx, through the real HAProxy. `matching.py` must agree with it."""

from __future__ import annotations

import collections
import contextlib
import ssl
import subprocess
from pathlib import Path
from typing import Any

import pytest

from apimachinery.objects import Object
from controllers.ingress.annotations import NGINX
from controllers.ingress.model import Upstream
from tests.ingress import make
from tests.ingress.annotated import observed, predicted, web
from tests.ingress.make import annotated, ingress, secret, slice_of
from tests.ingress.running import Served, echo

TLS = [{"hosts": ["x"], "secretName": "tls"}]


def secure(**annotations: str) -> list[Object]:
    return [annotated(ingress("one", ("x", "Prefix", "/", "a"), tls=TLS), **annotations), secret("tls")]


# A request is a path on http://x, or a URL, and perhaps a header after a space.
CASES: dict[str, tuple[list[Object], dict[str, Any]]] = {
    "a target replaces the whole path": (
        [web("/app", "Prefix", rewrite_target="/")],
        {"/app/x?q=1": "a /?q=1", "/APPLE": "a /", "/x/app": 404},
    ),
    "a path is not rewritten to itself": ([web(rewrite_target="/")], {"/x/y": "a /x/y"}),
    "groups": (
        [web("/api(/|$)(.*)", rewrite_target="/$2")],
        {"/api": "a /", "/api?q": "a /?q", "/api/a%20b/c?d=/e": "a /a%20b/c?d=/e", "/apiary": 404},
    ),
    "groups that are absent or have not matched": (
        [web("/(a)?(?<rest>b)", rewrite_target="/$1-${2}0-$3")],
        {"/b": "a /-b0-", "/ab": "a /a-b0-"},
    ),
    "a target that begins with a group": (
        [web("/v1(.*)", rewrite_target="$1")],
        {"/v1": "a /", "/v1/x": "a /x"},
    ),
    "a target with a query": (
        [web("/p/(.*)", rewrite_target="/i.php?p=$1"), web("/q", to="b", rewrite_target="/r?")],
        {"/p/1": "a /i.php?p=1", "/p/1?z": "a /i.php?p=1&z", "/q?z": "b /r"},
    ),
    "a target with HAProxy's syntax": (
        [web("/café (.*)", rewrite_target="/%[src]'\\1 $1")],
        {"/caf%C3%A9%20z": "a /%[src]'%5C1%20z"},
    ),
    "a target that is a URL": (
        [web("/old/(.*)", rewrite_target="https://y/new/$1")],
        {"/old/1?q": "302 https://y/new/1?q"},
    ),
    "an exact path stays exact": ([web("/a", "Exact", rewrite_target="/b")], {"/a": "a /b", "/a/": 404}),
    "the longest expression wins": (
        [
            web("/?(.*)", use_regex="true"),
            web("/api/[0-9]{2}", to="b", use_regex="true"),
            web("/static/", to="c"),
        ],
        {"/API/123": "b /API/123", "/api/1": "a /api/1", "/static/1": "c /static/1"},
    ),
    "expressions are on for the whole host": (
        [web("/a", use_regex="true"), web("/b/.*", to="b")],
        {"/b/1": "b /b/1"},
    ),
    "a bad expression harms no other path": (
        [web("/(a", use_regex="true"), web(to="b")],
        {"/a": "b /a"},
    ),
    "an invalid target closes its paths": (
        [web("/a", rewrite_target="/$uri"), web(to="b")],
        {"/a": 503, "/b": "b /b"},
    ),
    "app-root": (
        [web("/app", app_root="/app/#/home")],
        {"/?q": "302 http://x/app/#/home", "/ Host:x:8080": "302 http://x:8080/app/#/home", "/app": "a /app"},
    ),
    "permanent and temporal redirects": (
        [
            web("/a", permanent_redirect="https://Y.example"),
            web(
                "/b", to="gone", permanent_redirect="$scheme://y/z$request_uri", permanent_redirect_code="308"
            ),
            web("/c", to="c", temporal_redirect="http://$host:81/?a=b"),
        ],
        {"/a/1?q": "301 https://y.example", "/b?q": "308 http://y/z/b?q", "/c": "302 http://x:81/?a=b"},
    ),
    "from www": ([web(from_to_www_redirect="true")], {"http://www.x/a?q": "308 http://x/a?q"}),
    "ssl-redirect": (
        secure(ssl_redirect="true"),
        {"/a?q": "308 https://x/a?q", "/ Host:x:8080": "308 https://x:8443/", "https://x/a": "a /a"},
    ),
    "ssl-redirect is the default of ingress-nginx": (
        [*secure(proxy_body_size="1m"), web("/.well-known/acme-challenge/t", to="b", ssl_redirect="true")],
        {"/": "308 https://x/", "/.well-known/acme-challenge/t": "b /.well-known/acme-challenge/t"},
    ),
    "ssl-redirect is not our default": (secure(), {"/": "a /"}),
    "ssl-redirect off": (secure(ssl_redirect="False"), {"/": "a /"}),
    "ssl-redirect needs tls": ([web(ssl_redirect="true")], {"/": "a /"}),
    "force-ssl-redirect does not": (
        [web(force_ssl_redirect="true", ssl_redirect="false")],
        {"/": "308 https://x/"},
    ),
    "a canary by header, then cookie, then weight": (
        [
            web(),
            web(to="b", canary="true", canary_by_header="Beta", canary_by_cookie="c", canary_weight="100"),
        ],
        {"/": "b /", "/ Beta:never": "a /", "/ Beta:x": "b /", "/ Cookie:z=1;c=never": "a /"},
    ),
    "a canary by value inherits the rewrite": (
        [
            web("/v(.*)", rewrite_target="/$1"),
            web("/v(.*)", to="b", canary="true", canary_by_header="h", canary_by_header_value="a'b"),
        ],
        {"/v1": "a /1", "/v1 h:a'b": "b /1", "/v1 h:always": "a /1"},
    ),
    "a canary inherits an expression that looks plain": (
        [
            web("/v/", "Prefix", rewrite_target="/"),
            web("/v/", "Prefix", "b", canary="true", canary_weight="100"),
        ],
        {"/v/1": "b /"},
    ),
    "a canary by pattern": (
        [web(), web(to="b", canary="true", canary_by_header="h", canary_by_header_pattern="eu|^us$")],
        {"/ h:in-eu": "b /", "/ h:us": "b /", "/ h:US": "a /", "/ h:usa": "a /"},
    ),
    "a canary alone is not served": ([web(canary="true", canary_weight="100")], {"/": 404}),
    "a canary without its Service takes nothing": (
        [web(), web(to="gone", canary="true", canary_weight="100")],
        {"/": "a /"},
    ),
}


def requests(name: str) -> dict[str, tuple[str, dict[str, str]]]:
    found = {}
    for text in CASES[name][1]:
        url, *headers = text.split()
        found[text] = "http://x" * url.startswith("/") + url, dict(each.split(":", 1) for each in headers)
    return found


@pytest.mark.parametrize("name", CASES)
def test_the_rules(name: str) -> None:
    objects, expected = CASES[name]
    assert {text: predicted(objects, url, **more) for text, (url, more) in requests(name).items()} == expected


@pytest.mark.slow
@pytest.mark.parametrize("name", CASES)
def test_haproxy(served: Served, name: str) -> None:
    objects, expected = CASES[name]
    served.serve(*objects)
    assert {text: observed(served, url, **more) for text, (url, more) in requests(name).items()} == expected


@pytest.mark.parametrize(
    ("annotations", "reason"),
    [
        ({"proxy_body_size": "10MB"}, "InvalidAnnotation"),
        ({"proxy_read_timeout": "9" * 5000}, "InvalidAnnotation"),
        ({"ssl_redirect": "yes"}, "InvalidAnnotation"),
        ({"upstream_vhost": "$service_name.$http_x"}, "InvalidAnnotation"),
        ({"app_root": "/"}, "InvalidAnnotation"),
        ({"cors_allow_origin": "example.org", "enable_cors": "true"}, "InvalidAnnotation"),
        ({"session_cookie_name": "a b", "affinity": "cookie"}, "InvalidAnnotation"),
        ({"backend_protocol": "FCGI"}, "UnsupportedValue"),
        ({"rewrite_target": "/" + "x" * 100_000}, "UnsupportedValue"),
        ({"permanent_redirect": "example.org"}, "UnsupportedValue"),
        ({"configuration_snippet": "add_header a $b;"}, "UnsupportedAnnotation"),
        ({"cors_allow_origin": "*"}, "UnsupportedAnnotation"),
        ({"ssl_passthrough": "true"}, "UnsupportedAnnotation"),
    ],
)
def test_an_event_names_the_annotation(annotations: dict[str, str], reason: str) -> None:
    [notice] = make.planned([web(**annotations)]).notices
    assert notice.reason == reason
    assert NGINX + next(iter(annotations)).replace("_", "-") in notice.message
    assert len(notice.message) < 400


@pytest.mark.parametrize(
    ("annotation", "app_protocol", "http2", "tls"),
    [
        ("", "https", False, True),
        ("HTTP", "https", False, False),
        ("https", "", False, True),
        ("GRPC", "", True, False),
        ("GRPCS", "", True, True),
    ],
)
def test_the_protocol_of_pods(annotation: str, app_protocol: str, http2: bool, tls: bool) -> None:
    plan = make.planned([web(backend_protocol=annotation), make.service("a", appProtocol=app_protocol)])
    assert list(plan.endpoints) == [Upstream("default/a", 80, "http", http2, tls)]


@pytest.mark.slow
def test_tls_to_a_pod_that_comes_later(served: Served, tmp_path: Path) -> None:
    (tmp_path / "pem").write_bytes(b"".join(make.pair("pod")))
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(tmp_path / "pem")
    one = web(backend_protocol="HTTPS", upstream_vhost="inner:1", x_forwarded_prefix="/p")
    with echo("secure", context) as port:
        served.serve(one, slice_of("a", port))
        reloads = served.proxy.reloads
        served.serve(one, slice_of("a", port, "127.0.0.1"))
        got = served.request("http://x/")
    assert (got.outcome, served.proxy.reloads) == ("secure", reloads)
    assert (got.echoed["headers"]["host"], got.echoed["headers"]["x-forwarded-prefix"]) == (
        ["inner:1"],
        ["/p"],
    )


def outcomes(served: Served, count: int, **headers: str) -> collections.Counter[Any]:
    return collections.Counter(served.request("http://x/app", **headers).outcome for _ in range(count))


@pytest.mark.slow
def test_a_canary_gets_its_share(served: Served) -> None:
    served.serve(web(), web(to="b", canary="true", canary_weight="200", canary_weight_total="1000"))
    assert 30 < outcomes(served, 400)["b"] < 130  # six standard deviations


@pytest.mark.slow
def test_a_cookie_keeps_its_pod_while_pods_and_rules_change(served: Served) -> None:
    one = web("/app", affinity="cookie", session_cookie_name="route", session_cookie_max_age="60")
    pods = [slice_of("a", served.apps[app], "127.0.0.1") for app in "abc"]
    served.serve(one, pods[0])
    reloads = served.proxy.reloads
    served.serve(one, *pods)
    cookies = {(got := served.request("http://x/app")).outcome: got.headers["set-cookie"] for _ in range(6)}
    assert {each.partition(";")[2] for each in cookies.values()} == {" Path=/app; Max-Age=60; HttpOnly"}
    sent = {app: each.partition(";")[0] for app, each in cookies.items()}
    assert (sorted(sent), served.proxy.reloads) == (["a", "b", "c"], reloads)
    for more in ([], [web("/other", to="d")]):
        served.serve(one, *pods, *more)
        assert all(outcomes(served, 4, Cookie=cookie) == {app: 4} for app, cookie in sent.items())
    served.serve(one, pods[0], *more)
    moved = served.request("http://x/app", Cookie=sent["c"])
    assert (moved.outcome, moved.headers["set-cookie"]) == ("a", cookies["a"])


@pytest.mark.slow
def test_a_cookie_keeps_a_client_with_the_canary_or_away_from_it(served: Served) -> None:
    served.serve(web(affinity="cookie"), web(to="b", canary="true", canary_weight="50"))
    for first in (served.request("http://x/") for _ in range(6)):
        cookies = "; ".join(each.partition(";")[0] for each in first.headers.get_all("set-cookie"))
        assert outcomes(served, 8, Cookie=cookies) == {first.outcome: 8}


@pytest.mark.slow
@pytest.mark.parametrize(
    ("allowed", "origin", "named"),
    [
        ("", "https://any", "*"),
        ("https://a.example, http://b.example:81/", "http://b.example:81", "http://b.example:81"),
        ("https://a.example", "https://a.example.org", None),
        ("https://a.example", "https://aXexample", None),
        ("https://*.example", "https://a.example", "https://a.example"),
        ("https://*.example", "https://a.b.example", None),
        ("a.example", "https://a.example", None),
    ],
)
def test_cors(served: Served, allowed: str, origin: str, named: str | None) -> None:
    served.serve(web(enable_cors="true", cors_allow_origin=allowed, cors_allow_methods="PUT,\n GET"))
    for method, status in (("OPTIONS", 204 if named else 200), ("GET", 200)):
        got = served.request("http://x/", method, Origin=origin)
        headers = [
            got.headers[f"access-control-allow-{each}"] for each in ("origin", "methods", "credentials")
        ]
        assert (got.status, headers) == (status, [named, "PUT, GET", "true"] if named else [None] * 3)


@pytest.mark.slow
def test_a_preflight_needs_no_access(served: Served) -> None:
    served.serve(web(enable_cors="true", whitelist_source_range="192.0.2.1"))
    got = [served.request("http://x/", method) for method in ("OPTIONS", "GET")]
    assert [(each.status, each.headers["access-control-allow-origin"]) for each in got] == [
        (204, "*"),
        (403, "*"),
    ]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("limit", "size", "chunked", "status"),
    [
        ("1k", 1024, False, 200),
        ("1k", 1025, False, 413),
        ("1k", 1024, True, 200),
        ("1K", 1025, True, 413),
        ("1m", 2**20, False, 200),
        ("1m", 2**20 + 1, False, 413),
        ("0", 2**21, False, 200),
        ("9999999999g", 1, False, 200),
    ],
)
def test_the_size_of_a_body(served: Served, limit: str, size: int, chunked: bool, status: int) -> None:
    served.serve(web(proxy_body_size=limit))
    with contextlib.closing(served.connect("http://x")) as connection:
        with contextlib.suppress(ConnectionError):  # the proxy need not read what it refuses
            connection.request("POST", "/", iter([bytes(size)]) if chunked else bytes(size), {"Host": "x"})
        assert connection.getresponse().status == status


@pytest.mark.slow
def test_a_pod_that_does_not_respond_in_time(served: Served) -> None:
    served.serve(
        web(proxy_read_timeout="1", proxy_send_timeout="9999999999", proxy_connect_timeout="9999999999")
    )
    assert served.request("http://x/never").status == 504


@pytest.mark.slow
@pytest.mark.needs("curl")
@pytest.mark.parametrize("options", ["--http2", "--http1.1", "--http1.1 -H Expect:"])
def test_a_client_that_is_still_uploading_gets_the_413(served: Served, options: str) -> None:
    served.serve(*secure(proxy_body_size="1m"))
    argv = [
        "curl",
        "-sSk",
        "--noproxy",
        "*",
        "--connect-to",
        f"::127.0.0.1:{served.ports[443]}",
        "https://x/",
    ]
    argv += ["--data-binary", "@-", "-w", "%{http_code}", *options.split()]
    done = subprocess.run(argv, input=bytes(10 << 20), capture_output=True, timeout=60, check=False)
    assert (done.stdout, done.stderr) == (b"413: the body is too large\n413", b"")


@pytest.mark.slow
def test_the_host_may_name_the_service(served: Served) -> None:
    served.serve(web(upstream_vhost="$service_name.$namespace.svc:$service_port"))
    assert served.request("http://x/").echoed["headers"]["host"] == ["a.default.svc:80"]


@pytest.mark.parametrize("value", ["$host$uri", "$arg_a),str(", "$cookie_é", "$namespaces"])
def test_other_variables_are_named(value: str) -> None:
    notices = make.planned([web(upstream_hash_by=value, upstream_vhost=value)]).notices
    assert [each.reason for each in notices] == ["InvalidAnnotation"] * 2


@pytest.mark.slow
@pytest.mark.parametrize(
    ("variable", "pods"),
    [
        ("binary_remote_addr", 1),
        ("host", 1),
        ("request_uri", 3),
        ("uri", 3),
        ("http_x_id", 3),
        ("cookie_id", 3),
        ("arg_id", 3),
    ],
)
def test_a_hash_chooses_the_pod(served: Served, variable: str, pods: int) -> None:
    def reached() -> list[Any]:
        return [
            served.request(f"http://x/{n}?id={n}", **{"X-Id": str(n), "Cookie": f"id={n}"}).outcome
            for n in range(40)
        ]

    one = web(upstream_hash_by=f"${variable}", rewrite_target="/same?")
    slices = [slice_of("a", served.apps[app], "127.0.0.1") for app in "abc"]
    served.serve(one, slices[0])
    served.serve(one, *slices)
    first = reached()
    assert (len(set(first) & set("abc")), reached()) == (pods, first)
