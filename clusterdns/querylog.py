"""CoreDNS' `log`: one line for each query, in its format. Pure."""

from __future__ import annotations

import re
from typing import NamedTuple

from clusterdns import wire

COMMON = (
    '{remote}:{port} - {>id} "{type} {class} {name} {proto} {size} {>do} {>bufsize}" '
    "{rcode} {>rflags} {rsize} {duration}"
)
COMBINED = COMMON + ' "{>opcode}"'
CLASSES = ("all", "success", "denial", "error")
_FLAGS = {"qr": 15, "aa": 10, "tc": 9, "rd": 8, "ra": 7, "z": 6, "ad": 5, "cd": 4}  # with their bits


class LogRule(NamedTuple):
    format: str = COMMON
    classes: tuple[str, ...] = ("all",)

    def takes(self, response: bytes) -> bool:
        return "all" in self.classes or wire.class_of(response) in self.classes


def line(template: str, query: wire.Query, response: bytes, client: tuple[str, int], seconds: float) -> str:
    """Unknown placeholders stay as they are. Those for metadata are empty, as without that plugin."""
    bits = int.from_bytes(response[2:4], "big")
    values = {
        "remote": f"[{client[0]}]" if ":" in client[0] else client[0],
        "port": client[1],
        ">id": query.id,
        ">opcode": 0,  # other opcodes are refused
        "type": query.type,
        "class": query.question.rdclass.name,
        "name": query.name.lower(),
        "proto": "tcp" if query.tcp else "udp",
        "size": len(query.data),
        ">do": str(query.wants_dnssec).lower(),
        ">bufsize": 65_535 if query.tcp else max(wire.MIN_UDP, query.edns_size or 0),
        "rcode": wire.rcode_of(response),
        ">rflags": ",".join(name for name, bit in _FLAGS.items() if bits >> bit & 1),
        "rsize": len(response),
        "duration": f"{seconds:.9f}s",
    }

    def value(placeholder: re.Match[str]) -> str:
        return "-" if placeholder[1].startswith("/") else str(values.get(placeholder[1], placeholder[0]))

    return "[INFO] " + re.sub(r"\{([^{}]+)\}", value, template)
