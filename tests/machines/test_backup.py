"""A backup of machines has all volumes from one moment, and leaves no machine paused however it ends."""

from __future__ import annotations

import contextlib
import io
import os
import signal
import subprocess
import sys
import tarfile
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import pytest
import yaml

from tests.e2e.cluster import eventually
from tests.machines import tree
from tests.machines.page import TOPOLOGY
from tests.machines.world import World, machines

pytestmark = [
    pytest.mark.cluster,
    pytest.mark.minutes(5),
    pytest.mark.timeout(1800),
    pytest.mark.needs("root"),
    pytest.mark.needs("systemd", tree.SSHD, "ssh"),
]
ADDRESSES = {host["name"]: host["machine"].rpartition("@")[2] for host in TOPOLOGY["hosts"]}
WORKERS = ("worker-0", "worker-1")
# Each pod appends to its file `own`, and replicates that of the other pod as `replica`.
PROGRAM = """
cd /data && httpd -p 80
while sleep 0.05; do echo >> own; done &
while sleep 0.05; do wget -q -O new http://{other}/own && mv new replica; done
"""
# An ssh that never begins the last pass of the copy, so that the pause lasts.
STUCK_SSH = """#!/bin/sh
case "$*" in *"-newerct"*) touch {folder}/copying; exec sleep 600;; esac
exec {ssh} "$@"
"""


def member(name: str, other: str) -> list[object]:
    container = {
        "name": "main",
        "image": "busybox:1.35",
        "command": ["sh", "-c", PROGRAM.format(other=other)],
        "volumeMounts": [{"name": "data", "mountPath": "/data"}],
        "readinessProbe": {"exec": {"command": ["test", "-s", "/data/replica"]}, "timeoutSeconds": 30},
    }
    specs = {
        "PersistentVolumeClaim": {
            "accessModes": ["ReadWriteOnce"],
            "resources": {"requests": {"storage": "1Mi"}},
        },
        "Service": {"selector": {"member": name}, "publishNotReadyAddresses": True, "ports": [{"port": 80}]},
        "Pod": {
            "nodeSelector": {"kubernetes.io/hostname": name},
            "containers": [container],
            "volumes": [{"name": "data", "persistentVolumeClaim": {"claimName": name}}],
        },
    }
    metadata = {"name": name, "labels": {"member": name}}
    return [
        {"apiVersion": "v1", "kind": kind, "metadata": metadata, "spec": spec} for kind, spec in specs.items()
    ]


@dataclass(frozen=True)
class Cluster:
    world: World
    folder: Path

    def command(self, script: str) -> list[str]:
        """The command line that runs a script in the administrator's shell, inside the machines' network."""
        path = f"PATH={Path(sys.executable).parent}:{self.world.environment['PATH']}"
        settings = (path, f"HARDWAY_STATE={self.folder}/state", "HARDWAY_TOPOLOGY=far.yaml")
        enter = ("nsenter", f"--net=/proc/{self.world.supervisor}/ns/net")
        return [*enter, "env", f"--chdir={self.folder}", *settings, "sh", "-ec", script]

    def run(self, script: str) -> str:
        done = subprocess.run(self.command(script), capture_output=True, text=True, check=False)
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout

    def paused_workers(self) -> list[str]:
        stopped = "grep -qs '^State:.T' /proc/[0-9]*/status"
        return [name for name in WORKERS if self.world.on(ADDRESSES[name], stopped).returncode == 0]

    @contextlib.contextmanager
    def stuck_backup(self) -> Iterator[subprocess.Popen[bytes]]:
        """Start a backup, and wait until it has paused the workers."""
        (ssh := self.folder / "stuck/ssh").parent.mkdir(exist_ok=True)
        ssh.write_text(STUCK_SSH.format(folder=self.folder, ssh=self.world.folder / "bin/ssh"))
        ssh.chmod(0o755)
        (self.folder / "copying").unlink(missing_ok=True)
        script = f"PATH={ssh.parent}:$PATH exec hardway backup stuck.tar"
        with subprocess.Popen(self.command(script), start_new_session=True) as process:
            try:
                eventually("the copy begins", (self.folder / "copying").exists, 180)
                assert self.paused_workers() == list(WORKERS)
                yield process
            finally:
                with contextlib.suppress(ProcessLookupError):
                    os.killpg(process.pid, signal.SIGKILL)


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    folder = tmp_path_factory.mktemp("administrator")
    addons = dict.fromkeys(("metrics", "ingress", "webui"), False)
    (folder / "far.yaml").write_text(yaml.safe_dump({**TOPOLOGY, "addons": addons}))
    (folder / "app.yaml").write_text(yaml.safe_dump_all([*member(*WORKERS), *member(*reversed(WORKERS))]))
    with machines(ADDRESSES) as world:
        made = Cluster(world, folder)
        made.run("hardway up --timeout 600")
        wait = "kubectl wait pod --all --for=condition=Ready --timeout=300s"
        made.run(f"export KUBECONFIG=$(hardway kubeconfig); kubectl apply -f app.yaml; {wait}")
        yield made


def sizes(backup: Path, worker: str) -> dict[str, int]:
    with tarfile.open(backup) as outer:
        content = outer.extractfile(f"volumes/{worker}.tar")
        assert content is not None
        with tarfile.open(fileobj=io.BytesIO(content.read())) as inner:
            return {Path(each.name).name: each.size for each in inner}


def test_no_replica_is_ahead_of_its_primary(cluster: Cluster) -> None:
    assert "on worker-0, worker-1 were paused for " in cluster.run("hardway backup far.tar")
    first, second = (sizes(cluster.folder / "far.tar", worker) for worker in WORKERS)
    assert 0 < first["replica"] <= second["own"] and 0 < second["replica"] <= first["own"]
    assert cluster.paused_workers() == []


def test_a_killed_backup_leaves_nothing_paused(cluster: Cluster) -> None:
    with cluster.stuck_backup() as process:
        process.kill()
        eventually("the workers resume", lambda: not cluster.paused_workers())


def test_a_machine_resumes_by_itself_when_its_connection_is_lost(cluster: Cluster) -> None:
    with cluster.stuck_backup() as process, contextlib.ExitStack() as connections:
        # A stopped ssh client sends nothing, and does not close its connection either.
        for client in Path(f"/proc/{process.pid}/task/{process.pid}/children").read_text().split():
            os.kill(int(client), signal.SIGSTOP)
            connections.callback(os.kill, int(client), signal.SIGKILL)
        process.kill()
        assert cluster.paused_workers() == list(WORKERS)
        eventually("the workers resume", lambda: not cluster.paused_workers(), pause=2)
    cluster.run("hardway backup far.tar")
