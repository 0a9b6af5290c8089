"""Converts DNS messages to queries, and records to messages. Pure.

Each RRset here holds one record, so records keep their order and their own TTL, and a message can be cut
after any of them.
"""

from __future__ import annotations

import functools
from collections.abc import Callable, Sequence
from typing import NamedTuple

import dns.exception
import dns.message
import dns.name
import dns.opcode
import dns.rcode
import dns.rdata
import dns.rdatatype
import dns.rrset
from dns.flags import AA, DO, QR, RA, RD, TC, Flag
from dns.message import Message
from dns.rdataclass import ANY, IN
from dns.rrset import RRset

from clusterdns.records import Record, Result, Status

MAX_TCP = 65_535
MIN_UDP = 512
MAX_UDP = 1232
"""The largest response in one datagram, even if the client accepts more (DNS flag day 2020)."""
_HEADER_SIZE = 12
_SHORTEST_RECORD = 12  # bytes
_RCODES = tuple(dns.rcode.to_text(dns.rcode.Rcode.make(number)) for number in range(16))


class BadQuery(Exception):
    """The message is not a valid query; `reply` is the response to it, or None for no response."""

    def __init__(self, reply: bytes | None) -> None:
        super().__init__("not a query")
        self.reply = reply


class Query(NamedTuple):
    """One question. `edns_size` is the limit for a datagram that the client has announced, if any."""

    name: str
    type: str
    question: RRset
    edns_size: int | None
    wants_dnssec: bool
    data: bytes = b""
    tcp: bool = False

    @property
    def id(self) -> int:
        return int.from_bytes(self.data[:2])

    @property
    def limit(self) -> int:
        """The most bytes of a response."""
        return MAX_TCP if self.tcp else min(MAX_UDP, max(MIN_UDP, self.edns_size or 0))


class Response(NamedTuple):
    """The records of a template or a zone file. `target` is that of a CNAME which is still to be resolved."""

    rcode: str = "NOERROR"
    answers: Sequence[RRset] = ()
    authority: Sequence[RRset] = ()
    additional: Sequence[RRset] = ()
    target: str = ""
    authoritative: bool = True


def parse(data: bytes, *, tcp: bool = False) -> Query:
    """Parse a query. Raises BadQuery, with the reply FORMERR, NOTIMP or BADVERS if the header is readable."""
    try:
        query = (_remembered_query if len(data) <= MIN_UDP else _query)(bytes(2) + data[2:])
    except BadQuery as error:
        raise BadQuery(error.reply and data[:2] + error.reply[2:]) from error.__cause__
    return query._replace(data=data, tcp=tcp)


def _query(data: bytes) -> Query:
    flags = int.from_bytes(data[2:4])
    if len(data) < _HEADER_SIZE or flags & QR:  # two servers could respond to each other's responses for ever
        raise BadQuery(None)
    if dns.opcode.from_flags(flags) != dns.opcode.QUERY:
        raise BadQuery(_header_only(flags, dns.rcode.NOTIMP))
    try:
        message = _message(data)
    except BadQuery as error:
        raise BadQuery(_header_only(flags, dns.rcode.FORMERR)) from error.__cause__
    if len(message.question) != 1 or message.question[0].rdclass not in (IN, ANY):
        raise BadQuery(_header_only(flags, dns.rcode.FORMERR))
    [asked] = message.question
    size = message.payload if message.opt else None
    query = Query(
        str(asked.name), dns.rdatatype.to_text(asked.rdtype), asked, size, bool(message.ednsflags & DO), data
    )
    if message.edns > 0:
        raise BadQuery(pack(failure(query, "BADVERS")))
    return query


# A forwarded query is parsed even if its response is cached, and parsing would take most of that time.
_remembered_query = functools.lru_cache(maxsize=4096)(_query)


def _message(data: bytes) -> Message:
    try:
        return dns.message.from_wire(data, keyring=False, one_rr_per_rrset=True, ignore_trailing=True)
    except (dns.exception.DNSException, ValueError) as error:
        raise BadQuery(None) from error


def _header_only(flags: int, rcode: dns.rcode.Rcode) -> bytes:
    message = Message(id=0)
    message.flags = QR
    message.set_opcode(dns.opcode.from_flags(flags))
    message.set_rcode(rcode)
    return pack(message)


def respond(query: Query, result: Result) -> Message:
    """An authoritative response."""
    rcode = "NXDOMAIN" if result.status is Status.NO_SUCH_NAME else "NOERROR"
    message = _reply(query, rcode, authoritative=True)
    message.answer = _rrsets(query, result.answers)
    message.authority = _rrsets(query, result.authority)
    message.additional = _rrsets(query, result.additional)
    return message


def message_of(query: Query, response: Response, of_target: bytes = b"") -> Message:
    """Make the message of a response, with the answers for its target. Raises BadQuery."""
    message = _reply(query, response.rcode, authoritative=response.authoritative)
    message.answer = list(response.answers)
    message.authority = list(response.authority)
    message.additional = list(response.additional)
    if of_target:
        rest = _message(of_target)
        message.flags |= rest.flags & TC
        message.answer += rest.answer
    return message


