"""Reads the directives in nginx's snippets that have a counterpart here. A snippet is never run. Pure.

These are headers, a redirect, and a server's locations that only refuse or redirect. All other text
stays in the annotation, as unread. So it gives an event, or closes the Ingress if it may restrict access.
"""

from __future__ import annotations

import re
from dataclasses import dataclass, field
from typing import NamedTuple

from controllers.ingress import filters, model, nginx, regex
from controllers.ingress.annotations import NGINX, Annotations
from controllers.ingress.model import Backend, Broken, DirectResponse, HeaderChange, Match, Unsupported

OF_PATHS = "configuration-snippet"
OF_SERVER = "server-snippet"
MAX_LENGTH = 16_384
MAX_HEADERS = 50
_TOKEN = re.compile(
    r"""\s+ | \#[^\n]* | (?P<sign>[;{}])
    | (?P<quoted>"(?:[^"\\]|\\.)*+" | '(?:[^'\\]|\\.)*+')
    | (?P<word>(?!["'])(?:\$\{|\\.|[^\s;{\\])++)""",
    re.VERBOSE | re.DOTALL,
)
_WITHOUT_EFFECT = ("access_log", "log_not_found", "server_tokens")


class Directive(NamedTuple):
    """`block` is the text between its braces."""

    words: list[str]
    block: str | None
    source: str


@dataclass
class Snippet:
    """The effect of one snippet. `locations` are in the order in which they are tried."""

    request: list[HeaderChange] = field(default_factory=list)
    response: list[HeaderChange] = field(default_factory=list)
    locations: list[tuple[Match, Backend]] = field(default_factory=list)
    redirect: Backend | None = None  # of all requests


def read(annotations: Annotations, name: str) -> Snippet:
    """Take the supported directives out of an annotation."""
    snippet = Snippet()
    try:
        directives = _parse(annotations.values.get(NGINX + name, ""))
    except Unsupported:
        return snippet
    unsupported = []
    for directive in directives:
        try:
            if directive.words[0] == "return":
                snippet.redirect = snippet.redirect or _redirect(directive.words)
            elif directive.block is None:
                _add_header(snippet, directive.words)
            elif name == OF_SERVER and directive.words[:1] == ["location"]:
                _add_location(snippet, directive.words[1:], directive.block)
            else:
                unsupported.append(directive.source)
        except Broken:
            unsupported.append(directive.source)
    if len(unsupported) < len(directives):
        annotations.leave_unread(name, unsupported)
    snippet.locations.sort(key=lambda location: not location[0].exact)
    if snippet.redirect and name == OF_SERVER:
        snippet.locations = [(Match(), snippet.redirect)]
    return snippet


def _parse(text: str) -> list[Directive]:
    """The outermost directives. Raises Unsupported."""
    if len(text) > MAX_LENGTH:
        raise Unsupported("it is too long")
    directives = []
    words: list[str] = []
    position = start = block_start = depth = 0
    while depth >= 0 and (token := _TOKEN.match(text, position)):
        position = token.end()
        if depth == 0 and token.lastgroup in ("word", "quoted"):
            start = start if words else token.start()
            word = token["word"] or token["quoted"][1:-1]
            words.append(re.sub(r"""\\(["'\\])""", r"\1", word))
        elif token["sign"] == "{":
            block_start = block_start if depth else position
            depth += 1
        elif token["sign"] == "}":
            depth -= 1
        if depth == 0 and token["sign"]:
            if not words:
                raise Unsupported("a directive has no name")
            block = text[block_start : token.start()] if token["sign"] == "}" else None
            directives.append(Directive(words, block, text[start:position]))
            words = []
    if depth or words or position < len(text):
        raise Unsupported("it is malformed")
    return directives


