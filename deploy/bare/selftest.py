"""Checks that the services and programs that a bare host borrows from the machine actually work.

Some may not work on distributions other than Debian. Failures are only warnings, because the user must be
able to log in and may have broken a unit on purpose.
"""

from __future__ import annotations

import subprocess
from collections.abc import Iterator

from deploy.bare import downloads, layout
from deploy.bare.access import BareHost
from deploy.system import cgroups

SERVICES = ("dbus", "ssh", "systemd-journald")
VERSION_WORDS = {
    "kubectl": "version --client",
    "kubeadm": "version",
    "etcdctl": "version",
    **dict.fromkeys(("containerd", "ctr", "runc"), "--version"),
}
TRY = """\
try() {
    [ ! -e "$1" ] || said=$(timeout 30 "$@" 2>&1) || echo "${1##*/} $(echo "$said" | head -n 1)"
}"""


def failed_services(host: BareHost) -> Iterator[str]:
    """Yield a warning for each of the host's base services (dbus, ssh, journald) that has failed."""
    for name, unit in host.services(SERVICES).items():
        if unit.last_exit:
            cause = "".join(host.log_tail(name, 1)) or unit.last_exit
            yield f"warning: {name} has failed on {host.host}: {cause}"


def missing_controllers(host: BareHost) -> Iterator[str]:
    """Yield a warning if the host uses cgroup v2 while all of the machine's controllers are in cgroup v1."""
    if cgroups.mounted().version == 1 and (host.root / "sys/fs/cgroup/cgroup.controllers").exists():
        yield (
            "warning: this machine has cgroup v1, which its systemd no longer supports. The hosts have no "
            "cgroup controllers, so no kubelet can start pods there. Boot the machine with cgroup v2."
        )


def failed_programs(host: BareHost) -> Iterator[str]:
    """Yield a warning for each downloaded program that fails to run on the host, such as a link to `snap`."""
    calls = [
        f"try {layout.DOWNLOADS}/{downloads.PLACES[name]} {words}" for name, words in VERSION_WORDS.items()
    ]
    try:
        failures = host.run(["sh", "-c", "\n".join([TRY, *calls])]).stdout.splitlines()
    except subprocess.TimeoutExpired:
        return
    for failure in failures:
        name, _, said = failure.partition(" ")
        yield (
            f"warning: {name} does not run on the hosts ({said}). Download the plain binary into a folder, "
            "and pass that folder with --programs."
        )
