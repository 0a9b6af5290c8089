"""The program that runs a command in a running container: `enter <descriptor of a specification>`.

The command gets this program's standard descriptors. With `terminal`, it gets a new terminal instead, whose
other end is sent through that socket. The exit status is the command's, or 128 plus the number of the signal
that killed it. If this program is killed, the command dies as well. Standard library only.
"""

from __future__ import annotations

import contextlib
import json
import os
import signal
import sys
from typing import Any, NoReturn

from componentbase import linux
from kubelet.embedded import detach, process


def _command(spec: dict[str, Any], own: int | None) -> NoReturn:
    code = process.COMMAND_NOT_FOUND
    try:
        os.setsid()
        if spec["terminal"] is not None:
            process.new_terminal(spec["terminal"], spec["process"])
        process.execute(spec["process"], own)
    except (OSError, process.CannotStart) as error:
        if isinstance(error, OSError) or "not found" not in str(error):
            code = process.NOT_EXECUTABLE
        with contextlib.suppress(OSError):
            os.write(2, f"{error}\n".encode())
    finally:
        os._exit(code)


def main() -> NoReturn:
    """Run the command. The argument is the descriptor of an open file with the specification."""
    with os.fdopen(int(sys.argv[1]), "rb") as file:
        spec = json.load(file)
    terminal = spec["terminal"]
    detach.forget_descriptors(set() if terminal is None else {terminal})
    process.join_groups(spec["cgroups"])
    own = process.own_users(spec)
    process.forbid_imports()
    for path in spec["enter"]:
        linux.join(path)
    pid = os.fork()
    if pid == 0:
        _command(spec, own)
    for each in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        signal.signal(each, lambda number, frame: os.kill(pid, number))
    if terminal is not None:
        os.close(terminal)
    null = os.open("/dev/null", os.O_RDWR)
    for number in (0, 1, 2):
        os.dup2(null, number)  # close the pipes, so that their readers see EOF when the command exits
    _, status = os.waitpid(pid, 0)
    code = os.waitstatus_to_exitcode(status)
    os._exit(code if code >= 0 else 128 - code)
