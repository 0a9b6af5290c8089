"""Shows progress in one terminal line that is updated in place. Files and pipes get no control characters.

`python -m deploy.system.terminal TITLE COMMAND...` runs a setup step for `make`. That happens before any
library is installed, so this file uses only the standard library.
"""

from __future__ import annotations

import contextlib
import fcntl
import os
import shutil
import signal
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Iterator, Mapping, Sequence

ERASE_LINE = "\r\x1b[K"
TICK_SECONDS = 0.2


def is_interactive() -> bool:
    return sys.stdout.isatty() and os.environ.get("TERM") != "dumb"


def timed(seconds: float, text: str) -> str:
    return f"{seconds:7.2f} s  {text}"


def show(text: str) -> None:
    """Replace the progress line.

    The text is truncated to the terminal's width, because only one row can be erased.
    """
    if is_interactive():
        width = shutil.get_terminal_size().columns - 1
        print(ERASE_LINE + text[:width], end="", flush=True)


def clear() -> None:
    show("")


def _take_line() -> bool:
    """Try to lock the progress line, so that two processes do not overwrite each other's progress."""
    try:
        fcntl.lockf(sys.stdout, fcntl.LOCK_EX | fcntl.LOCK_NB)  # released when this process exits
    except BlockingIOError:
        return False
    except OSError:
        pass  # this system cannot lock a terminal
    return True


@contextlib.contextmanager
def step(title: str) -> Iterator[Callable[[str], None]]:
    """Show a running timer during the block, and then the total time.

    Yields a function for status updates.
    """
    started, finished = time.monotonic(), threading.Event()
    current = title

    def tell(news: str) -> None:
        nonlocal current
        current = f"{title}: {news}"
        if not is_interactive():
            print(current, flush=True)

    def tick() -> None:
        while not finished.wait(TICK_SECONDS):
            if is_interactive() and _take_line():
                show(timed(time.monotonic() - started, f"{current} ..."))

    ticker = threading.Thread(target=tick)
    ticker.start()
    try:
        yield tell
    finally:
        finished.set()
        ticker.join()
        clear()
    print(timed(time.monotonic() - started, title), flush=True)


def run_quietly(command: Sequence[str], environment: Mapping[str, str] | None = None) -> int:
    """Run a command, and return its exit code. After success, only its lines with `warning:` are shown."""
    done = subprocess.run(
        command,
        env=environment,
        stdin=subprocess.DEVNULL,  # a prompt would be invisible
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        errors="replace",
        check=False,
    )
    lines = done.stdout.splitlines(keepends=True)
    if shown := [line for line in lines if done.returncode != 0 or line.startswith("warning: ")]:
        clear()
        print("".join(shown).rstrip(), file=sys.stderr, flush=True)
    return done.returncode


def main(title: str, *command: str) -> None:
    try:
        with step(title):
            if run_quietly(command) != 0:
                sys.exit(f"setup failed at step: {title}")
    except KeyboardInterrupt:
        sys.exit(128 + signal.SIGINT)


if __name__ == "__main__":
    main(*sys.argv[1:])
