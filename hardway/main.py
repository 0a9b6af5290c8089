"""The `hardway` command."""

from __future__ import annotations

import gc
import sys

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
    return command(sys.argv[1:], commands.HELP)
