"""Runs a daemon for envtest, and reports why it fails: `python -m ...envtestdaemon PACKAGE FLAGS`.

envtest discards the output of its daemons, and reports only "timeout waiting for process to start".
"""

from __future__ import annotations

import contextlib
import io
import os
import runpy
import sys
from pathlib import Path

from hardway.testing.envtest import ERROR_LOG_VARIABLE

KEPT_CHARACTERS = 2000


class _TailKeeper(io.TextIOWrapper):
    """A text stream that also keeps the most recently written characters in `tail`."""

    tail = ""

    def write(self, text: str) -> int:
        self.tail = (self.tail + text)[-KEPT_CHARACTERS:]
        return super().write(text)


def _report(text: str) -> None:
    """Write an error to the error log of `hardway envtest`, or else to the test suite's stderr."""
    target = Path(os.environ.get(ERROR_LOG_VARIABLE) or f"/proc/{os.getppid()}/fd/2")
    with contextlib.suppress(OSError):
        is_shown_already = os.path.samestat(target.stat(), os.fstat(2))
        if not is_shown_already:
            # Without O_NONBLOCK, opening a pipe that no longer has a reader would block this process forever.
            descriptor = os.open(target, os.O_WRONLY | os.O_APPEND | os.O_NONBLOCK)
            os.write(descriptor, text.encode(errors="replace"))
            os.close(descriptor)


def main() -> None:
    package = sys.argv.pop(1)
    stderr = _TailKeeper(sys.stderr.buffer, errors="backslashreplace", line_buffering=True)
    sys.stderr = stderr
    try:
        runpy.run_module(package, run_name="__main__", alter_sys=True)
    except SystemExit as exited:
        if exited.code:
            _report(f"hardway: {package} has exited ({exited.code}):\n{stderr.tail}")
        raise
    except Exception as error:
        _report(f"hardway: {package} has crashed: {error!r}\n")
        raise


if __name__ == "__main__":
    main()
