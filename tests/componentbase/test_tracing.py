"""Spans as a receiver of OTLP gets them."""

from __future__ import annotations

import contextvars
import socket
import subprocess
import sys
import time
from pathlib import Path

import pytest

from componentbase import tracing, tracingflags
from componentbase.tracing import objects
from tests.support.traces import traced

TRACE, SPAN = "ab" * 16, "cd" * 8
PARENT = f"00-{TRACE}-{SPAN}-01"


def test_spans_nest_and_name_their_source() -> None:
    with traced() as spans, tracing.resume("outer", PARENT, name="web"), tracing.span("inner") as step:
        step.set(count=3)
        tracing.record("wait", tracing.current(), 5.0)
    wait, inner, outer = spans
    assert [span.trace for span in spans] == [TRACE] * 3
    assert (outer.parent, inner.parent, wait.parent) == (SPAN, outer.id, inner.id)
    assert (outer.attributes["name"], inner.attributes["count"]) == ("web", 3)
    assert wait.seconds >= 5
    for span in spans:
        assert span.attributes["code.file.path"] == "tests/componentbase/test_tracing.py"
        assert span.attributes["code.function.name"] == "test_spans_nest_and_name_their_source"


@pytest.mark.parametrize(
    ("rate", "traceparent", "parents"),
    [
        (0, "", []),
        (0, PARENT, [SPAN]),
        (0, PARENT + "\n", []),
        (0, f"00-{'0' * 32}-{SPAN}-01", []),
        (1_000_000, "", [""]),
        (1_000_000, "rubbish", [""]),
        (1_000_000, f"00-{TRACE}-{SPAN}-00", []),
    ],
)
def test_the_parent_decides_on_sampling_and_else_the_rate(
    rate: int, traceparent: str, parents: list[str]
) -> None:
    with traced(rate) as spans, tracing.span("outside a trace"), tracing.resume("work", traceparent):
        pass
    assert [span.parent for span in spans] == parents


def test_an_exception_fails_the_span_without_its_message() -> None:
    with traced() as spans, pytest.raises(KeyError), tracing.begin("work"):
        raise KeyError("a password")
    assert [span.error for span in spans] == ["KeyError"]


def test_a_task_that_outlives_a_span_leaves_its_trace() -> None:
    with traced():
        with tracing.begin("work"):
            task = contextvars.copy_context()
            assert task.run(tracing.current)
        assert task.run(tracing.current) == ""


def test_an_object_carries_a_trace_only_shortly_after_its_write() -> None:
    fresh = {"metadata": {"annotations": objects.stamp(PARENT, time.time())}}
    old = {"metadata": {"annotations": objects.stamp(PARENT, time.time() - 2 * objects.LIFETIME)}}
    assert tracing.of(fresh) == ""
    with traced():
        assert [tracing.of(obj) for obj in (fresh, old, {})] == [PARENT, "", ""]


def test_the_sdk_is_not_imported_while_tracing_is_off() -> None:
    program = f"""
import sys
from componentbase import tracing
with tracing.begin("a"), tracing.resume("b", "{PARENT}"), tracing.span("c"):
    assert tracing.current() == tracing.record("d", "{PARENT}", 1) == ""
assert not any(name.startswith(("opentelemetry", "grpc")) for name in sys.modules)
"""
    subprocess.run([sys.executable, "-c", program], check=True)


@pytest.mark.parametrize(
    ("fields", "message"),
    [
        ({"samplingRatePerMillion": -1}, "samplingRatePerMillion"),
        ({"samplingRatePerMillion": 1_000_001}, "samplingRatePerMillion"),
        ({"samplingRatePerMillion": True}, "samplingRatePerMillion"),
        ({"endpoint": "https://localhost:4317"}, "unsupported scheme: https"),
        ({"endpoint": 4317}, "expected host:port"),
        ({"endpoints": "a"}, 'unknown field "tracing.endpoints"'),
    ],
)
def test_a_wrong_configuration_names_its_field(fields: dict[str, object], message: str) -> None:
    with pytest.raises(ValueError, match=message):
        tracing.Config.parse(fields)


def test_a_watch_event_continues_only_the_trace_of_its_own_write() -> None:
    written = {"metadata": {"name": "web", "annotations": objects.stamp(PARENT, time.time())}}
    with traced() as spans:
        for old, new in ((None, written), (written, written), (written, None)):
            with tracing.delivery("pods", old, new):
                pass
    assert [(span.name, span.parent) for span in spans] == [("watch pods", SPAN)]


@pytest.mark.slow
@pytest.mark.parametrize("listens", [False, True])
def test_an_absent_or_silent_collector_costs_one_line(listens: bool) -> None:
    with socket.socket() as collector:
        collector.bind(("127.0.0.1", 0))
        if listens:
            collector.listen()
        program = f"""
from componentbase import log, tracing
log.setup("daemon")
tracing.setup("daemon", tracing.Config("127.0.0.1:{collector.getsockname()[1]}"))
for _ in range(10_000):
    with tracing.begin("work"):
        pass
tracing.shut_down()
"""
        done = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, check=True)
    [line] = done.stderr.splitlines()
    assert "Failed to export traces" in line


def test_the_file_of_the_flag(tmp_path: Path) -> None:
    file = tmp_path / "tracing.yaml"
    head = "\ufeffapiVersion: apiserver.config.k8s.io/v1beta1\r\nkind: TracingConfiguration\r\n"
    file.write_text(head + "samplingRatePerMillion: 100\r\n")
    assert tracingflags.read(file) == tracing.Config("localhost:4317", 100)
    file.write_text("kind: Pod")
    with pytest.raises(ValueError, match="kind must be TracingConfiguration"):
        tracingflags.read(file)


@pytest.mark.parametrize(
    ("fields", "endpoint", "rate"),
    [
        ({}, "localhost:4317", 0),
        ({"endpoint": "", "samplingRatePerMillion": 0}, "localhost:4317", 0),
        ({"endpoint": "collector:1", "samplingRatePerMillion": 1_000_000}, "collector:1", 1_000_000),
        ({"endpoint": "unix:///run/otlp"}, "unix:///run/otlp", 0),
    ],
)
def test_valid_configurations(fields: dict[str, object], endpoint: str, rate: int) -> None:
    assert tracing.Config.parse(fields) == tracing.Config(endpoint, rate)
