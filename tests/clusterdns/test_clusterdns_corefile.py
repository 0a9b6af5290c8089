"""A Corefile as the server's configuration."""

from __future__ import annotations

import contextlib
import random
from pathlib import Path

import pytest

from clusterdns import app, coredns, corefile
from clusterdns.config import Caching, Forward

KUBERNETES = "kubernetes lab.test in-addr.arpa ip6.arpa { pods insecure }"


def server(plugins: str) -> str:
    return f". {{\n{plugins}\n{KUBERNETES}\n}}\n"


@pytest.mark.parametrize(
    ("plugins", "expected"),
    [
        ("# nothing", {"domain": "lab.test", "health_listen": ""}),
        ("errors\nloop\nloadbalance", {"lameduck": 0}),
        (
            "health {\n lameduck 7s\n}\nready",
            {"health_listen": ":8080", "ready_listen": ":8181", "lameduck": 7},
        ),
        ("prometheus :9000", {"metrics_listen": ":9000"}),
    ],
)
def test_plugins_become_flags(plugins: str, expected: dict[str, object]) -> None:
    found = corefile.settings(server(plugins))
    values = app.declare_flags().parse_or_raise([f"--{name}={text}" for name, text in found.flags.items()])
    assert {name: getattr(values, name) for name in expected} == expected
    assert corefile.settings("\ufeff" + server(plugins).replace("\n", "\r\n")) == found


@pytest.mark.parametrize(
    ("text", "message"),
    [
        (server("rewrite class CH IN"), "^2 - .*'rewrite class CH IN' is not supported"),
        (server("rewrite type ANY NONE"), "invalid type 'NONE'"),
        (server("template IN"), "Wrong argument count"),
        (server("template CH TXT"), "'template CH TXT' is not supported"),
        (server("template IN A { rcode FINE }"), "'rcode FINE'"),
        (server('template IN A {\nanswer "{{ .Name }} A 192.0.2"\n}'), "^3 - .*bad A record '192.0.2'"),
        (server('template IN A { answer "{{ .Name } A 192.0.2.1" }'), "unclosed action"),
        (server('template IN A { answer "a A {{ .Remote }}" }'), "'.Remote' is not supported"),
        (server("file"), "Wrong argument count"),
        (server("file /absent"), "^2 - .*cannot read /absent"),
        (server("file /dev/zero"), "has more than"),
        (server("k8s_external a.test"), "is not supported"),
        (server("rewrite name regex ( b"), "invalid regex"),
        (server("forward . tls://192.0.2.1"), "'forward . tls://192.0.2.1' is not supported"),
        (server("forward . nowhere"), "plugin/forward: 'nowhere'"),
        (server("cache {\nserve_old\n}"), "^3 - .*'serve_old'"),
        (server("cache {\nsuccess many\n}"), "^3 - .*plugin/cache: 'many' is not a number"),
        (server("reload 10s 5s 1s"), "'reload 10s 5s 1s'"),
        (server("bind"), "'bind'"),
        (server("errors { other }"), "'other'"),
        (server("forward ."), "Wrong argument count"),
        (server("forward . 192.0.2.1 { except }"), "'except'"),
        (server("health 8080"), "'health 8080'"),
        (server("health \0:8080"), "is not supported"),
        (server("ready { lameduck 1s }"), "'lameduck 1s'"),
        (server("health { other 1s }"), "'other 1s'"),
        (server("health :1\nhealth :2"), "one for all server blocks"),
        (server("hosts { ttl 0 }"), "from 1 to 65535"),
        (server("log { class }"), "'class'"),
        (server("log { class other }"), "'class other'"),
        (server("log { kind error }"), "'kind error'"),
        (server("rewrite name regex (a) {1}.{2}"), "more subexpressions"),
        (". { kubernetes a.test { ttl 3601 } }", "from 0 to 3600"),
        (". { kubernetes in-addr.arpa }", "non-reverse zone"),
        (".:65536 {\n}", "from 1 to 65535"),
        (server("hosts\nhosts"), "only be used once"),
        (server("proxy . 192.0.2.1"), "Unknown directive 'proxy'"),
        (server("") + "tls://corp.test {\n}", "^5 - .*'tls://corp.test' is not supported"),
        (server("") + ".:53 {\n}", "already defined"),
        (server("import absent"), "File to import not found"),
        ("(a) {\nimport a\n}\n" + server("import a"), "is there a cycle"),
        (server('log . "{name}'), "^2 - .*quote is not closed"),
        (". { kubernetes {$NOT_SET} }", "is a variable not set"),
        (". {\nerrors", "Unexpected EOF"),
        ("}", "Unexpected '}'"),
        ("", "no server block"),
        pytest.param(" " * 70_000, "more than", id="oversized"),
    ],
)
def test_all_else_is_refused_with_its_line(text: str, message: str) -> None:
    with pytest.raises(corefile.CorefileError, match=message):
        corefile.settings(text)


@pytest.mark.parametrize(
    ("tuned", "plain", "note"),
    [
        ("autopath @kubernetes", "", "autopath"),
        ("bufsize 512", "", "bufsize"),
        ("debug", "", "debug"),
        ("cache { serve_stale 1h }", "cache", "cache: serve_stale"),
        ("cache { success 9 30 5 }", "cache { success 9 30 }", "cache: the least TTL"),
        ('errors { consolidate 5m ".*" }', "errors", "errors: consolidate"),
        ("forward . ::1 { health_check 1s no_rec }", "forward . ::1 { health_check 1s }", "forward: no_rec"),
    ],
)
def test_tuning_is_accepted_with_a_note(tuned: str, plain: str, note: str) -> None:
    found = corefile.settings(server(tuned))
    assert found.blocks == corefile.settings(server(plain)).blocks
    assert [each.partition(" has no effect: ")[0] for each in found.notes] == [f"plugin/{note}"]


