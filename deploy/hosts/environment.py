"""Selects the environment variables that a host's daemons inherit: as under systemd, almost none.

The variables of the user's shell describe the machine. `TMPDIR` and `XDG_RUNTIME_DIR` point to folders that a
host does not have, and `ETCD_NAME` or `NOTIFY_SOCKET` would configure a daemon by accident. docs/install.md
lists the exceptions.
"""

from __future__ import annotations

import os
import tempfile
from collections.abc import Mapping
from fnmatch import fnmatchcase

INHERITED = (
    "HARDWAY_*",
    "TZ",
    # Locations of programs, and of the packages that the user has unpacked.
    *("PATH", "CNI_PATH", "HOME", "XDG_CACHE_HOME", "SUDO_UID", "APT_CONFIG"),
    # A daemon in a new interpreter must behave the same as a forked one.
    *("PYTHON*", "LD_LIBRARY_PATH", "*_NUM_THREADS"),
    # The CA certificates for image pulls.
    *("SSL_CERT_FILE", "SSL_CERT_DIR"),
)
PROXIES = ("*_PROXY", "*_proxy")
FIXED = {"LANG": "C.UTF-8"}


def for_host(of_shell: Mapping[str, str], *, with_proxies: bool) -> dict[str, str]:
    """Return the environment for a host's pid 1, given the environment of the user's shell. Pure."""
    patterns = INHERITED + PROXIES if with_proxies else INHERITED
    names = (name for name in of_shell if any(fnmatchcase(name, pattern) for pattern in patterns))
    return {name: of_shell[name] for name in names} | FIXED


def clean(*, with_proxies: bool) -> None:
    """Replace this process's environment with the minimal environment of a host."""
    variables = for_host(os.environ, with_proxies=with_proxies)
    os.environ.clear()
    os.environ.update(variables)
    tempfile.tempdir = None  # tempfile caches the folder that it read from TMPDIR
