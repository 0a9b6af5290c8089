"""The forms of a request's path, in Python and as lines for HAProxy. Tests compare both. Pure.

Rules never see the path as it was sent. They see the *normalized* path, as the locations of nginx do: escapes
are decoded once, slashes are merged, and dot segments are resolved. In Python, each character of it is a
byte.

Pods get the path as it was sent, because `%2F` and `//` may mean something to them. The exception is a path
with dot segments. A pod that does not resolve `/admin/../public` would take it for a path below `/admin`.

The *loose* path is what a lenient server may make of the normalized one. It has no parameters (`;a=b`), and a
backslash is a slash. It only decides if a restriction applies.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from urllib.parse import quote, unquote

from controllers.ingress.model import IN_URLS, PathChange

MAX_CHANGED = 8192  # bytes of a path that is resolved or rewritten. nginx has this limit for all paths
MAX_SEGMENTS = 100  # of a path with dot segments. HAProxy's work grows with the square of this
IN_PATHS = IN_URLS.replace("%", "")
IN_QUERIES = re.sub("[&+;]", "", IN_PATHS)

DOT_SEGMENT = r"/[.][.]?(?![^/])"
_MALFORMED = r"^[^/]|%00|%(?![0-9a-fA-F]{2})|\x23"
_SEGMENT_AND_ITS_PARENT = r"/(?![.][.]/)[^/]++(?R)*+/[.][.](?=/)"  # nested, like parentheses

NORMALIZED = "var(txn.path)"
LOOSE = "var(txn.loose)"
REFUSE = 'http-request return status 400 content-type text/plain string "400: the path is malformed\\n"'
SET_LOOSE = rf"""http-request set-var(txn.loose) '{NORMALIZED},regsub(";[^/]*",,g),regsub("[/\x5c]+",/,g)'"""


def normalize(sent: str) -> str | None:
    """The normalized path. None if the request gets 400."""
    if re.search(_MALFORMED, sent):
        return None
    path = re.sub("//+", "/", decode(sent))
    if not re.search(DOT_SEGMENT, path):
        return path
    segments = path.split("/")[1:]
    if len(path) > MAX_CHANGED or len(segments) > MAX_SEGMENTS:
        return None
    if segments[-1] in (".", ".."):
        segments.append("")
    resolved: list[str] = []
    for segment in segments:
        if segment == "..":
            if not resolved:
                return None
            resolved.pop()
        elif segment != ".":
            resolved.append(segment)
    return "/" + "/".join(resolved)


def loosen(normalized: str) -> str:
    without_parameters = re.sub(";[^/]*", "", normalized)
    return re.sub(r"[/\\]+", "/", without_parameters)


def decode(sent: str) -> str:
    return unquote(sent.encode(), "latin-1")


def encode(normalized: str, safe: str = IN_PATHS) -> str:
    return quote(normalized, safe, "latin-1")


def parts_of(change: PathChange) -> Iterator[tuple[str, int, str]]:
    """The parts of a target: a text, the group after it or 0, and the characters that are safe there."""
    groups = re.compile(change.pattern).groups
    pieces = re.split(r"\$([1-9])", change.text.removesuffix("?"))
    safe = IN_PATHS
    for text, number in zip(pieces[::2], [*pieces[1::2], "0"], strict=True):
        if "?" in text:
            safe = IN_QUERIES
        yield text, int(number) if int(number) <= groups else 0, safe


# -- the same for HAProxy ------------------------------------------------------------------------------------


def encoder(safe: str = IN_PATHS) -> str:
    """The converters for `encode`. `url_enc` escapes too much, so only what is escaped twice stays so."""
    safe_codes = "|".join(f"{ord(character):02X}" for character in safe)
    return f'url_enc,regsub("%(?!{safe_codes})",%25,g),url_dec'


def lines_to_normalize() -> list[str]:
    """They set NORMALIZED. If the engine gives up, a dot segment stays, and the request is refused."""
    has_dots = f"{{ {NORMALIZED} -m reg '{DOT_SEGMENT}' }}"
    had_dots = "{ var(txn.had_dots) -m found }"
    resolve = rf'regsub("/[.][.]?\z","\0/"),regsub("/[.](?=/)",,g),regsub("{_SEGMENT_AND_ITS_PARENT}",,g)'
    return [
        "http-request set-var(txn.path) path,url_dec,regsub(//+,/,g)",
        f"{REFUSE} if {{ path -m reg '{_MALFORMED}' }} || !{{ {NORMALIZED} -m found }}",
        f"http-request set-var(txn.had_dots) bool(1) if {has_dots}",
        f"{REFUSE} if {had_dots} {{ {NORMALIZED} -m reg '^(?:/[^/]*+){{{MAX_SEGMENTS + 1}}}' }}",
        f"{REFUSE} if {had_dots} {{ {NORMALIZED} -m len gt {MAX_CHANGED} }}",
        f"http-request set-var(txn.path) '{NORMALIZED},{resolve}' if {had_dots}",
        f"{REFUSE} if {had_dots} {has_dots}",
        *lines_to_send_normalized(had_dots),
    ]


def lines_to_send_normalized(condition: str) -> list[str]:
    """They replace the path as it was sent."""
    return [
        f"http-request set-var(txn.encoded) '{NORMALIZED},{encoder()}' if {condition}",
        f"http-request set-path %[var(txn.encoded)] if {condition}",
    ]
