"""Removes from exported text what users type without expecting it to be logged. No I/O.

Two methods complement each other. The values that the cluster's objects have are found wherever they occur.
The messages in which daemons quote a command or a URL are recognised by their form, which also works for
deleted pods, and while the API is down.
"""

import re
from collections.abc import Iterable, Iterator
from typing import Any

import orjson

from hardway.status.phrases import Phrases, Span
from hardway.status.privatevalues import REDACTED

QUOTE = r'\\{0,15}"'  # each level of quoting adds backslashes
NOT_STARTED = "executable file not found|no such file or dir|permission denied|(?:is|not) a dir|file name too"


def _between(start: str, end: str) -> str:
    """Return a pattern for text that may have several lines. Without its end, it takes only one line."""
    return rf"{start}((?s:.{{0,8192}}?)(?={end})|.*)"


# Group 1 of each pattern is the private text.
MESSAGES = tuple(
    re.compile(each.encode())
    for each in (
        # The query of `kubectl exec` has the command, in the URLs of the API server and of the kubelet. The
        # query of a proxied request or of a probe belongs to the application.
        r'/(?:exec|proxy)(?:/[^\s?"]{0,2048}+)?\?((?:[^\s"\\]|\\.)+)',
        rf'Get {QUOTE}https?://[^\s?"]*+\?((?:(?!{QUOTE}:)\S)+)',
        r'://[^\s/:@"]*+:([^\s/@"]++)@',
        # A runtime quotes a program that it cannot start. A plain name is kept, but the "program" may be a
        # whole command line, or a variable as in `kubectl exec db -- PASSWORD=... psql`.
        _between(rf"exec: {QUOTE}[\w./+-]*+(?!{QUOTE}: )[= ]?", f"(?:{QUOTE})?: (?:{NOT_STARTED})"),
        _between(r"executable file `[\w./+-]*+(?!` )[= ]?", "` not found"),
        _between(rf"error finding executable {QUOTE}[\w./+-]*+(?!{QUOTE} )[= ]?", f"{QUOTE} in PATH"),
        # The kubelet and the runtime quote the commands of probes and hooks.
        _between(rf"command (?:timed out: {QUOTE}|\[(?=['\\\"])|{QUOTE}(?=.{{0,8192}} timed out after))",
                 rf"(?:{QUOTE}|\]) timed out after"),
        _between(r" with command \[", r"\](?:, tty| and timeout)"),
        # The real kubelet also does so in these forms, and prints the whole spec of a container.
        _between(r"Exec lifecycle hook \(\[", r"\]\) for Container"),
        _between(r" (?:cmd|execCommand)=\[", r"\](?: \w+=|\n)"),
        _between(r"&Container\{Name:[\w-]*+,", r"\} start failed in pod"),
        # `why` quotes the commands of containers, probes and hooks.
        _between(r"(?:It|probe|hook|`sh -c`) runs (?:only )?`", r"`[.,]"),
    )
)  # fmt: skip
BODIES = ("requestObject", "responseObject")  # an audit policy may record them, even for Secrets
# The response to an invalid write quotes the rejected values, which no stored object has.
QUOTES_OBJECT = re.compile(rb'"(?:requestObject|responseObject)"|"code": ?(?:400|422)\b')
PUNCTUATION = re.compile(rb'[^\w"\n]+|_')


class Redactor:
    """Replaces the private parts of text with REDACTED. `values` are the strings to remove anywhere."""

    def __init__(self, values: Iterable[str] = ()) -> None:
        self._phrases = Phrases(values)

    def lines(self, lines: Iterable[bytes]) -> bytes:
        """Return these lines of a log without their private parts."""
        text = b"".join(map(_without_objects, lines))
        quoted = (found.span(1) for pattern in MESSAGES for found in pattern.finditer(text))
        parts, position = [], 0
        for start, end in _merged(text, sorted([*quoted, *self._phrases.find(text)])):
            parts += [text[position:start], REDACTED.encode()]
            position = end
        return b"".join([*parts, text[position:]])

    def text(self, text: str) -> str:
        return self.lines(text.encode(errors="replace").splitlines(keepends=True)).decode(errors="replace")

    def data(self, value: Any, known: dict[str, str] | None = None) -> Any:
        """Redact each string of a JSON value. `known` has the results for the strings seen so far."""
        known = {} if known is None else known
        if isinstance(value, dict):
            return {name: self.data(each, known) for name, each in value.items()}
        if isinstance(value, list):
            return [self.data(each, known) for each in value]
        if isinstance(value, str) and value not in known:
            known[value] = self.text(value)
        return known[value] if isinstance(value, str) else value


def _merged(text: bytes, spans: list[Span]) -> Iterator[Span]:
    """Join the sorted spans that overlap, or that have only punctuation between them.

    Quotes and line ends are kept, so that a line of JSON stays valid.
    """
    start = end = 0
    for left, right in spans:
        if left > end and not (end and PUNCTUATION.fullmatch(text, end, left)):
            if end > start:
                yield start, end
            start = left
        end = max(end, right)
    if end > start:
        yield start, end


def _without_objects(line: bytes) -> bytes:
    """Remove the objects from an audit event, which may follow the prefix of a container's log line."""
    if b'"audit.k8s.io/' not in line or not QUOTES_OBJECT.search(line):
        return line
    start = max(line.find(b"{"), 0)
    try:
        event = {name: value for name, value in orjson.loads(line[start:]).items() if name not in BODIES}
        if (status := event.get("responseStatus", {})).get("code") in (400, 422):
            status |= dict.fromkeys(status.keys() & {"message", "details"}, REDACTED)
    except ValueError, AttributeError:
        return b"REDACTED: an incomplete audit event\n"
    return line[:start] + orjson.dumps(event) + b"\n"
