"""The Huffman code of HPACK (RFC 7541, appendix B). Pure.

The code is canonical: symbols sorted by (length, value) have consecutive codes. So the lengths alone define
it. The decoder goes bit by bit, and remembers the result of each byte.
"""

from __future__ import annotations

from functools import cache
from typing import Final

_BY_LENGTH: Final[dict[int, bytes]] = {
    5: b"012aceiost",
    6: b" %-./3456789=A_bdfghlmnpru",
    7: b":BCDEFGHIJKLMNOPQRSTUVWYjkqvwxyz",
    8: b"&*,;XZ",
    10: b'!"()?',
    11: b"'+|",
    12: b"#>",
    13: b"\0$@[]~",
    14: b"^}",
    15: b"<`{",
    19: bytes.fromhex("5cc3d0"),
    20: bytes.fromhex("808283a2b8c2e0e2"),
    21: bytes.fromhex("99a1a7acb0b1b3d1d8d9e3e5e6"),
    22: bytes.fromhex("8184858688929a9ca0a3a4a9aaadb2b5b9babbbdbec4c6e4e8e9"),
    23: bytes.fromhex("0187898a8b8c8d8f93959697989b9d9ea5a6a8aeafb4b6b7bcbfc5e7ef"),
    24: bytes.fromhex("098e9091949fabced7e1eced"),
    25: bytes.fromhex("c7cfeaeb"),
    26: bytes.fromhex("c0c1c8c9cacdd2d5dadbeef0f2f3ff"),
    27: bytes.fromhex("cbccd3d4d6dddedff1f4f5f6f7f8fafbfcfdfe"),
    28: bytes.fromhex("020304050607080b0c0e0f1011121314151718191a1b1c1d1e1f7fdcf9"),
    30: bytes.fromhex("0a0d16"),
}
_END_OF_STRING: Final = 256


class HuffmanError(ValueError):
    """The bits are no valid Huffman code."""


def _canonical() -> dict[int, tuple[int, int]]:
    """The code of each symbol, and its length."""
    codes: dict[int, tuple[int, int]] = {}
    code = before = 0
    for length, values in _BY_LENGTH.items():
        for value in (*values, _END_OF_STRING) if length == 30 else values:
            code <<= length - before
            before = length
            codes[value] = code, length
            code += 1
    return codes


_CODES: Final = _canonical()
# The decoder writes a 1 before its bits, so that leading zeros count.
_SYMBOLS: Final = {1 << length | code: symbol for symbol, (code, length) in _CODES.items()}


class _State(dict[int, tuple["_State", bytes]]):
    """The bits of an incomplete symbol. It maps the next byte to the next state and the complete symbols."""

    def __init__(self, bits: int) -> None:
        self.bits = bits

    def __missing__(self, byte: int) -> tuple[_State, bytes]:
        bits, symbols = self.bits, bytearray()
        for shift in range(7, -1, -1):
            bits = bits << 1 | byte >> shift & 1
            if (symbol := _SYMBOLS.get(bits)) is not None:
                if symbol == _END_OF_STRING:
                    raise HuffmanError("a Huffman string contains the symbol for its end")
                symbols.append(symbol)
                bits = 1
        step = self[byte] = _state(bits), bytes(symbols)
        return step


_state: Final = cache(_State)  # the code has 256 states, and each has at most 256 steps


def decode(encoded: bytes) -> bytes:
    """The decoded string. Raises HuffmanError."""
    state, out = _state(1), bytearray()
    for byte in encoded:
        state, symbols = state[byte]
        out += symbols
    if state.bits > 0xFF or state.bits & (state.bits + 1):  # the padding is at most seven ones
        raise HuffmanError("a Huffman string ends within a symbol")
    return bytes(out)


def encode(plain: bytes) -> bytes:
    """The encoded string, padded with ones."""
    bits = size = 0
    for byte in plain:
        code, length = _CODES[byte]
        bits, size = bits << length | code, size + length
    padding = -size % 8
    return (bits << padding | (1 << padding) - 1).to_bytes((size + padding) // 8, "big")
