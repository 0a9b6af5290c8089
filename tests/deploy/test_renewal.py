"""`up` on a running cluster also renews the certificates on its hosts."""

from __future__ import annotations

import datetime
from dataclasses import dataclass, field
from pathlib import Path
from typing import cast

import pytest

from deploy.access.control import Control
from deploy.bringup import doctor, renewal
from deploy.bringup.plan import Plan
from deploy.hosts import start as hosts
from deploy.plan.state import State
from deploy.topology import TOPOLOGIES, load
from pki import layout
from pki.ca import load_certificate, utc_now

LAB = load(TOPOLOGIES / "lab.yaml")


@dataclass
class Supervisor:
    """Records its commands."""

    asked: list[str] = field(default_factory=list)

    def stop(self, unit: str) -> None:
        self.asked.append(f"stop {unit}")

    def call(self, command: str, *, unit: str) -> None:
        self.asked.append(f"{command} {unit}")


@pytest.mark.parametrize(
    ("name", "restarted"),
    [
        (
            "controller-1",
            [
                "etcdlite",
                "apiserver",
                "controllers",
                "scheduler",
                "cloudcontroller",
                "metricsserver",
                "addonmanager",
            ],
        ),
        ("worker-0", ["kubelet", "kubeproxy"]),
        ("balancer", []),  # it knows only the authority, which is still good
    ],
)
def test_daemons_get_certificates_that_replace_expiring_ones(
    tmp_path: Path, name: str, restarted: list[str]
) -> None:
    run, root, host = (
        Plan(LAB, State("lab", tmp_path / "state")),
        tmp_path / "root",
        LAB.host(name),
    )
    nearly_a_year_ago = utc_now() - datetime.timedelta(days=362)
    inventory = layout.generate(run.state.root, LAB.cluster_names(), now=nearly_a_year_ago)
    hosts.write_files(root, run.files(host, doctor.machine()))
    supervisor = Supervisor()

    def renew() -> list[str]:
        return renewal.renew(cast(Control, supervisor), root, run.units(host), inventory.host_files(name))

    assert renew() == []
    layout.generate(run.state.root, LAB.cluster_names())
    assert renew() == restarted
    assert supervisor.asked == [f"{word} {unit}" for unit in restarted for word in ("stop", "start")]
    soon = utc_now() + datetime.timedelta(days=30)
    certificates = [path for path in root.rglob("*.pem") if b"BEGIN CERTIFICATE" in path.read_bytes()]
    assert certificates
    assert [path for path in certificates if load_certificate(path).not_valid_after_utc < soon] == []
    assert renew() == []
