"""Converts DNS messages to queries, and records to messages. Pure."""

from __future__ import annotations

import struct
from bisect import bisect_right
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from itertools import chain
from typing import NamedTuple

import dnslib
from dnslib import QTYPE, RCODE, RR, DNSHeader, DNSRecord

from clusterdns.records import Record, Result, Soa, Srv, Status

LONGEST_NAME = 255  # bytes on the wire, with the root's empty label
MAX_TCP = 65_535
MIN_UDP = 512
MAX_UDP = 1232
"""The largest response in one datagram, even if the client accepts more (DNS flag day 2020)."""
_HEADER = struct.Struct(">6H")
_TRUNCATED = 0x0200  # the flag TC
_LAST_POINTER = 0x3FFF  # a compression pointer has 14 bits


class BadQuery(Exception):
    """The message is not a valid query; `reply` is the response to it, or None for no response."""

    def __init__(self, reply: bytes | None) -> None:
        super().__init__("not a query")
        self.reply = reply


@dataclass(frozen=True, slots=True)
class Query:
    """One question. `udp_size` is the client's limit for a datagram; `message` is the parsed `data`."""

    name: str
    type: str
    udp_size: int
    message: DNSRecord
    data: bytes
    tcp: bool

    @property
    def limit(self) -> int:
        """The most bytes of a response."""
        return MAX_TCP if self.tcp else self.udp_size

    @property
    def wants_dnssec(self) -> bool:
        return any(record.rtype == QTYPE.OPT and record.edns_do for record in self.message.ar)


class Response(NamedTuple):
    """The records of a template or a zone file. `target` is that of a CNAME which is still to be resolved."""

    rcode: str = "NOERROR"
    answers: Sequence[RR] = ()
    authority: Sequence[RR] = ()
    additional: Sequence[RR] = ()
    target: str = ""
    authoritative: bool = True


def parse(data: bytes, *, tcp: bool = False) -> Query:
    """Parse a query. Raises BadQuery, with the reply FORMERR or NOTIMP if the header is readable."""
    try:
        message = DNSRecord.parse(data)
    except Exception as error:
        # dnslib raises several types, some of them not its own, for malformed messages.
        raise BadQuery(_header_only(data, RCODE.FORMERR)) from error
    header = message.header
    if header.qr:
        # Two servers could respond to each other's responses for ever.
        raise BadQuery(None)
    if header.opcode != 0:
        raise BadQuery(_header_only(data, RCODE.NOTIMP))
    if len(message.questions) != 1 or message.q.qclass not in (1, 255):
        raise BadQuery(_header_only(data, RCODE.FORMERR))
    labels = message.q.qname.label
    if sum(len(label) + 1 for label in labels) >= LONGEST_NAME or any(len(label) > 63 for label in labels):
        raise BadQuery(_header_only(data, RCODE.FORMERR))
    options = [rr for rr in message.ar if rr.rtype == QTYPE.OPT]
    if len(options) > 1:
        raise BadQuery(_header_only(data, RCODE.FORMERR))
    if options and options[0].edns_ver != 0:
        raise BadQuery(_bad_version(message))
    size = options[0].edns_len if options else MIN_UDP
    name = str(message.q.qname)
    return Query(name, str(QTYPE[message.q.qtype]), min(MAX_UDP, max(MIN_UDP, size)), message, data, tcp)


def _header_only(data: bytes, rcode: int) -> bytes | None:
    if len(data) < 12 or data[2] & 0x80:
        return None
    identity = int.from_bytes(data[:2], "big")
    header = DNSHeader(id=identity, qr=1, opcode=(data[2] >> 3) & 0x0F, rcode=rcode)
    return bytes(DNSRecord(header).pack())


def _bad_version(message: DNSRecord) -> bytes:
    """BADVERS, whose upper bits are in the OPT record (RFC 6891 6.1.3)."""
    header = DNSHeader(id=message.header.id, qr=1, rd=message.header.rd, rcode=0)
    reply = DNSRecord(header, q=message.q)
    reply.add_ar(dnslib.EDNS0(udp_len=MAX_UDP, ext_rcode=1))
    return bytes(reply.pack())


def respond(query: Query, result: Result) -> DNSRecord:
    """An authoritative response."""
    rcode = RCODE.NXDOMAIN if result.status is Status.NO_SUCH_NAME else RCODE.NOERROR
    message = _reply(query, rcode, authoritative=True)
    message.add_answer(*_rrs(result.answers))
    message.add_auth(*_rrs(result.authority))
    message.add_ar(*_rrs(result.additional))
    return message


def message_of(query: Query, response: Response, of_target: bytes = b"") -> DNSRecord:
    """Make the message of a response, with the answers for its target. Raises BadQuery."""
    message = _reply(query, getattr(RCODE, response.rcode), authoritative=response.authoritative)
    message.add_answer(*response.answers)
    message.add_auth(*response.authority)
    message.add_ar(*response.additional)
    if of_target:
        rest = _parse_response(of_target)
        message.header.tc = rest.header.tc
        message.add_answer(*rest.rr)
    return message


def failure(query: Query, rcode: str) -> DNSRecord:
    """An empty response with this rcode, such as SERVFAIL or REFUSED."""
    return _reply(query, getattr(RCODE, rcode), authoritative=False)


def _reply(query: Query, rcode: int, *, authoritative: bool) -> DNSRecord:
    queried = query.message.header
    header = DNSHeader(id=queried.id, qr=1, aa=int(authoritative), rd=queried.rd, ra=1, rcode=rcode)
    message = DNSRecord(header, q=query.message.q)
    if any(rr.rtype == QTYPE.OPT for rr in query.message.ar):
        message.add_ar(dnslib.EDNS0(udp_len=MAX_UDP))
    return message


