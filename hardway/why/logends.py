"""Decides whether the log of a running container ends in a failure.

Healthy programs also log errors, and mention the word in many other lines. So a line counts only if it has
the form of an error record, and only if the program has logged nothing new since.
"""

from __future__ import annotations

import re
from collections.abc import Sequence

from hardway.why.files import REQUESTED
from hardway.why.logs import FRAME

SEVERE = "error|err|fatal|severe|critical|crit|panic|emerg|alert"
MILD = "trace|debug|info|notice|warn|warning|log"
# The ways in which logging libraries write a record's level. The first level in a line is the record's own.
LEVEL = re.compile(
    rf'(?i:\b(?:level|lvl|severity)"?[=:] ?"?|\[(?:\w+:)?(?=\w+ ?\])|\t(?=\w+\t)|^(?=\w+(?:\[\w+\])?: ))'
    rf"(?i:(?P<severe>{SEVERE}|fail|[56]0)|{MILD}|[1-4]0)\b"
    rf"|(?<![\w/=.-])(?:(?P<capital>{SEVERE.upper()})|{MILD.upper()})(?![\w/=.-])"
    r'|(?:^(?=.\d{4} )|"s":")(?:(?P<letter>[EF])|[IWD])'
)
# What marks a failure in a line without a level: an exception, an error of the system, or a tool's complaint.
FAILURE = re.compile(
    r"^(Caused by: |Uncaught )?[\w.$]+(Exception|Error)( \[\w+\])?(:|$)|^Exception in thread"
    r"|(?i:connection refused|permission denied|not permitted|no such (file|host)|no space left|bad address"
    r"|read-only file system|: (\w+ )?timed out|: (command )?not found$"
    r"|(^|: |\] |\d )(failed to|unable to|cannot|can't|could not|couldn't) [a-z])"
)
# These lines belong to the record before them.
CONTINUATION = re.compile(
    r"\s\s|\t|[]})]+$|.*\b(DETAIL|HINT|STATEMENT|CONTEXT): |(?i:.*\b(retrying|will retry)\b)"
)
VARYING = re.compile(r"\w*\d\w*")


def is_error(line: str) -> bool:
    """Return True if a line is an error record, and does not merely mention an error."""
    if REQUESTED.search(line):
        return False
    if level := LEVEL.search(line):
        return any(level.groupdict().values())
    return bool(FAILURE.search(line))


def last_error(lines: Sequence[str]) -> str:
    """Return the error from which a log shows no recovery, or "" if there is none.

    That is the last record, or an error that recurs between routine lines such as those of health checks.
    """
    records = [
        line for line in lines if is_error(line) or not (FRAME.match(line) or CONTINUATION.match(line))
    ]
    last = max((index for index, line in enumerate(records) if is_error(line)), default=None)
    if last is None:
        return ""
    shapes = [VARYING.sub("", line) for line in records]
    between = shapes[shapes.index(shapes[last]) : last]
    return records[last].strip() if set(shapes[last + 1 :]) <= set(between) else ""
