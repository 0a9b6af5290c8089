"""The commands that a page of the manual shows."""

from __future__ import annotations

import functools
import re
import shlex

from hardway.cli import app, commandline
from hardway.testing import commands

_CODE = re.compile(r"^```sh[^\n]*\n(.*?)^```|^    (?! )([^\n]+)", re.M | re.S)
_HARDWAY = re.compile(r"(?:^|\$\(|sudo |\.venv/bin/)hardway ((?:'[^']*'|\"[^\"]*\"|(?!2>)[^|<>;&)`])*)")
_GAP = re.compile(r"[$…]|\.\.\.|\b[A-Z]{3,}\b")
RUN = re.compile(r"<!-- run: (\w+) -->\n```sh\n(.*?)```", re.S)
WITH_OUTPUT = re.compile(r"```sh\n(.*?)```\n(?:```text\n(.*?)```)?", re.S)
_parser = functools.cache(app.parser)


def code_lines(page: str) -> list[str]:
    """The lines of shell blocks and of indented text. A continued line counts as one."""
    joined = re.sub(r" *\\\n\s*", " ", page)
    return [line.strip() for found in _CODE.finditer(joined) for line in (found[1] or found[2]).splitlines()]


def hardway_calls(page: str) -> list[list[str]]:
    """The arguments of each call of `hardway` in the page's code, but for those with variables or gaps."""
    texts = [found[1] for line in code_lines(page) for found in _HARDWAY.finditer(line)]
    calls = [_words(text) for text in texts if not _GAP.search(text.partition(" -- ")[0])]
    return [call for call in calls if call]


def _words(text: str) -> list[str]:
    lexer, words = shlex.shlex(text, posix=True), []
    lexer.whitespace_split = True
    try:
        words.extend(lexer)
    except ValueError:  # a script in quotes goes on in the next line
        words.append("script")
    return words


def refused(calls: list[list[str]]) -> list[str]:
    """The calls that today's command line does not accept."""
    wrong = []
    for call in calls:
        try:
            if call[0] not in commands.HELP:
                commandline.parse(_parser(), call)
        except SystemExit as ended:
            if ended.code:
                wrong.append(shlex.join(call))
    return wrong
