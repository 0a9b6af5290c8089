"""Text from objects never becomes syntax of HAProxy, and a change is work in proportion to the rules."""

from __future__ import annotations

import random
import re
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest

from apimachinery.objects import Object
from controllers.ingress import config, paths
from controllers.ingress.loadbalancers import FALLBACK_SECRET
from controllers.ingress.model import Upstream
from tests.ingress import make
from tests.ingress.make import filter_of, gateway, ingress, route, rule
from tests.ingress.running import Served

# Each has a meaning somewhere in HAProxy's files.
PIECES = [
    *" \t#'\"\\${}()[],;%!|&=*?-.:/@~é😀",
    "\n",
    "\r",
    "\0",
    "${HOME}",
    "%[src]",
    "\\x41",
    "%%",
    "\u2028",
]
PIECES += ["if", "unless", "or", "||", "--", "-f", "-m", "}", "TRUE", "code", ".if", "a", "x-y", "a" * 900]
MARK = "INJECTED"
PIECES += [f"\n    {MARK}\n", f" }} {MARK} {{ "]


def hostile(rng: random.Random) -> str:
    return "".join(rng.choices(PIECES, k=rng.choice((1, 1, 2, 4))))


def hostile_objects(rng: random.Random, number: int) -> list[Object]:
    """An Ingress, and routes that each have hostile text in one place."""
    text, path = hostile(rng), f"/{hostile(rng)}"
    places = [{"name": "x", "value": text}], [{"name": text, "value": "x"}]
    changes = (
        {"type": "ReplaceFullPath", "replaceFullPath": path},
        {"type": "ReplacePrefixMatch", "replacePrefixMatch": path},
    )
    filters = [
        filter_of(f"{side}HeaderModifier", set=each, add=each)
        for side in ("Request", "Response")
        for each in places
    ]
    filters += [filter_of("RequestHeaderModifier", remove=[text]), filter_of("RequestRedirect", scheme=text)]
    for kind in ("URLRewrite", "RequestRedirect"):
        filters += [filter_of(kind, hostname=text), *(filter_of(kind, path=each) for each in changes)]
    matches = [make.exact(path), make.prefix(path), {"method": text}]
    matches += [{field: each} for field in ("headers", "queryParams") for each in places]
    rules = [rule("a", *matches), *(rule("a", filters=[each]) for each in filters), rule(text)]
    paths = [
        (host, kind, path, "a")
        for host in ("x", text)
        for kind in ("Exact", "Prefix", "ImplementationSpecific")
    ]
    return [
        ingress(f"i{number}", *paths, tls=[{"secretName": "tls", "hosts": [text]}]),
        route(f"r{number}", *rules, rule("a", timeouts={"request": text})),
        route(f"h{number}", rule("a"), hostnames=[text, f"*.{text}"]),
        gateway(make.https("l", "tls", hostname=text), key=f"g{number}"),
    ]


@pytest.mark.slow
@pytest.mark.needs("haproxy")
@pytest.mark.parametrize("seed", range(3))
def test_haproxy_accepts_what_hostile_objects_compile_to(
    seed: int, tmp_path_factory: pytest.TempPathFactory
) -> None:
    rng, folder = random.Random(seed), tmp_path_factory.mktemp("c")
    objects = [each for number in range(150) for each in hostile_objects(rng, number)]
    many = {
        field: [{"name": f"n{i}", "value": "}" * 1024} for i in range(16)]
        for field in ("headers", "queryParams")
    }
    plan = make.planned(
        [gateway(), make.secret("tls"), route("many", rule("a", make.prefix("/p", **many))), *objects]
    )
    written = config.render(plan.frontends, plan.endpoints, config.Settings(str(folder)))
    for name, content in {**written.files, config.FILE: written.text.encode()}.items():
        Path(folder, name).write_bytes(content)
    done = subprocess.run(
        ["haproxy", "-c", "-f", folder / config.FILE], capture_output=True, text=True, timeout=100
    )
    assert done.returncode == 0, done.stderr[-2000:]
    assert "Malformed" not in {each.reason for each in plan.notices}
    assert written.text.count("use_backend") > 1500, "most hostile text is served, not refused"
    # Our own expressions have quotes. Those for a rewrite also name its prefix.
    harmless = make.filter_of("URLRewrite", path={"type": "ReplaceFullPath", "replaceFullPath": "/"})
    plain = make.planned([gateway(), route("plain", rule("a", filters=[harmless]))])
    own_lines = config.render(plain.frontends, plain.endpoints, config.Settings(str(folder))).text.split("\n")
    rest = "\n".join(set(written.text.split("\n")) - set(own_lines))
    rest = rest.replace(f"'{paths.NORMALIZED},{paths.encoder()}'", "")
    assert not re.search(rf"\s{MARK}|[^\n -~]|[$']", rest)


