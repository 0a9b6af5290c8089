"""Records which of our functions run, and compares that with a trail of docs/contributing/how-it-works.md."""

from __future__ import annotations

import contextlib
import re
import threading
from collections.abc import Iterator
from pathlib import Path
from types import CodeType, FrameType

ROOT = Path(__file__).parents[2]
Ran = set[CodeType]


@contextlib.contextmanager
def recording() -> Iterator[Ran]:
    """Record the functions that run within the block, on any thread.

    A coroutine counts when it starts, and when it goes on.
    """
    ran: Ran = set()

    def note(frame: FrameType, event: str, _: object) -> None:
        if event == "call":
            ran.add(frame.f_code)

    threading.setprofile_all_threads(note)
    try:
        yield ran
    finally:
        threading.setprofile_all_threads(None)


def steps(heading: str) -> list[str]:
    """The text of each numbered step below a heading."""
    page = (ROOT / "docs/contributing/how-it-works.md").read_text()
    section = page.partition(f"\n## {heading}\n")[2].partition("\n## ")[0]
    found = re.findall(r"^\d+\. (.*(?:\n {3,}\S.*)*)", section, re.MULTILINE)
    assert found, f"docs/contributing/how-it-works.md has no steps below {heading!r}"
    return found


def not_run(heading: str, ran: Ran) -> list[str]:
    """The files and functions that a trail names, and that did not run.

    In a step, `folder/file.py` is a file. `Class.method` and `function()` are functions of the step's files.
    """
    known = {(code.co_filename.removeprefix(f"{ROOT}/"), code.co_qualname) for code in ran}
    missing = []
    for step in steps(heading):
        files = re.findall(r"`([\w/]+\.py)`", step)
        names = re.findall(r"`([A-Z]\w*\.\w+|\w+(?=\(\)))(?:\(\))?`", step)
        missing += [file for file in files if all(file != each for each, _ in known)]
        missing += [name for name in names if all((file, name) not in known for file in files)]
    return missing
