"""The steps of Kubernetes The Hard Way, up to its smoke test, with several mixes of programs."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.bare import mistakes
from tests.bare.hosts import raised
from tests.programs.identity import shell_test
from tests.support.seeds import sample

pytestmark = [
    pytest.mark.cluster,
    pytest.mark.minutes(4),
    pytest.mark.needs("root", "kubectl", "etcdctl"),
    pytest.mark.timeout(1800),
]

CONTROL_PLANE = ("etcd", "kube-apiserver", "kube-controller-manager", "kube-scheduler")
NODE = ("kubelet", "kube-proxy")


def mix(name: str, real: tuple[str, ...]) -> object:
    return pytest.param(
        real, id=name, marks=[pytest.mark.needs(*real), pytest.mark.fork_group(f"tutorial-{name}")]
    )


@pytest.mark.parametrize(
    "real", [mix("ours", ()), *sample([mix("real-control-plane", CONTROL_PLANE), mix("real-nodes", NODE)], 1)]
)
def test_the_cluster_passes_the_smoke_test_and_survives_a_poweroff(
    tmp_path: Path, real: tuple[str, ...]
) -> None:
    with raised(tmp_path, real) as hosts:
        for number in range(2, 13):
            hosts.chapter(number)
            if not real:
                mistakes.is_complete(hosts, number)
                mistakes.are_named(hosts, number)
        mistakes.is_complete(hosts, 12)
        assert ("+hardway" in hosts.sh("jumpbox", "kubectl version")) == ("kube-apiserver" not in real)
        assert ("+hardway" in hosts.sh("jumpbox", "kubectl get nodes")) == ("kubelet" not in real)
        for name in (*CONTROL_PLANE, *NODE):
            host = "node-0" if name in NODE else "server"
            pid_command = f"systemctl show -P MainPID {name}"
            if name in real:
                hosts.sh(host, shell_test(name, pid_command))
            else:
                assert "python" in hosts.sh(host, f"readlink /proc/$({pid_command})/exe")
        assert "leader" in hosts.tool("status")
        assert "server/etcd" in hosts.tool("logs", "server", "etcd")
        if not real:  # the real API server keeps its connections, and so looks no name up
            hosts.sh("server", "cp /etc/hosts /tmp; sed -i /node-/d /etc/hosts")
            assert "no such host" in hosts.sh("jumpbox", "kubectl logs deployment/nginx 2>&1 || true")
            hosts.sh("server", "cp /tmp/hosts /etc")
        port = hosts.sh("jumpbox", "kubectl get service nginx -o 'jsonpath={..nodePort}'")

        hosts.must("down")
        hosts.must("up")
        hosts.chapter(11)
        for node in ("node-0", "node-1"):
            assert "nginx" in hosts.sh("jumpbox", f"eventually curl -fsS -m 5 {node}:{port}")
        for host in ("server", "node-0", "node-1"):
            assert hosts.sh(host, "journalctl | { grep -B 3 -A 30 Traceback || true; }") == ""
