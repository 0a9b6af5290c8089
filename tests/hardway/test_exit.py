"""The `hardway` program skips only the freeing of its modules when it exits."""

from __future__ import annotations

import subprocess
import sys

import pytest

from deploy import ROOT

PROGRAM = """\
import atexit, threading
from hardway import main

class Kept:
    def __del__(self):
        print("freed")

def late():
    threading.main_thread().join()
    print("thread")

def command():
    atexit.register(print, "handler")
    threading.Thread(target=late).start()
    {end}

main.main, main.kept = command, Kept()
main.run()
"""


@pytest.mark.parametrize(
    ("end", "code", "freed"),
    [("return 0", 0, []), ("return 3", 3, []), ("raise SystemExit(2)", 2, ["freed"])],
)
def test_threads_handlers_output_and_exit_code_are_kept(end: str, code: int, freed: list[str]) -> None:
    command = [sys.executable, "-c", PROGRAM.format(end=end)]
    done = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, timeout=60, check=False)
    assert (done.returncode, done.stdout.split()) == (code, ["thread", "handler", *freed])
