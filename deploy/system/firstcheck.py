"""`python -m deploy.system.firstcheck`: makes `make up` fail early if this machine cannot run a cluster.

`doctor` is only available after the setup, which takes minutes. This check runs before the setup, so it uses
only the standard library.
"""

from __future__ import annotations

import os
import sys

from deploy.system import preflight, rootless

WITHOUT_NAMESPACES = "hardway api --level nodes"
"""A command that needs no namespaces."""


def obstacle() -> str:
    """Return the reason why this machine cannot run cluster hosts, with a fix, or "" if it can."""
    if sys.platform != "linux":
        return "a cluster needs Linux"
    if os.geteuid() != 0:
        return rootless.forbidden() or ""
    if error := preflight.host_namespaces():
        return f"{preflight.NO_NAMESPACES} ({error})"
    return ""


def main() -> int:
    # A custom topology may place its hosts on other machines.
    if not os.environ.get("HARDWAY_TOPOLOGY") and (reason := obstacle()):
        print(f"Cannot run a cluster on this machine: {reason}.", file=sys.stderr)
        print(
            "You can still run the Kubernetes API with controllers, a scheduler and simulated nodes:\n",
            file=sys.stderr,
        )
        print(f"    make environment && .venv/bin/{WITHOUT_NAMESPACES}\n", file=sys.stderr)
        return 1
    return 0


if __name__ == "__main__":
    sys.exit(main())
