"""Questions for the Corefile in `plugins/`, with the responses of CoreDNS 1.8."""

from __future__ import annotations

from pathlib import Path

from dnslib import QTYPE, RCODE, DNSRecord

FOLDER = Path(__file__).with_name("plugins")


def expected() -> dict[str, str]:
    """Read the responses by their questions, which are NAME or NAME/TYPE."""
    lines = (FOLDER / "responses.txt").read_text().splitlines()
    return dict(line.split(" -> ") for line in lines)


def query_for(question: str) -> DNSRecord:
    return DNSRecord.question(*question.split("/"))


def summary(data: bytes) -> str:
    """Describe a response in one line: its code, and then answers, authority and additional records."""
    response = DNSRecord.parse(data)
    sections = [
        ", ".join(
            f"{str(each.rname).lower()} {each.ttl} {QTYPE[each.rtype]} {each.rdata}" for each in records
        )
        for records in (response.rr, response.auth, response.ar)
    ]
    return " | ".join([RCODE[response.header.rcode] + " aa" * response.header.aa, *sections]).rstrip(" |")
