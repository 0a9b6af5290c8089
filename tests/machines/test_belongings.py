"""Files, processes, mounts and containers of others outlast everything that a cluster does on machines."""

from __future__ import annotations

import sys
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import pytest
import yaml

from deploy.images import standard
from tests.machines import tree
from tests.machines.page import TOPOLOGY
from tests.machines.world import World, machines

pytestmark = [
    pytest.mark.cluster,
    pytest.mark.minutes(6),
    pytest.mark.timeout(1800),
    pytest.mark.needs("root", "systemd", tree.SSHD, "ssh", "containerd", "kubectl"),
]
HOSTS = [host for host in TOPOLOGY["hosts"] if host["name"] != "worker-1"]
ADDRESSES = {host["name"]: host["machine"].rpartition("@")[2] for host in HOSTS}
EVERYWHERE = """
mkdir -p /opt/hardway/checkout /var/lib/etcd/default /etc/kubernetes/pki /etc/haproxy /etc/containerd
for file in /opt/hardway/checkout/notes /var/lib/etcd/default/db /etc/kubernetes/pki/ca.pem; do
    echo mine > $file
done
echo '# mine' > /etc/haproxy/mine.cfg && ln -sf mine.cfg /etc/haproxy/haproxy.cfg
printf 'version = 2\\ndisabled_plugins = ["io.containerd.grpc.v1.cri"]\\n' > /etc/containerd/config.toml
chmod 640 /etc/containerd/config.toml && chown 7:7 /etc/containerd/config.toml
mkdir -p /run/containerd/mine /run/netns && mount -t tmpfs mine /run/containerd/mine && ip netns add cni-mine
systemd-run --quiet --unit mine sleep infinity
"""
DOCKER = "systemctl enable --now --quiet containerd && ctr -n moby images import /root/basic.tar > /dev/null"
CONTAINER = f"ctr -n moby run -d --null-io {standard.PAUSE_IMAGE} mine"
NO_CONTAINER = "ctr -n moby tasks delete --force mine && ctr -n moby containers delete mine"
# It writes its last words to the machine, when it gets its stop signal.
POLITE = {
    "name": "main",
    "image": "busybox:1.35",
    "command": [
        "sh",
        "-c",
        "trap 'sleep 1; echo bye > /log/polite; exit' TERM; touch /ready; sleep 3600 & wait",
    ],
    "readinessProbe": {
        "exec": {"command": ["test", "-e", "/ready"]},
        "periodSeconds": 2,
        "timeoutSeconds": 30,
    },
    "volumeMounts": [{"name": "log", "mountPath": "/log"}],
}
LOOK = """
cd / && places='opt var/lib/etcd var/lib/kubelet var/lib/hardway etc/kubernetes etc/haproxy etc/hardway'
places="$places etc/containerd etc/cni etc/logrotate.d etc/systemd/system"
find $places ! -type d -printf '%p %m %U %l\\n' 2> /dev/null | sort
find $places -type f -exec md5sum {} + 2> /dev/null | sort
grep -E 'mine|k8s.io|kubelet|netns/' /proc/self/mounts | cut -d' ' -f2
systemctl show -p MainPID mine
systemctl is-enabled containerd haproxy
if systemctl is-active containerd; then
    ctr -n moby tasks list; ctr -n moby images list -q; ctr -n k8s.io images list -q
    ctr -n k8s.io containers list -q
fi
"""


@dataclass
class Site:
    """The machines, and the administrator's folder."""

    world: World
    folder: Path

    def on(self, host: str, script: str) -> None:
        done = self.world.on(ADDRESSES[host], f"set -e\n{script}")
        assert done.returncode == 0, done.stdout

    def look(self, word: str = "") -> set[str]:
        """All lines with this word about the machines."""
        said = {name: self.world.on(address, LOOK).stdout for name, address in ADDRESSES.items()}
        return {f"{name}: {line}" for name in said for line in said[name].splitlines() if word in line}

    def hardway(self, *words: str, code: int = 0, state: str = "state") -> str:
        where = ["--topology", str(self.folder / "far.yaml"), "--state", str(self.folder / state)]
        command = ["env", "KUBECONFIG=/nonexistent", sys.executable, "-m", "hardway", *where, *words]
        done = self.world.run(*command, timeout=1500)
        assert done.returncode == code, done.stdout
        return done.stdout

    def start_polite_pod(self) -> None:
        spec = {"containers": [POLITE], "volumes": [{"name": "log", "hostPath": {"path": "/var/log"}}]}
        file = self.folder / "pod.yaml"
        file.write_text(
            yaml.safe_dump({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "polite"}, "spec": spec})
        )
        kubectl = ["kubectl", f"--kubeconfig={self.folder}/state/pki/admin.kubeconfig"]
        for words in (["create"], ["wait", "--for=condition=Ready", "--timeout=240s"]):
            done = self.world.run(*kubectl, *words, f"--filename={file}")
            assert done.returncode == 0, done.stdout


@pytest.fixture(scope="module")
def site(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Site]:
    folder = tmp_path_factory.mktemp("site")
    (folder / "far.yaml").write_text(yaml.safe_dump({**TOPOLOGY, "hosts": HOSTS}))
    standard.build_basic(folder)
    with machines(ADDRESSES) as world:
        made = Site(world, folder)
        for name in ADDRESSES:
            made.on(name, EVERYWHERE)
        world.send(standard.basic(folder).path, ADDRESSES["worker-0"], "/root/basic.tar")
        made.on("worker-0", DOCKER)
        yield made


def test_a_refused_up_and_the_clean_after_it_change_nothing(site: Site) -> None:
    site.on("controller-0", "mkdir /var/lib/etcd/member && echo mine > /var/lib/etcd/member/db")
    site.on("worker-0", f"mkdir /var/lib/kubelet && echo mine > /var/lib/kubelet/config.yaml; {CONTAINER}")
    before = site.look()
    assert any("RUNNING" in line for line in before)
    said = site.hardway("up", code=1)
    for words in ("data from another etcd", "data from another kubelet", "other containers (namespace moby)"):
        assert words in said
    for command in ("down", "clean"):
        site.hardway(command)
        assert sorted(site.look() ^ before) == []
    site.on("controller-0", "rm -r /var/lib/etcd/member")
    site.on("worker-0", f"rm -r /var/lib/kubelet; {NO_CONTAINER}")


def test_clean_takes_back_an_up_that_did_not_end(site: Site) -> None:
    before = site.look()
    assert "does not work" in site.hardway("up", "--timeout", "0.1", code=1)
    site.on("controller-0", "test -e /etc/kubernetes/scheduler.kubeconfig")
    site.hardway("clean")
    assert sorted(site.look() ^ before) == []


def test_clean_takes_back_a_cluster_and_only_its_own(site: Site) -> None:
    before = site.look()
    site.hardway("up", "--timeout", "600")
    assert "belongs to another cluster" in site.hardway("up", code=1, state="other")
    assert site.hardway("clean", state="other").count("skipped, because") == len(HOSTS)
    assert " passed, 0 failed" in site.hardway("smoke")
    site.start_polite_pod()
    site.on("worker-0", CONTAINER)
    container = site.look("RUNNING")
    for command in ("down", "clean"):
        site.hardway(command)
        assert site.look("RUNNING") == container != set()
        site.on("worker-0", "grep bye /var/log/polite")
    site.on("worker-0", f"{NO_CONTAINER}; ! pidof containerd-shim-runc-v2")
    assert sorted(site.look() ^ before) == []
