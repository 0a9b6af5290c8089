"""A script that was written for kind gets a working cluster of one node, and leaves nothing behind."""

from __future__ import annotations

import json
import os
import re
import subprocess
import sys
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import pytest
import yaml

from tests.deploy import archives
from tests.support.ports import free_port

pytestmark = pytest.mark.minutes(3)
NAME = f"test-{os.getpid()}.".ljust(49, "n")  # as long as a name can be
NODE = f"{NAME}-control-plane"
BIN = Path(sys.executable).parent
WORK = {"contexts": [{"name": "work", "context": {"cluster": "work"}}], "current-context": "work"}
CONFIG = """\
kind: Cluster
apiVersion: kind.x-k8s.io/v1alpha4
featureGates: {{MaxUnavailableStatefulSet: true}}
nodes:
- role: control-plane
  image: kindest/node:v1.35.1
  extraPortMappings: [{{containerPort: 80, hostPort: {port}}}]
  extraMounts: [{{hostPath: ./site, containerPath: /site}}, {{hostPath: note, containerPath: /etc/mine/file}}]
  kubeadmConfigPatches:
  - |
    kind: InitConfiguration
    nodeRegistration:
      kubeletExtraArgs: {{node-labels: "ingress-ready=true,tier=front"}}
"""
APPLICATION = """\
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: data}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}
---
apiVersion: v1
kind: Pod
metadata: {name: web}
spec:
  nodeSelector: {ingress-ready: "true", tier: front, node-role.kubernetes.io/control-plane: ""}
  terminationGracePeriodSeconds: 0
  containers:
  - name: web
    image: busybox:1.35
    command: [httpd, -f, -h, /site]
    ports: [{containerPort: 80, hostPort: 80}]
    volumeMounts: [{name: site, mountPath: /site}, {name: data, mountPath: /data}]
  volumes:
  - {name: site, hostPath: {path: /site}}
  - {name: data, persistentVolumeClaim: {claimName: data}}
"""


@dataclass
class Project:
    folder: Path
    port: int

    def run(self, *words: str, stdin: str = "") -> str:
        environment = os.environ | {
            "KUBECONFIG": str(self.folder / "config"),
            "KIND_CLUSTER_NAME": NAME,
            "HARDWAY_OUTSIDE": "none",
            "PATH": f"{self.folder}:{BIN}:{os.environ['PATH']}",
        }
        done = subprocess.run(
            words,
            input=stdin,
            cwd=self.folder,
            env=environment,
            capture_output=True,
            text=True,
            timeout=300,
            check=False,
        )
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout

    def get(self, *words: str) -> dict:
        return json.loads(self.run("kubectl", "get", *words, "-o", "json"))


@pytest.fixture(scope="module")
def project(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Project]:
    made = Project(tmp_path_factory.mktemp("project"), free_port())
    (made.folder / "kind").symlink_to(BIN / "hardway-kind")
    (made.folder / "config").write_text(json.dumps(WORK))
    (made.folder / "note").write_text("a single file")
    try:
        assert made.run("kind", "create", "cluster", "--config=-", stdin=CONFIG.format(port=made.port)) == ""
        yield made
    finally:
        made.run("kind", "delete", "cluster")
    left = yaml.safe_load((made.folder / "config").read_text())
    assert left["contexts"] == WORK["contexts"] and not left["users"]
    assert NAME not in made.run("kind", "get", "clusters") and (made.folder / "site").is_dir()


def test_the_cluster_looks_like_kinds(project: Project) -> None:
    assert project.run("kubectl", "config", "current-context") == f"kind-{NAME}\n"
    assert NAME in project.run("kind", "get", "clusters").split()
    assert project.run("kind", "get", "nodes") == f"{NODE}\n"
    assert project.get("node", NODE)["status"]["nodeInfo"]["kubeletVersion"] == "v1.35.1+hardway"
    assert "metrics.k8s.io" not in project.run("kubectl", "api-versions")
    assert not project.get("ingressclasses")["items"]
    (project.folder / "printed").write_text(project.run("kind", "get", "kubeconfig"))
    assert project.run("kubectl", "--kubeconfig=printed", "get", "nodes", "-o", "name") == f"node/{NODE}\n"


