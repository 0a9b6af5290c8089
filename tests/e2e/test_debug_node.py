"""What a privileged pod finds on its node, after `kubectl debug node` and `chroot /host`."""

from __future__ import annotations

from collections.abc import Callable, Iterator

import pytest

from tests.e2e import groups
from tests.e2e.cluster import Cluster

pytestmark = groups.PODS
NAMESPACE = "e2e-debug-node"
Shell = Callable[[str], str]


@pytest.fixture(scope="module")
def on_node(cluster: Cluster) -> Iterator[Shell]:
    def kubectl(*arguments: str) -> str:
        return cluster.kubectl("-n", NAMESPACE, *arguments).strip()

    kubectl("create", "namespace", NAMESPACE)
    kubectl("wait", "--for=create", "serviceaccount/default")
    kubectl("debug", "node/worker-0", "--profile=sysadmin", "--image=busybox:1.35", "--", "sleep", "600")
    pod = kubectl("wait", "pod", "--all", "--for=condition=Ready", "--timeout=100s", "-o", "name")
    yield lambda script: kubectl("exec", pod, "--", "chroot", "/host", "/bin/sh", "-ec", script)
    kubectl("delete", "namespace", NAMESPACE, "--wait=false")


@pytest.mark.parametrize(
    ("command", "expected"),
    [
        ("crictl pods", "node-debugger"),
        ("ctr --namespace k8s.io images list --quiet", "busybox:1.35"),
        ("systemctl status kubelet", "active (running)"),
        ("journalctl -u kubelet -n 3", "worker-0 kubelet"),
        ("ls -F /var/lib/kubelet", "plugins/"),
    ],
)
def test_the_tools_of_the_node_work(on_node: Shell, command: str, expected: str) -> None:
    assert expected in on_node(command)


def test_the_cgroups_are_those_of_the_node(on_node: Shell) -> None:
    assert ":/kubepods/besteffort/pod" in on_node("cat /proc/self/cgroup")
    groups = on_node("cd /sys/fs/cgroup; test ! -d memory || cd memory; ls -d */")
    assert groups.split() == ["kubepods/", "system/"]