def test_a_wrong_file_stops_the_daemon_with_one_line(
    tmp_path: Path, capfd: pytest.CaptureFixture[str]
) -> None:
    (tmp_path / "Corefile").write_text(server("whoami"))
    assert coredns.main(["-conf", str(tmp_path / "Corefile"), "-dns.port", "54"]) == 1
    (line,) = capfd.readouterr().err.splitlines()
    assert "Corefile:2 - Error during parsing: 'whoami'" in line


def test_the_options_of_a_block() -> None:
    text = server(
        "forward . /run/resolv 192.0.2.2:54 { max_concurrent 9 }\ncache 10 { disable denial Lab.test }"
    )
    [block, reverse] = corefile.settings(f"{text}10.0.0.0/15:54 {{\n}}").blocks
    assert block.forward == [Forward(".", ("/run/resolv", "192.0.2.2:54"), policy="random", max_concurrent=9)]
    assert block.cache == {"success": Caching(10), "denial": Caching(10, disabled=("lab.test.",))}
    assert reverse.addresses == [("0.10.in-addr.arpa.", 54), ("1.10.in-addr.arpa.", 54)]


def test_any_text_is_read_or_refused_with_a_line(tmp_path: Path) -> None:
    words = """{ } " "" # . a.b 1 -1 5s 10.0.0.0/9 ::1 [::1]:x (s) s {$X} {1} * \0 name regex answer
        auto stop class ttl fallthrough except success disable lameduck reload import ANY type match"""
    plugins = "log hosts rewrite forward cache kubernetes bind health reload import template file errors"
    rng, accepted = random.Random(0), 0
    for _ in range(3000):
        lines = [" ".join(rng.choices(words.split(), k=rng.randrange(4))) for _ in range(2)]
        zone = rng.choice((".", ".", rng.choice(words.split())))
        text = f"{zone} {{\n{rng.choice(plugins.split())} {lines[0]} {{\n{lines[1]}\n}}\n}}"
        with contextlib.suppress(corefile.CorefileError):
            accepted += bool(corefile.settings(text, 53, str(tmp_path / "Corefile")))
    assert 100 < accepted < 2900


@pytest.mark.parametrize(
    ("plugin", "seconds"),
    [("", 0), ("reload", 30), ("reload 1s", 2), ("reload 3s", 3), ("reload 10s 5s", 10)],
)
def test_the_interval_of_reloads(plugin: str, seconds: float) -> None:
    assert corefile.settings(server(plugin)).reload == seconds


@pytest.mark.parametrize(
    ("options", "field", "expected"),
    [
        ("prefer_udp", "protocol", "udp"),
        ("force_tcp\nprefer_udp", "protocol", "tcp"),
        ("prefer_udp\nforce_tcp", "protocol", "tcp"),
        ("except a.test\nexcept B.test", "excepted", ("a.test.", "b.test.")),
        ("policy sequential", "policy", "sequential"),
        ("max_fails 0", "max_fails", 0),
        ("health_check 200ms", "health_check", 0.2),
    ],
)
def test_the_options_of_forward(options: str, field: str, expected: object) -> None:
    [block] = corefile.settings(server(f"forward . dns://192.0.2.1 {{\n{options}\n}}")).blocks
    assert getattr(block.forward[0], field) == expected


@pytest.mark.parametrize(
    ("plugin", "field", "expected"),
    [
        ("hosts", "zones", ("a.test.",)),
        ("hosts /file b.test", "zones", ("b.test.",)),
        ("hosts /file b.test", "file", "/file"),
        ("hosts { ttl 1 }", "ttl", 1),
        ("hosts { no_reverse }", "reverse", False),
        ("hosts { fallthrough }", "fallthrough", (".",)),
        ("hosts { fallthrough b.test }", "fallthrough", ("b.test.",)),
        ("kubernetes", "zones", ("a.test.",)),
        ("kubernetes", "pods", "disabled"),
        ("kubernetes { endpoint_pod_names }", "endpoint_pod_names", True),
        ("kubernetes { ttl 0 }", "ttl", 0),
        ("kubernetes { ttl 3600 }", "ttl", 3600),
        ("kubernetes { fallthrough }", "fallthrough", (".",)),
        ("kubernetes { fallthrough ip6.arpa }", "fallthrough", ("ip6.arpa.",)),
    ],
)
def test_the_options_of_hosts_and_kubernetes(plugin: str, field: str, expected: object) -> None:
    [block] = corefile.settings(f"a.test {{\n{plugin}\n}}").blocks
    assert getattr(block.hosts or block.kubernetes, field) == expected


def test_defaults_and_repeated_plugins() -> None:
    [block] = corefile.settings("fd00::/8 {\ncache a.test\nbind 127.0.0.1\nbind ::1\n}").blocks
    assert block.addresses == [("d.f.ip6.arpa.", 53)]
    assert block.bind == ("127.0.0.1", "::1")
    assert block.cache == {"success": Caching(3600), "denial": Caching(1800)}
    assert block.cache_zones == ("a.test.",)
