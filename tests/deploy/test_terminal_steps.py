"""The whole output of set-up steps, on a terminal and in a file."""

from __future__ import annotations

import contextlib
import io
import os
import re
import tty
from collections.abc import Iterator

import pytest

from deploy.system import terminal
from deploy.system.terminal import ERASE_LINE

Capture = pytest.CaptureFixture[str]


@pytest.fixture(autouse=True)
def _narrow_xterm(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("TERM", "xterm")
    monkeypatch.setenv("COLUMNS", "5")


@contextlib.contextmanager
def standard_output(*, is_terminal: bool) -> Iterator[io.StringIO]:
    """Connect the standard output to a pseudo-terminal or a pipe. Afterwards, the buffer holds the output."""
    reader, writer = os.openpty() if is_terminal else os.pipe()
    if is_terminal:
        tty.setraw(writer)  # do not translate line feeds
    written = io.StringIO()
    with os.fdopen(reader, "rb", buffering=0) as screen:
        with os.fdopen(writer, "w") as output, contextlib.redirect_stdout(output):
            yield written
        with contextlib.suppress(OSError):  # a closed terminal reports EIO instead of the end of the file
            while chunk := screen.read(4096):
                written.write(chunk.decode())


@pytest.mark.parametrize(
    ("is_terminal", "kind", "shown"),
    [(True, "xterm", f"{ERASE_LINE}abcd"), (True, "dumb", ""), (False, "xterm", "")],
)
def test_progress_is_cut_to_one_row_and_shown_only_on_a_terminal(
    is_terminal: bool, kind: str, shown: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("TERM", kind)
    with standard_output(is_terminal=is_terminal) as output:
        terminal.show("abcdefg")
    assert output.getvalue() == shown


@pytest.mark.parametrize(("is_terminal", "before"), [(True, ERASE_LINE), (False, "build: half\n")])
def test_a_step_ends_with_one_lasting_line(
    is_terminal: bool, before: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(terminal, "TICK_SECONDS", 60)
    with standard_output(is_terminal=is_terminal) as output, terminal.step("build") as tell:
        tell("half")
    assert re.fullmatch(re.escape(before) + r" +\d+\.\d\d s  build\n", output.getvalue())


@pytest.mark.parametrize(
    ("script", "code", "shown"),
    [
        ("echo a", 0, ""),
        ("echo a; echo warning: b", 0, "warning: b\n"),
        ("echo a; echo b >&2; exit 1", 1, "a\nb\n"),
    ],
)
def test_a_command_shows_its_warnings_or_after_a_failure_everything(
    script: str, code: int, shown: str, capsys: Capture
) -> None:
    with standard_output(is_terminal=True) as output:
        assert terminal.run_quietly(["sh", "-c", script]) == code
    assert (output.getvalue(), capsys.readouterr().err) == (shown and ERASE_LINE, shown)


def test_set_up_stops_at_a_failed_step(capsys: Capture) -> None:
    terminal.main("first", "true")
    with pytest.raises(SystemExit, match=r"failed at step: second$"):
        terminal.main("second", "false")
    assert re.fullmatch(r" +\d+\.\d\d s  first\n", capsys.readouterr().out)
