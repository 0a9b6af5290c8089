"""Which records of a daemon's log count as a bug, with a near miss for each condition."""

from __future__ import annotations

import json
import time
from pathlib import Path
from typing import Any

import pytest

from componentbase import stacks
from hardway.probes import tracebacks

FRAME = '  File "a.py", line 1, in f'


def line(**change: Any) -> str:
    return json.dumps({"ts": 5000, "msg": "failed", "stacktrace": f"Traceback\n{FRAME}"} | change)


@pytest.mark.parametrize(
    ("lines", "messages"),
    [
        pytest.param([line(key="a/b")], ["failed key=a/b"], id="error"),
        pytest.param([line(ts="1970-01-01T00:00:05Z", level="error")], ["failed"], id="time as text"),
        pytest.param([line(ts=4999)], [], id="before the start"),
        pytest.param([line(v=0)], [], id="verbosity"),
        pytest.param([line(level="info")], [], id="info"),
        pytest.param([line(stacktrace="text")], [], id="no frame"),
        pytest.param([line(), line(msg=stacks.STALLED)], ["failed", stacks.STALLED], id="stall"),
        pytest.param(
            [line(), line(msg=stacks.STALLED), line(msg=stacks.RESUMED, v=0)], ["failed"], id="resumed"
        ),
        pytest.param(["1970-01-01T00:00:05Z ERROR failed", f"    {FRAME}"], ["failed"], id="text"),
        pytest.param(["1970-01-01T00:00:05Z ERROR failed", FRAME], [], id="frame of no record"),
        pytest.param([f"    {FRAME}", "{", line()], ["failed"], id="cut log"),
    ],
)
def test_a_bug_is_an_error_with_a_traceback_since_the_start(lines: list[str], messages: list[str]) -> None:
    assert [each.message for each in tracebacks.find(lines, 5.0)] == messages


@pytest.mark.parametrize(
    ("message", "age", "lasts"),
    [(stacks.STALLED, 16, True), (stacks.STALLED, 15, False), ("failed", 16, False)],
)
def test_a_stall_is_lasting_after_fifteen_seconds(
    message: str, age: int, lasts: bool, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "log").write_text(line(msg=message) + "\n")
    monkeypatch.setattr(time, "time", lambda: 5.0 + age)
    assert (tracebacks.lasting_stall(tmp_path / "log", 0) is not None) is lasts
