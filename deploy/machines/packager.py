"""Builds the hosts' installation packages. Certificates, Python and images are prepared on first use."""

from __future__ import annotations

import os
from dataclasses import dataclass
from functools import cached_property
from pathlib import Path

from deploy import ROOT
from deploy.access.goals import Reporter
from deploy.addons.folders import PRIVATE, changes
from deploy.bringup.plan import Plan
from deploy.images import standard, substitutes
from deploy.images.errors import ImageError
from deploy.images.standard import Archive
from deploy.machines import environment, joined, plan
from deploy.machines.package import Package
from deploy.plan.state import State
from deploy.plan.units import ADDONS
from deploy.topology import Host, Topology
from pki.layout import Inventory


@dataclass
class Packing:
    """Builds the packages for one cluster's hosts, and caches the large parts in the state directory."""

    topology: Topology
    state: State
    report: Reporter

    @cached_property
    def common(self) -> Plan:
        """The part of the plan that all machines share."""
        return Plan(self.topology, self.state)

    @cached_property
    def inventory(self) -> Inventory:
        """The cluster's certificates, which are created or renewed on first access."""
        self.state.make()
        return self.common.make_certificates(self.report)

    @cached_property
    def python(self) -> Path:
        """The archive of the Python environment."""
        archive = environment.build(self.state.root / "environment", ROOT)
        self.report.step(f"Python packed: {archive.stat().st_size >> 20} MB")
        return archive

    @cached_property
    def images(self) -> dict[Path, tuple[str, ...]]:
        """The image archives for the nodes, each mapped to the names of the images in it."""
        basic: Archive = standard.basic(self.state.images)
        dns: Archive = self.common.daemons_image
        standard.build_basic(self.state.images)
        standard.build_dns(dns, ROOT)
        standard.remove_others(dns)
        archives = [basic, dns]
        try:
            archives.append(substitutes.proxy_archive(self.state.images))
        except ImageError as error:  # a cluster works without it
            self.report.step(f"the Ingress proxy will not start: {error}")
        self.report.step("images packed")
        return {archive.path: archive.references for archive in archives}

    @cached_property
    def worker_template(self) -> str:
        """The JSON template of the files for workers that join with a token."""
        ca, libc = self.inventory.path("ca.pem").read_text(), os.confstr("CS_GNU_LIBC_VERSION") or ""
        return joined.template(self.topology, ca, libc)

    def package(self, host: Host) -> Package:
        """Build the installation package for a host. Raises PKIError, PackingError, ImageError or OSError."""
        credentials = plan.credentials(self.inventory, host)
        files = plan.files(self.topology, host, self.common.addon_values(), self.common.taken)
        for path, source in credentials.items():
            files[path] = (source.read_bytes(), source.stat().st_mode & 0o777)
        if host.role == "controller":
            files[plan.WORKER_TEMPLATE] = (self.worker_template.encode(), 0o600)
            files |= {f"{ADDONS}/{name}": (data, PRIVATE) for name, data in changes(self.state).items()}
        return Package(
            host=host,
            units=plan.units(self.topology, host),
            files=files,
            # Controllers keep the images for workers that join.
            images={} if host.role == "balancer" else self.images,
            environment=None if host.role == "balancer" else self.python,
        )