def completed(query: Query, result: Result, rest: bytes) -> DNSRecord:
    """Our CNAME, together with the response for its target. Raises BadQuery."""
    upstream = _parse_response(rest)
    message = _reply(query, upstream.header.rcode, authoritative=True)
    message.header.tc = upstream.header.tc
    message.add_answer(*_rrs(result.answers), *upstream.rr)
    message.add_auth(*(rr for rr in upstream.auth if rr.rtype == QTYPE.SOA))
    return message


def _parse_response(data: bytes) -> DNSRecord:
    try:
        return DNSRecord.parse(data)
    except Exception as error:
        raise BadQuery(None) from error


def renamed(query: Query, name: str, kind: str = "") -> Query:
    """The same query for another name, and perhaps another type. Raises BadQuery if that is no valid name."""
    message = DNSRecord.parse(query.data)
    if kind and kind != query.type:
        message.q.qtype = getattr(QTYPE, kind)
    try:
        message.q.qname = name
        return parse(bytes(message.pack()), tcp=query.tcp)
    except (UnicodeError, dnslib.DNSLabelError) as error:
        raise BadQuery(None) from error


# The fields in the data of records that are names.
_NAME_FIELDS = {
    "CNAME": "label",
    "NS": "label",
    "PTR": "label",
    "MX": "label",
    "SRV": "target",
    "SOA": "mname",
}


def with_names(
    query: Query, response: bytes, names: Callable[[str], str], values: Callable[[str], str]
) -> bytes:
    """A response with the question of this query, and with other names in its records. Raises BadQuery."""
    message = _parse_response(response)
    message.questions = [query.message.q]
    try:
        for record in (*message.rr, *message.auth, *message.ar):
            if record.rtype != QTYPE.OPT:
                record.rname = names(str(record.rname))
            if field := _NAME_FIELDS.get(QTYPE[record.rtype]):
                setattr(record.rdata, field, values(str(getattr(record.rdata, field))))
        return pack(message, query.limit)
    except (UnicodeError, dnslib.DNSLabelError) as error:
        raise BadQuery(None) from error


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
    """A query of our own; it gets its id when it is sent."""
    return bytes(DNSRecord.question(name, kind).pack())


def truncated(query: Query) -> bytes:
    """An empty response that tells the client to retry over TCP."""
    short = failure(query, "NOERROR")
    short.header.tc = 1
    return bytes(short.pack())


class _Buffer(dnslib.DNSBuffer):  # type: ignore[misc]
    """Compresses names only with pointers that are valid. dnslib's own buffer corrupts later ones."""

    def encode_name(self, name: object) -> None:
        known = len(self.names)
        super().encode_name(name)
        while len(self.names) > known and next(reversed(self.names.values())) > _LAST_POINTER:
            self.names.popitem()

    def add(self, records: Iterable[RR], limit: int) -> list[int]:
        """Append records until one ends beyond `limit`. Return the end offsets of those that fit."""
        ends = []
        for record in records:
            record.pack(self)
            if self.offset > limit:
                break
            ends.append(self.offset)
        return ends


def pack(message: DNSRecord, limit: int | None = None) -> bytes:
    """The bytes of the message, at most `limit` or as many as TCP allows. Further records cost no time.

    Additional records are dropped first, because clients do not need them. If that is not enough, as many
    answers are kept as fit, and the client is told to ask over TCP (RFC 2181 9). A client that cannot use TCP
    then has at least some addresses.
    """
    limit = limit or MAX_TCP
    buffer = _Buffer(bytes(_HEADER.size))  # the header is written last, when the counts are known
    buffer.offset = _HEADER.size
    for asked in message.questions:
        asked.pack(buffer)
    ends = [buffer.offset, *buffer.add(chain(message.rr, message.auth, message.ar), limit)]
    answers, authority, additional = len(message.rr), len(message.auth), len(message.ar)
    flags, end, tail = message.header.bitmap, buffer.offset, b""
    if end > limit:
        options = _Buffer()
        additional = len(options.add([rr for rr in message.ar if rr.rtype == QTYPE.OPT][:1], limit - ends[0]))
        tail = bytes(options.data) if additional else b""
        fitting_records = bisect_right(ends, limit - len(tail)) - 1
        if fitting_records < answers + authority:
            answers, authority, flags = min(fitting_records, answers), 0, flags | _TRUNCATED
        end = ends[answers + authority]
    header = _HEADER.pack(message.header.id, flags, len(message.questions), answers, authority, additional)
    return b"".join((header, buffer.data[_HEADER.size : end], tail))


def _rrs(records: Iterable[Record]) -> list[RR]:
    return [
        RR(record.name, getattr(QTYPE, record.type), ttl=record.ttl, rdata=_data(record))
        for record in records
    ]


def _data(record: Record) -> object:
    data = record.data
    if isinstance(data, Srv):
        return dnslib.SRV(data.priority, data.weight, data.port, data.target)
    if isinstance(data, Soa):
        return dnslib.SOA(data.primary, data.mailbox, data[2:])
    return getattr(dnslib, record.type)(data)


def rcode_of(data: bytes) -> str:
    """The rcode's name in a packed response."""
    return str(RCODE.get(data[3] & 0x0F, "SERVFAIL")) if len(data) >= 4 else "SERVFAIL"
