"""A reader installs Kubernetes' packages with apt, as guides do and as docs/kubeadm.md shows."""

from __future__ import annotations

from pathlib import Path

import pytest

from deploy import ROOT
from deploy.bare.cluster import IGNORED
from tests.bare.hosts import raised
from tests.support import pages
from tests.support.needs import version_of

pytestmark = [
    pytest.mark.cluster,
    pytest.mark.minutes(2),
    pytest.mark.needs("root", "kubeadm", "kubectl>=1.25", "apt-get"),
    pytest.mark.timeout(900),
]


def test_the_packages_are_enough_for_kubeadm_init(tmp_path: Path) -> None:
    commands = dict(pages.RUN.findall((ROOT / "docs/kubeadm.md").read_text()))["packages"]
    with raised(tmp_path, ["kubeadm", "kubectl"]) as hosts:
        own = "v{}.{}".format(*version_of("kubeadm"))
        hosts.sh("server", commands.replace("v1.34", own).replace(" && ", "\n"))
        assert hosts.sh("server", "systemctl is-enabled containerd kubelet").split() == ["enabled"] * 2
        hosts.sh("server", f"kubeadm init --kubernetes-version $(kubeadm version -o short) {IGNORED}")
        nodes = hosts.sh("server", "kubectl --kubeconfig /etc/kubernetes/admin.conf get nodes -o name")
        assert nodes.split() == ["node/server"]
