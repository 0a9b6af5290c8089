"""The `hardway` command."""

from __future__ import annotations

import contextlib
import gc
import os
import sys
from typing import NoReturn

from hardway import rooms
from hardway.testing import commands


def main() -> int:
    """Run the command line. Our own packages are used, whatever the current directory contains."""
    if sys.argv[1:] and sys.argv[1] in commands.HELP:
        return commands.main(sys.argv[1:])
    rooms.prefer()
    gc.disable()  # imports make many objects and little garbage
    from deploy.cli import main as command

    gc.freeze()
    gc.enable()
    code = command(sys.argv[1:], commands.HELP)
    if "apiserver.app" in sys.modules:
        _end_at_once(code)
    return code


def _end_at_once(code: int) -> NoReturn:
    """Exit without Python's clean-up. After `up`, it would free all imported daemons object by object."""
    for stream in (sys.stdout, sys.stderr):
        with contextlib.suppress(OSError):  # the reader of a pipe may be gone
            stream.flush()
    os._exit(code)
