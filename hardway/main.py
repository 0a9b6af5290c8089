"""The entry point of the `hardway` command."""

from __future__ import annotations

import atexit
import gc
import os
import sys
import time
from collections.abc import Callable
from typing import NoReturn

from hardway import importpath, lastgood


def run() -> NoReturn:
    """Run the `hardway` command, and exit without freeing its modules.

    After `up`, freeing them would copy each page of memory that the command shares with the daemons.
    """
    code = None

    @atexit.register  # the first handler runs last, after all threads have ended
    def exit_at_once() -> None:
        if code is not None:
            for stream in filter(None, (sys.stdout, sys.stderr)):
                stream.flush()
            os._exit(code)

    try:
        code = main()
    except KeyboardInterrupt:  # before or after the command itself
        code = 130
    sys.exit(code)


def main() -> int:
    """Run the `hardway` command and return its exit code.

    Hardway's own packages are imported even if the current directory has packages with the same names.
    """
    words = sys.argv[1:]
    if import_error := os.environ.pop(lastgood.ERROR_VARIABLE, ""):
        return _run_last_good_code(words, import_error)
    try:
        command = _import_command(words)
    except Exception as error:
        lastgood.start_again(error)
    return command()


def _import_command(words: list[str]) -> Callable[[], int]:
    began = time.time()
    from hardway.testing.summaries import HELP

    if len(words) == 2 and words[0] == "help" and words[1] in HELP:
        words = [words[1], "--help"]
    if words and words[0] in HELP:
        from hardway.testing import commands

        return lambda: commands.main(words)
    importpath.prefer()
    gc.disable()  # imports create many objects but little garbage
    from hardway.cli import app

    if app.load(words):
        lastgood.save(began, app.load_all)
    gc.freeze()
    gc.enable()
    return lambda: app.main(words, HELP)


def _run_last_good_code(words: list[str], import_error: str) -> int:
    importpath.prefer()
    lastgood.use_saved()
    from hardway.cli import app, commandline, labs

    path = commandline.Line(app.parser(), words).path
    if path == ["lab"] and labs.names_exercise(commandline.parse(app.parser(), words)):
        return app.main(words)  # the grader is a new process, which reports the error itself
    print(f"hardway: the code on disk cannot be imported:\n{import_error}", file=sys.stderr)
    if not path or path[0] not in lastgood.COMMANDS:
        print(
            f"Until you fix the error, only these commands work: {', '.join(lastgood.COMMANDS)}.",
            file=sys.stderr,
        )
        return 1
    print("Continuing with the last version of the code that could be imported.", file=sys.stderr)
    return app.main(words)
