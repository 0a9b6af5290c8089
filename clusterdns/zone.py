"""CoreDNS' `file`: looks names up in the records of one zone (RFC 1034, 4.3.2, and RFC 4592). Pure."""

from __future__ import annotations

from collections.abc import Iterable

import dns.name
import dns.rrset
from dns.rdatatype import CNAME, MX, NS, SOA, SRV
from dns.rrset import RRset

from clusterdns import zonefile
from clusterdns.records import MAX_CNAMES
from clusterdns.wire import Response


def _ancestors(name: str) -> list[str]:
    """List a name and all names above it, the longest first."""
    labels = name.split(".")
    return [".".join(labels[start:]) or "." for start in range(len(labels))]


class Zone:
    """The records of a zone file. Making it raises ZoneError."""

    def __init__(self, origin: str, text: str) -> None:
        self._origin = origin
        # By name and type. A name also exists if only names below it have records.
        self._records: dict[str, dict[str, list[RRset]]] = {}
        self._soa: list[RRset] = []
        for record in zonefile.parse(text, origin):
            for name in _ancestors(str(record.name)):
                self._records.setdefault(name, {})
            self._records[str(record.name)].setdefault(record.rdtype.name, []).append(record)
            if record.rdtype == SOA:
                self._soa = [record]
        if not self._soa:
            raise zonefile.ZoneError(1, f"the file has no SOA record for origin {origin}")

    def resolve(self, name: str, kind: str) -> Response:
        """Answer a question about a name in this zone."""
        if servers := self._delegation(name):
            return Response(authority=servers, additional=self._glue(servers), authoritative=False)
        source = self._source_of(name)
        if source not in self._records:
            return Response("NXDOMAIN", authority=self._soa)
        found = self._alias_or(source, kind)
        if not found:
            return Response(authority=self._soa)
        owner = dns.name.from_text(name)
        answers = [dns.rrset.from_rdata(owner, each.ttl, each[0]) for each in found]
        target = "" if kind == "CNAME" else self._follow_aliases(answers, kind)
        authority = [] if kind == "NS" else self._of(self._origin, "NS")
        return Response("NOERROR", answers, authority, self._glue(answers), target)

    def _of(self, name: str, kind: str) -> list[RRset]:
        return self._records.get(name, {}).get(kind, [])

    def _alias_or(self, name: str, kind: str) -> list[RRset]:
        """Return the CNAME of a name, or else its records of this type.

        A name may have only one CNAME (RFC 2181, 10.1), so further ones are ignored.
        """
        return self._of(name, "CNAME")[:1] or self._of(name, kind)

    def _delegation(self, name: str) -> list[RRset]:
        """Return the servers of a zone below this one that has the name."""
        for ancestor in reversed(_ancestors(name)):
            if len(ancestor) > len(self._origin) and (servers := self._of(ancestor, "NS")):
                return servers
        return []

    def _source_of(self, name: str) -> str:
        """Return the name if it exists, or else the only wildcard that could stand for it."""
        closest = next(each for each in _ancestors(name) if each in self._records)
        return name if closest == name else f"*.{closest.lstrip('.')}"

    def _follow_aliases(self, answers: list[RRset], kind: str) -> str:
        """Add the records that a CNAME leads to. Return a target that this file does not have, or ""."""
        found = answers
        for _ in range(MAX_CNAMES):
            if not found or found[0].rdtype != CNAME:
                break
            target = str(found[0][0].target)
            if not self._records.get(target):
                return target
            found = self._alias_or(target, kind)
            answers += found
        return ""

    def _glue(self, records: Iterable[RRset]) -> list[RRset]:
        """Return the addresses of the servers that these records name."""
        names = [
            str(each[0].exchange if each.rdtype == MX else each[0].target)
            for each in records
            if each.rdtype in (NS, MX, SRV)
        ]
        return [
            each for name in dict.fromkeys(names) for each in (*self._of(name, "A"), *self._of(name, "AAAA"))
        ]
