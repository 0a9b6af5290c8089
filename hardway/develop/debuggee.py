"""The program that `hardway debug` starts on a host: a daemon, prepared for a debugger.

Its arguments are debugpy's port (0 for pdb), the process's name, the daemon's package, and its flags.
"""

from __future__ import annotations

import os
import pdb
import sys
from typing import NoReturn

from deploy.system import proctitle
from hardway.develop import pausedclock


class Debugger(pdb.Pdb):
    """pdb whose `quit` ends the daemon. The usual one raises an exception, which a daemon would survive."""

    def do_quit(self, arg: str) -> NoReturn:
        """End the daemon, and give its work back to the cluster."""
        print(flush=True)
        os._exit(0)

    do_q = do_exit = do_EOF = do_quit


def _enter_pdb() -> None:
    Debugger(nosigint=True).set_trace(sys._getframe(1))  # Ctrl-C stays the way to end the daemon


def _wait_for_editor(port: int) -> None:
    import debugpy

    debugpy.configure(subProcess=False)  # a kubelet's children are containers
    debugpy.listen(("127.0.0.1", port))
    print(f"Waiting for your editor to attach to 127.0.0.1:{port}.", flush=True)
    debugpy.wait_for_client()


def main(port: str, name: str, package: str, *flags: str) -> None:
    if int(port):
        _wait_for_editor(int(port))
    elif not os.environ.get("PYTHONBREAKPOINT"):  # it may name another debugger
        sys.breakpointhook = _enter_pdb
    pausedclock.install()
    proctitle.run(name, package, flags)


if __name__ == "__main__":
    try:
        main(*sys.argv[1:])
    except KeyboardInterrupt:  # before the daemon has its own handler
        sys.exit(0)
