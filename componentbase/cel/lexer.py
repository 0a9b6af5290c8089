"""Splits an expression into tokens, following the CEL specification. Pure."""

from __future__ import annotations

import re
from typing import Any, NamedTuple

from componentbase.cel.values import Uint

_TOKENS = re.compile(
    r"""
    (?P<space> [ \t\r\n\f]+ | //[^\n]* )
  | (?P<text>
        [rR][bB]?\"{3}.*?\"{3} | [rR][bB]?'{3}.*?'{3} | [rR][bB]?"[^"\n\r]*" | [rR][bB]?'[^'\n\r]*'
      | [bB][rR]\"{3}.*?\"{3} | [bB][rR]'{3}.*?'{3} | [bB][rR]"[^"\n\r]*" | [bB][rR]'[^'\n\r]*'
      | [bB]?\"{3}(?:\\.|[^\\])*?\"{3} | [bB]?'{3}(?:\\.|[^\\])*?'{3}
      | [bB]?"(?:\\.|[^"\\\n\r])*" | [bB]?'(?:\\.|[^'\\\n\r])*'
    )
  | (?P<float> [0-9]+\.[0-9]+(?:[eE][+-]?[0-9]+)? | [0-9]+[eE][+-]?[0-9]+ | \.[0-9]+(?:[eE][+-]?[0-9]+)? )
  | (?P<number> (?:0[xX][0-9a-fA-F]+|[0-9]+)[uU]? )
  | (?P<quoted> `[A-Za-z0-9_.\-/ ]+` )
  | (?P<name> [A-Za-z_][A-Za-z0-9_]* )
  | (?P<sign> == | != | <= | >= | && | \|\| | [\[\]{}()<>.,\-!?:+*/%] )
    """,
    re.VERBOSE | re.DOTALL,
)
_ESCAPES = {
    "a": "\a",
    "b": "\b",
    "f": "\f",
    "n": "\n",
    "r": "\r",
    "t": "\t",
    "v": "\v",
    "\\": "\\",
    "?": "?",
    '"': '"',
    "'": "'",
    "`": "`",
}
_ESCAPE = re.compile(
    r"\\(?:x([0-9a-fA-F]{2})|X([0-9a-fA-F]{2})|u([0-9a-fA-F]{4})|U([0-9a-fA-F]{8})|([0-3][0-7]{2})|(.))",
    re.DOTALL,
)


class Token(NamedTuple):
    kind: str  # text, float, number, quoted, name, sign, end
    text: str
    at: int


class Unreadable(Exception):
    """The text is not a valid expression. Has the position and the reason."""

    def __init__(self, at: int, problem: str) -> None:
        super().__init__(problem)
        self.at, self.problem = at, problem


def tokens(text: str) -> list[Token]:
    """Split an expression into tokens. Raises Unreadable."""
    found: list[Token] = []
    at = 0
    while at < len(text):
        match = _TOKENS.match(text, at)
        if match is None:
            raise Unreadable(at, f"Syntax error: token recognition error at: '{_rest(text, at)}'")
        if match.lastgroup != "space":
            found.append(Token(str(match.lastgroup), match[0], at))
        at = match.end()
    found.append(Token("end", "<EOF>", at))
    return found


def _rest(text: str, at: int) -> str:
    """The unreadable part: the rest of the line for an unterminated string, otherwise one character."""
    return text[at:].split("\n", 1)[0] if text[at] in "\"'" else text[at]


def text_value(token: Token) -> str | bytes:
    """The value of a string or bytes literal. Raises Unreadable."""
    body = token.text
    prefix = body[: len(body) - len(body.lstrip("rRbB"))].lower()
    body = body[len(prefix) :]
    edge = 3 if len(body) >= 6 and body[:3] in ('"""', "'''") else 1
    body = body[edge:-edge]
    if "r" in prefix:
        return body.encode() if "b" in prefix else body
    return _bytes(token, body) if "b" in prefix else _ESCAPE.sub(lambda found: _character(token, found), body)


def _character(token: Token, found: re.Match[str]) -> str:
    code = found[1] or found[2] or found[3] or found[4]
    if code or found[5]:
        number = int(code, 16) if code else int(found[5], 8)
        if number > 0x10FFFF or 0xD800 <= number < 0xE000:
            raise Unreadable(token.at, "invalid unicode code point")
        return chr(number)
    if found[6] not in _ESCAPES:
        raise Unreadable(token.at, "unable to unescape string")
    return _ESCAPES[found[6]]


def _bytes(token: Token, body: str) -> bytes:
    """Decode a bytes literal. In it, a numeric escape is a single byte."""
    out, end = b"", 0
    for found in _ESCAPE.finditer(body):
        out += body[end : found.start()].encode()
        code = found[1] or found[2]
        if found[3] or found[4]:
            raise Unreadable(token.at, "unable to unescape string")
        out += (
            bytes([int(code, 16) if code else int(found[5], 8)])
            if code or found[5]
            else _character(token, found).encode()
        )
        end = found.end()
    return out + body[end:].encode()


def number_value(token: Token, *, negative: bool = False) -> Any:
    """The value of a number literal. Raises Unreadable if it is out of range."""
    if token.kind == "float":
        return -float(token.text) if negative else float(token.text)
    text = token.text.lower()
    if text.endswith("u"):
        value = int(text[:-1], 16 if text.startswith("0x") else 10)
        if value >= 1 << 64 or negative:
            raise Unreadable(token.at, "invalid uint literal")
        return Uint(value)
    value = int(text, 16 if text.startswith("0x") else 10)
    value = -value if negative else value
    if not -(1 << 63) <= value < 1 << 63:
        raise Unreadable(token.at, "invalid int literal")
    return value
