"""The order of addresses in responses."""

from __future__ import annotations

import random

import pytest
from dnslib import RR, DNSRecord

from clusterdns import corefile, loadbalance, resolver
from clusterdns.plugins import Chain
from clusterdns.resolver import Received, Resolver

ZONE = """
web.test. 5 CNAME pods.test.
pods.test. 5 A 192.0.2.1
pods.test. 5 A 192.0.2.2
pods.test. 5 AAAA 2001:db8::1
pods.test. 5 AAAA 2001:db8::2
other.test. 5 A 192.0.2.3
"""


def response() -> bytes:
    message = DNSRecord.question("web.test").reply()
    message.add_answer(*RR.fromZone(ZONE))
    return bytes(message.pack())


def resolver_of(plugin: str) -> Resolver:
    text = f". {{\n{plugin}\nhosts /absent {{\n192.0.2.1 a.test\n192.0.2.2 a.test\n192.0.2.3 a.test\n}}\n}}"
    return Resolver({".": Chain(corefile.settings(text).blocks[0], None, lambda: True)}, "", lambda: 0)


def first_address(server: Resolver, query: bytes) -> str:
    reply = server.handle(Received(query, False, ("127.0.0.1", 1), 0))
    assert isinstance(reply, bytes)
    return str(DNSRecord.parse(reply).a.rdata)


def test_addresses_move_only_among_records_of_one_name_and_type() -> None:
    message = response()
    places = loadbalance.places_of_addresses(message)
    orders = {loadbalance.shuffled(message, places) for _ in range(200)}
    assert len(orders) == 4
    for each in orders:
        assert sorted(map(str, DNSRecord.parse(each).rr)) == sorted(map(str, DNSRecord.parse(message).rr))


def test_a_damaged_response_keeps_its_size() -> None:
    rng, whole = random.Random(0), response()
    for _ in range(1000):
        message = bytearray(whole[: rng.randrange(1, 2 * len(whole))])
        message[rng.randrange(len(message))] = rng.randrange(256)
        places = loadbalance.places_of_addresses(bytes(message))
        assert len(loadbalance.shuffled(bytes(message), places)) == len(message)


@pytest.mark.parametrize(("plugin", "firsts"), [("loadbalance", 3), ("", 1)])
def test_a_remembered_response_is_shuffled_too(plugin: str, firsts: int) -> None:
    server, query = resolver_of(plugin), bytes(DNSRecord.question("a.test").pack())
    assert len({first_address(server, query) for _ in range(100)}) == firsts


def test_a_full_memo_makes_room(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(resolver, "MAX_MEMO", 3)
    server = resolver_of("")
    for spelling in range(30):
        name = "".join(c.upper() if spelling >> bit & 1 else c for bit, c in enumerate("atest"))
        query = bytes(DNSRecord.question(f"{name[0]}.{name[1:]}").pack())
        assert first_address(server, query) == "192.0.2.1"
        assert len(server._memo) <= 3
        assert any(key[0] == query[2:] for key in server._memo)
