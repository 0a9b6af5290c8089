"""The flags of the manager, and the loops that they turn on."""

from __future__ import annotations

from pathlib import Path

import pytest

from cloudcontroller import app
from kubeclient.manager.process import BadFlags
from kubeclient.manager.selection import usable


def loops(folder: Path, flags: str, config: str = "") -> set[str]:
    file = folder / "cloud.yaml"
    file.write_text(f"router: {{netns: unused}}\n{config}")
    usual = ["--kubeconfig=unused", "--cloud-provider=lab", f"--cloud-config={file}"]
    options = app.to_options(app.declare_flags().parse([*usual, *flags.split()]))
    return {entry.alias for entry in usable(app.CONTROLLERS, options)}


@pytest.mark.parametrize(
    ("flags", "config", "optional"),
    [
        ("", "", set()),
        ("", "balancers: {pool: 10.240.1.0/27}", {"service"}),
        ("--allocate-node-cidrs --cluster-cidr=10.200.0.0/16", "", {"route"}),
        ("--allocate-node-cidrs --configure-cloud-routes=false", "", set()),
    ],
)
def test_a_loop_runs_only_if_it_is_configured(
    tmp_path: Path, flags: str, config: str, optional: set[str]
) -> None:
    assert loops(tmp_path, flags, config) == {"cloud-node", "cloud-node-lifecycle", *optional}


@pytest.mark.parametrize(
    ("flags", "message"),
    [
        ("--cloud-provider=", "--cloud-provider is required"),
        ("--tls-cert-file=server.pem", "--tls-cert-file and --tls-private-key-file go together"),
        ("--concurrent-service-syncs=0", "at least 1"),
        ("--concurrent-node-lifecycle-syncs=0", "at least 1"),
        ("--allocate-node-cidrs", "needs --cluster-cidr"),
    ],
)
def test_unusable_flags_are_refused(tmp_path: Path, flags: str, message: str) -> None:
    with pytest.raises(BadFlags, match=message):
        loops(tmp_path, flags)
