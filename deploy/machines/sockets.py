"""Opens ports on a machine, or tries to reach other machines' ports. Uses only the standard library.

`hold ADDRESS PORT...` listens on the ports until stdin is closed, skipping those that are already in use.
`reach ADDRESS:PORT...` prints the failures, as JSON.
"""

from __future__ import annotations

import errno
import json
import socket
import sys
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor

TIMEOUT = 5.0


def hold(address: str, ports: Sequence[str]) -> None:
    """Listen on these ports until stdin closes. Prints `ready` once they are open."""
    opened = []
    for port in ports:
        try:
            opened.append(socket.create_server((address, int(port))))
        except OSError as error:
            if error.errno != errno.EADDRINUSE:
                sys.exit(f"port {port} of {address}: {error.strerror}")
    print("ready", flush=True)
    sys.stdin.read()


def problem(target: str) -> str:
    """Try to connect to ADDRESS:PORT, and return the error message, or "" on success."""
    address, _, port = target.rpartition(":")
    try:
        socket.create_connection((address, int(port)), TIMEOUT).close()
    except TimeoutError:
        return "no response"
    except OSError as error:
        return error.strerror or str(error)
    return ""


def reach(targets: Sequence[str]) -> dict[str, str]:
    """Try all targets in parallel, and return an error message for each that is unreachable."""
    with ThreadPoolExecutor(16) as pool:
        found = pool.map(lambda target: (target, problem(target)), targets)
        return {target: why for target, why in found if why}


if __name__ == "__main__":
    if sys.argv[1] == "hold":
        hold(sys.argv[2], sys.argv[3:])
    else:
        print(json.dumps(reach(sys.argv[2:])))
