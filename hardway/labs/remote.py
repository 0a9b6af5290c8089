"""`python -m hardway.labs.remote HOST COMMAND...` is `hardway exec`, for the functions of `hardway lab env`.

They call it more than a hundred times, and the whole command line takes six times as long to import. So the
usual case is done here. In every other one, `hardway exec` has the way or the message.
"""

from __future__ import annotations

import os
import sys
from pathlib import Path

from deploy import UMASK
from deploy.access import enter
from deploy.access.control import Control
from deploy.plan.state import State
from deploy.system import packages


def main(host: str, *command: str) -> int:
    """Run the command on the host; return its exit code."""
    if (root := os.environ.get("HARDWAY_STATE")) and os.geteuid() == 0:
        state = State("lab", Path(root).absolute())
        if Control(host, state.socket(host)).is_up():
            packages.extend_path()
            os.umask(UMASK)
            return (
                enter.on_router(state, command) if host == "router" else enter.on_host(state, host, command)
            )
    return os.execv(sys.executable, [sys.executable, "-P", "-m", "hardway", "exec", host, "--", *command])


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
