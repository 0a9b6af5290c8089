"""The plugins `template`, `file` and `rewrite type`."""

from __future__ import annotations

import contextlib
import random
from collections.abc import Callable
from pathlib import Path

import pytest
from dnslib import DNSRecord

from clusterdns import corefile, zonefile
from clusterdns.plugins import Chain
from clusterdns.resolver import Received, Resolver
from clusterdns.zone import Zone
from tests.clusterdns import transcript

SOA = "@ SOA ns admin 1 2 3 4 5\n"


def serving(text: str) -> Callable[[str], str]:
    [block] = corefile.settings(text).blocks
    resolver = Resolver({".": Chain(block, None, lambda: True)}, "test", lambda: 0)

    def ask(question: str) -> str:
        query = transcript.query_for(question)
        response = resolver.handle(Received(bytes(query.pack()), False, ("127.0.0.1", 1), 0.0))
        assert isinstance(response, bytes) and DNSRecord.parse(response).q == query.q
        return transcript.summary(response)

    return ask


def test_the_responses_are_those_of_coredns(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PORT", "53")
    monkeypatch.setenv("FOLDER", str(transcript.FOLDER))
    ask, expected = serving((transcript.FOLDER / "Corefile").read_text()), transcript.expected()
    assert {question: ask(question) for question in expected} == expected
    assert ask("other.ip.test") == "SERVFAIL"  # as CoreDNS documents it; 1.8 sends nothing


def test_what_later_versions_of_coredns_have(tmp_path: Path) -> None:
    (tmp_path / "zone").write_text(f"\ufeff{SOA}* A 192.0.2.1\nb.c A 192.0.2.2".replace("\n", "\r\n"))
    template = 'template IN A hex {\nmatch ^(\\w+)\nanswer "a A 10.0.0.{{ parseInt .Group.1 16 8 }}"\n}'
    ask = serving(f". {{\n{template}\nfile {tmp_path}/zone a {{ fallthrough }}\nforward . /absent\n}}")
    assert (ask("ff.hex"), ask("100.hex")) == ("NOERROR aa | a. 3600 A 10.0.0.255", "SERVFAIL")
    assert ask("x.a") == "NOERROR aa | x.a. 3600 A 192.0.2.1"
    assert ask("x.c.a") == "REFUSED", "no wildcard covers it, so `forward` gets it"


@pytest.mark.parametrize("name", ["one.a", "any.a", "b"])
def test_a_circle_of_aliases_ends(name: str, tmp_path: Path) -> None:
    (tmp_path / "zone").write_text(f"{SOA}one CNAME two\ntwo CNAME one\n* CNAME other")
    ask = serving(f'. {{\nfile {tmp_path}/zone a\ntemplate IN A b {{ answer "b CNAME b" }}\n}}')
    assert ask(name).count("CNAME") == 9


@pytest.mark.parametrize(
    ("text", "line", "cause"),
    [
        ("a A 192.0.2.1", 1, "no SOA"),
        (f" {SOA}", 1, "indented"),
        (f"{SOA}\na A 192.0.2", 3, "4 octets"),
        (f"{SOA}a MX mail", 2, "bad MX"),
        (f"{SOA}a MX 70000 mail", 2, "65535"),
        (f"{SOA}a 5x A 192.0.2.1", 2, "not a TTL"),
        (f"{SOA}a DNAME b", 2, "'DNAME' is none of the types"),
        (f"{SOA}a..b A 192.0.2.1", 2, "not a valid domain name"),
        (f"{SOA}$INCLUDE other", 2, "not supported"),
        (f'{SOA}a TXT "open', 2, 'unexpected "'),
        (f"{SOA}a TXT (\nb\n", 2, "not closed"),
    ],
)
def test_a_wrong_zone_file_is_refused_with_its_line(text: str, line: int, cause: str) -> None:
    with pytest.raises(zonefile.ZoneError, match=cause) as refusal:
        Zone("a.test.", text)
    assert refusal.value.line == line


def test_any_text_gives_records_that_can_be_sent_or_is_refused() -> None:
    pieces = r'@ . * a b. 1 -1 1h 99999999999 ² ::1 192.0.2.1 ( ) " "" ; \ \999 é $TTL $ORIGIN'
    words = [*pieces.split(), "\n", "x" * 300]
    rng, accepted = random.Random(0), 0
    for _ in range(3000):
        data = rng.choices(rng.choice((words, ["1", "1", rng.choice(words)])), k=rng.choice((1, 2, 3, 4, 7)))
        text = " ".join([rng.choice(words), rng.choice(zonefile.TYPES), *data])
        with contextlib.suppress(zonefile.ZoneError):
            records = zonefile.parse(text, "a.test.")
            DNSRecord(rr=records).pack()
            accepted += len(records)
    assert 100 < accepted < 2900
