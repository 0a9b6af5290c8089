"""Reads and writes the blocks of a PEM text, as Go's `encoding/pem` does. Pure."""

import base64
import binascii
from collections.abc import Iterable, Iterator
from typing import NamedTuple

CERTIFICATE = "CERTIFICATE"
_BEGIN, _END, _DASHES = "-----BEGIN ", "-----END ", "-----"
_LINE_LENGTH = 64


class Block(NamedTuple):
    """One block. `label` is the text after BEGIN, and `der` is the decoded content."""

    label: str
    has_headers: bool
    der: bytes


def blocks(text: str) -> Iterator[Block]:
    """Yield the well-formed blocks. Malformed blocks and the text between blocks are skipped."""
    label, body = None, list[str]()
    for line in (each.rstrip(" \t\r") for each in text.split("\n")):
        if line.startswith(_BEGIN) and line.endswith(_DASHES):
            label, body = line.removeprefix(_BEGIN).removesuffix(_DASHES), []
        elif line.startswith(_END):
            if label is not None and line == f"{_END}{label}{_DASHES}" and (block := _decode(label, body)):
                yield block
            label = None
        elif label is not None:
            body.append(line)


def _decode(label: str, lines: list[str]) -> Block | None:
    headers = next((at for at, line in enumerate(lines) if ":" not in line), len(lines))
    content = "".join(lines[headers:]).replace(" ", "").replace("\t", "")
    try:
        return Block(label, headers > 0, binascii.a2b_base64(content, strict_mode=True))
    except ValueError:
        return None


def encode_certificates(certificates: Iterable[bytes]) -> bytes:
    """Return the PEM text for certificates in DER, without headers or comments."""
    lines = []
    for der in certificates:
        content = base64.b64encode(der).decode()
        lines.append(f"{_BEGIN}{CERTIFICATE}{_DASHES}\n")
        lines += (f"{content[at : at + _LINE_LENGTH]}\n" for at in range(0, len(content), _LINE_LENGTH))
        lines.append(f"{_END}{CERTIFICATE}{_DASHES}\n")
    return "".join(lines).encode()
