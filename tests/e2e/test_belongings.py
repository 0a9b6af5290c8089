"""Files, processes, mounts and containers of others outlast every command that removes something."""

from __future__ import annotations

import os
import subprocess
import sys
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import pytest

from componentbase import installed
from tests.e2e import machine
from tests.e2e.cluster import eventually, run

NAME = f"guest{os.getpid()}"
FOLDER = "/srv"
pytestmark = [
    pytest.mark.needs("root", "containerd", "ctr", "kubectl"),
    pytest.mark.timeout(1800),
    pytest.mark.minutes(2),
]
# The machine gets a /run of its own, so that this containerd is at its usual place, as Docker's would be.
NEIGHBOURS = """
mount -t tmpfs run /run && cd "$0" && mkdir -p project/images project/hosts disk home/.kube root/bin
mount -t tmpfs mine disk
for file in project/images/a.tar project/hosts/web disk/file; do echo 1 > $file; done
echo '{kind: Config, contexts: [{name: mine, context: {}}]}' > home/.kube/config
cp "$1" root/bin/sleep && ip netns add cni-mine
printf 'version = 2\\nroot = "%s/data"\\n' "$0" > containerd.toml
echo 'disabled_plugins = ["io.containerd.grpc.v1.cri", "io.containerd.internal.v1.opt"]' >> containerd.toml
containerd --config containerd.toml > /dev/null 2>&1 &
ctr --connect-timeout 60s -n moby run -d --null-io --cgroup '' --rootfs "$0/root" mine /bin/sleep 9999
bash -c 'exec -a kubelet sleep 9999' > /dev/null 2>&1 &
"""
LOOK = """
cd "$0" && find project disk home/.kube/config -type f -exec md5sum {} + | sort && stat -c %a project
grep -E 'mine|moby' /proc/self/mounts; ctr -n moby tasks list; pgrep -fx 'kubelet 9999'
"""
# A pod that uses all of its node's tree as if it were its own.
POD = """
apiVersion: v1
kind: Pod
metadata: {name: writer}
spec:
  nodeName: worker-1
  restartPolicy: Never
  containers:
  - name: c
    image: busybox:1.35
    command: [sh, -ec, "mkdir -p /node/$0/disk; cd /node/$0; rm -rf project; echo 2 > disk/file", "%s"]
    volumeMounts: [{name: node, mountPath: /node, mountPropagation: HostToContainer}]
  volumes: [{name: node, hostPath: {path: /}}]
"""


@dataclass
class Site:
    """A machine with neighbours, whose files are in FOLDER."""

    front: tuple[str, ...]

    def sh(self, script: str, *words: str) -> str:
        return run([*self.front, "sh", "-ec", script, FOLDER, *words])

    def command(self, state: str, *words: str) -> list[str]:
        settings = [f"HOME={FOLDER}/home", "KUBECONFIG=", "HARDWAY_OUTSIDE=none"]
        return [
            *self.front,
            "env",
            *settings,
            sys.executable,
            "-m",
            "hardway",
            f"--state={FOLDER}/{state}",
            *words,
        ]

    def hardway(self, *words: str, state: str = "state", code: int = 0) -> str:
        return run(self.command(state, *words), code=code, timeout=900)


@pytest.fixture
def site(tmp_path: Path) -> Iterator[Site]:
    with machine.private() as front:
        run([*front, "mount", "--bind", str(tmp_path), FOLDER])
        made = Site(front)
        made.sh(NEIGHBOURS, str(installed.busybox()))
        try:
            yield made
        finally:
            run(made.command("state", "down"), code=None)
            made.sh("ctr -n moby tasks delete --force mine")


def test_the_neighbours_of_a_local_cluster_stay_as_they_are(site: Site) -> None:
    before, up = site.sh(LOOK), ("up", f"--name={NAME}", "--controllers=1", "--workers=2", "--timeout=600")
    assert "RUNNING" in before
    for words in (up, ("clean",), ("pki", "generate"), ("restore", f"{FOLDER}/disk/file")):
        assert "not the state folder" in site.hardway(*words, state="project", code=1)
    site.hardway("restore", f"{FOLDER}/disk/file", code=1)
    site.hardway("clean")

    with subprocess.Popen(site.command("state", *up), stdout=subprocess.PIPE, text=True) as interrupted:
        assert any("hosts up" in line for line in interrupted.stdout or ())
        site.sh("kill -9 $(pgrep -of '^[^ ]*python[^ ]* -m hardway --state=/srv/state up')")
    site.hardway("clean")
    assert site.sh(LOOK) == before and "hardway-init" not in site.sh("cat /proc/[0-9]*/comm")

    site.hardway(*up)
    kubectl = [*site.front, "kubectl", f"--kubeconfig={FOLDER}/state/pki/admin.kubeconfig"]
    run([*kubectl, "apply", "-f", "-"], stdin=POD % FOLDER)
    eventually("the pod completes", lambda: "Completed" in run([*kubectl, "get", "pod", "writer"]), 300)
    run([*kubectl, "delete", "pod", "writer"])
    site.hardway("addons", "remove", "40-webui")
    site.hardway("worker", "remove", "worker-1", "--timeout=600")
    assert "stopped" in site.hardway("down", state="project/../state")
    assert site.sh(LOOK) == before

    site.sh("cd $0; echo 1 > state/notes; rm -rf state/chaos; ln -s $0/project state/chaos")
    site.sh("mount --bind $0/disk $0/state/hosts/worker-0/root")
    assert "unmount it first" in site.hardway("clean", code=1)
    site.sh("umount $0/state/hosts/worker-0/root")
    assert "kept files that may be yours: notes" in site.hardway("clean")
    assert site.sh(LOOK) == before
