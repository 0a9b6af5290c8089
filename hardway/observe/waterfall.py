"""Lays out a trace as a waterfall chart: one row per span, with a bar on a shared time axis. No I/O.

A trace is a tree that can be 30 levels deep, because each write causes the next. To keep it readable, only
direct calls are indented below their caller. A reaction to a watch event starts a new block, and the blocks
are sorted by time.
"""

from __future__ import annotations

import textwrap
from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace

from componentbase.log import one_line
from deploy.tracecollector.spans import Span
from hardway.observe.steps import Step, error_of, is_retry, source_of, summarize

MAX_ROWS = 500
BAR_WIDTH = 30
LABEL_WIDTH = 60
WATCH = "watch "  # the name prefix of informer spans
SUBJECTS = ("container", "image", "key", "pod", "volume")  # attributes that say what a step worked on


@dataclass(frozen=True)
class Row:
    """One span in the waterfall chart. `offset` is in seconds since the start of the trace."""

    label: str
    daemon: str
    host: str
    depth: int
    offset: float
    seconds: float
    source: str
    error: str
    attributes: Mapping[str, str]
    step: int  # the index of the step that it belongs to


@dataclass(frozen=True)
class Waterfall:
    """The waterfall chart of one trace. `left_out` is the number of rows omitted after the first MAX_ROWS."""

    trace: str
    seconds: float
    rows: list[Row]
    left_out: int
    steps: list[Step]


def lay_out(spans: Sequence[Span]) -> Waterfall:
    """Build the waterfall chart for a non-empty list of spans.

    A span with a missing parent starts a new block.
    """
    by_id = {span.id: span for span in sorted(spans, key=lambda span: span.start)}
    _begin_watches_after_commit(by_id)
    steps, step_of = summarize(by_id)
    calls: dict[str, list[Span]] = defaultdict(list)
    first_of_blocks = []
    for span in _without_bystanders(list(by_id.values())):
        parent = by_id.get(span.parent)
        if parent is not None and _is_call(parent, span):
            calls[parent.id].append(span)
        else:
            first_of_blocks.append(span)
    begin = min(span.start for span in spans)
    end = max(span.start + span.seconds for span in spans)
    rows = [row for first in first_of_blocks for row in _block(first, calls, begin, step_of)]
    return Waterfall(
        spans[0].trace, end - begin, rows[:MAX_ROWS], max(len(rows) - MAX_ROWS, 0), steps[:MAX_ROWS]
    )


def _begin_watches_after_commit(by_id: dict[str, Span]) -> None:
    """Move the start of each watch span to the time when etcd stored the write.

    A watcher knows only when the API server sent the write, but the event cannot exist before the commit.
    """
    # Maps the span ID of an API request to the time when its last etcd call ended.
    stored_at = {span.parent: span.start + span.seconds for span in by_id.values() if span.is_request}
    for span in by_id.values():
        if span.name.startswith(WATCH) and span.parent in stored_at:
            end = span.start + span.seconds
            start = min(max(span.start, stored_at[span.parent]), end)
            by_id[span.id] = replace(span, start=start, seconds=end - start)


def _without_bystanders(spans: list[Span]) -> list[Span]:
    """Drop the spans of daemons that only received watch events, such as a standby scheduler."""
    active = {(span.daemon, span.host) for span in spans if not span.name.startswith(WATCH)}
    return [span for span in spans if (span.daemon, span.host) in active]


def _is_call(parent: Span, child: Span) -> bool:
    return child.is_request or (parent.daemon, parent.host) == (child.daemon, child.host)


def _block(
    first: Span, calls: Mapping[str, list[Span]], begin: float, step_of: Mapping[str, int]
) -> Iterator[Row]:
    pending = [(first, 0)]
    while pending:
        span, depth = pending.pop()
        yield Row(
            label=f"retry: {label(span)}" if is_retry(span) else label(span),
            daemon=span.daemon,
            host=span.host,
            depth=depth,
            offset=span.start - begin,
            seconds=span.seconds,
            source=source_of(span),
            error=error_of(span),
            attributes=span.attributes,
            step=step_of[span.id],
        )
        pending += [(call, depth + 1) for call in reversed(calls.get(span.id, []))]


def label(span: Span) -> str:
    """Return the span's name and the object it worked on. Request paths omit the API group and namespace."""
    attributes = span.attributes
    name = span.name
    if "url.path" in attributes and "http.request.method" in attributes:
        _, _, in_namespace = attributes["url.path"].partition("/namespaces/")
        path = in_namespace.partition("/")[2] or attributes["url.path"]
        name = f"{attributes['http.request.method']} {path}"
    subject = next((attributes[key] for key in SUBJECTS if key in attributes), "")
    return f"{name} {subject}".rstrip()


def render_steps(waterfall: Waterfall) -> str:
    """Format the steps of a trace for a terminal, without the individual spans."""
    daemon_width = max(len(step.daemon) for step in waterfall.steps)
    lines = [_headline(waterfall), f"{'AT ms':>7}  {'WHO':{daemon_width}}  STEP, AND WHAT IT CHANGED"]
    for step in waterfall.steps:
        begin = f"{step.offset * 1000:7.0f}  {step.daemon:{daemon_width}}  "
        failure = f"FAILED ({step.error}) " if step.error else ""
        lines.append(begin + failure + step.label)
        changes = " ".join(f"{name}={value}" if value else name for name, value in step.changes.items())
        lines += [" " * len(begin) + "  " + line for line in textwrap.wrap(changes, LABEL_WIDTH)]
    if len(waterfall.steps) == MAX_ROWS:
        lines.append("Later steps are omitted.")
    lines.append(f"`--spans` shows the {len(waterfall.rows)} spans behind these steps, each with its source.")
    return "\n".join(map(one_line, lines))


def _headline(waterfall: Waterfall) -> str:
    return f"Trace {waterfall.trace} took {waterfall.seconds * 1000:.0f} ms."


def render(waterfall: Waterfall) -> str:
    """Format the waterfall chart for a terminal."""
    daemon_width = max((len(row.daemon) for row in waterfall.rows), default=0)
    lines = [
        _headline(waterfall),
        f"{'AT ms':>8} {'TOOK ms':>8}  {'':{BAR_WIDTH}}  {'DAEMON':{daemon_width}}  "
        f"{'SPAN':{LABEL_WIDTH}}  SOURCE",
    ]
    for row in waterfall.rows:
        failure = f"FAILED ({row.error}) " if row.error else ""
        text = "  " * row.depth + failure + row.label
        if len(text) > LABEL_WIDTH:
            text = text[: LABEL_WIDTH - 3] + "..."
        lines.append(
            f"{row.offset * 1000:8.1f} {row.seconds * 1000:8.1f} |{_bar(row, waterfall.seconds)}| "
            f"{row.daemon:{daemon_width}}  {text:{LABEL_WIDTH}}  {row.source}"
        )
    if waterfall.left_out:
        lines.append(f"{waterfall.left_out} later spans are omitted.")
    return "\n".join(one_line(line.rstrip()) for line in lines)


def _bar(row: Row, total: float) -> str:
    """Draw a span's bar on the time axis, at least one character wide so that every span is visible."""
    per_second = BAR_WIDTH / total if total else 0.0
    first = min(int(row.offset * per_second), BAR_WIDTH - 1)
    length = max(round(row.seconds * per_second), 1)
    return (" " * first + "=" * length).ljust(BAR_WIDTH)[:BAR_WIDTH]
