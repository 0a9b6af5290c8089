"""Generates the ready-made files for the labs, which mostly hold tuning that is not worth typing by hand.

Each host has its files in FOLDER. The reader copies them into place when setting up each daemon.
"""

from __future__ import annotations

from pathlib import PurePath
from typing import TYPE_CHECKING

from deploy import addons, systemd
from deploy.addons.table import ADDONS
from deploy.plan import configs, steps
from deploy.plan.units import unit_names
from deploy.topology import Host

if TYPE_CHECKING:  # `status` and `why` import this module, but do not need a Plan
    from deploy.bringup.plan import Files, Plan

FOLDER = "/etc/hardway/given"
# The reader fills these in, since the values do not exist yet when the hosts start.
POD_RANGE = "POD_RANGE"
AUTHORITY = "CA_IN_BASE64"


def copy_of(path: str) -> str:
    """Return the path in FOLDER of the ready-made file that the reader will copy to `path`."""
    return f"{FOLDER}/{PurePath(path).name}"


def conflist(plan: Plan, pod_range: str, machine: configs.Machine) -> str:
    """Return the CNI configuration for the labs, without the routes that are derived from the pod CIDR."""
    plain = configs.Machine(restrict_oom=False, tuning=machine.tuning)
    return configs.local_conflist(plan.topology, pod_range, plain)


def files(plan: Plan, host: Host, machine: configs.Machine) -> Files:
    """Return the ready-made lab files for a host, keyed by path. They do not depend on any certificate."""
    texts = {
        path: (text, configs.mode(path))
        for path, text in configs.files_for(plan.topology, host, machine).items()
        if steps.of_file(path) is not steps.HOSTS
    }
    if plan.topology.runs_pods(host):
        sample = str(plan.topology.network.pods)  # the file can only be rendered for a real range
        template = conflist(plan, sample, machine).replace(
            f'"subnet": "{sample}"', f'"subnet": "{POD_RANGE}"'
        )
        texts[configs.CNI_CONF] = (template, configs.mode(configs.CNI_CONF))
    for name in unit_names(plan.topology, host):
        service = systemd.HERE / f"{name}.service"
        if service.exists():
            texts[service.name] = (service.read_text(), 0o644)
    found = {copy_of(path): (text.encode(), mode) for path, (text, mode) in texts.items()}
    if host.role == "controller":
        values = plan.addon_values_with(AUTHORITY)
        for name in ADDONS:
            found[f"{FOLDER}/addons/{name}.yaml"] = (addons.render(name, values).encode(), 0o600)
    return found
