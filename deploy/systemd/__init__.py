"""Contains the service files of all daemons, and the code that runs them on the cluster's hosts.

The `.service` files work unchanged on real machines. On a simulated host, `unitfile` parses them and
`systemctl` starts and stops them.
"""

from __future__ import annotations

import re
from pathlib import Path

HERE = Path(__file__).parent
# The directory on a host, as in systemd.unit(5).
DIRECTORY = "/etc/systemd/system"
WANTS = f"{DIRECTORY}/multi-user.target.wants"
ROTATED_SUFFIX = ".1"  # added to the name of a unit's log for its older part
NAME = re.compile(r"[a-z][a-z0-9-]*")
# The upstream daemons that ours replace. These are also the process names, and aliases for the units.
REAL_NAMES = {
    "etcdlite": "etcd",
    "apiserver": "kube-apiserver",
    "controllers": "kube-controller-manager",
    "scheduler": "kube-scheduler",
    "cloudcontroller": "cloud-controller-manager",
    "metricsserver": "metrics-server",
    "addonmanager": "kube-addon-manager",
    "kubeproxy": "kube-proxy",
}
OUR_NAMES = {real: ours for ours, real in REAL_NAMES.items()}
# Maps each value of Restart= to the kinds of exit after which the process is restarted (systemd.service(5)).
RESTARTS = {
    "always": ("clean", "code", "signal"),
    "no": (),
    "on-failure": ("code", "signal"),
    "on-success": ("clean",),
    "on-abnormal": ("signal",),
    "on-abort": ("signal",),
}


def is_name(name: str) -> bool:
    """True if this is a valid unit name, not a path or empty."""
    return NAME.fullmatch(name) is not None
