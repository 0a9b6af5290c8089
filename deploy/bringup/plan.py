"""The desired state of a cluster after the given setup steps: certificates, files, units, pods and add-ons.

`up` applies the plan, `hardway lab check` compares a reader's work with it, and clusters on machines use a
part of it.
"""

from __future__ import annotations

import base64
import contextlib
import os
from collections.abc import Sequence
from dataclasses import dataclass, replace
from functools import cached_property
from pathlib import Path
from typing import Any

from controllers.addons.folder import identity
from deploy import ROOT, addons
from deploy.access.api import Api
from deploy.access.control import Control, HostDown, Refused
from deploy.access.goals import Reporter
from deploy.addons import apply, leftout
from deploy.addons.folders import Folders, Identities
from deploy.addons.table import AddOn
from deploy.bringup import doctor, updates
from deploy.gateway import plan as beside
from deploy.hosts import staticpods
from deploy.images import standard
from deploy.plan import configs, losses, steps
from deploy.plan.state import State
from deploy.plan.steps import STEPS, Step
from deploy.plan.units import ETC, METRICS_PORT, Unit, unit_names, units_for
from deploy.system import cgroups, statedir
from deploy.topology import Host, Topology
from pki import layout
from pki.layout import Inventory

Files = dict[str, tuple[bytes, int]]
"""A host's files, as path -> (content, mode)."""
METRICS_POD = staticpods.manifest_path(leftout.METRICS_UNIT)


