"""`up` on a running cluster also renews the certificates on its hosts."""

from __future__ import annotations

import datetime
from pathlib import Path
from typing import cast

import pytest

from deploy.access.control import Control
from deploy.bringup import doctor, renewal
from deploy.bringup.plan import Plan
from deploy.hosts import files
from deploy.hosts.edits import Edits
from deploy.hosts.files import write_files
from deploy.plan.state import State
from deploy.plan.units import Unit
from deploy.topology import TOPOLOGIES, load
from pki import layout
from pki.ca import load_certificate
from pki.clock import utc_now
from tests.deploy.fakesupervisor import Supervisor

pytestmark = pytest.mark.medium

TOPOLOGY = load(TOPOLOGIES / "lab.yaml")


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
        Plan(TOPOLOGY, State("lab", tmp_path / "state")),
        tmp_path / "root",
        TOPOLOGY.host(name),
    )
    nearly_a_year_ago = utc_now() - datetime.timedelta(days=362)
    inventory = layout.generate(run.state.root, TOPOLOGY.cluster_names(), now=nearly_a_year_ago)
    write_files(root, run.files(host, doctor.machine()))
    supervisor = Supervisor()

    def renew() -> list[str]:
        return renewal.renew(cast(Control, supervisor), root, run.units(host), inventory.host_files(name))

    assert renew() == []
    layout.generate(run.state.root, TOPOLOGY.cluster_names())
    assert renew() == restarted
    assert supervisor.asked == [f"{word} {unit}" for unit in restarted for word in ("stop", "start")]
    soon = utc_now() + datetime.timedelta(days=30)
    certificates = [path for path in root.rglob("*.pem") if b"BEGIN CERTIFICATE" in path.read_bytes()]
    assert certificates
    assert [path for path in certificates if load_certificate(path).not_valid_after_utc < soon] == []
    assert renew() == []


def test_only_the_units_that_name_a_file_use_it(tmp_path: Path) -> None:
    write_files(tmp_path, dict.fromkeys(("/etc/a.yaml", "/var/a.log"), (b"ca: /etc/ca.pem", 420)))
    arguments = {
        "flag": "--ca=/etc/ca.pem",
        "file": "--config=/etc/a.yaml",
        "log": "/var/a.log",
        "none": "/etc/b",
    }
    units = [
        Unit(name=name, program="p", arguments=("/etc/a.yaml.old", word)) for name, word in arguments.items()
    ]
    assert renewal.users(tmp_path, units, ["/etc/other.pem", "/etc/ca.pem"]) == ["flag", "file"]
    given = dict.fromkeys(("/etc/a.yaml", "/etc/absent"), tmp_path / "var/a.log")
    assert renewal.outdated(tmp_path, given) == {}, "the reader of the labs makes the absent file"


def test_an_encryption_key_that_was_changed_on_a_host_is_never_replaced(tmp_path: Path) -> None:
    """Secrets that it has encrypted would be lost."""
    run, root, host = Plan(TOPOLOGY, State("lab", tmp_path / "state")), tmp_path / "root", TOPOLOGY.hosts[0]
    inventory = layout.generate(run.state.root, TOPOLOGY.cluster_names())
    key, source = root / "etc/kubernetes/encryption-config.yaml", inventory.path("encryption-config.yaml")

    def start() -> None:
        files.prepare(root, run.files(host, doctor.machine()), ())

    def renew() -> list[str]:
        given = inventory.host_files(host.name)
        return renewal.renew(cast(Control, Supervisor()), root, run.units(host), given)

    start()
    for comment in ("# changed in the state folder\n", "# once more\n"):
        source.write_text(source.read_text() + comment)
        assert renew() == ["apiserver"] and key.read_text() == source.read_text()
    key.write_text("rotated on the host")
    assert renew() == []
    start()
    assert key.read_text() == "rotated on the host"
    assert Edits(root).edited() == ["/etc/kubernetes/encryption-config.yaml"]
