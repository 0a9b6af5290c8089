"""Defines the topology of lab 00 and its single host, on which the reader starts the daemons by hand."""

from __future__ import annotations

import contextlib
import json
import subprocess
from collections.abc import Mapping
from typing import Any

from deploy import systemd, topology
from deploy.access.control import Refused
from deploy.access.unitstatus import Phase, UnitStatus
from deploy.advice import hardway
from deploy.hosts.access import SimulatedHost
from deploy.hosts.staticpods import COMM

CLUSTER = "lab00"
NAME = "solo"
# In the order in which the lab starts them.
DAEMONS = ("kubelet", "etcd", "kube-apiserver", "kube-controller-manager", "kube-scheduler", "kube-proxy")
INSPECTION = json.dumps({"attempts": [], "pods": [], "network": "", "address": ""})
INSPECTION_TIMEOUT = 20.0

DOCUMENT: dict[str, Any] = {
    "name": CLUSTER,
    "network": {"outside": "none"},
    "runtime": "containerd",
    "localRegistry": "none",
    "outside": "127.0.0.1:6400",  # never opened, but the default port would be reported as in use
    "hosts": [
        {"name": NAME, "role": "worker", "address": "10.240.0.20", "podCIDR": "10.200.0.0/24"},
        # Every topology must have these two. They are never started.
        {"name": "no-controller", "role": "controller", "address": "10.240.0.10"},
        {"name": "no-balancer", "role": "balancer", "address": "10.240.0.30"},
    ],
}
TOPOLOGY = topology.parse(DOCUMENT)
HOST = TOPOLOGY.host(NAME)


def is_its_topology(cluster: topology.Topology) -> bool:
    return HOST in cluster.hosts and cluster.name == CLUSTER


def refuse_smoke(cluster: topology.Topology) -> None:
    """Raise ValueError for `hardway smoke` in lab 00's cluster, which has no controller or certificates."""
    if is_its_topology(cluster):
        raise ValueError(
            f"smoke: lab 00 has only the host {NAME}, whose daemons you start yourself. "
            f"`{hardway('lab check 00')}` checks them, and `kubectl describe` on {NAME} shows an object's "
            "state"
        )


class SoloHost(SimulatedHost):
    """The single host of lab 00. Only containerd is a unit, so other daemons are found by process name."""

    def units(self) -> dict[str, UnitStatus]:
        units = super().units()
        with contextlib.suppress(Refused, subprocess.TimeoutExpired, ValueError):  # leave the daemons out
            printed = self.inspect(INSPECTION, INSPECTION_TIMEOUT).strip().rpartition("\n")[2]
            processes = {process["name"]: process for process in json.loads(printed)["processes"]}
            for name in DAEMONS:
                units.setdefault(name, self._daemon(name, processes.get(name[:COMM])))
        return units

    def _daemon(self, name: str, process: Mapping[str, Any] | None) -> UnitStatus:
        if process is None:
            state = "stopped" if self.state.log(self.host, name).exists() else "not started"
            return UnitStatus(name, Phase.STOPPED, state, restarts=None, supervised=False)
        state = "paused" if process["is_stopped"] else "running"
        return UnitStatus(name, Phase.RUNNING, state, process["pid"], restarts=None, supervised=False)

    def unit_name(self, name: str) -> str:
        unit = super().unit_name(name)
        real = systemd.REAL_NAMES.get(unit, unit)
        has_file = (self.state.host(self.host) / "systemd" / f"{unit}.service").exists()
        return real if real in DAEMONS and not has_file else unit

    def log_names(self) -> list[str]:
        return ["supervisor", "containerd", *DAEMONS]
