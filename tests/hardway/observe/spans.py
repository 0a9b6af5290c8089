"""Spans for tests."""

from __future__ import annotations

from deploy.tracecollector.spans import Span


def span(name: str, parent: str, daemon: str, start: float, seconds: float = 1.0) -> Span:
    return Span(
        trace="t", id=name, parent=parent, name=name, daemon=daemon, host="h", start=start, seconds=seconds,
        is_request=name.isupper(), error="", attributes={},
    )  # fmt: skip
