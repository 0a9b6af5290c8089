"""`python -m tests.programs.system GROUP` provides the system's packages that some parts of the tests use.

The Makefile says which part takes which group. `hardway install-packages --tests` provides them all.
With `--ahead`, it does only the work of apt, which needs no library, and so can run while pip installs them.
"""

from __future__ import annotations

import os
import sys

from deploy import UMASK
from deploy.system import packages, provide

GROUPS = {
    "basic": ("etcd-server", "logrotate", "procps", "skopeo"),
    "manual": ("jq", "tcpdump", "prometheus", "prometheus-node-exporter"),
    "browser": ("chromium", "chromium-driver"),
    "fresh": ("mmdebstrap",),
    "locales": ("locales",),
    "hosts": ("openssh-client", "openssh-server"),
}


def main(group: str, *options: str) -> int:
    wanted = [package for package in packages.FOR_TESTS if package.name in GROUPS[group]]
    if "--ahead" in options:
        provide.main(wanted)
        return 0
    from deploy.bringup import privileges

    os.umask(UMASK)
    packages.extend_path()
    try:
        return provide.provide(for_tests=wanted, for_hosts=group == "hosts")
    finally:
        privileges.give_back()


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
