"""The cache of upstream responses: which are cached, and how long they stay."""

from __future__ import annotations

import asyncio
from unittest import mock

import pytest
from dnslib import CNAME, EDNS0, QTYPE, RCODE, RR, SOA, A, DNSRecord

from clusterdns import corefile, wire
from clusterdns.cache import Cache, Malformed, layout
from clusterdns.plugins import Chain

ASKED = DNSRecord.question("Example.org")
QUERY = bytes(ASKED.pack())


def reply_with(*ttls: int, edns: bool = False) -> bytes:
    reply = ASKED.reply()
    reply.add_answer(RR("example.org", QTYPE.CNAME, ttl=ttls[0], rdata=CNAME("other.org")))
    for number, ttl in enumerate(ttls[1:]):
        reply.add_answer(RR("other.org", QTYPE.A, ttl=ttl, rdata=A(f"192.0.2.{number}")))
    if edns:
        reply.add_ar(EDNS0(udp_len=1232))
    return bytes(reply.pack())


def denial(ttl: int, minimum: int, rcode: int = RCODE.NXDOMAIN) -> bytes:
    reply = ASKED.reply()
    reply.header.rcode = rcode
    times = (1, 2, 3, 4, minimum)
    reply.add_auth(RR("org", QTYPE.SOA, ttl=ttl, rdata=SOA("ns.org", "root.org", times)))
    return bytes(reply.pack())


def lifetime(message: bytes) -> int:
    """The seconds for which the response to QUERY is cached."""
    cache = Cache()
    cache.put(QUERY, message, 100.0)
    return next(second for second in range(1000) if cache.get(QUERY, 100.0 + second) is None)


@pytest.mark.parametrize(
    ("title", "message", "seconds"),
    [
        ("the shortest TTL counts", reply_with(20, 7, 9), 7),
        ("but not for ever", reply_with(3600, 3600), 30),
        ("OPT has no TTL", reply_with(20, 20, edns=True), 20),
        ("zero is not remembered", reply_with(20, 0), 0),
        ("a denial: the SOA's minimum", denial(20, 4), 4),
        ("a denial: the SOA's TTL", denial(4, 20), 4),
        ("no data", denial(20, 6, RCODE.NOERROR), 6),
        ("a denial without SOA", bytes(ASKED.reply().pack()), 0),
        ("a failure", denial(20, 20, RCODE.SERVFAIL), 0),
        ("half a message", reply_with(20, 20)[:-5], 0),
        ("nothing", b"", 0),
    ],
    ids=lambda value: value if isinstance(value, str) else "",  # message ids are random
)
def test_how_long(title: str, message: bytes, seconds: int) -> None:
    assert lifetime(message) == seconds, title


def test_truncated_responses_are_not_remembered() -> None:
    message = bytearray(reply_with(20, 20))
    message[2] |= 0x02
    assert lifetime(bytes(message)) == 0


def test_ttls_grow_older_and_the_id_is_the_clients() -> None:
    cache = Cache()
    cache.put(QUERY, reply_with(20, 30, edns=True), 100.0)
    again = DNSRecord.question("eXAMPLE.ORG")
    found = cache.get(bytes(again.pack()), 107.9)
    assert found is not None
    message = DNSRecord.parse(found)
    assert message.header.id == again.header.id
    assert [rr.ttl for rr in message.rr] == [13, 23]
    assert found[12:25] == bytes(again.pack())[12:25]
    assert message.ar[0].edns_len == 1232


def test_only_an_equal_query_gets_it() -> None:
    cache = Cache()
    cache.put(QUERY, reply_with(20, 20), 0.0)
    other = DNSRecord.question("example.org")
    other.add_ar(EDNS0(udp_len=1232, flags="do"))
    assert cache.get(bytes(other.pack()), 0.0) is None
    assert cache.get(bytes(DNSRecord.question("example.org", "AAAA").pack()), 0.0) is None


def test_the_least_recently_used_goes_first() -> None:
    cache = Cache(capacity=2)
    queries = [bytes(DNSRecord.question(f"{name}.org").pack()) for name in "abc"]
    for query in queries[:2]:
        cache.put(query, reply_with(30, 30), 0.0)
    assert cache.get(queries[0], 1.0)
    cache.put(queries[2], reply_with(30, 30), 1.0)
    assert [cache.get(query, 2.0) is not None for query in queries] == [True, False, True]
    assert len(cache) == 2


def test_denials_have_their_own_limit() -> None:
    [block] = corefile.settings(". {\nforward . 127.0.0.1\ncache {\nsuccess 2\ndenial 2\n}\n}").blocks
    chain = Chain(block, None, lambda: True)
    upstream = mock.AsyncMock(**{"exchange.side_effect": [reply_with(30, 30)] + [denial(30, 30)] * 3})
    for name in "abcd":
        query = wire.parse(bytes(DNSRecord.question(f"{name}.org").pack()), tcp=False)
        asyncio.run(chain._forward(upstream, query, f"{name}.org."))
    assert {kind: len(cache) for kind, cache in chain.caches.items()} == {"success": 1, "denial": 2}


def test_a_message_that_ends_too_early() -> None:
    with pytest.raises(Malformed):
        layout(reply_with(1, 1)[:-1])