def failure(query: Query, rcode: str) -> Message:
    """An empty response with this rcode, such as SERVFAIL or REFUSED."""
    return _reply(query, rcode, authoritative=False)


def _reply(query: Query, rcode: str, *, authoritative: bool) -> Message:
    message = Message(id=query.id)
    message.flags = Flag(QR | RA | (AA if authoritative else 0) | (RD & int.from_bytes(query.data[2:4])))
    message.question = [query.question]
    if query.edns_size is not None:
        message.use_edns(payload=MAX_UDP)
    message.set_rcode(dns.rcode.from_text(rcode))
    return message


def completed(query: Query, result: Result, rest: bytes) -> Message:
    """Our CNAME, together with the response for its target. Raises BadQuery."""
    upstream = _message(rest)
    message = _reply(query, rcode_of(rest), authoritative=True)
    message.flags |= upstream.flags & TC
    message.answer = [*_rrsets(query, result.answers), *upstream.answer]
    message.authority = [record for record in upstream.authority if record.rdtype == dns.rdatatype.SOA]
    return message


def _name(text: str) -> dns.name.Name:
    try:
        return dns.name.from_text(text)
    except dns.exception.DNSException as error:
        raise BadQuery(None) from error


def renamed(query: Query, name: str, kind: str = "") -> Query:
    """The same query for another name, and perhaps another type. Raises BadQuery if that is no valid name."""
    message = _message(query.data)
    message.question = [
        RRset(_name(name), query.question.rdclass, dns.rdatatype.from_text(kind or query.type))
    ]
    return parse(pack(message), tcp=query.tcp)


# The fields in the data of records that are names.
_NAME_FIELDS = {**dict.fromkeys(("CNAME", "NS", "PTR", "SRV"), "target"), "MX": "exchange", "SOA": "mname"}


def with_names(
    query: Query, response: bytes, names: Callable[[str], str], values: Callable[[str], str]
) -> bytes:
    """A response with the question of this query, and with other names in its records. Raises BadQuery."""

    def changed(record: RRset) -> RRset:
        data = record[0]
        if field := _NAME_FIELDS.get(record.rdtype.name):
            data = data.replace(**{field: _name(values(str(getattr(data, field))))})
        return dns.rrset.from_rdata(_name(names(str(record.name))), record.ttl, data)

    message = _message(response)
    message.sections = [[query.question], *(list(map(changed, section)) for section in message.sections[1:])]
    return pack(message, query.limit)


def fitting(query: Query, response: bytes) -> bytes:
    return response if len(response) <= query.limit else truncated(query)


def class_of(response: bytes) -> str:
    """CoreDNS' class of a response: `success`, `denial` or `error`."""
    rcode = rcode_of(response)
    if rcode not in ("NOERROR", "NXDOMAIN"):
        return "error"
    only_authority = not any(response[6:8]) and any(response[8:10])
    return "denial" if rcode == "NXDOMAIN" or only_authority else "success"


def question(name: str, kind: str) -> bytes:
    """A query of our own; it gets its id when it is sent. Raises BadQuery if the name is invalid."""
    return pack(dns.message.make_query(_name(name), kind, id=0))


def addresses_in(response: bytes) -> list[str]:
    """The IPv4 addresses among the answers of a response. Raises BadQuery."""
    return [str(record[0]) for record in _message(response).answer if record.rdtype == dns.rdatatype.A]


def truncated(query: Query) -> bytes:
    """An empty response that tells the client to retry over TCP."""
    short = failure(query, "NOERROR")
    short.flags |= TC
    return pack(short)


def pack(message: Message, limit: int = MAX_TCP) -> bytes:
    """The bytes of the message, at most `limit`.

    Additional records are dropped first, because clients do not need them. If that is not enough, as many
    answers are kept as fit, and the client is told to ask over TCP (RFC 2181 9). A client that cannot use TCP
    then has at least some addresses.
    """
    try:
        return message.to_wire(max_size=limit, prefer_truncation=not message.additional, want_shuffle=False)
    except dns.exception.TooBig:
        message.additional = []
        return message.to_wire(max_size=limit, prefer_truncation=True, want_shuffle=False)


def _rrsets(query: Query, records: Sequence[Record]) -> list[RRset]:
    """Convert only a few more records than can fit, because a headless Service may have thousands."""
    return [
        dns.rrset.from_rdata(_owner(query, record.name), record.ttl, _data(record))
        for record in records[: query.limit // _SHORTEST_RECORD]
    ]


def _owner(query: Query, name: str) -> dns.name.Name:
    return query.question.name if name == query.name else _name(name)


def _data(record: Record) -> dns.rdata.Rdata:
    kind = dns.rdatatype.from_text(record.type)
    fields = [record.data] if isinstance(record.data, str) else record.data
    data_class: type[dns.rdata.Rdata] = dns.rdata.get_rdata_class(IN, kind)  # type: ignore[no-untyped-call]
    return data_class(IN, kind, *fields)


def rcode_of(data: bytes) -> str:
    """The rcode's name in a packed response."""
    return _RCODES[data[3] & 0x0F] if len(data) >= 4 else "SERVFAIL"
