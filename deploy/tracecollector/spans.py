"""Defines how the trace collector stores a span: as one line of JSON in its log."""

from __future__ import annotations

import json
from dataclasses import dataclass

FORMAT = 1
ROOT = '"parent":""'  # this text appears only in the line for a trace's root span


@dataclass(frozen=True, kw_only=True)
class Span:
    """One span of a trace.

    IDs are hexadecimal, `start` is in Unix seconds, and `error` is empty on success.
    """

    trace: str
    id: str
    parent: str
    name: str
    daemon: str
    host: str
    start: float
    seconds: float
    is_request: bool
    error: str
    attributes: dict[str, str]

    def to_line(self) -> str:
        return json.dumps({"format": FORMAT, **vars(self)}, separators=(",", ":"))

    @classmethod
    def from_line(cls, line: str) -> Span | None:
        """Parse a log line into a span.

        Returns None for other messages and for lines cut off by log rotation.
        """
        try:
            fields = json.loads(line)
            return cls(**fields) if fields.pop("format") == FORMAT else None
        except ValueError, TypeError, KeyError, AttributeError:
            return None
