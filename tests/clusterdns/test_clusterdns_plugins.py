"""The plugins `template`, `file` and `rewrite type`."""

from __future__ import annotations

import contextlib
import random
from collections.abc import Callable
from pathlib import Path

import pytest
from dnslib import DNSRecord

from clusterdns import corefile, wire, zonefile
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


def test_only_one_of_several_aliases_of_a_name_is_followed() -> None:
    zone = Zone("a.", SOA + "x CNAME x\n" * 2000 + "".join(f"y CNAME t{n}\n" for n in range(2000)))
    assert len(zone.resolve("x.a.", "A").answers) == 9
    assert [str(each[0]) for each in zone.resolve("y.a.", "A").answers] == ["t0.a."]


def test_a_long_record_is_sent_whole_over_tcp() -> None:
    name = f"{'.'.join(['x' * 62] * 3)}.{'x' * 61}.a."
    zone = Zone("a.", f"{SOA}{name} TXT {'x' * 64_746}")
    query = wire.parse(wire.question(name, "TXT"), tcp=True)
    response = DNSRecord.parse(wire.pack(wire.message_of(query, zone.resolve(name, "TXT")), query.limit))
    assert (response.header.tc, len(b"".join(response.a.rdata.data))) == (0, 64_746)


@pytest.mark.medium
@pytest.mark.parametrize(("count", "is_truncated"), [(900, False), (6000, True)])
def test_names_in_a_long_response_stay_intact(count: int, is_truncated: bool) -> None:
    """A compressed name can point only into the first 16 KiB of a message."""
    zone = Zone("a.", SOA + "".join(f"m MX 1 host{n}\nhost{n} A 192.0.2.1\n" for n in range(count)))
    query = wire.parse(wire.question("m.a.", "MX"), tcp=True)
    packed = wire.pack(wire.message_of(query, zone.resolve("m.a.", "MX")), query.limit)
    response, names = DNSRecord.parse(packed), [f"host{n}.a." for n in range(count)]
    assert response.header.tc == is_truncated and len(packed) <= wire.MAX_TCP
    assert [str(each.rdata.label) for each in response.rr] == names[: max(900, len(response.rr))]
    assert [str(each.rname) for each in response.ar] == ([] if is_truncated else names)


@pytest.mark.parametrize(
    ("text", "line", "cause"),
    [
        ("a A 192.0.2.1", 1, "no SOA"),
        (f" {SOA}", 1, "indented"),
        (f"{SOA}\na A 192.0.2", 3, "bad A record '192.0.2'"),
        (f"{SOA}a MX mail", 2, "bad MX"),
        (f"{SOA}a MX 70000 mail", 2, "70000 is not an unsigned 16-bit integer"),
        (f"{SOA}a 5x A 192.0.2.1", 2, "not a TTL"),
        (f"{SOA}a DNAME b", 2, "'DNAME' is none of the types"),
        (f"{SOA}a..b A 192.0.2.1", 2, "not a valid domain name"),
        (f"{SOA}a\xa0IN A 192.0.2.1", 2, "xa0IN' is not a valid domain name"),
        (f"{SOA}a TXT b\n; c\n\nd TXT ( e\nf )\ng CNAME h..i", 7, "not a valid domain name"),
        (f"{SOA}$INCLUDE other", 2, "not supported"),
        (f'{SOA}a TXT "open', 2, "newline in quoted string"),
        (f"{SOA}a TXT (\nb\n", 2, "unbalanced parentheses"),
        (f"{SOA}a TXT {'x' * 200_000}", 2, "TXT record has 200785 bytes of data, and the limit is 65535"),
        (SOA + "a TXT" + ' ""' * 70_000, 2, "the limit is 65535"),
        (f"{SOA}a CAA 0 issue {'x' * 70_000}", 2, "the limit is 65535"),
    ],
    ids=lambda value: str(value)[-30:],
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
            message = wire.message_of(wire.parse(wire.question("a", "A")), wire.Response(answers=records))
            assert int.from_bytes(wire.pack(message)[6:8]) == len(records)
            accepted += len(records)
    assert 100 < accepted < 2900
