"""`python -m tests.support.check TITLE COMMAND...`: runs a static check for `make`.

A check that passes prints one line with its duration. A check that fails prints all its output.
"""

from __future__ import annotations

import signal
import sys

from deploy.system import terminal


def main(title: str, *command: str) -> None:
    try:
        with terminal.step(f"verify: {title}"):
            if terminal.run_quietly(command) != 0:
                sys.exit(f"This check failed: {title}")
    except KeyboardInterrupt:
        sys.exit(128 + signal.SIGINT)


if __name__ == "__main__":
    main(*sys.argv[1:])
