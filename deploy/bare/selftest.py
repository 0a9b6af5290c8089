"""Tries on a booted host what it has taken from the machine. Outside Debian, some of that may not run.

The results are warnings, since the reader must get in, and may have broken a unit on purpose.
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
    """A sentence for each of the host's own services that has failed."""
    for name, unit in host.services(SERVICES).items():
        if unit.last_exit:
            cause = "".join(host.log_tail(name, 1)) or unit.last_exit
            yield f"warning: {name} has failed on {host.host}: {cause}"


def lacking_controllers(host: BareHost) -> Iterator[str]:
    """A sentence if the host has cgroup v2 on a machine whose controllers all belong to cgroup v1."""
    if cgroups.mounted().version == 1 and (host.root / "sys/fs/cgroup/cgroup.controllers").exists():
        yield (
            "warning: this machine has cgroup v1, which its systemd no longer supports. The hosts have no "
            "cgroup controllers, so no kubelet can start pods there. Boot the machine with cgroup v2."
        )


def failed_programs(host: BareHost) -> Iterator[str]:
    """A sentence for each download that does not run, such as a link to `snap`."""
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
            f"warning: {name} does not run on the hosts ({said}). "
            "Download the plain binary into a folder, and name that with --programs."
        )