def _add_header(snippet: Snippet, words: list[str]) -> None:
    """Raises Unsupported."""
    if len(snippet.request) + len(snippet.response) + len(words) > MAX_HEADERS:
        raise Unsupported("it has too many headers")
    match words:
        case ["more_set_headers", *lines]:
            snippet.response += list(map(_header_line, lines))
        case ["more_set_input_headers", *lines]:
            snippet.request += list(map(_header_line, lines))
        case ["more_clear_headers" | "proxy_hide_header", *names]:
            snippet.response += [_header("set", name, "") for name in names]
        case ["more_clear_input_headers", *names]:
            snippet.request += [_header("set", name, "") for name in names]
        case ["add_header", name, value] | ["add_header", name, value, "always"] if value:
            snippet.response.append(_header("add", name, value))
        case ["proxy_set_header" | "grpc_set_header", name, value]:
            snippet.request.append(_header("set", name, value))
        case [name, *_] if name not in _WITHOUT_EFFECT:
            raise Unsupported(f"{name} is not supported")


def _header_line(line: str) -> HeaderChange:
    name, _, value = line.partition(":")
    return _header("set", name.strip(), value.strip())


def _header(verb: str, name: str, value: str) -> HeaderChange:
    """An empty value removes the header."""
    if name.startswith("-") or name.lower() in (
        "connection",
        "upgrade",
        "content-length",
        "transfer-encoding",
    ):
        raise Unsupported(f"{name} is an option, or belongs to the connection")
    if not value:
        return HeaderChange("remove", filters.header_name(name))
    if value in model.VARIABLES:
        return HeaderChange(verb, filters.header_name(name), value, is_variable=True)
    return HeaderChange(verb, filters.header_name(name), nginx.constant(value))


def _add_location(snippet: Snippet, arguments: list[str], block: str) -> None:
    """Raises Unsupported."""
    actions = [directive.words for directive in _parse(block) if directive.words[0] not in _WITHOUT_EFFECT]
    match = _match(arguments)
    try:
        backend = _response(actions)
    except Unsupported:
        if any(words[0] == "return" for words in actions):  # nginx would let no request pass
            why = f"a location in {OF_SERVER} responds in a way that is not supported"
            snippet.locations.append((match, Backend(DirectResponse(503, why, closed=True))))
        raise
    snippet.locations.append((match, backend))
    if match.pattern and isinstance(backend.destination, DirectResponse):
        # This one also holds if the expression gives up.
        snippet.locations.append((Match(spelling=match.pattern, spelling_of=match.path), backend))


def _redirect(words: list[str]) -> Backend:
    """Raises Unsupported."""
    if len(words) != 3 or words[1] not in map(str, filters.REDIRECTS):
        raise Unsupported("it is no redirect")
    return nginx.redirect_to(words[2], int(words[1]))


def _response(actions: list[list[str]]) -> Backend:
    """Raises Unsupported."""
    match actions:
        case [["deny", "all"]]:
            return _refusal(403)
        case [] | [["allow", "all"]] | [["internal"]]:
            return _refusal(404)  # such a location has no `proxy_pass`, and nginx has no such file
        case [["return", code, *_]] | [["deny", "all"], ["return", code, *_]] if re.fullmatch(
            "[45][0-9]{2}", code
        ):
            return _refusal(int(code))
        case [["return", *_] as words]:
            return _redirect(words)
    raise Unsupported("a location can only refuse or redirect")


def _refusal(status: int) -> Backend:
    return Backend(DirectResponse(status, f"a location in {OF_SERVER} refuses this path"))


def _match(arguments: list[str]) -> Match:
    match arguments:
        case ["=", path]:
            return model.path_match(path.replace("%", "%25"), exact=True)
        case ["~" | "~*" as modifier, expression]:
            pattern = regex.translate(expression, ignore_case=modifier == "~*")
            return Match(expression, pattern=regex.ANYWHERE + pattern)
        case [path] | ["^~", path]:
            return Match(model.url_path(path), pattern=f"^{regex.escape(path)}")
    raise Unsupported("the location is malformed")
