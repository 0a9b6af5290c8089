"""Runs a command on a bare host: `python -m deploy.bare.enter PROCESS CGROUP COMMAND...`.

PROCESS is the /proc directory of the host's systemd. The command runs under the same restrictions as
systemd's own children.
"""

from __future__ import annotations

import os
import signal
import subprocess
import sys
from collections.abc import Sequence

from componentbase import linux
from componentbase.forwarder import Forwarder
from deploy import UMASK
from deploy.bare import isolation
from deploy.system import cgroups


def _start(process: str, cgroup: str, command: Sequence[str]) -> subprocess.Popen[bytes]:
    """Start a command in the host's namespaces and cgroup.

    Only the child joins the cgroup, because systemd cannot list a cgroup that contains a process from another
    PID namespace.
    """
    kinds = ("cgroup", "uts", "ipc", "net", "pid", "mnt")
    of_cgroups, *others = (os.open(f"{process}/ns/{kind}", os.O_RDONLY) for kind in kinds)
    # cgroup v2 allows processes only in leaf groups, and systemd's own group is a leaf.
    tops = (root / cgroup.lstrip("/") for root in cgroups.find().everywhere)
    leaves = (top / "init.scope" if (top / "init.scope").is_dir() else top for top in tops)
    groups = [os.open(leaf / "cgroup.procs", os.O_WRONLY) for leaf in leaves]
    for namespace in others:
        linux.setns(namespace)

    def confine() -> None:
        linux.control(linux.PR_SET_PDEATHSIG, signal.SIGKILL)
        for group in groups:
            os.write(group, b"0")
        linux.setns(of_cgroups)
        isolation.drop_privileges()

    return subprocess.Popen(command, cwd="/root", umask=UMASK, preexec_fn=confine)


def main(argv: Sequence[str]) -> int:
    """Run the command on the host, and return its exit code as a shell would report it."""
    with Forwarder() as forwarder:
        try:
            child = _start(argv[0], argv[1], argv[2:])
        except (OSError, subprocess.SubprocessError) as error:
            print(f"hardway: cannot enter the host: {error}", file=sys.stderr)
            return 127
        return forwarder.wait(child)


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
