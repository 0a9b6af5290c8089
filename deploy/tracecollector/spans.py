"""A span as the collector stores it: one line of JSON in its log. Pure."""

from __future__ import annotations

import json
from dataclasses import dataclass

FORMAT = 1
ROOT = '"parent":""'  # the text that only the line of a trace's first span has


@dataclass(frozen=True, kw_only=True)
class Span:
    """IDs are hexadecimal, and `start` is Unix seconds. `error` is empty if the step has succeeded."""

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
        """None for any other line: a message of the collector, or one that rotation has torn."""
        try:
            fields = json.loads(line)
            return cls(**fields) if fields.pop("format") == FORMAT else None
        except (ValueError, TypeError, KeyError, AttributeError):
            return None
