"""Generated Ingresses and requests, through our proxy and through the real nginx."""

from __future__ import annotations

import http.client
import json
import random
import socket
from collections import Counter
from typing import NamedTuple
from urllib.parse import unquote

import pytest

from apimachinery.objects import Object
from controllers.ingress import matching, paths
from controllers.ingress.model import Upstream
from tests.ingress import make, realnginx
from tests.ingress.running import Served
from tests.support.seeds import sample

pytestmark = [pytest.mark.slow, pytest.mark.needs("nginx")]

SEEDS, SETS_FOR_A_SEED, REQUESTS_FOR_A_SET = 6, 10, 100
PLAIN = (
    "/",
    "/",
    "/",
    "/admin",
    "/admin",
    "/admin/",
    "/ad",
    "/admin/users",
    "/api",
    "/API",
    "/api/v1/",
    "/a.b",
    "/é",
)
EXPRESSIONS = (
    *("/admin/.+", "/(admin|api)", "/api(/|$)(.*)", "/?(.*)", "/admin$", "/ad.{3}", "/admin|/users"),
    *(r"/.*\.php", "/[^/]+/users", "/(?!admin)(.*)", "/apix?/(v[0-9]+)", "/api/*"),
)
SEGMENTS = ("admin", "admin", "admin", "api", "api", "ad", "users", "v1", "a.b", "axb", "%C3%A9", "x")
ENDINGS = (
    ".php",
    "istrator",
    ";x=1",
    "%20",
    "%0a",
    "%3f",
    "%23",
    "%25",
    "+",
    "..",
    "...",
    "%00",
    "%",
    "%ff",
    "&a",
)
SLASHES = ("//", "/./", "/x/../", "/../", "%2f", "/%2e%2E/", "/x/y/..//../", "\\", "/..;/", "%252f", "/.../")
HOSTS = ("h.test",) * 8 + ("H.Test.:80", "w.test", "alias.example", "other", "h.test..")
GUARDS = (
    {"whitelist_source_range": "192.0.2.0/24"},
    {"whitelist_source_range": "127.0.0.0/8"},
    {"denylist_source_range": "127.0.0.1"},
    {"auth_type": "basic", "auth_secret": "users"},
    {"server_snippet": "location ~ /(?:users|v1)/ { deny all; }\nlocation = /api { return 404; }"},
    {"server_snippet": "location /admin { internal; }"},
)


class Outcome(NamedTuple):
    status: int
    app: str = ""
    target: str = ""


def generated_ingress(rng: random.Random, born: int, *, guards: bool, expressions: bool) -> Object:
    services = ("a", "a", "b", "absent") if guards else make.APPS
    host = rng.choice(("h.test",) * 5 + ("*.test", ""))
    entries = []
    for _ in range(rng.choice((0, 1, 1, 1, 1, 2, 2, 3))):
        path = rng.choice(PLAIN + EXPRESSIONS * expressions)
        kind = rng.choice(("Prefix", "Prefix", "Exact", "ImplementationSpecific", "ImplementationSpecific"))
        entries.append((host, kind, path, rng.choice(services)))
    ingress = make.ingress(f"i{born}", *entries, born=born, ingressClassName="nginx")
    if not entries or rng.random() < 0.15:
        ingress["spec"]["defaultBackend"] = make.backend(rng.choice(services))
    annotations = dict(rng.choice(GUARDS)) if guards and rng.random() < 0.5 else {}
    if expressions:
        target = rng.choice(("/", "/$2", "/new$1", "/find?q=$1"))
        annotations |= rng.choice(({}, {"use_regex": "true"}, {"rewrite_target": target}))
    if host == "h.test" and rng.random() < 0.2:
        annotations["server_alias"] = "alias.example"
    return make.annotated(ingress, **annotations)


def generated_path(rng: random.Random) -> str:
    path = ""
    for segment in rng.choices(SEGMENTS, k=rng.choice((0, 1, 1, 1, 2, 2, 2, 3))):
        escaped = f"%{ord(segment[0]):x}{segment[1:]}"
        path += rng.choice(SLASHES) if rng.random() < 0.25 else "/"
        path += rng.choice((segment,) * 8 + (segment.upper(), escaped))
        path += rng.choice(ENDINGS) if rng.random() < 0.2 else ""
    path += rng.choice(("",) * 8 + ("/", "/", "/.", "/.."))
    return path if path.startswith("/") else f"/{path}"


