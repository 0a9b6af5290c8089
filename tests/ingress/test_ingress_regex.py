"""A user's regular expression keeps its meaning, or is refused before HAProxy sees it."""

from __future__ import annotations

import contextlib
import random
import re

import pytest

from controllers.ingress import regex
from controllers.ingress.model import Unsupported
from controllers.ingress.paths import normalize
from tests.ingress.make import annotated, ingress
from tests.ingress.running import Served

PIECES = [*"ab/.-|^$*+?()[]{}\\,' #", "(?:", "(?!", "(?=", "(?<!a)", "(?i)", "(a|b)", "[a-c]", "[^/]", "[]a]"]
PIECES += [
    r"[\w-]",
    r"\d",
    r"\b",
    r"\.",
    r"\x61",
    r"\1",
    "{2}",
    "{1,3}",
    "{2,}",
    "{3,1}",
    "{,2}",
    "{900}",
    "*?",
]


@pytest.mark.parametrize(
    ("text", "matches", "others"),
    [
        (r"/a(/|$)(.*)", ["/a", "/a/b"], ["/ab"]),
        (r"/[\w-.]+\.(png|jpe?g)$", ["/a-b.c.jpg"], ["/a/b.png", "/apng"]),
        (r"/(?!api/)[^/]{2,3}/", ["/ab/"], ["/api/", "/a/"]),
        (r"/.*(?<!\.js)$", ["/a.css"], ["/a.js"]),
        (r"/{id}/'#", ["/{id}/'#"], ["/1"]),
        (r"(?i)/A\x2fb", ["/a/B"], []),
        (r"/[]^a-c\]]", ["/]", "/^", "/b"], ["/-"]),
    ],
)
def test_an_expression_keeps_its_meaning(text: str, matches: list[str], others: list[str]) -> None:
    written = regex.translate(text)
    assert [each for each in (*matches, *others) if re.match(written, each)] == matches
    assert not re.search(r"[\s'\"#]", written)


@pytest.mark.parametrize(
    "text",
    [
        *(
            "/(",
            "/)",
            "/[",
            "/[]",
            "/\\",
            "*",
            "/**",
            "/a*+",
            "/^*",
            "/(?=a)*",
            "/[b-a]",
            "/a{2,1}",
            "/a{1001}",
        ),
        *(
            r"/(a)\1",
            r"/\p{L}",
            r"/[\pL]",
            "/[[:alpha:]]",
            "(*ACCEPT)",
            "/(?R)",
            "/(?<=a*)",
            "/a\nb",
            "/" * 1025,
        ),
        *("/((a{9}){99}){99}", "(" * 21 + ")" * 21),
    ],
)
def test_an_expression_that_an_engine_might_refuse_is_refused(text: str) -> None:
    with pytest.raises(Unsupported, match="cannot be used"):
        regex.translate(text)


@pytest.mark.parametrize(
    ("text", "prefix"),
    [
        ("/a", "/a"),
        ("/a(/|$)(", "/a"),
        ("/ab?", "/a"),
        ("/ab+", "/ab"),
        ("/a|/b", ""),
        ("/a(|/b", ""),
        ("*", ""),
    ],
)
def test_the_literal_prefix(text: str, prefix: str) -> None:
    assert regex.literal_prefix(text) == prefix


@pytest.mark.slow
def test_haproxy_accepts_random_expressions_and_agrees_with_python(served: Served) -> None:
    rng, patterns = random.Random(0), {}
    largest = ["/([^/]){500}", "/(" + "[ab]" * 200 + "){2}", "/((a|b){30}){20}", "/(a)" * 250]
    while len(patterns) < 400:
        text = largest.pop() if largest else "/" + "".join(rng.choices(PIECES, k=rng.randint(1, 7)))
        with contextlib.suppress(Unsupported):
            patterns[text] = regex.translate(text, ignore_case=True)
    paths = [(f"h{number}", "Prefix", text, "a") for number, text in enumerate(patterns)]
    served.serve(annotated(ingress("one", *paths), rewrite_target="/$1"))
    for number, (text, pattern) in enumerate(patterns.items()):
        for path in ("/" + "".join(rng.choices("aAb/.-1", k=length)) for length in (0, 2, 4)):
            normalized = normalize(path)
            found = normalized and re.match(pattern, normalized)
            expected = found and f"/{(*found.groups(''), '')[0]}"
            if expected and {".", ".."} & set(expected.split("/")):
                expected = None  # a rewrite must not make a dot segment
            expected = expected and "/" + expected.lstrip("/")  # the echo server merges these
            assert served.request(f"http://h{number}{path}").echoed.get("path") == expected, (text, path)


@pytest.mark.slow
def test_an_expression_that_backtracks_gives_up(served: Served) -> None:
    """Without a limit, HAProxy's watchdog would kill the process."""
    texts = ["/(a+)+$", "/(.*)(.*)(.*)(.*)[bc]", "/.*.*.*.*.*[bc]$"]
    paths = [("x", "Prefix", text, "a") for text in texts]
    served.serve(annotated(ingress("one", *paths), use_regex="true"))
    assert [served.request(f"http://x/{'a' * length}!").status for length in (50, 60_000)] == [404, 404]