VALID = {
    **dict.fromkeys(("use_regex", "enable_cors", "from_to_www_redirect", "force_ssl_redirect"), "true"),
    **dict.fromkeys(("rewrite_target", "app_root", "x_forwarded_prefix", "session_cookie_path"), "/x"),
    **dict.fromkeys(("proxy_body_size", "proxy_read_timeout", "proxy_connect_timeout", "cors_max_age"), "1"),
    **dict.fromkeys(("cors_allow_methods", "cors_allow_headers", "cors_expose_headers", "auth_realm"), "x"),
    **dict.fromkeys(("session_cookie_name", "session_cookie_domain", "upstream_vhost"), "x"),
    "affinity": "cookie",
    "auth_type": "basic",
    "auth_secret": "users",
    "cors_allow_origin": "http://x",
    "whitelist_source_range": "10.0.0.1",
    "permanent_redirect": "",
    "configuration_snippet": "",
}
CANARY = {"canary_by_header": "x", "canary_by_cookie": "x", "canary_weight": "1"}
CANARY |= {"canary_by_header_value": "", "canary_by_header_pattern": ""}


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(3))
def test_hostile_annotations_harm_no_other_ingress(served: Served, seed: int) -> None:
    rng, objects = random.Random(seed), [make.secret(f"kube-system/{FALLBACK_SECRET}")]
    for number, name in enumerate([*VALID, *CANARY] * 8):
        text = rng.choice(("", "", "/", "http://x/")) + hostile(rng)
        path = f"h{number}", "Prefix", rng.choice(("/(.*)", f"/{hostile(rng)}")), "a"
        main, canary = (each | ({name: text} if name in each else {}) for each in (VALID, CANARY))
        objects.append(make.annotated(ingress(f"n{number}/main", path), **main))
        objects.append(make.annotated(ingress(f"n{number}/canary", path), canary="true", **canary))
        users = f"{hostile(rng) if number % 3 == 0 else 'ann'}:abJnggxhB/yWI".encode()
        objects += [make.service(f"n{number}/a"), make.opaque(f"n{number}/users", auth=users)]
    objects.append(ingress("good", ("good", "Prefix", "/", "b")))
    text = served.configured(objects).text
    assert text.count("www-authenticate") > 200, "most hostile text is served, not refused"
    assert not re.search(rf"\s{MARK}|[^\n -~]", text)
    served.serve(*objects)
    assert served.request("http://good/").outcome == "b"


@pytest.mark.slow
def test_hostile_values_match_as_the_text_that_they_are(served: Served) -> None:
    rng = random.Random(0)
    values = sorted({text for _ in range(300) if re.fullmatch(r"[!-~]([ -~]*[!-~])?", text := hostile(rng))})
    rules = [rule(make.APPS[n % 4], {"headers": make.pairs(v=value)}) for n, value in enumerate(values)]
    served.serve(gateway(), route("one", *rules))
    got = [served.request("http://x/", v=value).outcome for value in [*values, "none of them"]]
    assert got == [*(make.APPS[n % 4] for n in range(len(values))), 404]


def test_pods_with_http2_get_their_option_in_both_ways() -> None:
    def rendered(*addresses: str) -> config.Config:
        service = make.service("a", appProtocol="kubernetes.io/h2c")
        plan = make.planned(
            [ingress("one", ("", "Prefix", "/", "a")), service, make.slice_of("a", 80, *addresses)]
        )
        assert list(plan.endpoints) == [Upstream("default/a", 80, "http", http2=True)]
        return config.render(plan.frontends, plan.endpoints, config.Settings("/run"))

    new = rendered("10.0.0.2")
    assert "server 10.0.0.2:80 10.0.0.2:80 proto h2\n" in new.text
    commands = [re.sub(r"default\w+/", "", each) for each in new.commands_after(rendered("10.0.0.1")) or ()]
    assert commands == [
        "add server 10.0.0.2:80 10.0.0.2:80 proto h2",
        "enable server 10.0.0.2:80",
        "disable server 10.0.0.1:80",
    ]
    of_ipv6 = rendered("fd00::2", "fd00::3%a b", "name.test")
    assert re.findall(r"server (fd00.*|name.*)", of_ipv6.text) == ["fd00::2:80 [fd00::2]:80 proto h2"]
    assert (new.commands_after(of_ipv6) or [""])[-1].endswith("/fd00::2:80")


def sites(count: int) -> list[Object]:
    """Ingresses that each have a host, a Service and a pod."""
    return [
        each
        for name in (f"site{number}" for number in range(count))
        for each in (
            ingress(name, (name, "Prefix", "/shop", name)),
            make.service(name),
            make.slice_of(name, 80, "127.0.0.1"),
        )
    ]


@pytest.mark.slow
def test_ten_times_the_ingresses_are_at_most_ten_times_the_work() -> None:
    """Each change compiles everything. The work is counted in calls and in bytes for HAProxy."""

    def work(objects: list[Object]) -> tuple[int, int]:
        calls = 0

        def count(*_: Any) -> None:
            nonlocal calls
            calls += 1

        sys.setprofile(count)
        try:
            plan = make.planned(objects)
            text = config.render(plan.frontends, plan.endpoints, config.Settings("/run")).text
        finally:
            sys.setprofile(None)
        return calls, len(text)

    small, large = work(sites(100)), work(sites(1000))
    assert large[0] <= 10 * small[0]
    assert large[1] <= 10 * small[1]