@dataclass(frozen=True)
class Plan:
    """The desired state of one cluster after all or some of the steps in `deploy.plan.steps`."""

    topology: Topology
    state: State
    steps: Sequence[Step] = STEPS

    def control(self, host: Host) -> Control:
        """Return the control connection to a host's supervisor."""
        return Control(host.name, self.state.socket(host.name))

    def root(self, host: Host) -> Path:
        """Return the path of a running host's root file system, as seen by this process. Raises HostDown."""
        return updates.root(self.state, host)

    def log(self, host: Host, unit: str) -> Path:
        """Return the log file for troubleshooting a daemon: its own, or the kubelet's for a static pod."""
        return self.state.log(host.name, unit if unit in unit_names(self.topology, host) else "kubelet")

    @cached_property
    def inventory(self) -> Inventory:
        """The paths of keys, certificates and kubeconfigs."""
        return Inventory(self.state.root / "pki", self.topology.cluster_names())

    def make_certificates(self, report: Reporter) -> Inventory:
        """Create or renew the cluster's certificates. The returned inventory lists the changed files."""
        parts = [step.makes for step in self.steps if step.makes is not None]
        losses.check_keys(self.state.root, parts)
        inventory = layout.generate(self.state.root, self.topology.cluster_names(), parts=parts)
        count = len(layout.leaves(inventory.names)) + len(layout.AUTHORITIES)
        report.detail(f"certificates: {count}, files created or renewed: {len(inventory.changed)}")
        if inventory.warning:
            report.step(f"warning: {inventory.warning}")
        return inventory

    def _cgroup_root(self, host: Host) -> str:
        """Return the host's cgroup path as its kubelet sees it, which is `/` only in a cgroup namespace."""
        return "/" if cgroups.find().roots else self.state.host_cgroup(host.name)

    def files(self, host: Host, machine: configs.Machine) -> Files:
        """Return the files that a host should have. Its certificates must already exist."""
        rendered = configs.files_for(self.topology, host, machine, cgroup_root=self._cgroup_root(host))
        files = {
            path: (text.encode(), configs.mode(path))
            for path, text in rendered.items()
            if steps.of_file(path) in self.steps
        }
        for path, source in self.inventory.host_files(host.name).items():
            if steps.of_file(path) in self.steps:
                files[path] = (source.read_bytes(), source.stat().st_mode & 0o777)
        scheduler = files.get(f"{ETC}/scheduler.kubeconfig")
        if scheduler and self.topology.change_of(host, "scheduler").flags.get("config"):
            files[f"{ETC}/scheduler.conf"] = scheduler  # a configuration for kubeadm's clusters has this path
        return files

    def proxies(self) -> dict[str, dict[str, str]]:
        """Return the proxy variables by unit name. Only the unit that pulls images gets them."""
        runtime = "kubelet" if self.topology.runtime == "embedded" else "containerd"
        return {runtime: beside.proxy_environment(self.topology, os.environ)}

    def units(self, host: Host) -> tuple[Unit, ...]:
        """Return the units that a host should run."""
        units = units_for(self.topology, host, cgroup_root=self._cgroup_root(host))
        proxies = self.proxies()
        return tuple(
            replace(unit, environment={**proxies.get(unit.name, {}), **unit.environment})
            for unit in units
            if steps.of_unit(unit.name) in self.steps
        )

    @cached_property
    def daemons_image(self) -> standard.Archive:
        """The image archive of cluster DNS, or of all daemons if the control plane runs as static pods.

        Its name is computed only once, because the sources may change while the cluster starts.
        """
        archive = standard.daemons if self.topology.has_static_pods else standard.dns
        return archive(self.state.images, ROOT)

    def manifests(self, host: Host) -> Files:
        """Return the manifests of the host's static pods, if it has any."""
        image = self.daemons_image.references[0] if self.topology.has_static_pods else ""
        found = staticpods.manifests(self.topology, host, image, doctor.machine())
        return {
            path: each
            for path, each in found.items()
            if path != METRICS_POD or self.includes(leftout.METRICS)
        }

    @cached_property
    def left_out(self) -> dict[str, str]:
        """The components that are disabled in the cluster, each with the reason."""
        return leftout.causes(self.topology, self.state)

    def includes(self, *parts: str) -> bool:
        """Return True if the cluster includes all of these components."""
        return self.left_out.keys().isdisjoint(parts)

    def withdraw(self, api: Api, addon: AddOn) -> list[str]:
        """Remove an add-on, and return notes for the user. Raises Unreachable, APIError or OSError."""
        if addon.field == leftout.METRICS and not self.topology.on_machines:
            self.stop_metrics()
        return apply.withdraw(api, self.addon(addon.name))

    def stop_metrics(self) -> None:
        """Stop our metrics servers. Their units are kept, so that `up` can start them again."""
        for host in self.topology.by_role("controller"):
            with contextlib.suppress(HostDown, Refused):
                if self.topology.has_static_pods:
                    (self.root(host) / METRICS_POD.lstrip("/")).unlink(missing_ok=True)
                else:
                    self.control(host).call("stop", unit=leftout.METRICS_UNIT)

    def addon(self, name: str) -> list[dict[str, Any]]:
        """Return an add-on's objects with this cluster's values, except those that the user redefines."""
        return [obj for obj in addons.load(name, self.addon_values()) if identity(obj) not in self.taken]

    @cached_property
    def taken(self) -> Identities:
        """The identities of the objects that the user's add-ons define."""
        return Folders(self.topology, self.state).taken()

    def addon_values(self) -> dict[str, str]:
        """Return this cluster's values for the placeholders in add-on manifests."""
        authority = self.inventory.path("ca.pem").read_bytes()  # also the CA of the metrics servers
        return self.addon_values_with(base64.b64encode(authority).decode())

    def addon_values_with(self, authority: str) -> dict[str, str]:
        """Return the values for the placeholders in add-on manifests, with `authority` as the cluster CA."""
        return {
            "CLUSTER_DNS": self.topology.network.cluster_dns,
            "CLUSTER_DOMAIN": self.topology.network.cluster_domain,
            "DNS_IMAGE": self.daemons_image.references[0],
            "INGRESS_PORTS": addons.INGRESS_HOST_PORTS if self.topology.on_machines else "[]",
            "METRICS_PORT": str(METRICS_PORT),
            "CLUSTER_CA": authority,
            **addons.advice_values(statedir.for_advice(self.state)),
            **addons.storage_values(
                self.topology.default_storage_class, is_shared=not self.topology.on_machines
            ),
        }
