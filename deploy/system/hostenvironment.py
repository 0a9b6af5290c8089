"""Builds the environment of everything that runs on a host: daemons, users' commands and our own commands.

As under systemd or ssh, almost nothing is inherited, because the variables of the user's shell describe the
machine. `TMPDIR` names a folder that a host does not have, `CONTAINERD_ADDRESS` and `KUBECONFIG` lead to
other servers, and a proxy cannot reach the cluster's addresses. docs/hosts.md lists the exceptions.
"""

from __future__ import annotations

import ctypes
import os
import sys
import tempfile
import time
from collections.abc import Mapping, Sequence
from fnmatch import fnmatchcase
from pathlib import Path

PROGRAMS = "/run/hardway/bin"  # on a host: programs that use its supervisor's socket
ADMIN = "/etc/kubernetes/admin.kubeconfig"
INHERITED = (
    "HARDWAY_*",
    # Locations of programs, and of the packages that the user has unpacked.
    *("PATH", "CNI_PATH", "HOME", "XDG_CACHE_HOME", "SUDO_UID", "APT_CONFIG"),
    # A daemon in a new interpreter must find the same code as a forked one.
    *("PYTHONPATH", "PYTHONHOME", "PYTHONUSERBASE", "PYTHONNOUSERSITE", "LD_LIBRARY_PATH"),
    *("PYTHONPYCACHEPREFIX", "PYTHONDONTWRITEBYTECODE", "*_NUM_THREADS"),
    # The CA certificates for image pulls.
    *("SSL_CERT_FILE", "SSL_CERT_DIR"),
)
MIRRORS = ("HARDWAY_CONDA_CHANNEL", "HARDWAY_DEBIAN_MIRROR")  # their URLs may contain passwords
TERMINAL = ("TERM", "COLORTERM", "NO_COLOR")
FIXED = {"LANG": "C.UTF-8", "TZ": "UTC"}


def for_host(of_shell: Mapping[str, str], inherited: Sequence[str] = INHERITED) -> dict[str, str]:
    """Return the environment on a host, given that of the user's shell and the patterns to keep. Pure."""
    names = (name for name in of_shell if any(fnmatchcase(name, pattern) for pattern in inherited))
    return {name: of_shell[name] for name in names if name not in MIRRORS} | FIXED


def for_command(of_shell: Mapping[str, str]) -> dict[str, str]:
    """Return the environment of a command on a simulated host, which also finds the host's own tools."""
    path = os.pathsep.join([PROGRAMS, str(Path(sys.executable).parent), of_shell.get("PATH", os.defpath)])
    return for_host(of_shell, INHERITED + TERMINAL) | {"PATH": path, "KUBECONFIG": ADMIN}


def as_prefix(variables: Mapping[str, str]) -> list[str]:
    """Return the start of a command line that runs a program with exactly these variables."""
    return ["/usr/bin/env", "-i", *(f"{name}={value}" for name, value in variables.items())]


def adopt() -> None:
    """Replace this process's environment with that of a host's pid 1."""
    variables = for_host(os.environ)
    os.environ.clear()
    os.environ.update(variables)
    time.tzset()
    tempfile.tempdir = None  # tempfile caches the folder that it read from TMPDIR
    # /proc/PID/environ shows the memory in which the process received its first environment (proc(5)).
    start, end = map(int, Path("/proc/self/stat").read_bytes().rpartition(b")")[2].split()[47:49])
    ctypes.memset(start, 0, end - start)