def send(port: int, host: str, path: str, *, password: bool) -> Outcome:
    login = "Authorization: Basic YW5uOnNlc2FtZQ==\r\n" if password else ""
    with socket.create_connection(("127.0.0.1", port), 30) as connection:
        connection.sendall(f"GET {path} HTTP/1.1\r\nHost: {host}\r\n{login}\r\n".encode())
        with http.client.HTTPResponse(connection) as response:
            response.begin()
            if response.status != 200:
                return Outcome(response.status)
            echoed = json.load(response)
    return Outcome(200, echoed["app"], echoed["path"])


def compare(served: Served, seed: int, *, guards: bool) -> list[tuple[Outcome, Outcome, str]]:
    """Our outcome, nginx's, and a description, for each request. `hardway trace` must agree with ours."""
    rng = random.Random(seed)
    users = make.opaque("users", auth=realnginx.USERS.encode())
    results: list[tuple[Outcome, Outcome, str]] = []
    while len(results) < SETS_FOR_A_SEED * REQUESTS_FOR_A_SET:
        expressions = rng.random() < 0.5
        ingresses = [
            generated_ingress(rng, born, guards=guards, expressions=expressions)
            for born in range(rng.randint(2, 6))
        ]
        if rng.random() < 0.6:  # a restriction that is too narrow shows only if another rule serves the rest
            rest = make.ingress("rest", ("h.test", "Prefix", "/", "a"), born=9, ingressClassName="nginx")
            ingresses.append(make.annotated(rest))
        with realnginx.running(ingresses, served.apps) as port:
            if port is None:
                continue
            served.serve(make.permissive_class(), users, *ingresses)
            frontend = make.planned([make.permissive_class(), users, *ingresses]).frontends[0]
            for _ in range(REQUESTS_FOR_A_SET):
                host, path, password = rng.choice(HOSTS), generated_path(rng), rng.random() < 0.3
                ours = send(served.ports[80], host, path, password=password)
                description = f"{host} {path} {password=} in {list(map(summary, ingresses))}"
                results.append((ours, send(port, host, path, password=password), description))
                if ours.app:
                    request = matching.Request.to(f"http://{host}{path}")
                    to, filters = matching.find(frontend, request).choices[0].backend
                    assert isinstance(to, Upstream), description
                    traced = to.service[-1], matching.target(request, filters.path).lstrip("/")
                    assert traced == (ours.app, ours.target.lstrip("/")), description
    return results


def summary(ingress: Object) -> str:
    rules = [
        f"{rule.get('host')} {entry['pathType']} {entry['path']} {entry['backend']['service']['name']}"
        for rule in ingress["spec"]["rules"]
        for entry in rule["http"]["paths"]
    ]
    text = f"{rules} {ingress['metadata']['annotations']} {ingress['spec'].get('defaultBackend', '')}"
    return text.replace(realnginx.PREFIX, "")


@pytest.mark.parametrize("seed", sample(range(SEEDS), 2))
def test_no_request_reaches_a_pod_that_nginx_would_have_stopped(served: Served, seed: int) -> None:
    results = compare(served, seed, guards=True)
    leaks = [(ours, real, description) for ours, real, description in results if ours.app and not real.app]
    assert not leaks, f"{len(leaks)} leaks, the first is {leaks[0]}"
    # Neither side passes by refusing or serving nearly all.
    reached = Counter((bool(ours.app), bool(real.app)) for ours, real, _ in results)
    print("served by us, and by nginx:", dict(reached))
    assert min(reached[True, True], reached[False, False]) > max(100, reached[False, True])


def meaning(outcome: Outcome) -> tuple[object, ...]:
    path, _, query = outcome.target.partition("?")
    return outcome.status, outcome.app, paths.normalize(path or "/"), unquote(query)


@pytest.mark.parametrize("seed", sample(range(SEEDS // 2), 1))
def test_without_restrictions_each_request_goes_where_nginx_sends_it(served: Served, seed: int) -> None:
    for ours, real, description in compare(served, seed, guards=False):
        assert meaning(ours) == meaning(real), description