def test_labels_mounts_ports_and_the_default_class_have_their_effect(project: Project) -> None:
    (project.folder / "site/index.html").write_text("from the project")
    project.run("kubectl", "apply", "-f", "-", stdin=APPLICATION)
    project.run("kubectl", "wait", "pod/web", "--for=condition=Ready", "--timeout=100s")
    assert project.get("pvc", "data")["spec"]["storageClassName"] == "standard"
    assert (
        project.run("hardway", "--name", f"kind-{NAME}", "exec", NODE, "--", "cat", "/etc/mine/file")
        == "a single file"
    )
    url = f"http://127.0.0.1:{project.port}/"
    assert (
        project.run("curl", "-sS", "--retry", "10", "--retry-all-errors", "--noproxy", "*", url)
        == "from the project"
    )


def test_one_node_passes_smoke_and_keeps_its_version_after_a_restart(project: Project) -> None:
    for command in ("down", "up", "smoke"):
        project.run("hardway", "--name", f"kind-{NAME}", command)
    assert json.loads(project.run("kubectl", "get", "--raw", "/version"))["gitVersion"] == "v1.35.1+hardway"


def test_a_copy_from_a_backup_has_the_volume(project: Project) -> None:
    volume = (
        re.sub(r"\bdata\b", "kept", APPLICATION).replace(": web", ": keeper").replace(", hostPort: 80", "")
    )
    project.run("kubectl", "apply", "-f", "-", stdin=volume)
    project.run("kubectl", "wait", "pod/keeper", "--for=condition=Ready", "--timeout=100s")
    project.run("kubectl", "exec", "keeper", "--", "sh", "-c", "echo saved > /kept/file")
    project.run("hardway", "--name", f"kind-{NAME}", "backup", "saved.tar")
    copy = ("hardway", "--name", f"copy-{os.getpid()}", "--state", str(project.folder / "copy"))
    try:
        project.run(*copy, "restore", "saved.tar", "--trust-topology")
        project.run(*copy, "up")
        kubeconfig = project.run(*copy, "kubeconfig").strip()
        assert (
            project.run("kubectl", "--kubeconfig", kubeconfig, "exec", "keeper", "--", "cat", "/kept/file")
            == "saved\n"
        )
    finally:
        project.run(*copy, "clean")


def test_logs_go_into_a_folder_without_replacing_its_files(project: Project) -> None:
    (logs := project.folder / "artifacts").mkdir()
    (logs / "status.txt").write_text("mine")
    project.run("kubectl", "run", "broken", "--image=absent.invalid/app:1", "--env=PASSWORD=marked-secret")
    project.run("kubectl", "wait", "pod/broken", "--for=jsonpath={..waiting.reason}=ImagePullBackOff")
    project.run("kind", "export", "logs", str(logs))
    (pods,), (diagnosis,) = logs.glob("*/pods.json"), logs.glob("*/why/default.txt")
    assert '"PASSWORD"' in pods.read_text() and "marked-secret" not in pods.read_text()
    assert "broken" in diagnosis.read_text() and not diagnosis.with_name("kube-public.txt").exists()
    assert list(logs.glob(f"*/{NODE}/kubelet.log")) and (logs / "status.txt").read_text() == "mine"


def test_an_image_for_one_node_reaches_no_other(project: Project) -> None:
    hardway = ("hardway", "--name", f"kind-{NAME}")

    def holders() -> list[str]:
        listing = ("--", "ctr", "-n", "k8s.io", "images", "list", "-q")
        nodes = project.run("kind", "get", "nodes").split()
        return [
            node for node in nodes if archives.NAME in project.run(*hardway, "exec", node, *listing).split()
        ]

    project.run(
        "kind", "load", "image-archive", str(archives.oci(project.folder / "web.tar")), "--nodes", NODE
    )
    project.run(*hardway, "worker", "add", "later")
    assert holders() == [NODE]
    project.run(*hardway, "down")
    project.run(*hardway, "up")
    assert holders() == [NODE]
    project.run("kind", "load", "image-archive", "web.tar", "--nodes", "later")
    assert holders() == [NODE, "later"]
