"""The layout of a trace."""

from __future__ import annotations

from dataclasses import replace

import pytest

from apiserver.registry.traceannotations import changed_fields
from componentbase.tracing.objects import CHANGES
from deploy.tracecollector.spans import Span
from hardway.observe import waterfall
from tests.hardway.observe.spans import span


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


def test_steps_are_the_writes_with_their_changes() -> None:
    def write(name: str, parent: str, start: float, changes: str, error: str = "") -> Span:
        attributes = {"http.request.method": "PUT", "url.path": "/api/v1/nodes/n/status", CHANGES: changes}
        return replace(span(name, parent, "api", start), attributes=attributes, error=error)

    spans = [
        write("A", "", 0, "spec.taints"),
        span("watch nodes", "A", "manager", 0.1, 2),
        span("TXN", "A", "etcd", 0.25, 0.25),
        span("sync", "watch nodes", "manager", 3),
        write("B", "sync", 4, "lost", "Conflict"),
        write("C", "sync", 5, "Ready=False status.images"),
        write("D", "sync", 6, "Ready=True"),
        write("E", "sync", 7, "refused", "Forbidden"),
    ]
    laid_out = waterfall.lay_out(spans)
    assert [(step.daemon, step.label, step.changes, step.error) for step in laid_out.steps] == [
        ("a client", "update nodes/n", {"spec.taints": ""}, ""),
        ("manager", "update nodes/n", {"Ready": "True", "status.images": ""}, ""),
        ("manager", "update nodes/n", {}, "Forbidden"),
    ]
    assert [row.step for row in laid_out.rows] == [0, 0, 1, 1, 1, 1, 1, 2]
    assert laid_out.rows[2].offset == 0.5  # the watch begins once etcd has the write
    assert laid_out.rows[4].label.startswith("retry: ") and not laid_out.rows[4].error
    assert "Ready=True status.images" in waterfall.render_steps(laid_out)


def test_a_change_shows_no_value_that_may_be_secret() -> None:
    new = {
        "metadata": {"resourceVersion": "2"},
        "data": {"phase": "hunter2"},
        "spec": {"password": "hunter2", "replicas": 3},
        "status": {"conditions": [{"type": "Ready", "status": "True", "message": "hunter2"}, 7]},
    }
    assert list(changed_fields({}, new)) == ["data", "spec.password", "spec.replicas=3", "Ready=True"]


def test_a_watch_begins_between_the_commit_and_its_own_end() -> None:
    spans = [span("POST", "", "api", 0, 9), span("TXN", "POST", "etcd", 1, 3), span("work", "", "manager", 9)]
    spans += [span(f"watch {at}", "POST", "manager", at, seconds) for at, seconds in ((2, 1), (3, 4), (5, 1))]
    rows = waterfall.lay_out([*spans, span("other", "POST", "api", 2)]).rows
    assert {row.label: (row.offset, row.seconds) for row in rows if row.label[:5] in ("watch", "other")} == {
        "other": (2, 1),
        "watch 2": (3, 0),
        "watch 3": (4, 3),
        "watch 5": (5, 1),
    }


def test_the_table_has_columns_of_one_width_and_a_bar_for_the_shortest_span() -> None:
    spans = [span("a" * 60, "", "d", 0, 3), span("b" * 61, "", "longer", 3, 0)]
    assert waterfall.render(waterfall.lay_out(spans)).splitlines() == [
        "Trace t took 3000 ms.",
        f"   AT ms  TOOK ms  {'':30}  DAEMON  {'SPAN':60}  SOURCE",
        f"     0.0   3000.0 |{'=' * 30}| d       {'a' * 60}",
        f"  3000.0      0.0 |{'=':>30}| longer  {'b' * 57}...",
    ]


def test_steps_say_what_failed_and_what_is_left_out() -> None:
    failing = [replace(span(f"s{at}", "", "longer", at), error="OSError") for at in range(1, 501)]
    few, many = (waterfall.lay_out([span("first", "", "d", 0), *part]) for part in (failing[:1], failing))
    assert waterfall.render_steps(few).splitlines()[2:] == [
        "      0  d       first",
        "   1000  longer  FAILED (OSError) s1",
        "`--spans` shows the 2 spans behind these steps, each with its source.",
    ]
    assert "\nLater steps are omitted.\n" in waterfall.render_steps(many)
    assert waterfall.render(many).endswith("\n1 later spans are omitted.")


@pytest.mark.parametrize("key", ["url.path", "http.request.method"])
def test_only_a_whole_request_is_labelled_by_its_path(key: str) -> None:
    assert waterfall.label(replace(span("sync", "", "d", 0), attributes={key: "x", "pod": "a"})) == "sync a"
