"""The layout of a trace."""

from __future__ import annotations

from dataclasses import replace

import pytest

from deploy.tracecollector.spans import Span
from hardway.observe import waterfall


def span(name: str, parent: str, daemon: str, start: float, seconds: float = 1.0) -> Span:
    return Span(
        trace="t", id=name, parent=parent, name=name, daemon=daemon, host="h", start=start, seconds=seconds,
        is_request=name.isupper(), error="", attributes={},
    )  # fmt: skip


def test_calls_are_indented_and_reactions_begin_blocks() -> None:
    spans = [
        span("orphan", "lost", "kubelet", 9),
        span("PUT", "sync", "api", 4),
        span("watch a", "POST", "manager", 1),
        span("watch b", "POST", "standby", 1),
        span("sync", "watch a", "manager", 3),
        span("TXN", "POST", "etcd", 2),
        span("TXN", "POST", "etcd", 2),  # the exporter has sent it twice
        span("POST", "", "api", 0, 5),
    ]
    laid_out = waterfall.lay_out(spans)
    assert laid_out.seconds == 10
    indented = [" " * row.depth + row.label for row in laid_out.rows]
    assert indented == ["POST", " TXN", "watch a", " sync", "  PUT", "orphan"]
    bars = [line.split("|")[1] for line in waterfall.render(laid_out).splitlines()[2:]]
    assert (bars[0], bars[-1]) == ("=" * 15 + " " * 15, " " * 27 + "===")


def test_a_deep_trace_is_cut() -> None:
    laid_out = waterfall.lay_out([span(f"s{at}", f"s{at - 1}", "d", at) for at in range(3000)])
    assert (len(laid_out.rows), laid_out.left_out) == (waterfall.MAX_ROWS, 3000 - waterfall.MAX_ROWS)


def test_a_refused_request_shows_its_code_and_its_path_stays_text() -> None:
    attributes = {
        "http.request.method": "PUT",
        "url.path": "/api/v1/namespaces/a/pods/\x1b[2J\n",
        "http.response.status_code": "404",
    }
    refused = replace(span("PUT", "", "api", 0, 0), error="StatusError", attributes=attributes)
    assert waterfall.render(waterfall.lay_out([refused])).endswith(r"FAILED (404) PUT pods/\x1b[2J")


@pytest.mark.parametrize("line", ["", "shutting down", "[1]", "3", '{"format":1}', '{"format":1,"trace":"a'])
def test_other_lines_of_the_collector_are_no_spans(line: str) -> None:
    assert Span.from_line(line) is None
